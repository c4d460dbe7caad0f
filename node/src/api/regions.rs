//! `status/regions`: up to when the data of each of a tenant's regions is complete.

use std::collections::BTreeMap;
use std::sync::Mutex;

use axum::response::Response;
use serde_json::json;
use tributary_proto::DAY_MS;
use tributary_query::source::Selection;
use tributary_spanmetrics::Labels;

use super::envelope::success;
use super::error::ApiError;
use super::tenant_api::TenantApi;

/// A region is a tenant's if the tenant has had data in it within this time.
const LOOKBACK_MS: i64 = DAY_MS;

pub(super) async fn regions(api: TenantApi) -> Result<Response, ApiError> {
    let (all, own) = ((api.options().regions)(), Mutex::new(BTreeMap::new()));
    let visit = |labels: &Labels| {
        let region = labels.get("region").and_then(|region| all.get_key_value(region));
        own.lock().expect("not poisoned: no holder panics").extend(region);
    };
    let end = api.now_ms();
    let selection = Selection {
        tenant: api.tenant().clone(),
        matchers: Vec::new(),
        start: end - LOOKBACK_MS,
        end,
    };
    let warnings =
        api.admit(api.engine().options().timeout, api.source().labels(&selection, &visit)).await?;
    let own = own.into_inner().expect("not poisoned: no holder panics").into_iter();
    let regions: Vec<_> = own
        .map(
            |(region, to_ms): (&String, &i64)| json!({ "region": region, "complete_to_ms": to_ms }),
        )
        .collect();
    success(json!({ "regions": regions }), &warnings, &[])
}
