//! The shards of a core as a source of series, for its own queries and for those of other cores.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::oneshot;
use tributary_metadata::{DataLoss, RaftGroupId};
use tributary_model::Feed;
use tributary_proto::{EdgeId, ShardId};
use tributary_query::span_series::{Options, SpanSeries};
use tributary_raft::{Cluster, ReplicationError, ShardReader};
use tributary_runtime::Clock;

use crate::environment::Executor;

/// Creates the source of series that reads this core's own shards. A tenant's own bucket bounds
/// take precedence over those in `options`.
pub(crate) fn local_series(
    cluster: &Cluster,
    mut options: Options,
    clock: Arc<dyn Clock>,
) -> SpanSeries {
    let usual_bounds = options.bounds_ns;
    let for_bounds = cluster.clone();
    options.bounds_ns = Arc::new(move |tenant| {
        let metadata = for_bounds.metadata();
        let spec = metadata.tenant_registry.tenants.get(tenant);
        spec.and_then(|spec| spec.metrics.bounds_ns.clone()).or_else(|| usual_bounds(tenant))
    });
    let for_views = cluster.clone();
    options.views =
        Arc::new(move |tenant| for_views.metadata().tenant_registry.metric_views(tenant));
    let for_awaited = cluster.clone();
    options.not_awaited = Arc::new(move || for_awaited.membership().not_awaited());
    let for_scopes = cluster.clone();
    options.outside_scope = Arc::new(move |tenant| {
        let metadata = for_scopes.metadata();
        let outside = metadata.edges.iter().filter(|(_, edge)| !metadata.may_feed(edge, tenant));
        outside.filter_map(|(id, _)| id.parse().ok()).collect()
    });
    let for_level = cluster.clone();
    options.level = Arc::new(move || for_level.membership().level);
    let for_names = cluster.clone();
    options.edge_name = Arc::new(move |edge| for_names.metadata().edge_name(edge));
    let for_feeds = cluster.clone();
    options.feed = Arc::new(move |edge| edge_feed(&for_feeds, edge));
    let for_losses = cluster.clone();
    options.losses = Arc::new(move |tenant, from, to| {
        let metadata = for_losses.metadata();
        let losses = metadata
            .losses
            .unacknowledged()
            .filter(|loss| loss.overlaps(from, to) && loss.concerns(tenant));
        let warning = |loss: &DataLoss| {
            format!(
                "data that arrived {} may be missing from this answer: the cluster has recorded this as loss {}",
                loss.period(),
                loss.id
            )
        };
        losses.map(warning).collect()
    });
    SpanSeries::new(cluster.store().clone(), options, clock)
}

/// Returns the feed of an edge from the cluster metadata. An edge that the metadata lacks was
/// removed, and feeds nothing. But if this core's replica lags or is damaged, the edge may only be
/// newer than that, and may feed anything.
fn edge_feed(cluster: &Cluster, edge: EdgeId) -> Arc<Feed> {
    let metadata = cluster.metadata();
    if !cluster.is_current(RaftGroupId::METADATA) && !metadata.edges.contains_key(&edge.to_string())
    {
        return Feed::unreported("").into();
    }
    metadata.feed(edge)
}

/// Reads this core's shards for the queries of other cores. It has no admission control, since the
/// core that asks has admitted the query.
pub(crate) struct Reader {
    pub(crate) series: SpanSeries,
    pub(crate) executor: Executor,
}

#[async_trait]
impl ShardReader for Reader {
    async fn read(&self, shards: Vec<ShardId>, request: Bytes) -> Result<Bytes, ReplicationError> {
        let series = self.series.clone();
        let (sender, receiver) = oneshot::channel();
        let read = async move { drop(sender.send(series.answer_node(&shards, &request).await)) };
        (self.executor)(Box::pin(read)).await;
        let response = receiver.await.map_err(|_| ReplicationError::Stopping)?;
        response.map(Bytes::from).map_err(ReplicationError::Read)
    }
}
