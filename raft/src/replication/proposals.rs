//! Brings an entry to the leader of its Raft group. Heartbeats tell every core which core that is.
//!
//! An entry whose response was lost is proposed again, so every command must be idempotent.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::{sleep, timeout};
use tracing::debug;
use tributary_proto::Timeline;
use tributary_proto::link::{AppliedEntry, Empty, Forward, ForwardOutcome};

use crate::error::ReplicationError;
use crate::node::peer::Traffic;
use crate::replication::raft_group::{RaftGroup, Stage, max_proposals};

/// The timeout of a proposal. openraft itself would wait forever.
pub(crate) const PROPOSE_TIMEOUT: Duration = Duration::from_secs(15);
/// The number of election timeouts without a working leader after which a Raft group counts as
/// unavailable.
const UNAVAILABLE_AFTER: u32 = 4;
const RETRY_BACKOFF: Duration = Duration::from_millis(200);

impl RaftGroup {
    /// Proposes an entry, and waits until the leader has applied it. After an error, the entry may
    /// or may not be applied.
    pub(crate) async fn propose(&self, content: Bytes) -> Result<AppliedEntry, ReplicationError> {
        let proposed = timeout(PROPOSE_TIMEOUT, self.propose_until_applied(content)).await;
        if let Ok(Ok(entry)) = &proposed {
            let mut latest = self.proposed.lock();
            *latest = (*latest).max((Timeline::from_term(entry.term), entry.index + 1));
        }
        match proposed {
            Ok(outcome) => outcome,
            Err(_) if self.node.is_alone() => Err(ReplicationError::SlowDisk),
            Err(_) => Err(ReplicationError::NoLeader),
        }
    }

    /// Waits until the Raft group has been without a working leader for longer than an election
    /// takes.
    pub(crate) async fn unavailable(&self) {
        let limit = UNAVAILABLE_AFTER * self.node.election_timeout();
        while self.node.is_alone() || self.activity.quorum.is_within(limit) {
            sleep(self.node.election_timeout()).await;
        }
    }

    /// Waits until the local replica has applied the entry at `index`. Returns false if that takes
    /// longer than `limit`, or the replica does not run.
    pub(crate) async fn await_applied(&self, index: u64, limit: Duration) -> bool {
        let Some(instance) = self.running() else { return false };
        let mut state = instance.replica.subscribe();
        let applied =
            state.wait_for(|state| state.is_none_or(|state| state.applied.entries > index));
        matches!(timeout(limit, applied).await, Ok(Ok(state)) if state.is_some())
    }

    /// Waits for the proposals that are under way, and rejects all later ones. Returns false if the
    /// wait exceeded `limit`.
    pub(crate) async fn finish_proposals(&self, limit: Duration) -> bool {
        let permit = timeout(limit, self.proposing.acquire_many(max_proposals(self.id))).await;
        self.proposing.close();
        permit.is_ok()
    }

    async fn propose_until_applied(
        &self,
        content: Bytes,
    ) -> Result<AppliedEntry, ReplicationError> {
        let mut leaders = self.leaders_vote.subscribe();
        loop {
            if self.node.is_alone() {
                if let Stage::Closed = self.started().await {
                    return Err(ReplicationError::Closed(self.id));
                }
                if let ForwardOutcome::Applied(entry) = self.write(content.clone()).await? {
                    return Ok(entry);
                }
            }
            let attempt = async {
                match self.send_to_leader(content.clone()).await {
                    Ok(ForwardOutcome::Applied(entry)) => return Some(entry),
                    Ok(ForwardOutcome::NotLeader(_)) => {}
                    Err(reason) => {
                        debug!(%reason, "an entry for {} will be proposed again", self.id);
                    }
                }
                sleep(RETRY_BACKOFF).await;
                None
            };
            // A leader that has died never responds, but the others elect a new one.
            tokio::select! {
                biased;
                applied = attempt => if let Some(entry) = applied { return Ok(entry) },
                _ = leaders.changed() => {}
            }
        }
    }

    async fn send_to_leader(&self, content: Bytes) -> Result<ForwardOutcome, ReplicationError> {
        let leader = self.leader().ok_or(ReplicationError::UnknownLeader)?;
        if leader == self.node.id {
            return self.write(content).await;
        }
        self.node.ask(leader, Traffic::Entries, Forward { raft_group: self.id.0 }, content).await
    }

    /// Hands an entry to the local replica, which takes it only as the leader.
    pub(crate) async fn write(&self, content: Bytes) -> Result<ForwardOutcome, ReplicationError> {
        let permit = self.proposing.clone().acquire_owned().await;
        let permit = permit.map_err(|_| ReplicationError::Stopping)?;
        let instance = self.instance()?;
        let mut leaders = self.leaders_vote.subscribe();
        // The task keeps the permit if the caller stops waiting, since the entry is still in
        // openraft's queue.
        let written = tokio::spawn(async move {
            let _permit = permit;
            let own = instance.leading_vote()?;
            tokio::select! {
                biased;
                // A deposed leader may never learn what has become of its entry.
                _ = leaders.wait_for(|newest| *newest > Some(own)) => None,
                written = instance.write(content) => Some(written),
            }
        });
        match written.await.map_err(ReplicationError::Task)? {
            Some(Ok(written)) => Ok(ForwardOutcome::Applied(AppliedEntry {
                index: written.log_id.index,
                term: written.log_id.leader_id.term,
                commands: written.data.into_iter().map(Into::into).collect(),
            })),
            Some(Err(error)) if error.forward_to_leader().is_none() => {
                Err(ReplicationError::raft(error))
            }
            Some(Err(_)) | None => Ok(ForwardOutcome::NotLeader(Empty {})),
        }
    }
}
