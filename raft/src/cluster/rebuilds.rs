//! Orders the rebuild of shards that have lost their majority. The crate `backup` carries the order out.

use std::collections::BTreeMap;

use tributary_proto::ShardId;
use tributary_proto::admin::StatusAnswer;

use crate::cluster::handle::Cluster;
use crate::replication::raft_groups::ChangeError;
use crate::state::cluster_metadata::ClusterMetadata;
use crate::state::membership::id_text;
use crate::state::metadata_command::MetadataCommand;
use crate::state::refusal::Refusal;

impl Cluster {
    /// Begins to rebuild these shards, or all without a majority if none is named. Returns the name of the core that rebuilds each.
    /// Without `force`, it refuses a shard that works, and one that would be empty afterwards.
    pub async fn rebuild(
        &self,
        shards: &[u32],
        force: bool,
    ) -> Result<BTreeMap<u32, String>, ChangeError> {
        let (state, status) = (self.latest_metadata().await?, self.status().await);
        let lost =
            status.shards.iter().filter(|shard| shard.leader.is_empty()).map(|shard| shard.shard);
        let shards = if shards.is_empty() { lost.collect() } else { shards.to_vec() };
        let mut orders = BTreeMap::new();
        for number in shards {
            let shard = self.shard(number).map_err(|_| Refusal::UnknownShard(number))?;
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
        if !force && !of_shard.leader.is_empty() {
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
