//! `status/cardinality` and `status/templates`, for the web UI.

use axum::response::Response;

use crate::prometheus::tsdb::row_limit;
use crate::request::envelope::success;
use crate::request::error::ApiError;
use crate::request::params::Parameters;
use crate::request::tenant_api::TenantApi;

pub(crate) async fn report(api: TenantApi, parameters: Parameters) -> Result<Response, ApiError> {
    let max_rows = row_limit(&parameters)?;
    success(api.storage().control.cardinality.report(api.tenant(), max_rows).await, &[], &[])
}

pub(crate) async fn templates(api: TenantApi) -> Result<Response, ApiError> {
    success(api.storage().control.templates.list(api.tenant()), &[], &[])
}
