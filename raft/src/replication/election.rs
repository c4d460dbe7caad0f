//! Elections, and leadership transfers.
//!
//! A voter that has not heard a leader for the election timeout first asks the others whether they would vote for it (a
//! pre-vote). They refuse while they hear a leader. So a core that comes back after a pause or a network partition does not
//! depose the leader.
//!
//! A leader that transfers its leadership stops proposing, waits until its successor has all entries, and asks it to call an election.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::debug;
use tributary_proto::link::{Elect, FollowerState, PreVote, RequestVote, VoteAnswer};

use crate::adapter::instance::Instance;
use crate::adapter::network::{self, id_from_wire, id_to_wire, required_vote, vote_to_wire};
use crate::adapter::types::is_quorum;
use crate::node::peer::Traffic;
use crate::replication::leaderships::Leadership;
use crate::replication::raft_group::RaftGroup;

/// The pause after a pre-vote that has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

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
            // The voters call elections one after another, in the order in which they should lead. After a start, the first one
            // need not wait.
            let due = match (self.activity.leader.at(), self.rank()) {
                (None, 0) => started,
                (heard, rank) => {
                    heard.unwrap_or(started) + election_timeout + rank * election_timeout / 3
                }
            };
            if due > Instant::now() {
                // The rank rises when the leader's core turns out to be dead.
                sleep_until(due.min(Instant::now() + election_timeout / 2)).await;
            } else if self.may_lead()
                && timeout(election_timeout, self.pre_vote(instance)).await == Ok(true)
            {
                debug!("calling an election for {}", self.id);
                self.elect(instance).await;
            } else {
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// The number of running cores that should lead rather than this one.
    fn rank(&self) -> u32 {
        let topology = self.node.topology();
        let preferred = topology.voters[&self.id].iter().take_while(|core| **core != self.node.id);
        preferred.filter(|core| self.node.is_up(**core)).count() as u32
    }

    fn may_lead(&self) -> bool {
        !self.activity.is_stalled() && !self.node.is_stopping()
    }

    /// Returns whether a majority would vote for this core.
    async fn pre_vote(&self, instance: &Instance) -> bool {
        let (members, heard) = (instance.members(), self.activity.leader.at());
        let request = PreVote { raft_group: self.id.0, last: instance.log.last().map(id_to_wire) };
        let ask = |voter| async move {
            (voter, self.node.ask(voter, Traffic::Control, request, Bytes::new()).await)
        };
        let others = members.voter_ids().filter(|voter| self.node.report_of(*voter).is_some());
        let mut answers: FuturesUnordered<_> = others.map(ask).collect();
        let mut granted = BTreeSet::from([self.node.id]);
        while !is_quorum(members.membership(), |voter| granted.contains(&voter)) {
            let Some((voter, answer)) = answers.next().await else { return false };
            granted.extend((answer == Ok(true)).then_some(voter));
        }
        // Another candidate may have been quicker.
        self.activity.leader.at() == heard
    }

    async fn elect(&self, instance: &Instance) {
        self.activity.leader.record();
        // If openraft has ended, the runner notices it.
        let _ = instance.raft.trigger().elect().await;
    }

    /// Whether a core has a caught-up replica, and is not about to stop.
    pub(super) fn is_healthy(&self, core: u64) -> bool {
        self.follower(core) == FollowerState::Current
            && !self.node.report_of(core).is_some_and(|report| report.is_stopping)
    }

    /// Transfers leadership to the best other voter, if this core is the leader and there is one.
    pub(super) async fn resign(&self) {
        let Some(leadership) = self.leadership() else { return };
        let topology = self.node.topology();
        let rank =
            |core| topology.voters[&self.id].iter().take_while(|other| **other != core).count();
        let stays =
            |voter: &u64| self.node.report_of(*voter).is_some_and(|report| !report.is_stopping);
        let successor = leadership
            .members
            .voter_ids()
            .filter(stays)
            .min_by_key(|voter| (!self.is_healthy(*voter), rank(*voter)));
        if let Some(successor) = successor
            && let Err(reason) = self.transfer_leadership(&leadership, successor).await
        {
            debug!(reason, "the leadership of {} cannot be transferred", self.id);
        }
    }

    /// Makes `successor` the leader. Proposals wait meanwhile, but no longer than an election would take.
    pub(super) async fn transfer_leadership(
        &self,
        Leadership { instance, vote, .. }: &Leadership,
        successor: u64,
    ) -> Result<(), String> {
        let transferred = async {
            let _permit = self.proposing.acquire().await;
            let mut metrics = instance.raft.metrics();
            let has_all = metrics.wait_for(|metrics| {
                metrics
                    .replication
                    .as_ref()
                    .is_none_or(|matched| matched.get(&successor) == Some(&instance.log.last()))
            });
            has_all.await.map_err(|_| "openraft has ended")?;
            let request = Elect { raft_group: self.id.0, vote: Some(vote_to_wire(vote)) };
            self.node.ask(successor, Traffic::Control, request, Bytes::new()).await?;
            let _ = self.leaders_vote.subscribe().wait_for(|newest| *newest > Some(*vote)).await;
            Ok(())
        };
        timeout(2 * self.node.election_timeout(), transferred)
            .await
            .map_err(|_| "the successor is too slow")?
    }
}

/// The answers to the requests of other cores.
impl RaftGroup {
    pub(crate) fn answer_pre_vote(&self, request: PreVote) -> Result<bool, String> {
        // The candidate and this core have got their last heartbeats at slightly different times.
        let hears_leader = self.activity.leader.is_within(self.node.election_timeout() * 3 / 4);
        Ok(!hears_leader && request.last.map(id_from_wire) >= self.instance()?.log.last())
    }

    pub(crate) async fn answer_vote(&self, request: RequestVote) -> Result<VoteAnswer, String> {
        let answer = network::answer_vote(&self.instance()?.raft, request).await?;
        if answer.is_granted {
            self.activity.leader.record();
        }
        Ok(answer)
    }

    pub(crate) async fn answer_elect(&self, request: Elect) -> Result<(), String> {
        let instance = self.instance()?;
        if instance.vote() != required_vote(request.vote)? || !self.may_lead() {
            return Err("the core cannot become the leader now".into());
        }
        self.elect(&instance).await;
        Ok(())
    }
}
