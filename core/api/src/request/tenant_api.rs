//! The API for the tenant of one request.

use std::ops::Deref;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use tributary_access::Caller;
use tributary_model::Tenant;
use tributary_query::SeveralTenants;
use tributary_query::source::SeriesSource;

use super::error::{ApiError, ApiErrorKind};
use crate::state::Api;

pub(crate) struct TenantApi {
    api: Api,
    caller: Caller,
    several: Option<SeveralTenants>,
}

impl TenantApi {
    pub(crate) fn new(api: Api, caller: Caller) -> Self {
        let several = if caller.listed.is_empty() {
            None
        } else {
            Some(SeveralTenants { source: api.shared_source(), tenants: caller.listed.clone() })
        };
        TenantApi { api, caller, several }
    }

    /// The source of series. If the request lists several tenants, it reads all of them.
    pub(crate) fn source(&self) -> &dyn SeriesSource {
        match &self.several {
            Some(several) => several,
            None => self.api.source(),
        }
    }

    pub(crate) fn tenant(&self) -> &Tenant {
        &self.caller.tenant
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
