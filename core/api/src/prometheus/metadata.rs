//! `metadata`: the type, help text and unit of each metric, in Prometheus's format.
//!
//! The metadata of span metrics follows from their naming. That of other metrics is stored once a
//! day as series.

use std::collections::{BTreeMap, BTreeSet};

use axum::response::Response;
use serde::Serialize;
use tributary_model::{METRIC_NAME, Metadata, Naming};
use tributary_query::source::{LabelsRequest, ListedLabels, Selection};
use tributary_selection::{ListingSubject, MatchOp, Matcher};
use tributary_time::Millis;

use crate::request::envelope::success;
use crate::request::error::ApiError;
use crate::request::params::Parameters;
use crate::request::tenant_api::TenantApi;

/// How far back to search for stored metadata. It is stored again once a day.
const LOOKBACK: Millis = Millis::from_days(2);

#[derive(Serialize)]
struct MetadataEntry {
    #[serde(rename = "type")]
    kind: String,
    help: String,
    unit: String,
}

pub(crate) async fn metadata(api: TenantApi, parameters: Parameters) -> Result<Response, ApiError> {
    let limit = parameters.limit()?;
    let per_metric = match parameters.get("limit_per_metric").map(str::parse::<usize>) {
        None | Some(Ok(0)) => usize::MAX,
        Some(Ok(limit)) => limit,
        Some(Err(_)) => {
            return Err(ApiError::bad_parameter("limit_per_metric", "a number is expected"));
        }
    };
    let metric_name = parameters.get("metric");
    let equal = |name: &str, value: &str| {
        Matcher::new(name, MatchOp::Equal, value).expect("it has no regular expression")
    };
    let series = [equal(METRIC_NAME, Metadata::SERIES)];
    let matchers = series.into_iter().chain(metric_name.map(|name| equal(Metadata::METRIC, name)));
    let now = api.now();
    let selection = Selection {
        tenant: api.tenant().clone(),
        matchers: matchers.collect(),
        start: now - LOOKBACK,
        end: now,
    };
    let request = LabelsRequest { selection, subject: ListingSubject::Series, limit: usize::MAX };
    let ListedLabels { listing, warnings, .. } = api.source().labels(&request).await?;
    let namings = api.storage().reader.views(api.tenant()).listed();
    let span_metadata = namings
        .iter()
        .flat_map(Naming::metadata)
        .filter(|metadata| metric_name.is_none_or(|name| name == metadata.metric));
    let mut by_metric = BTreeMap::<String, Vec<MetadataEntry>>::new();
    let mut known: BTreeSet<_> = listing
        .into_series()
        .into_iter()
        .filter_map(|labels| Metadata::from_labels(&labels))
        .collect();
    known.extend(span_metadata);
    for Metadata { metric, kind, help, unit } in known {
        if limit > 0 && by_metric.len() == limit && !by_metric.contains_key(&metric) {
            break;
        }
        let entries = by_metric.entry(metric).or_default();
        if entries.len() < per_metric {
            entries.push(MetadataEntry { kind, help, unit });
        }
    }
    success(by_metric, &warnings, &[])
}
