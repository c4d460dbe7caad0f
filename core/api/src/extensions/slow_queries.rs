//! `status/slow_queries`: the latest slow queries of a tenant on this core.

use axum::response::Response;
use serde::Serialize;
use tributary_query::report::SlowQuery;
use ts_rs::TS;

use crate::request::envelope::success;
use crate::request::error::ApiError;
use crate::request::tenant_api::TenantApi;

#[derive(Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub(crate) struct SlowQueryList {
    /// The duration from which a query is slow. It is null if slow queries are not recorded.
    threshold_seconds: Option<f64>,
    /// The recorded slow queries, the most recent first.
    queries: Vec<SlowQuery>,
}

/// Lists the tenant's latest slow queries. The request needs no slot, so that it also gets a
/// response while slow queries hold all of them.
pub(crate) async fn list(api: TenantApi) -> Result<Response, ApiError> {
    let slow_queries = &api.options().slow_queries;
    let list = SlowQueryList {
        threshold_seconds: slow_queries.threshold().map(|threshold| threshold.as_secs_f64()),
        queries: slow_queries.latest(api.tenant(), api.now()),
    };
    success(list, &[], &[])
}
