//! `status/tsdb`: the number of series by metric and label, and how much memory and disk space the
//! store uses.

use std::collections::{BTreeMap, BTreeSet};

use axum::response::Response;
use serde::Serialize;
use tributary_model::Tenant;
use tributary_query::Warning;
use tributary_query::source::SourceError;

use super::cardinality::{SeriesCounts, Stat};
use crate::request::envelope::success;
use crate::request::error::ApiError;
use crate::request::params::Parameters;
use crate::request::tenant_api::TenantApi;
use crate::state::Storage;

/// The response of `status/tsdb`: Prometheus's fields, and our own in `tributary`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    head_stats: HeadStats,
    series_count_by_metric_name: Vec<Stat>,
    label_value_count_by_label_name: Vec<Stat>,
    /// Always empty: the store does not measure memory by label.
    memory_in_bytes_by_label_name: [Stat; 0],
    series_count_by_label_value_pair: Vec<Stat>,
    tributary: StoreStatus,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct HeadStats {
    num_series: u64,
    num_label_pairs: u64,
    /// Always zero: the store has no chunks.
    chunk_count: u64,
    min_time: i64,
    max_time: i64,
}

#[derive(Serialize)]
struct StoreStatus {
    tenants: BTreeMap<String, TenantStatus>,
    /// The size of the store, which only operators get.
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes: Option<StoreBytes>,
}

/// The sums of a tenant's [`TenantSize`](tributary_proto::query::TenantSize) in all shards.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct TenantStatus {
    label_sets: u64,
    stored_series: u64,
    samples: u64,
    bytes: u64,
}

/// The sizes of the store on this core, in bytes.
#[derive(Serialize)]
struct StoreBytes {
    head: u64,
    log: u64,
    /// Size on disk by column family.
    tables: BTreeMap<String, u64>,
}

const DEFAULT_LIMIT: usize = 10;
const MAX_LIMIT: usize = 10_000;
/// The fewest values of each label that a shard is asked for, whatever the request's `limit`. With
/// that many, a value that is in several shards is counted once.
const MIN_VALUES: usize = 1_000;

pub(crate) async fn status(api: TenantApi, parameters: Parameters) -> Result<Response, ApiError> {
    let limit = row_limit(&parameters)?;
    let (mut status, warnings) = read_status(api.storage(), api.tenant(), limit).await?;
    if !api.is_operator() {
        status.tributary.tenants.retain(|name, _| name == api.tenant().as_str());
        status.tributary.bytes = None;
    }
    success(status, &warnings, &[])
}

pub(crate) fn row_limit(parameters: &Parameters) -> Result<usize, ApiError> {
    match parameters.get("limit").map(str::parse) {
        None => Ok(DEFAULT_LIMIT),
        Some(Ok(limit)) if (1..=MAX_LIMIT).contains(&limit) => Ok(limit),
        Some(_) => {
            let problem = format!("a number from 1 to {MAX_LIMIT} is expected");
            Err(ApiError::bad_parameter("limit", problem))
        }
    }
}

/// Counts the series of one tenant, and measures the data of all. Returns warnings for the client
/// too.
async fn read_status(
    storage: &Storage,
    tenant: &Tenant,
    limit: usize,
) -> Result<(Status, Vec<Warning>), ApiError> {
    let max_values = limit.max(MIN_VALUES) as u32;
    let (shards, mut warnings) = storage.reader.statistics(tenant, max_values).await?;
    let bounds: BTreeSet<u64> = shards.iter().flat_map(|shard| &shard.bounds_ns).copied().collect();
    let mut counts = SeriesCounts::new(&storage.naming, &bounds);
    let mut tenants = BTreeMap::<String, TenantStatus>::new();
    for shard in &shards {
        for part in &shard.tenants {
            let status = tenants.entry(part.tenant.clone()).or_default();
            status.label_sets += part.groups;
            status.stored_series += part.stored_series;
            status.samples += part.samples;
            status.bytes += part.bytes;
        }
        if let Some(groups) = &shard.groups {
            counts.add_groups(groups);
        }
        if let Some(series) = &shard.series {
            counts.add_series(series);
        }
    }
    let counted = shards.iter().flat_map(|shard| shard.groups.iter().chain(&shard.series));
    let first = counted.filter_map(|cardinality| cardinality.day_ms).min();
    let complete_to = shards.iter().filter_map(|shard| shard.complete_to_ms).min();
    let tables = match &storage.disk {
        Some(disk) => {
            disk.table_bytes().await.map_err(|error| SourceError::Store(error.to_string()))?
        }
        None => BTreeMap::new(),
    };
    let partial = counts.partial().map(|label| {
        format!(
            "the label {label} has too many values to count exactly: its numbers are lower bounds"
        )
    });
    warnings.extend(partial.map(Warning::advice));
    let status = Status {
        head_stats: HeadStats {
            num_series: counts.series,
            num_label_pairs: counts.pairs(),
            chunk_count: 0,
            // Without data, the same values as in Prometheus.
            min_time: first.unwrap_or(i64::MAX),
            max_time: first.and(complete_to).unwrap_or(i64::MIN),
        },
        series_count_by_metric_name: counts.by_metric(limit),
        label_value_count_by_label_name: counts.values_by_label(limit),
        memory_in_bytes_by_label_name: [],
        series_count_by_label_value_pair: counts.by_pair(limit),
        tributary: StoreStatus {
            tenants,
            bytes: Some(StoreBytes {
                head: storage.cluster.store().metrics().head_bytes.get(),
                log: storage.cluster.store().log().bytes,
                tables,
            }),
        },
    };
    Ok((status, warnings))
}
