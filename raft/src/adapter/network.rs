//! openraft's network: its requests to the other members of a Raft group as messages of the link,
//! and the responses to them.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{EmptyNode, LogIdOptionExt, OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use tokio::time::sleep;
use tributary_metadata::RaftGroupId;
use tributary_proto::link::{
    self, AppendEntries, AppendOutcome, AppendResponse, CatchUp, CatchUpOutcome, Empty, EntryId,
    Request, RequestVote, RequestVoteResponse, TransferLeadership,
};

use crate::adapter::activity::Activity;
use crate::adapter::log::{decode_entry, encode_entry};
use crate::adapter::machine::Raft;
use crate::adapter::types::{LogId, Snapshot, TypeConfig, Vote, log_id};
use crate::error::ReplicationError;
use crate::node::peer::Traffic;
use crate::node::raft_node::RaftNode;

/// The interval at which the leader asks a member that is making a copy whether it has caught up.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(200);

/// The network of one Raft group.
pub(crate) struct Network {
    pub(crate) id: RaftGroupId,
    pub(crate) node: Arc<RaftNode>,
    pub(crate) activity: Arc<Activity>,
}

/// Sends the requests of a Raft group to one of its members.
pub(crate) struct MemberClient {
    id: RaftGroupId,
    node: Arc<RaftNode>,
    member: u64,
    activity: Arc<Activity>,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = MemberClient;

    async fn new_client(&mut self, member: u64, _: &EmptyNode) -> MemberClient {
        MemberClient {
            id: self.id,
            node: self.node.clone(),
            member,
            activity: self.activity.clone(),
        }
    }
}

type RpcError = RPCError<TypeConfig>;

impl RaftNetworkV2<TypeConfig> for MemberClient {
    type SnapshotData = ();

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RpcError> {
        let before = request.prev_log_id;
        let last = request.entries.last().map(|entry| entry.log_id).or(before);
        let mut bulk = BytesMut::new();
        let mut lengths = Vec::with_capacity(request.entries.len());
        for entry in request.entries {
            let record = encode_entry(entry).map_err(|error| NetworkError::new(&error))?;
            lengths.push(record.len() as u32);
            bulk.extend_from_slice(&record);
        }
        let append = AppendEntries {
            raft_group: self.id.0,
            vote: Some(vote_to_wire(&request.vote)),
            before: before.map(id_to_wire),
            committed: request.leader_commit.map(id_to_wire),
            lengths,
        };
        let is_lagging = !reaches_commit(&append);
        Ok(match self.ask(Traffic::Entries, append, bulk.freeze()).await? {
            AppendOutcome::Appended(_) => {
                // A copy is not over until the member also has the entries that came meanwhile.
                if is_lagging && self.activity.copy.is_recent() {
                    self.activity.copy.record();
                }
                Ok(last)
            }
            AppendOutcome::Conflict(_) => {
                let impossible =
                    io::Error::other("the member reports a conflict before the first entry");
                let log_id = before.ok_or_else(|| NetworkError::new(&impossible))?;
                // Without a hint, the leader finds the last common entry by binary search.
                Err(AppendError::Conflict { log_id, hint: None })
            }
            AppendOutcome::HigherVote(vote) => Err(AppendError::HigherVote(vote_from_wire(vote))),
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        self.request_vote(request, false).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        if !self.node.is_up(self.member) {
            return Err(unreachable("the core does not answer heartbeats").into());
        }
        let heard = self.activity.leader.at();
        let mut response = self.request_vote(request, true).await?;
        // A leader's heartbeat may have arrived meanwhile.
        response.vote_granted &= self.activity.leader.at() == heard;
        Ok(response)
    }

    /// Announces a leadership transfer. Only the successor is notified, since no lease keeps the
    /// other members from voting for it.
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        if *request.to_node_id() == self.member {
            let transfer = TransferLeadership {
                raft_group: self.id.0,
                vote: Some(vote_to_wire(request.from_leader())),
                last: request.last_log_id().copied().map(id_to_wire),
            };
            self.ask(Traffic::Control, transfer, Bytes::new()).await?;
        }
        Ok(Ok(()))
    }

    /// Brings a member up to date that lacks purged entries. The member copies the leader's replica
    /// by itself.
    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancelled: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let vote = vote_to_wire(&vote);
        let members_vote = self.await_copy(vote, snapshot.meta.last_log_id.next_index());
        tokio::select! {
            vote = members_vote => Ok(SnapshotResponse::new(vote_from_wire(vote?))),
            closed = cancelled => Err(StreamingError::Closed(closed)),
        }
    }
}

impl MemberClient {
    async fn request_vote(
        &self,
        request: VoteRequest<TypeConfig>,
        is_pre_vote: bool,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let request = RequestVote {
            raft_group: self.id.0,
            vote: Some(vote_to_wire(&request.vote)),
            last: request.last_log_id.map(id_to_wire),
            is_pre_vote,
        };
        let answer = self.ask(Traffic::Control, request, Bytes::new()).await?;
        let vote = vote_from_wire(answer.vote.expect("the link has checked the answer"));
        Ok(VoteResponse::new(vote, answer.last.map(id_from_wire), answer.is_granted))
    }

    /// Waits until the member has this number of entries, and returns `vote`. A member that knows a
    /// higher vote ends the wait with that vote.
    async fn await_copy(
        &self,
        vote: link::Vote,
        entries: u64,
    ) -> Result<link::Vote, Unreachable<TypeConfig>> {
        let catch_up = CatchUp { raft_group: self.id.0, vote: Some(vote), entries };
        loop {
            match self.ask(Traffic::Entries, catch_up, Bytes::new()).await? {
                CatchUpOutcome::CaughtUp(_) => return Ok(vote),
                CatchUpOutcome::HigherVote(higher) => return Ok(higher),
                CatchUpOutcome::Waiting(_) => {}
            }
            sleep(CATCH_UP_INTERVAL).await;
        }
    }

    async fn ask<R: Request>(
        &self,
        traffic: Traffic,
        request: R,
        bulk: Bytes,
    ) -> Result<R::Response, Unreachable<TypeConfig>> {
        // The runner is about to stop openraft.
        if self.node.is_stale(self.id) {
            return Err(unreachable("this core's replica has gone back in time"));
        }
        self.node.ask(self.member, traffic, request, bulk).await.map_err(unreachable)
    }
}

fn unreachable(reason: impl ToString) -> Unreachable<TypeConfig> {
    Unreachable::new(&io::Error::other(reason.to_string()))
}

/// Passes the entries of a leader's append request to openraft, and returns the response.
pub(crate) async fn answer_append(
    raft: &Raft,
    activity: &Activity,
    append: AppendEntries,
    bulk: Bytes,
) -> Result<AppendResponse, ReplicationError> {
    let request = read_append(&append, bulk).ok_or(ReplicationError::MalformedEntries)?;
    let outcome = match raft.append_entries(request).await.map_err(ReplicationError::raft)? {
        Ok(_) => {
            if !append.lengths.is_empty() {
                activity.leader.record();
            }
            AppendOutcome::Appended(Empty {})
        }
        Err(AppendError::Conflict { .. }) => AppendOutcome::Conflict(Empty {}),
        Err(AppendError::HigherVote(vote)) => AppendOutcome::HigherVote(vote_to_wire(&vote)),
    };
    Ok(AppendResponse { outcome: Some(outcome) })
}

/// Passes a candidate's vote or pre-vote request to openraft, and returns the response.
pub(crate) async fn answer_vote(
    raft: &Raft,
    request: RequestVote,
) -> Result<RequestVoteResponse, ReplicationError> {
    let asked = VoteRequest::new(required_vote(request.vote)?, request.last.map(id_from_wire));
    let voted = if request.is_pre_vote {
        raft.pre_vote(asked).await
    } else {
        // Each election follows a pre-vote or a leadership transfer, so the leader's lease is over.
        // openraft ignores the lease if the request names the leader that this member follows.
        let leadership_transfer_from = raft.with_raft_state(|state| *state.vote_ref()).await.ok();
        raft.vote(VoteRequest { leadership_transfer_from, ..asked }).await
    };
    let voted = voted.map_err(ReplicationError::raft)?;
    Ok(RequestVoteResponse {
        vote: Some(vote_to_wire(&voted.vote)),
        is_granted: voted.vote_granted,
        last: voted.last_log_id.map(id_to_wire),
    })
}

/// Rejects a candidate without asking openraft. `last` is this member's last entry.
pub(crate) async fn refuse_vote(
    raft: &Raft,
    last: Option<LogId>,
) -> Result<RequestVoteResponse, ReplicationError> {
    let vote = raft.with_raft_state(|state| *state.vote_ref()).await;
    Ok(RequestVoteResponse {
        vote: Some(vote_to_wire(&vote.map_err(ReplicationError::raft)?)),
        is_granted: false,
        last: last.map(id_to_wire),
    })
}

/// Whether a member has all committed entries once it has taken those of this request.
fn reaches_commit(append: &AppendEntries) -> bool {
    let entries = |last: Option<EntryId>| last.map_or(0, |last| last.index + 1);
    entries(append.before) + append.lengths.len() as u64 >= entries(append.committed)
}

fn read_append(
    append: &AppendEntries,
    mut bulk: Bytes,
) -> Option<AppendEntriesRequest<TypeConfig>> {
    let first = append.before.map_or(0, |before| before.index + 1);
    let mut entries = Vec::with_capacity(append.lengths.len());
    for (index, length) in (first..).zip(&append.lengths) {
        let length = *length as usize;
        if length > bulk.len() {
            return None;
        }
        entries.push(decode_entry(index, &bulk.split_to(length))?);
    }
    Some(AppendEntriesRequest {
        vote: vote_from_wire(append.vote?),
        prev_log_id: append.before.map(id_from_wire),
        entries,
        leader_commit: append.committed.map(id_from_wire),
    })
}

pub(crate) fn required_vote(vote: Option<link::Vote>) -> Result<Vote, ReplicationError> {
    vote.map(vote_from_wire).ok_or(ReplicationError::MissingVote)
}

pub(crate) fn vote_to_wire(vote: &Vote) -> link::Vote {
    let leader = vote.leader_id;
    link::Vote { term: leader.term, node: leader.node_id, committed: vote.committed }
}

fn vote_from_wire(vote: link::Vote) -> Vote {
    Vote { committed: vote.committed, ..Vote::new(vote.term, vote.node) }
}

pub(crate) fn id_to_wire(id: LogId) -> EntryId {
    EntryId { term: id.leader_id.term, node: id.leader_id.node_id, index: id.index }
}

pub(crate) fn id_from_wire(id: EntryId) -> LogId {
    log_id(tributary_store::Leader { term: id.term, node: id.node }, id.index)
}
