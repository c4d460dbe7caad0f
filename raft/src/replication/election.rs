//! When openraft holds an election or transfers a leadership.
//!
//! openraft does not see the heartbeats between cores, so this module tells it when they have
//! stopped. It then asks the other voters whether they would elect this core (a pre-vote). They
//! reject it while they hear a leader. So a core that comes back after a pause or a network
//! partition does not depose the leader.

use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::debug;
use tributary_proto::link::{FollowerState, RequestVote, RequestVoteResponse, TransferLeadership};

use crate::adapter::instance::Instance;
use crate::adapter::network::{self, id_from_wire, required_vote};
use crate::error::ReplicationError;
use crate::replication::leaderships::Leadership;
use crate::replication::raft_group::{RaftGroup, max_proposals};

/// The number that is added to a core's rank after a revert of its data folder. Voters call
/// elections in the order of their ranks, so all others, which may have more entries, call one
/// first.
const REVERTED_RANK: u32 = 6;

impl RaftGroup {
    /// Calls an election whenever the Raft group has no leader. Returns when openraft has ended.
    pub(super) async fn campaign(&self, instance: &Instance) {
        let started = Instant::now();
        let mut server = instance.server.clone();
        loop {
            if instance.leading_vote().is_some()
                || !instance.members().voter_ids().any(|voter| voter == self.node.id)
            {
                if server.changed().await.is_err() {
                    return;
                }
                continue;
            }
            let election_timeout = self.node.election_timeout();
            // The voters call elections one after another, in the order in which they should lead.
            // After a start, the first one need not wait.
            let due = match (self.activity.leader.at(), self.rank()) {
                (None, 0) => started,
                (heard, rank) => {
                    heard.unwrap_or(started) + election_timeout + rank * election_timeout / 3
                }
            };
            if due > Instant::now() {
                // The rank rises when the leader's core turns out to be dead.
                sleep_until(due.min(Instant::now() + election_timeout / 2)).await;
                continue;
            }
            if self.may_lead() {
                instance.end_leader_lease().await;
                // If openraft has ended, the runner notices it.
                let _ = instance.raft.trigger().elect(true).await;
            }
            // This is longer than a round trip.
            sleep(election_timeout / 3).await;
        }
    }

    /// This core's position in the order in which voters call elections: the number of running
    /// cores that are preferred to it as the leader, plus `REVERTED_RANK` after a recent revert.
    fn rank(&self) -> u32 {
        let in_order = self.node.preferred_leaders(self.id);
        let preferred = in_order.iter().take_while(|core| **core != self.node.id);
        let rank = preferred.filter(|core| self.node.is_up(**core)).count() as u32;
        if self.node.progress.was_reverted_lately() { rank + REVERTED_RANK } else { rank }
    }

    fn may_lead(&self) -> bool {
        !self.activity.is_stalled() && !self.node.is_stopping() && self.node.has_heard_witnesses()
    }

    /// Whether a core has a caught-up replica, and is not about to stop.
    pub(super) fn is_healthy(&self, core: u64) -> bool {
        self.follower(core) == FollowerState::Current
            && !self.node.peer_report(core).is_some_and(|report| report.is_stopping)
    }

    /// Transfers leadership to the best other voter, if this core is the leader and there is one.
    pub(super) async fn resign(&self) {
        let Some(leadership) = self.leadership() else { return };
        let in_order = self.node.preferred_leaders(self.id);
        let rank = |core| in_order.iter().take_while(|other| **other != core).count();
        let stays =
            |voter: &u64| self.node.peer_report(*voter).is_some_and(|report| !report.is_stopping);
        let successor = leadership
            .members
            .voter_ids()
            .filter(stays)
            .min_by_key(|voter| (!self.is_healthy(*voter), rank(*voter)));
        if let Some(successor) = successor
            && let Err(reason) = self.transfer_leadership(&leadership, successor).await
        {
            debug!(%reason, "the leadership of {} cannot be transferred", self.id);
        }
    }

    /// Makes `successor` the leader. Proposals wait meanwhile, but no longer than an election would
    /// take. If this core is slow and that time is not enough, it steps down without a successor.
    pub(super) async fn transfer_leadership(
        &self,
        Leadership { instance, vote, .. }: &Leadership,
        successor: u64,
    ) -> Result<(), ReplicationError> {
        let limit = self.node.election_timeout();
        // openraft cannot cancel a transfer, so it is asked only once the successor has all
        // entries.
        let ready = async {
            let permit = self.proposing.clone().acquire_many_owned(max_proposals(self.id)).await;
            let mut metrics = instance.raft.metrics();
            let has_all = metrics.wait_until(|metrics| {
                metrics
                    .replication
                    .as_ref()
                    .is_none_or(|matched| matched.get(&successor) == Some(&instance.log.last()))
            });
            has_all.await.ok().map(|_| permit)
        };
        let Some(permit) = timeout(limit, ready).await.ok().flatten() else {
            if self.node.is_avoided(self.node.id) {
                // The queue of proposals may never get shorter. The runner starts openraft again as
                // a follower, and the others elect a leader.
                let _ = instance.raft.shutdown().await;
            }
            return Err(ReplicationError::SlowSuccessor);
        };
        let instance = instance.clone();
        let vote = *vote;
        if instance.leading_vote() != Some(vote) || *self.leaders_vote.borrow() > Some(vote) {
            return Ok(());
        }
        let mut leaders = self.leaders_vote.subscribe();
        // The task continues if the caller stops waiting.
        let transferred = tokio::spawn(async move {
            let _permit = permit;
            let _ = instance.raft.trigger().transfer_leader(successor).await;
            let is_done =
                timeout(limit, leaders.wait_for(|newest| *newest > Some(vote))).await.is_ok();
            if !is_done && instance.leading_vote() == Some(vote) {
                // openraft would reject entries for ever. The runner starts it again as a follower.
                let _ = instance.raft.shutdown().await;
            }
            is_done
        });
        match transferred.await {
            Ok(true) => Ok(()),
            Ok(false) | Err(_) => Err(ReplicationError::SuccessorNotElected),
        }
    }
}

/// The handlers for the Raft requests of other cores.
impl RaftGroup {
    pub(crate) async fn answer_vote(
        &self,
        request: RequestVote,
    ) -> Result<RequestVoteResponse, ReplicationError> {
        let instance = self.instance_for(required_vote(request.vote)?)?;
        if !self.node.has_heard_witnesses() {
            return network::refuse_vote(&instance.raft, instance.log.last()).await;
        }
        if request.is_pre_vote {
            // The candidate and this core have got their last heartbeats at slightly different
            // times.
            let hears_leader = self.activity.leader.is_within(self.node.election_timeout() * 3 / 4);
            // openraft would let a leader reject votes for its whole lease, even one that has
            // stalled or has lost its quorum.
            if hears_leader || instance.leading_vote().is_some() {
                let is_granted =
                    !hears_leader && request.last.map(id_from_wire) >= instance.log.last();
                return Ok(RequestVoteResponse {
                    vote: Some(Default::default()),
                    is_granted,
                    last: None,
                });
            }
            instance.end_leader_lease().await;
        }
        network::answer_vote(&instance.raft, request).await
    }

    pub(crate) async fn answer_transfer(
        &self,
        request: TransferLeadership,
    ) -> Result<(), ReplicationError> {
        let vote = required_vote(request.vote)?;
        let transfer =
            TransferLeaderRequest::new(vote, self.node.id, request.last.map(id_from_wire));
        let taken = self.instance_for(vote)?.raft.handle_transfer_leader(transfer).await;
        taken.map_err(ReplicationError::raft)?.map_err(ReplicationError::raft)
    }
}
