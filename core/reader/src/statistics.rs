//! Counts the groups, series and samples of each shard, on all cores.

use futures::future::try_join_all;
use tributary_model::Tenant;
use tributary_proto::query::{
    Cardinality, FieldValues, ShardStatistics, StatisticsRequest, TenantSize, request,
};
use tributary_query::Warning;
use tributary_query::source::SourceError;
use tributary_store::{Members, View};
use tributary_time::Timestamp;

use crate::environment::Environment;
use crate::limits::store_error;
use crate::messages::answers;
use crate::reading::{present_bounds, used_bounds};
use crate::shards::open_shards::{OpenShards, Placement};
use crate::shards::remote::encode;
use crate::shards::watermarks::AwaitedData;

/// See [`Reader::statistics`](crate::Reader::statistics).
pub(crate) async fn read_statistics(
    environment: &Environment,
    tenant: &Tenant,
    max_values: u32,
) -> Result<(Vec<ShardStatistics>, Vec<Warning>), SourceError> {
    let open = OpenShards::open(environment, tenant, &AwaitedData::ALL, Placement::Near).await?;
    let mut all = statistics_in(&open.views, tenant, max_values).await?;
    let mut warnings = open.warnings;
    warnings.extend(open.unreachable.map(Warning::incomplete));
    let request = StatisticsRequest { tenant: tenant.as_str().to_owned(), max_values };
    let request = encode(request::Kind::Statistics(request));
    for core in &open.remote {
        let shards = core.shards.len();
        match core.ask(request.clone(), |answer| answers::read_statistics(answer, shards)).await {
            Ok(statistics) => all.extend(statistics),
            Err(error) => warnings.push(Warning::incomplete(format!(
                "the data of {shards} shards is not counted: {error}"
            ))),
        }
    }
    if let Some(configured) = environment.configured_bounds_ns(tenant) {
        for shard in &mut all {
            shard.bounds_ns.clone_from(&configured);
        }
    }
    Ok((all, warnings))
}

/// Returns the statistics of some shards of this core.
pub(crate) async fn statistics_in(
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
