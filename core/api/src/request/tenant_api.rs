//! The API for the tenant of one request.

use std::ops::Deref;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use tributary_access::Caller;
use tributary_model::Tenant;
use tributary_query::source::SeriesSource;
use tributary_query::{SeveralTenants, Warning};

use super::error::{ApiError, ApiErrorKind};
use crate::state::Api;

pub(crate) struct TenantApi {
    api: Api,
    caller: Caller,
    source: Arc<dyn SeriesSource>,
}

impl TenantApi {
    pub(crate) fn new(api: Api, caller: Caller) -> Self {
        let mut source = api.new_source();
        if !caller.listed.is_empty() {
            source = Arc::new(SeveralTenants { source, tenants: caller.listed.clone() });
        }
        TenantApi { api, caller, source }
    }

    /// The source of series for all selectors of the request. If the request lists several tenants,
    /// it reads all of them.
    pub(crate) fn source(&self) -> &dyn SeriesSource {
        &*self.source
    }

    pub(crate) fn tenant(&self) -> &Tenant {
        &self.caller.tenant
    }

    /// A warning for each of the tenant's rule files that cannot be read.
    pub(crate) fn unreadable_rule_files(&self) -> Vec<Warning> {
        self.storage().rules.unreadable(self.tenant()).into_iter().map(Warning::advice).collect()
    }

    /// A warning for each pause of the tenant's rules, and for each file that cannot be read.
    pub(crate) fn rules_that_do_not_run(&self) -> Vec<Warning> {
        let pauses = self.storage().rules.pauses(self.tenant());
        pauses.into_iter().map(Warning::advice).chain(self.unreadable_rule_files()).collect()
    }

    pub(crate) fn is_operator(&self) -> bool {
        self.caller.is_operator
    }
}

impl Deref for TenantApi {
    type Target = Api;

    fn deref(&self) -> &Api {
        &self.api
    }
}

impl FromRequestParts<Api> for TenantApi {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Self, ApiError> {
        let caller = parts.extensions.get::<Caller>().cloned();
        let caller = caller.ok_or_else(|| {
            ApiError::new(ApiErrorKind::Internal, "the API key of the request was not checked")
        })?;
        Ok(TenantApi::new(api.clone(), caller))
    }
}
