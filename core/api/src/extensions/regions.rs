//! `status/regions`: up to when the data of each of a tenant's regions is complete.

use std::collections::BTreeMap;

use axum::response::Response;
use serde::Serialize;
use tributary_model::METRIC_NAME;
use tributary_query::source::{LabelsRequest, MAX_HOLD, Selection, SourceError};
use tributary_selection::{ListingSubject, MatchOp, Matcher};
use tributary_time::{Millis, Timestamp};
use ts_rs::TS;

use crate::request::envelope::success;
use crate::request::error::ApiError;
use crate::request::tenant_api::TenantApi;

/// How far back the search for a tenant's spans in a region goes. A region counts as the tenant's
/// if it has any in this time.
const LOOKBACK: Millis = Millis::DAY;
/// How long it is cached that a tenant has spans in a region. Each search asks all shards, and
/// every page of the web UI needs the result.
const REMEMBERED: Millis = Millis::HOUR;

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
    let complete_to_ms = complete_to(&api, &own).await?.as_ms();
    own.remove("");
    let regions = own
        .into_iter()
        .map(|(region, to)| RegionCompleteness { region, complete_to_ms: to.as_ms() })
        .collect();
    success(Completeness { now_ms: api.now().as_ms(), complete_to_ms, regions }, &[], &[])
}

/// Returns the completeness time of each wanted region in which the tenant has spans. Edges without
/// a region count under the empty name.
pub(crate) async fn own_regions(
    api: &TenantApi,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<BTreeMap<String, Timestamp>, SourceError> {
    let mut own = BTreeMap::new();
    for (region, to) in api.storage().edges.regions(api.tenant()) {
        if is_wanted(&region) && is_own(api, &region).await? {
            own.insert(region, to);
        }
    }
    Ok(own)
}

/// Returns the time up to which all the given regions are complete. If there are no regions, the
/// tenant's spans come through cores, which never lag, so only the watermarks of edges that are
/// caught up count.
pub(crate) async fn complete_to(
    api: &TenantApi,
    regions: &BTreeMap<String, Timestamp>,
) -> Result<Timestamp, SourceError> {
    if let Some(to) = regions.values().min() {
        return Ok(*to);
    }
    let edges = api.storage().reader.freshness().await?.for_tenant(api.tenant()).edges;
    let is_current = |to: &Timestamp| *to > api.now() - MAX_HOLD;
    let current = edges.iter().map(|edge| edge.watermark).filter(is_current);
    Ok(current.min().unwrap_or(api.now() - MAX_HOLD))
}

async fn is_own(api: &TenantApi, region: &str) -> Result<bool, SourceError> {
    let known = || api.known_regions().lock();
    let key = (api.tenant().clone(), region.to_owned());
    let end = api.now();
    if known().get(&key).is_some_and(|found_at| *found_at > end - REMEMBERED) {
        return Ok(true);
    }
    let matchers = [(METRIC_NAME, &*api.storage().naming.calls), ("region", region)]
        .map(|(name, value)| Matcher::new(name, MatchOp::Equal, value).expect("it is no pattern"));
    let selection =
        Selection { tenant: key.0.clone(), matchers: matchers.into(), start: end - LOOKBACK, end };
    let subject = ListingSubject::Values(METRIC_NAME.into());
    let listed = api.source().labels(&LabelsRequest { selection, subject, limit: 1 }).await?;
    let is_found = !listed.listing.is_empty();
    if is_found {
        known().insert(key, end);
    }
    Ok(is_found)
}
