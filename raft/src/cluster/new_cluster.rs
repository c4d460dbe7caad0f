//! Begins a new generation of the cluster from this core's replicas, without a quorum (decision
//! 0088).
//!
//! ```text
//! read both logs to their ends ─▶ write RESTORE ─▶ write NODE ─▶ restart, like the first core of a restore
//! ```
//!
//! Nothing has changed before `NODE` is written, and each start after that goes on.

use tributary_access::stored::Stored;
use tributary_metadata::{Content, RaftGroupId, RestoredState, Survivors};

use crate::adapter::local_replica::LocalReplica;
use crate::cluster::handle::Cluster;
use crate::error::ReplicationError;
use crate::node::restore_file::RESTORE_FILE;

impl Cluster {
    /// The cluster metadata and the states of rules with all entries of the local logs, any of
    /// which the lost cores may have committed. The caller still has to raise the generation.
    pub async fn surviving_state(&self) -> Result<RestoredState, ReplicationError> {
        let mut state = RestoredState::default();
        for id in RaftGroupId::ON_ALL_CORES {
            let instance = match self.groups.by_number(id.0)?.instance() {
                // The rules can begin without their states.
                Err(_) if id == RaftGroupId::RULE_STATES => continue,
                instance => instance?,
            };
            let LocalReplica::Meta(replica) = &instance.replica else { continue };
            let log = instance.log.clone();
            match replica.with_whole_log(log).await.map_err(ReplicationError::raft)? {
                Content::Metadata(metadata) => state.metadata = *metadata,
                Content::RuleStates(rule_states) => state.rule_states = rule_states,
            }
        }
        state.generation = self.membership().generation;
        Ok(state)
    }

    /// Begins a new generation of the cluster with only the `survivors`, after the quorum was lost.
    /// It saves the state and the new membership, and then makes this core restart.
    pub async fn begin_new_cluster(
        &self,
        state: &RestoredState,
        survivors: &Survivors,
    ) -> Result<(), ReplicationError> {
        let node = self.node.clone();
        let file = node.file.clone().ok_or(ReplicationError::NoReplica(RaftGroupId::METADATA))?;
        let membership = state.surviving_membership(survivors, &self.membership());
        let encoded = state.encode();
        // The task continues if the operator gives up, so that the restart follows the write.
        let written = tokio::spawn(async move {
            file.disk.replace(RESTORE_FILE, encoded).await?;
            let written = file.update(|record| {
                record.membership = Some(membership);
                record.lacks_first_replicas = true;
            });
            let written = written.await;
            // After an error, only a start can tell which of the two clusters the file has.
            node.new_cluster.notify_one();
            written
        });
        Ok(written.await.map_err(ReplicationError::Task)??)
    }
}
