//! The part of a heartbeat that concerns one Raft group, and the leader's handling of the response.
//!
//! ```text
//! leader ── Lead: term, applied entries, role of the receiver ──▶ every other core
//! leader ◀─ FollowerState ─────────────────────────────────────── copies or deletes its replica, if its role says so
//! ```

use std::sync::Arc;
use std::time::Duration;

use openraft::LogIdOptionExt;
use openraft::async_runtime::WatchReceiver;
use tokio::time::Instant;
use tributary_proto::Timeline;
use tributary_proto::link::{FollowerState, LedGroup, Role};

use crate::adapter::instance::Instance;
use crate::adapter::types::{StoredMembers, Vote, is_joint_quorum};
use crate::replication::raft_group::{Order, RaftGroup, Stage};

/// The least time between two empty append requests, by which a leader tells lagging followers who
/// leads and what is committed. Under overload all followers lag, and more requests would not help.
const REMINDER_INTERVAL: Duration = Duration::from_secs(1);

/// A snapshot of this core's state as the leader of a Raft group.
pub(crate) struct Leadership {
    pub(super) instance: Arc<Instance>,
    pub(super) vote: Vote,
    pub(super) members: Arc<StoredMembers>,
    /// The number of applied entries, if a quorum follows this core and it has applied all
    /// entries of earlier leaders.
    pub(crate) applied: Option<u64>,
}

impl Leadership {
    /// Whether `members` is known to be committed.
    pub(super) fn is_settled(&self) -> bool {
        self.applied.is_some_and(|applied| applied >= self.members.log_id().next_index())
    }
}

/// The leader's side of the heartbeats.
impl RaftGroup {
    /// The state of this core's leadership, or `None` unless it leads. A leader whose disk has
    /// stalled also gets `None` and so keeps silent, which makes the others elect a new one. If a
    /// quorum has responded lately, this also records in `activity` that the Raft group works.
    pub(crate) fn leadership(&self) -> Option<Leadership> {
        let instance = self.running()?;
        let vote = instance.leading_vote()?;
        if self.activity.is_stalled() {
            return None;
        }
        let members = instance.members();
        let applied = instance.applied();
        let follows = |core| self.follower(core) >= FollowerState::Behind;
        let is_confirmed = applied.leader.term == vote.leader_id.term
            && applied.leader.node == self.node.id
            && is_joint_quorum(members.membership(), follows);
        if is_confirmed {
            self.activity.leader.record();
            self.activity.quorum.record();
            self.activity.current.record();
        }
        Some(Leadership {
            instance,
            vote,
            members,
            applied: is_confirmed.then_some(applied.entries),
        })
    }

    /// What a heartbeat to `core` says about this Raft group: the term, the progress of the log,
    /// and the role of that core. It is `None` unless this core is the leader.
    pub(super) fn leadership_for(&self, core: u64) -> Option<LedGroup> {
        let leadership = self.leadership()?;
        let role = if leadership.members.membership().get_node(&core).is_some() {
            Role::Member
        } else if !leadership.is_settled() {
            Role::Undecided
        } else if self.node.topology().holders(self.id).contains(&core) {
            Role::Invited
        } else {
            Role::Outsider
        };
        let term = leadership.vote.leader_id.term;
        Some(LedGroup {
            raft_group: self.id.0,
            term,
            applied: leadership.applied,
            role: role.into(),
            replicated: if role == Role::Member { self.replicated(&leadership) } else { 0 },
        })
    }

    /// The number of entries that all members have. For a member that has not responded to this
    /// leader, it uses the number that was known before, perhaps from the previous leader.
    fn replicated(&self, leadership: &Leadership) -> u64 {
        let membership = self.node.membership();
        let metrics = leadership.instance.raft.metrics();
        let metrics = metrics.borrow_watched();
        let mut heard = self.heard();
        let members = metrics.replication.iter().flatten();
        let staying = members.filter(|(core, _)| !membership.is_lost(**core));
        let lengths = staying.map(|(_, last)| last.map_or(heard.replicated, |last| last.index + 1));
        heard.replicated = lengths.min().unwrap_or(heard.replicated);
        heard.replicated
    }

    /// Records the follower state with which `core` has responded to the heartbeat that carried
    /// `lead`. If it is a lagging member, this may also trigger an empty append request.
    pub(super) async fn note_follower(&self, core: u64, lead: &LedGroup, state: FollowerState) {
        if Timeline::from_term(lead.term) < self.node.membership().timeline_of(self.id.number()) {
            return;
        }
        let before = self.heard().followers.insert(core, (state, Instant::now()));
        if before.is_none_or(|(before, _)| before != state) {
            self.follower_changed.notify_one();
        }
        match state {
            FollowerState::Copying => self.activity.copy.record(),
            // Without new entries, openraft would not tell a member that has restarted who leads
            // and what is committed.
            FollowerState::OtherVote | FollowerState::Behind if lead.role() == Role::Member => {
                let lags = state == FollowerState::OtherVote || lead.applied.is_some();
                if let Some(instance) = self.running()
                    && lags
                    && !self.activity.reminder.is_within(REMINDER_INTERVAL)
                {
                    self.activity.reminder.record();
                    // If openraft has ended, the runner notices it.
                    let _ = instance.raft.trigger().heartbeat().await;
                }
            }
            _ => {}
        }
    }

    /// Returns a core's follower state. The replica of a core that does not respond counts as
    /// missing.
    pub(super) fn follower(&self, core: u64) -> FollowerState {
        if core == self.node.id {
            return FollowerState::Current;
        }
        let heard = self.heard().followers.get(&core).copied();
        let recent = heard.filter(|(_, at)| at.elapsed() < self.node.election_timeout());
        recent.map_or(FollowerState::Missing, |(state, _)| state)
    }
}

/// The side of the cores that receive a leader's heartbeats.
impl RaftGroup {
    pub(super) fn answer_leadership(&self, leader: u64, lead: &LedGroup) -> FollowerState {
        let vote = Vote::new_committed(lead.term, leader);
        self.note_leader(vote);
        if *self.leaders_vote.borrow() == Some(vote) && lead.applied.is_some() {
            self.activity.quorum.record();
            self.take_role(lead.role());
        }
        let stage = self.stage.borrow().clone();
        match stage {
            Stage::Running(instance)
                if instance.timeline == Timeline::from_term(lead.term)
                    && !self.activity.is_stalled() =>
            {
                self.follow(&instance, vote, lead)
            }
            Stage::Copying => FollowerState::Copying,
            Stage::Closed | Stage::Starting | Stage::Running(_) => FollowerState::Missing,
        }
    }

    fn take_role(&self, role: Role) {
        if role != Role::Member {
            self.activity.current.clear();
        }
        let order = match role {
            Role::Member | Role::Invited if self.running().is_none() => Order::Copy { entries: 0 },
            Role::Outsider if !self.node.topology().holders(self.id).contains(&self.node.id) => {
                Order::Discard
            }
            _ => return,
        };
        self.order.send_replace(Some(order));
    }

    fn follow(&self, instance: &Instance, vote: Vote, lead: &LedGroup) -> FollowerState {
        if vote >= instance.vote() {
            self.activity.leader.record();
        }
        if vote != instance.vote() {
            return FollowerState::OtherVote;
        }
        self.heard().replicated = lead.replicated;
        let Some(applied) = lead.applied else { return FollowerState::Behind };
        // A follower of a busy shard always lags a little behind the latest heartbeat, so the one
        // before counts.
        let before = self.heard().applied.replace((applied, Instant::now()));
        let before = before
            .filter(|(_, at)| at.elapsed() < self.node.membership().settings.election_timeout());
        if instance.applied().entries < before.map_or(applied, |(before, _)| before) {
            return FollowerState::Behind;
        }
        if lead.role() == Role::Member {
            self.activity.current.record();
        }
        FollowerState::Current
    }
}
