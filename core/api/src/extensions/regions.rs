//! `status/regions`: up to when the data of each of a tenant's regions is complete.

use std::collections::BTreeMap;

use axum::response::Response;
use serde::Serialize;
use tributary_model::METRIC_NAME;
use tributary_query::source::{LabelsRequest, MAX_HOLD_MS, Selection, SourceError};
use tributary_runtime::DAY_MS;
use tributary_store::{ListingSubject, MatchOp, Matcher};
use ts_rs::TS;

use crate::request::envelope::success;
use crate::request::error::ApiError;
use crate::request::tenant_api::TenantApi;

/// How far back the search for a tenant's spans in a region goes. A region counts as the tenant's
/// if it has any in this time.
const LOOKBACK_MS: i64 = DAY_MS;
/// How long it is cached that a tenant has spans in a region. Each search asks all shards, and
/// every page of the web UI needs the result.
const REMEMBERED_MS: i64 = 3_600_000;

#[derive(Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct Completeness {
    now_ms: i64,
    complete_to_ms: i64,
    regions: Vec<RegionCompleteness>,
}

#[derive(Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct RegionCompleteness {
    region: String,
    complete_to_ms: i64,
}

pub(crate) async fn regions(api: TenantApi) -> Result<Response, ApiError> {
    let mut own = own_regions(&api, |_| true).await?;
    let complete_to_ms = complete_to_ms(&api, &own).await?;
    own.remove("");
    let regions = own
        .into_iter()
        .map(|(region, complete_to_ms)| RegionCompleteness { region, complete_to_ms })
        .collect();
    success(Completeness { now_ms: api.now_ms(), complete_to_ms, regions }, &[], &[])
}

/// Returns the completeness time of each wanted region in which the tenant has spans. Edges without
/// a region count under the empty name.
pub(crate) async fn own_regions(
    api: &TenantApi,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<BTreeMap<String, i64>, SourceError> {
    let mut own = BTreeMap::new();
    for (region, to_ms) in api.storage().edges.regions(api.tenant()) {
        if is_wanted(&region) && is_own(api, &region).await? {
            own.insert(region, to_ms);
        }
    }
    Ok(own)
}

/// Returns the time up to which all the given regions are complete. Without any, the spans come
/// through cores, which never lag, so only the watermarks of edges that are caught up count.
pub(crate) async fn complete_to_ms(
    api: &TenantApi,
    regions: &BTreeMap<String, i64>,
) -> Result<i64, SourceError> {
    if let Some(to_ms) = regions.values().min() {
        return Ok(*to_ms);
    }
    let edges = api.storage().source.freshness().await?.for_tenant(api.tenant()).edges;
    let is_current = |to_ms: &i64| *to_ms > api.now_ms() - MAX_HOLD_MS;
    let current = edges.iter().map(|edge| edge.watermark_ms).filter(is_current);
    Ok(current.min().unwrap_or(api.now_ms() - MAX_HOLD_MS))
}

async fn is_own(api: &TenantApi, region: &str) -> Result<bool, SourceError> {
    let known = || api.known_regions().lock();
    let key = (api.tenant().clone(), region.to_owned());
    let end = api.now_ms();
    if known().get(&key).is_some_and(|found_ms| *found_ms > end - REMEMBERED_MS) {
        return Ok(true);
    }
    let matchers = [(METRIC_NAME, &*api.storage().naming.calls), ("region", region)]
        .map(|(name, value)| Matcher::new(name, MatchOp::Equal, value).expect("it is no pattern"));
    let selection = Selection {
        tenant: key.0.clone(),
        matchers: matchers.into(),
        start: end - LOOKBACK_MS,
        end,
    };
    let subject = ListingSubject::Values(METRIC_NAME.into());
    let listed = api.source().labels(&LabelsRequest { selection, subject, limit: 1 }).await?;
    let is_found = !listed.listing.is_empty();
    if is_found {
        known().insert(key, end);
    }
    Ok(is_found)
}
