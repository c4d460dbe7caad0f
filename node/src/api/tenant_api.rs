//! The API for the tenant of one request.

use std::ops::Deref;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use tributary_access::Caller;
use tributary_model::Tenant;

use super::error::{ApiError, ApiErrorKind};
use super::state::Api;

pub(super) struct TenantApi {
    api: Api,
    caller: Caller,
}

impl TenantApi {
    pub(super) fn new(api: Api, caller: Caller) -> Self {
        TenantApi { api, caller }
    }

    pub(super) fn tenant(&self) -> &Tenant {
        &self.caller.tenant
    }

    pub(super) fn is_operator(&self) -> bool {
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
