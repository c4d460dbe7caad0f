//! `status/rejections`: what the nodes of the cluster have lately rejected of a tenant's data.

use std::collections::BTreeMap;

use axum::response::Response;

use crate::request::envelope::success;
use crate::request::error::ApiError;
use crate::request::tenant_api::TenantApi;

const UNLIMITED_WEIGHTS: &str = "A caller of your services can make one request count as a million, with the header tracestate. To prevent that, set metrics.sampling.min_probability in the tenant's file, for example to 0.01.";

/// Responds with the number of the tenant's samples, data points or log records that were recently
/// rejected, by reason. Rule files that cannot be read are reported as warnings, and a missing
/// `min_probability` as an info.
pub(crate) async fn rejections(api: TenantApi) -> Result<Response, ApiError> {
    let mut usage = api.storage().control.usage.get().await;
    let by_node = usage.remove(api.tenant().as_str()).unwrap_or_default();
    let mut by_reason = BTreeMap::<String, u64>::new();
    for (reason, count) in by_node.into_iter().flat_map(|used| used.rejected) {
        let sum = by_reason.entry(reason).or_default();
        *sum = sum.saturating_add(count);
    }
    let metadata = api.storage().cluster.metadata();
    let is_unlimited = metadata.tenant_registry.has_unlimited_weights(api.tenant());
    let infos = if is_unlimited { vec![UNLIMITED_WEIGHTS.to_owned()] } else { Vec::new() };
    success(by_reason, &api.unreadable_rule_files(), &infos)
}
