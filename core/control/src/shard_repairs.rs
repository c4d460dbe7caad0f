//! What an operator does for a shard that has stopped: skip an entry, order a rebuild, and
//! acknowledge a loss. The crate `backup` carries out the rebuilds.

use std::collections::BTreeMap;

use tributary_admin_proto::{ShardStatus, StatusResponse};
use tributary_metadata::{
    ClusterMetadata, DataLoss, LossCause, MetadataCommand, Rejection, SkippedEntry, id_text,
};
use tributary_proto::ShardId;
use tributary_raft::{ChangeError, Cluster};
use tributary_time::Timestamp;

use crate::status::{ClusterStatus, can_be_rebuilt, furthest_replica, has_quorum};

pub struct ShardRepairs {
    pub(crate) cluster: Cluster,
    pub(crate) status: ClusterStatus,
}

impl ShardRepairs {
    /// Has all replicas of a shard discard the data of the entry at which one of them has stopped.
    /// No replica may have applied it, or they would differ from then on.
    pub async fn skip_entry(&self, shard: u32, index: u64) -> Result<(), ChangeError> {
        let ShardId(shard) = self.cluster.shard(shard)?;
        let status = self.status.get().await;
        let replicas = &status.shards[usize::from(shard)].replicas;
        if replicas.iter().any(|replica| replica.entries > index) {
            return Err(Rejection::EntryApplied { shard, index }.into());
        }
        let metadata = self.cluster.metadata();
        let membership = self.cluster.membership();
        let placement = metadata.placements.get(&ShardId(shard).into());
        let has_answered = |core: u64| replicas.iter().any(|replica| replica.node == id_text(core));
        let mut voters = placement.iter().flat_map(|placement| &placement.voters);
        if let Some(down) = voters.find(|core| !has_answered(**core) && !membership.is_lost(**core))
        {
            return Err(Rejection::ReplicaDown(membership.name(*down)).into());
        }
        let mut stopped = replicas.iter().filter_map(|replica| replica.stopped_at);
        let entry = stopped
            .find(|entry| entry.index == index)
            .ok_or(Rejection::NotStopped { shard, index })?;
        let entry = SkippedEntry { shard, index, hash: entry.hash };
        // No replica can say when the entry arrived, but the backup has stood still since.
        let from = metadata
            .backup
            .shards
            .get(&shard)
            .map_or(Timestamp::EPOCH, |backup| backup.complete_until);
        let loss = DataLoss::after(LossCause::SkippedEntry, from, self.cluster.now(), [shard]);
        self.cluster.record_loss(loss).await?;
        self.cluster.change(MetadataCommand::SkipEntry(entry)).await
    }

    pub async fn acknowledge_loss(&self, id: u64) -> Result<(), ChangeError> {
        self.cluster.change(MetadataCommand::AcknowledgeLoss { id }).await
    }

    /// Begins to rebuild these shards, or all without a quorum if none is named. Returns the name
    /// of the core that rebuilds each. Without `force`, it refuses a shard that works, and one that
    /// would be empty afterwards.
    pub async fn rebuild(
        &self,
        shards: &[u32],
        force: bool,
    ) -> Result<BTreeMap<u32, String>, ChangeError> {
        let state = self.cluster.latest_metadata().await?;
        let status = self.status.get().await;
        let lost = status.shards.iter().filter(|shard| !works(shard, &state));
        let lost = lost.map(|shard| shard.shard);
        let shards = if shards.is_empty() { lost.collect() } else { shards.to_vec() };
        let mut orders = BTreeMap::new();
        for number in shards {
            let shard = self.cluster.shard(number)?;
            let timeline = state.membership.timeline_of(shard.0).next();
            let timeline = timeline.ok_or(Rejection::TooManyRebuilds(shard.0))?;
            orders.insert(shard.0, (timeline, self.choose_core(shard, &state, &status, force)?));
        }
        let mut cores = BTreeMap::new();
        for (shard, (timeline, core)) in orders {
            self.cluster
                .change(MetadataCommand::BeginRebuild {
                    shard,
                    timeline,
                    core,
                    accepts_loss: force,
                })
                .await?;
            cores.insert(shard.into(), state.membership.name(core));
        }
        Ok(cores)
    }

    /// Chooses the core that rebuilds a shard: the one with the most advanced healthy replica, or
    /// else a running one that should have a replica. Without `force`, it rejects a shard that
    /// works, or that has nothing to be rebuilt from.
    fn choose_core(
        &self,
        shard: ShardId,
        state: &ClusterMetadata,
        status: &StatusResponse,
        force: bool,
    ) -> Result<u64, Rejection> {
        let shard_status = &status.shards[usize::from(shard.0)];
        if !force && works(shard_status, state) {
            return Err(Rejection::ShardWorks(shard.0));
        }
        let survivor = furthest_replica(shard_status, state.membership.cores.keys().copied());
        if !force && !can_be_rebuilt(shard_status, state) {
            return Err(Rejection::NothingToRebuildFrom(shard.0));
        }
        let wanted = self
            .cluster
            .topology()
            .holders(shard.into())
            .into_iter()
            .find(|core| self.cluster.is_up(*core));
        Ok(survivor.or(wanted).unwrap_or(self.cluster.id()))
    }
}

/// Whether a shard has a quorum and is not being rebuilt. So a rebuild that has stopped at a gap
/// can be ordered again, although its only replica is healthy.
fn works(shard: &ShardStatus, state: &ClusterMetadata) -> bool {
    !shard.is_being_rebuilt && has_quorum(shard, state)
}
