//! `audit`: the records of the audit log.

use axum::extract::State;
use axum::response::Response;
use tributary_admin_proto::ListAuditRequest;
use tributary_time::Timestamp;

use crate::request::envelope::success;
use crate::request::error::ApiError;
use crate::request::params::Parameters;
use crate::state::Api;

pub(crate) async fn list(
    State(api): State<Api>,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let request = ListAuditRequest {
        tenant: parameters.get("tenant").unwrap_or_default().into(),
        search: parameters.get("search").unwrap_or_default().into(),
        since_ms: parameters.time("start")?.map_or(0, Timestamp::as_ms),
        limit: parameters.limit()? as u64,
    };
    success(api.storage().control.list_audit(&request), &[], &[])
}
