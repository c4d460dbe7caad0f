//! The shards of a core as a source of series, for its own queries and for those of other cores.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::oneshot;
use tributary_metadata::{DataLoss, RaftGroupId};
use tributary_model::{Feed, MetricViews, Tenant};
use tributary_proto::{EdgeId, ShardId};
use tributary_query::{Warning, WarningKind};
use tributary_raft::{Cluster, ReplicationError, ShardReader};
use tributary_reader::{ClusterFacts, Episode, EvaluatorMetric, Reader};
use tributary_rules::Rules;
use tributary_selection::Matcher;
use tributary_store::TimeRange;
use tributary_time::Timestamp;

use crate::environment::Executor;

/// What this core knows from its replicas of the cluster metadata and of the rules' states.
pub(crate) struct Facts {
    pub(crate) cluster: Cluster,
    pub(crate) rules: Arc<Rules>,
}

impl ClusterFacts for Facts {
    fn level(&self) -> u32 {
        self.cluster.membership().level
    }

    fn views(&self, tenant: &Tenant) -> MetricViews {
        self.cluster.metadata().tenant_registry.metric_views(tenant)
    }

    fn bounds_ns(&self, tenant: &Tenant) -> Option<Vec<u64>> {
        self.cluster.metadata().tenant_registry.tenants.get(tenant)?.metrics.bounds_ns.clone()
    }

    fn not_awaited(&self) -> BTreeSet<EdgeId> {
        self.cluster.membership().not_awaited()
    }

    fn outside_scope(&self, tenant: &Tenant) -> BTreeSet<EdgeId> {
        let metadata = self.cluster.metadata();
        let outside = metadata.edges.iter().filter(|(_, edge)| !metadata.may_feed(edge, tenant));
        outside.filter_map(|(id, _)| id.parse().ok()).collect()
    }

    fn held_sources(&self) -> BTreeMap<EdgeId, Timestamp> {
        self.cluster.metadata().held_sources()
    }

    fn edge_name(&self, edge: EdgeId) -> String {
        self.cluster.metadata().edge_name(edge)
    }

    /// An edge that the metadata lacks was removed, and feeds nothing. But if this core's replica
    /// lags or is damaged, the edge may only be newer than that, and may feed anything.
    fn feed(&self, edge: EdgeId) -> Arc<Feed> {
        let metadata = self.cluster.metadata();
        let is_current = self.cluster.is_current(RaftGroupId::METADATA);
        if !is_current && !metadata.has_edge_or_source(edge) {
            return Feed::unreported("").into();
        }
        metadata.feed(edge)
    }

    fn missing_feed(
        &self,
        tenant: &Tenant,
        edge: EdgeId,
        watermark: Timestamp,
        from: Timestamp,
    ) -> Arc<Feed> {
        self.rules.handovers(tenant).missing(edge, watermark, self.feed(edge), from)
    }

    fn recorded_from(&self, tenant: &Tenant, matchers: &[Matcher]) -> Option<Vec<Vec<Matcher>>> {
        self.rules.recorded_from(tenant, matchers)
    }

    fn unhealed_outages(&self, tenant: &Tenant) -> BTreeMap<EdgeId, Timestamp> {
        self.rules.unhealed_outages(tenant)
    }

    fn losses(&self, tenant: &Tenant, range: TimeRange) -> Vec<Warning> {
        let metadata = self.cluster.metadata();
        let losses = metadata.losses.unacknowledged();
        losses
            .filter(|loss| loss.overlaps(range.from, range.to) && loss.concerns(tenant))
            .map(loss_warning)
            .collect()
    }

    fn has_ignored_weights(&self, tenant: &Tenant) -> bool {
        let metadata = self.cluster.metadata();
        metadata.tenant_registry.restrictions.get(tenant).is_some_and(|own| own.has_ignored_weights)
    }

    fn episodes(&self, tenant: &Tenant, metric: EvaluatorMetric) -> Vec<Episode> {
        self.rules.episodes(tenant, metric)
    }
}

fn loss_warning(loss: &DataLoss) -> Warning {
    let text = format!(
        "data that arrived {} may be missing from this answer: the cluster has recorded this as loss {}",
        loss.period(),
        loss.id
    );
    Warning::new(WarningKind::Lost, text)
}

/// Reads this core's shards for the queries of other cores. It has no admission control, since the
/// core that asks has admitted the query.
pub(crate) struct ReadService {
    pub(crate) reader: Reader,
    pub(crate) executor: Executor,
}

#[async_trait]
impl ShardReader for ReadService {
    async fn read(&self, shards: Vec<ShardId>, request: Bytes) -> Result<Bytes, ReplicationError> {
        let reader = self.reader.clone();
        let (sender, receiver) = oneshot::channel();
        let read = async move { drop(sender.send(reader.answer_node(&shards, &request).await)) };
        (self.executor)(Box::pin(read)).await;
        let response = receiver.await.map_err(|_| ReplicationError::Stopping)?;
        response.map(Bytes::from).map_err(ReplicationError::Read)
    }
}
