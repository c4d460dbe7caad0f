//! Orders the rebuild of shards that have lost their majority. The crate `backup` carries the order out.

use std::collections::BTreeMap;

use tributary_metadata::{ClusterMetadata, Membership, MetadataCommand, Refusal, id_text};
use tributary_proto::ShardId;
use tributary_proto::admin::{ShardStatus, StatusAnswer};
use tributary_ring::REPLICAS;

use crate::cluster::handle::Cluster;
use crate::replication::raft_groups::ChangeError;

/// A shard has no leader for a moment at every election, so a majority of healthy replicas counts too.
pub(super) fn has_majority(shard: &ShardStatus, membership: &Membership) -> bool {
    let healthy = shard.replicas.iter().filter(|replica| replica.failure.is_empty()).count();
    !shard.leader.is_empty() || 2 * healthy > membership.cores.len().min(REPLICAS)
}

impl Cluster {
    /// Begins to rebuild these shards, or all without a majority if none is named. Returns the name of the core that rebuilds each.
    /// Without `force`, it refuses a shard that works, and one that would be empty afterwards.
    pub async fn rebuild(
        &self,
        shards: &[u32],
        force: bool,
    ) -> Result<BTreeMap<u32, String>, ChangeError> {
        let (state, status) = (self.latest_metadata().await?, self.status().await);
        let lost = status.shards.iter().filter(|shard| !has_majority(shard, &state.membership));
        let lost = lost.map(|shard| shard.shard);
        let shards = if shards.is_empty() { lost.collect() } else { shards.to_vec() };
        let mut orders = BTreeMap::new();
        for number in shards {
            let shard = self.shard(number)?;
            let timeline = state
                .membership
                .timeline_of(shard.0)
                .next()
                .ok_or(Refusal::TooManyRebuilds(shard.0))?;
            orders.insert(shard.0, (timeline, self.choose_core(shard, &state, &status, force)?));
        }
        let mut cores = BTreeMap::new();
        for (shard, (timeline, core)) in orders {
            self.change(MetadataCommand::BeginRebuild {
                shard,
                timeline,
                core,
                may_be_empty: force,
            })
            .await?;
            cores.insert(shard.into(), state.membership.name(core));
        }
        Ok(cores)
    }

    /// The core with the most advanced healthy replica, or else one that should have a replica.
    fn choose_core(
        &self,
        shard: ShardId,
        state: &ClusterMetadata,
        status: &StatusAnswer,
        force: bool,
    ) -> Result<u64, Refusal> {
        let of_shard = &status.shards[usize::from(shard.0)];
        if !force && has_majority(of_shard, &state.membership) {
            return Err(Refusal::ShardWorks(shard.0));
        }
        let survivors = of_shard.replicas.iter().filter(|replica| replica.failure.is_empty());
        let survivor = survivors.max_by_key(|replica| replica.entries).and_then(|replica| {
            state.membership.cores.keys().copied().find(|core| id_text(*core) == replica.node)
        });
        let is_backed_up =
            state.membership.backup_url().is_some() && state.backup.shards.contains_key(&shard.0);
        if !force && survivor.is_none() && !is_backed_up {
            return Err(Refusal::NothingToRebuildFrom(shard.0));
        }
        let wanted = self
            .node
            .topology()
            .holders(shard.into())
            .into_iter()
            .find(|core| self.node.is_up(*core));
        Ok(survivor.or(wanted).unwrap_or(self.node.id))
    }
}
