//! How many groups, series and samples each shard has, also for the shards of other nodes.

use futures::future::try_join_all;
use tributary_model::Tenant;
use tributary_proto::query::{Cardinality, FieldValues, ShardStatistics, TenantSize};
use tributary_store::{Members, View};
use tributary_time::Timestamp;

use super::lag::AwaitedData;
use super::nodes::{open_request, statistics_of_other};
use super::reading::{present_bounds, used_bounds};
use super::{SpanSeries, store_error};
use crate::source::SourceError;

impl SpanSeries {
    /// Returns the statistics of all shards, and warnings about those that are missing. The groups
    /// and series of `tenant` are also counted by the `max_values` most frequent values of each
    /// label.
    pub async fn statistics(
        &self,
        tenant: &Tenant,
        max_values: u32,
    ) -> Result<(Vec<ShardStatistics>, Vec<String>), SourceError> {
        let elsewhere = self.others.as_ref().map(|others| others.elsewhere()).unwrap_or_default();
        let (mut views, mut failures) = self.store.views_and_failures();
        views.retain(|view| !elsewhere.contains(&view.shard()));
        failures.retain(|failure| !elsewhere.contains(&failure.shard));
        let mut all = statistics_in(&views, tenant, max_values).await?;
        let warning = |failure| format!("the data of a shard is not counted: {failure}");
        let mut warnings: Vec<_> = failures.iter().map(warning).collect();
        if let Some(others) = self.others.as_deref().filter(|_| !elsewhere.is_empty()) {
            let mut warn = |shards: usize, reason: String| {
                warnings.push(format!("the data of {shards} shards is not counted: {reason}"));
            };
            let found = others.find(elsewhere, open_request(tenant, None, &AwaitedData::ALL)).await;
            for opened in found.parts {
                let shards = opened.shards.len();
                match statistics_of_other(others, opened, tenant, max_values).await {
                    Ok(statistics) => all.extend(statistics),
                    Err(error) => warn(shards, error.to_string()),
                }
            }
            if !found.missing.is_empty() {
                warn(found.missing.len(), found.reason);
            }
        }
        if let Some(configured) = (self.options.bounds_ns)(tenant) {
            all.iter_mut().for_each(|shard| shard.bounds_ns.clone_from(&configured));
        }
        Ok((all, warnings))
    }
}

/// Returns the statistics of some shards of this node.
pub(super) async fn statistics_in(
    views: &[View],
    tenant: &Tenant,
    max_values: u32,
) -> Result<Vec<ShardStatistics>, SourceError> {
    try_join_all(views.iter().map(|view| shard_statistics(view, tenant, max_values))).await
}

async fn shard_statistics(
    view: &View,
    requested: &Tenant,
    max_values: u32,
) -> Result<ShardStatistics, SourceError> {
    let mut statistics = ShardStatistics {
        bounds_ns: present_bounds(used_bounds(view, requested)),
        complete_to_ms: view.completeness().complete_to.map(Timestamp::as_ms),
        ..ShardStatistics::default()
    };
    for tenant in view.tenants() {
        let max_values = if tenant == *requested { max_values as usize } else { 0 };
        let counted = view.cardinality(&tenant, max_values).await.map_err(store_error)?;
        statistics.tenants.push(TenantSize {
            tenant: tenant.as_str().to_owned(),
            groups: counted.groups.count,
            stored_series: counted.series.count,
            samples: view.samples_ingested(&tenant),
            bytes: view.bytes(&tenant).await.map_err(store_error)?,
        });
        if tenant == *requested {
            statistics.groups = Some(cardinality(counted.groups));
            statistics.series = Some(cardinality(counted.series));
        }
    }
    Ok(statistics)
}

fn cardinality(Members { day, count, fields }: Members) -> Cardinality {
    let fields = fields.into_iter().map(|field| FieldValues {
        name: field.name,
        values: field.values,
        largest: field.largest.into_iter().collect(),
    });
    Cardinality { day_ms: day.map(Timestamp::as_ms), count, fields: fields.collect() }
}
