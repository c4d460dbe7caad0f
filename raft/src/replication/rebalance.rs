//! Takes the steps of `plan` while this core leads a Raft group.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{ChangeMembers, EmptyNode, LogIdOptionExt};
use tokio::time::{sleep, timeout};
use tracing::debug;
use tributary_metadata::{MetadataCommand, Placement, RaftGroupId};
use tributary_proto::link::FollowerState;

use crate::adapter::instance::Instance;
use crate::error::ReplicationError;
use crate::replication::leaderships::Leadership;
use crate::replication::plan::{Situation, Step};
use crate::replication::proposals::PROPOSE_TIMEOUT;
use crate::replication::raft_group::RaftGroup;
use crate::replication::raft_groups::{ChangeError, RaftGroups};

/// The longest time between two checks whether a Raft group needs a step.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The backoff after a step that has failed. A leadership transfer that fails holds up proposals,
/// so it must be rare.
const RETRY_BACKOFF: Duration = Duration::from_secs(5);

impl RaftGroups {
    /// Moves a Raft group's replicas and its leadership to where they should be, whenever this core
    /// leads it. Returns when openraft has ended.
    pub(super) async fn rebalance(&self, group: &RaftGroup, instance: &Instance) {
        let mut server = instance.server.clone();
        while server.wait_until(|server| server.state.is_leader()).await.is_ok() {
            if self.node.is_alone() && instance.members().nodes().count() == 1 {
                self.node.await_membership(|membership| membership.cores.len() > 1).await;
            }
            match timeout(PROPOSE_TIMEOUT, self.take_next_step(group)).await {
                Ok(Ok(true)) | Err(_) => {}
                Ok(Ok(false)) => {
                    drop(timeout(CHECK_EVERY, group.follower_changed.notified()).await);
                }
                Ok(Err(reason)) => {
                    debug!(%reason, "{} cannot be rebalanced now", group.id);
                    sleep(RETRY_BACKOFF).await;
                }
            }
        }
    }

    /// Takes the next step, if there is one, that moves the Raft group's replicas or its leadership
    /// to the cores where they should be. Returns whether another step may follow at once.
    async fn take_next_step(&self, group: &RaftGroup) -> Result<bool, ChangeError> {
        let leadership = group
            .leadership()
            .filter(|leadership| leadership.is_settled() && !self.node.is_stopping());
        let Some(leadership) = leadership else { return Ok(false) };
        self.report_members(group, &leadership).await?;
        let topology = self.node.topology();
        let step = Situation {
            leader: self.node.id,
            members: leadership.members.membership(),
            wanted_voters: &self.node.preferred_leaders(group.id),
            wanted_holders: &topology.holders(group.id),
            has_replica: &|core| group.follower(core) >= FollowerState::OtherVote,
            is_healthy: &|core| group.is_healthy(core),
            is_being_copied: group.activity.copy.is_recent(),
        }
        .next_step();
        let Some(step) = step else { return Ok(false) };
        // The report takes a while, in which another core may have led.
        if leadership.instance.vote() != leadership.vote {
            return Ok(false);
        }
        debug!(?step, "rebalancing {}", group.id);
        let change = match step {
            Step::TransferLeadership(core) => {
                group.transfer_leadership(&leadership, core).await?;
                // The local replica may not have heard from its successor yet.
                return Ok(false);
            }
            Step::AddLearner(core) => ChangeMembers::AddNodes([(core, EmptyNode {})].into()),
            Step::RemoveLearner(core) => ChangeMembers::RemoveNodes([core].into()),
            Step::SetVoters(voters) => ChangeMembers::ReplaceAllVoters(voters),
        };
        // A former voter does not stay as a learner. It could be the only one with the last entry
        // of the change, and would then deny its vote to all candidates without being one itself.
        let changed = leadership.instance.raft.change_membership(change, false).await;
        if changed.is_err() {
            // The leader's lease may have run out while the Raft group was idle.
            let _ = leadership.instance.raft.trigger().heartbeat().await;
        }
        changed.map_err(ReplicationError::raft)?;
        Ok(true)
    }

    /// Records the Raft group's members in the cluster metadata. This comes before each rebalancing
    /// step, so that the cluster's membership keeps every core that the step may make a voter.
    async fn report_members(
        &self,
        group: &RaftGroup,
        leadership: &Leadership,
    ) -> Result<(), ChangeError> {
        if self.unreported(group, leadership).is_none() {
            return Ok(());
        }
        // One entry has the news of all Raft groups that have waited, since each entry costs a
        // round trip.
        let _reporting = self.reporting.lock().await;
        let Some(own) = self.unreported(group, leadership) else { return Ok(()) };
        let others = self.all().filter_map(|other| {
            self.unreported(other, &other.leadership().filter(Leadership::is_settled)?)
        });
        let placed = MetadataCommand::Placed { placements: others.chain([own]).collect() };
        self.change_state(&placed).await
    }

    /// The placement of a Raft group's current members, or `None` if the cluster metadata has it
    /// already.
    fn unreported(
        &self,
        group: &RaftGroup,
        Leadership { members, instance, .. }: &Leadership,
    ) -> Option<(RaftGroupId, Placement)> {
        let entries = members.log_id().next_index();
        if self.node.state().placements.get(&group.id).is_some_and(|known| known.entries >= entries)
        {
            return None;
        }
        let voters = members.voter_ids().collect();
        let learners = members.membership().non_write_voter_ids().collect();
        Some((group.id, Placement { timeline: instance.timeline, entries, voters, learners }))
    }
}
