//! Raft's own safety, checked on every request between two cores.
//!
//! In openraft, a term is a number together with the id of the candidate, so two cores never have
//! the same one. What remains to check is this:
//!
//! - A core leads only after another one has voted for it, and gives each index of its term to one
//!   entry.
//! - A member never goes back behind a vote that it has given, and votes for no candidate whose log
//!   is shorter than its own.
//! - A member keeps the entries that it has acknowledged until a newer leader replaces them.
//! - An entry is committed only when another member has it, and no later leader has a different
//!   entry at its index.
//! - A leader asks a member only once to succeed it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tributary_proto::Timeline;
use tributary_proto::link::{
    AppendEntries, AppendOutcome, EntryId, RequestKind, RequestVote, RequestVoteResponse,
    ResponseKind, Vote,
};
use tributary_store::{EntryContent, LogEntry};
use xxhash_rust::xxh3::xxh3_64;

use super::{Violation, violated};

const ONE_LEADER: &str = "a term has one elected leader";
const VOTES_STAY: &str = "no vote is given twice";
const ENTRIES_STAY: &str = "acknowledged entries stay";
const COMMITS_STAY: &str = "committed entries stay";
const ONE_TRANSFER: &str = "a leadership is transferred once";

/// The number of a term, and its candidate.
type Term = (u64, u64);

/// The history of the messages between the members of each Raft group, in each timeline.
#[derive(Clone, Default)]
pub(crate) struct RaftHistory(Arc<Mutex<BTreeMap<(u32, Timeline), Group>>>);

#[derive(Default)]
struct Group {
    promises: BTreeMap<u64, Promise>,
    /// The terms that have got the vote of another member.
    granted: BTreeSet<Term>,
    /// The terms whose leader has asked a member to succeed it, with that member.
    transfers: BTreeSet<(Term, u64)>,
    /// The hash of each entry, by its term and index.
    entries: BTreeMap<(Term, u64), u64>,
    /// The highest index of each term that a follower has acknowledged.
    acknowledged: BTreeMap<Term, u64>,
    /// For each committed index, the term of its entry, and the earliest term whose leader has
    /// called it committed.
    committed: BTreeMap<u64, (Term, Term)>,
    /// The entries that name two or more voters.
    with_several_voters: BTreeSet<(Term, u64)>,
    /// The index of the first committed entry that names several voters, and the term in which it
    /// was committed. No simulated cluster shrinks to one voter again.
    replicated_since: Option<(u64, Term)>,
}

/// The highest term that a member has accepted, and the highest index that it has acknowledged in
/// that term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Promise {
    term: Term,
    index: Option<u64>,
}

impl RaftHistory {
    /// Checks a request to the core with this id. Returns what that core has promised so far, which
    /// its response has to keep.
    pub(crate) fn on_request(
        &self,
        core: u64,
        request: &RequestKind,
        bulk: &Bytes,
    ) -> Result<Promise, Violation> {
        let mut groups = self.0.lock();
        let key = match request {
            RequestKind::AppendEntries(append) => {
                let key = key(append.raft_group, append.vote);
                groups.entry(key).or_default().check_append(append, bulk.clone())?;
                key
            }
            RequestKind::RequestVote(request) => key(request.raft_group, request.vote),
            RequestKind::TransferLeadership(transfer) => {
                let group = groups.entry(key(transfer.raft_group, transfer.vote)).or_default();
                if !group.transfers.insert((term_of(transfer.vote), core)) {
                    return violated(ONE_TRANSFER, format!("core {core} gets {transfer:?} again"));
                }
                return Ok(Promise::default());
            }
            // The sender has deleted or lost its replica, and says so.
            RequestKind::Export(export) if export.has_no_log => {
                let timelines =
                    groups.iter_mut().filter(|((number, _), _)| *number == export.raft_group);
                for (_, group) in timelines {
                    group.promises.remove(&export.node);
                }
                return Ok(Promise::default());
            }
            _ => return Ok(Promise::default()),
        };
        Ok(*groups.entry(key).or_default().promises.entry(core).or_default())
    }

    pub(crate) fn on_response(
        &self,
        core: u64,
        before: Promise,
        request: &RequestKind,
        response: &ResponseKind,
    ) -> Result<(), Violation> {
        let mut groups = self.0.lock();
        let (group, promise) = match (request, response) {
            (RequestKind::AppendEntries(append), ResponseKind::AppendEntries(response))
                if matches!(response.outcome, Some(AppendOutcome::Appended(_))) =>
            {
                let group = groups.entry(key(append.raft_group, append.vote)).or_default();
                let term = term_of(append.vote);
                if term < before.term {
                    return violated(
                        VOTES_STAY,
                        format!("core {core} had made the {before:?}, and accepts {append:?}"),
                    );
                }
                let index = (first_index(append) + append.lengths.len() as u64).checked_sub(1);
                let highest = group.acknowledged.entry(term).or_default();
                *highest = index.unwrap_or(0).max(*highest);
                (group, Promise { term, index })
            }
            (RequestKind::RequestVote(request), ResponseKind::RequestVote(response))
                if !request.is_pre_vote =>
            {
                check_vote(core, before, request, response)?;
                if !response.is_granted {
                    return Ok(());
                }
                let group = groups.entry(key(request.raft_group, request.vote)).or_default();
                let term = term_of(request.vote);
                group.granted.insert(term);
                (group, Promise { term, index: None })
            }
            _ => return Ok(()),
        };
        let known = group.promises.entry(core).or_default();
        *known = promise.max(*known);
        Ok(())
    }

    /// Releases a core from its promises, since its disk has lost data that was synced.
    pub(crate) fn forget(&self, core: u64) {
        for group in self.0.lock().values_mut() {
            group.promises.remove(&core);
        }
    }

    /// Forgets the whole history, since all cores have gone back in time.
    pub(crate) fn forget_all(&self) {
        self.0.lock().clear();
    }

    /// Requests that change nothing, and whose responses show the vote and the last entry of a
    /// member.
    pub(crate) fn probes(&self) -> Vec<RequestKind> {
        self.0
            .lock()
            .keys()
            .copied()
            .map(|(raft_group, timeline): (u32, Timeline)| RequestVote {
                raft_group,
                vote: Some(Vote { term: timeline.first_term(), ..Vote::default() }),
                ..RequestVote::default()
            })
            .map(RequestKind::RequestVote)
            .collect()
    }
}

impl Group {
    fn check_append(&mut self, append: &AppendEntries, mut bulk: Bytes) -> Result<(), Violation> {
        let term = term_of(append.vote);
        let committed = append.committed.map(id_of);
        if let Some((since_index, since_term)) = self.replicated_since {
            if term > since_term && !self.granted.contains(&term) {
                return violated(
                    ONE_LEADER,
                    format!("no member has voted for the sender of {append:?}"),
                );
            }
            if committed.is_some_and(|(entry_term, index)| {
                entry_term == term
                    && index > since_index
                    && self.acknowledged.get(&term) < Some(&index)
            }) {
                return violated(
                    COMMITS_STAY,
                    format!("only the leader has what it commits with {append:?}"),
                );
            }
        }
        let mut ids: Vec<_> = append.before.map(id_of).into_iter().chain(committed).collect();
        for (index, length) in (first_index(append)..).zip(&append.lengths) {
            let record = bulk.split_to(*length as usize);
            let LogEntry { leader, content } =
                LogEntry::decode(&record).expect("leaders send valid entries");
            let id = ((leader.term, leader.node), index);
            let hash = xxh3_64(&record);
            if *self.entries.entry(id).or_insert(hash) != hash {
                return violated(
                    ONE_LEADER,
                    format!("the entry {id:?} has a second content in {append:?}"),
                );
            }
            if has_several_voters(&content) {
                self.with_several_voters.insert(id);
            }
            ids.push(id);
        }
        for id @ (entry_term, index) in ids {
            let is_committed = committed.is_some_and(|(_, last)| index <= last);
            // A deposed leader may still send entries that were replaced.
            if let Some((known, since)) = self.committed.get(&index)
                && *known != entry_term
                && (is_committed || term >= *since)
            {
                return violated(
                    COMMITS_STAY,
                    format!(
                        "the entry {index} of {known:?} is one of {entry_term:?} in {append:?}"
                    ),
                );
            }
            if is_committed {
                self.committed.entry(index).or_insert((entry_term, term));
                if self.with_several_voters.contains(&id) {
                    self.replicated_since.get_or_insert((index, term));
                }
            }
        }
        Ok(())
    }
}

fn check_vote(
    core: u64,
    before: Promise,
    request: &RequestVote,
    response: &RequestVoteResponse,
) -> Result<(), Violation> {
    let now = Promise { term: term_of(response.vote), index: response.last.map(|last| last.index) };
    let invariant =
        if now.term < before.term || response.is_granted && term_of(request.vote) < before.term {
            VOTES_STAY
        } else if now < before {
            ENTRIES_STAY
        } else if response.is_granted && request.last.map(id_of) < response.last.map(id_of) {
            COMMITS_STAY
        } else {
            return Ok(());
        };
    violated(
        invariant,
        format!("core {core} had made the {before:?}, and gives {response:?} to {request:?}"),
    )
}

fn has_several_voters(content: &EntryContent) -> bool {
    let EntryContent::Membership(encoded) = content else { return false };
    let members: serde_json::Value = serde_json::from_slice(encoded).expect("members are JSON");
    // The second element lists the old voters, and during a change also the new ones.
    members[1][0].as_array().expect("there are voters").len() > 1
}

fn first_index(append: &AppendEntries) -> u64 {
    append.before.map_or(0, |before| before.index + 1)
}

fn key(raft_group: u32, vote: Option<Vote>) -> (u32, Timeline) {
    (raft_group, Timeline::from_term(term_of(vote).0))
}

fn term_of(vote: Option<Vote>) -> Term {
    vote.map(|vote| (vote.term, vote.node)).unwrap_or_default()
}

fn id_of(id: EntryId) -> (Term, u64) {
    ((id.term, id.node), id.index)
}
