//! The API for the tenant of one request.

use std::ops::Deref;
use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use tokio::time::{Instant, timeout};
use tributary_access::Caller;
use tributary_query::Error as QueryError;
use tributary_spanmetrics::Tenant;

use super::error::{ApiError, ApiErrorKind};
use super::limiter::RunningSlot;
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

    /// Runs a query once the limiter permits it. `limit` is the timeout for both waiting and running.
    pub(super) async fn admit<T, E: Into<ApiError>>(
        &self,
        limit: Duration,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, ApiError> {
        self.admit_in(RunningSlot::default(), limit, work).await
    }

    /// The same for a query that can give its slot back.
    pub(super) async fn admit_in<T, E: Into<ApiError>>(
        &self,
        slot: RunningSlot,
        limit: Duration,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, ApiError> {
        let admitted = async {
            let _permit = self.limiter().acquire(self.tenant(), slot).await?;
            let began = Instant::now();
            let outcome = work.await;
            self.metrics().queries.add(1);
            self.metrics().query_micros.add(began.elapsed().as_micros() as u64);
            outcome.map_err(Into::into)
        };
        timeout(limit, admitted).await.unwrap_or_else(|_| Err(QueryError::Timeout.into()))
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
            ApiError::new(ApiErrorKind::Internal, "the key of the request was not checked")
        })?;
        Ok(TenantApi::new(api.clone(), caller))
    }
}
