//! The way to the other members of a group, over links, and the answers to them.

use std::collections::HashMap;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use openraft::error::{
    Fatal, NetworkError, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable,
};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{LogId, OptionalSend, Raft, RaftNetwork, RaftNetworkFactory, Snapshot, Vote};
use tokio::time::{Instant, sleep, timeout};
use tributary_link::quinn::Endpoint;
use tributary_link::{Identity, Link};
use tributary_proto::link::{
    self, AnswerKind, AppendEntries, CatchUp, CoreIdentity, EntryId, Identify, RaftAnswer,
    RaftAnswerKind, RaftRequest, RaftRequestKind, RequestKind, RequestVote, Voted,
};

use crate::adapter::log::{decode_entry, encode_entry};
use crate::adapter::types::{Peer, TypeConfig, log_id};
use crate::cluster::meta::META_GROUP;

/// The links to other nodes, which all groups share.
pub struct CoreLinks {
    endpoint: Endpoint,
    identity: Identity,
    /// By address, and by how long an answer may take.
    links: Mutex<HashMap<(String, Duration), Arc<Link>>>,
}

/// How long a node may take to answer. openraft has shorter limits for most messages.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the answer to a large request may take, such as an export or a query. These requests have connections of their
/// own, so that they do not hold up heartbeats. A node that is gone is noticed earlier.
const PATIENCE: Duration = Duration::from_secs(600);

impl CoreLinks {
    pub fn new(endpoint: Endpoint, identity: Identity) -> Arc<Self> {
        Arc::new(CoreLinks { endpoint, identity, links: Mutex::default() })
    }

    pub(crate) fn link(&self, address: &str) -> Arc<Link> {
        self.link_with(address, ANSWER_TIMEOUT)
    }

    fn link_with(&self, address: &str, answer_timeout: Duration) -> Arc<Link> {
        let mut links = self.links.lock().expect("nothing panics while it is held");
        let known = links.entry((address.to_owned(), answer_timeout)).or_insert_with(|| {
            let (endpoint, identity) = (self.endpoint.clone(), self.identity.clone());
            Arc::new(Link::new(endpoint, identity, vec![address.to_owned()], answer_timeout))
        });
        known.clone()
    }

    /// Sends a message about a group to a member.
    pub(crate) async fn ask_group(
        &self,
        member: &Peer,
        group: u32,
        kind: RaftRequestKind,
        bulk: Bytes,
    ) -> Result<RaftAnswerKind, String> {
        self.ask_within(ANSWER_TIMEOUT, member, (group, kind, bulk)).await
    }

    /// Sends a message whose answer may take long, or be large.
    pub(crate) async fn ask_patiently(
        &self,
        member: &Peer,
        group: u32,
        kind: RaftRequestKind,
        bulk: Bytes,
    ) -> Result<RaftAnswerKind, String> {
        self.ask_within(PATIENCE, member, (group, kind, bulk)).await
    }

    async fn ask_within(
        &self,
        limit: Duration,
        member: &Peer,
        (group, kind, bulk): (u32, RaftRequestKind, Bytes),
    ) -> Result<RaftAnswerKind, String> {
        let peer = MemberClient::new(group, Some(self.link_with(&member.address, limit)));
        peer.ask(kind, bulk, limit).await.map_err(|error| error.to_string())
    }

    /// Sends a request to another core. The answer may take long, or be large.
    pub async fn ask(
        &self,
        core: &Peer,
        request: RequestKind,
        bulk: Bytes,
    ) -> Result<AnswerKind, String> {
        let answer = self.link_with(&core.address, PATIENCE).ask(request, bulk).await;
        match answer.map_err(|error| error.to_string())? {
            AnswerKind::Unavailable(reason)
            | AnswerKind::Rejected(reason)
            | AnswerKind::Elsewhere(reason) => Err(reason),
            answer => Ok(answer),
        }
    }

    /// Asks the core at an address who it is.
    pub(crate) async fn identify(&self, address: &str) -> Result<CoreIdentity, String> {
        let asked = self.link(address).ask(RequestKind::Identify(Identify {}), Bytes::new()).await;
        match asked.map_err(|error| error.to_string())? {
            AnswerKind::Identity(identity) => Ok(identity),
            AnswerKind::Rejected(reason) => Err(reason),
            _ => Err("it runs another release".into()),
        }
    }
}

/// The time between two questions whether a member has caught up. Soon after that, it needs to hear the leader.
const CATCH_UP_PAUSE: Duration = Duration::from_millis(200);

/// The network of a group. `links`: `None` for a node without peers.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) group: u32,
    pub(crate) links: Option<Arc<CoreLinks>>,
    /// The number of members that copy the shard now. Afterwards they need the entries behind the snapshot.
    pub(crate) copying: Arc<AtomicUsize>,
    pub(crate) contact: Arc<Contact>,
}

pub(crate) struct MemberClient {
    group: u32,
    link: Option<Arc<Link>>,
    copying: Arc<AtomicUsize>,
    contact: Arc<Contact>,
}

/// When this node and another member of a group last agreed on the log: as the follower of a leader, or as the leader. With
/// three members, these two are the majority.
#[derive(Debug, Default)]
pub(crate) struct Contact(Mutex<Option<Instant>>);

/// Members agree several times a second, also if there are no new entries.
const CONTACT_LOST_AFTER: Duration = Duration::from_secs(5);

impl Contact {
    pub(crate) fn note(&self) {
        *self.0.lock().expect("nothing panics while it is held") = Some(Instant::now());
    }

    /// Otherwise this node may lack entries that the others have.
    pub(crate) fn is_recent(&self) -> bool {
        let latest = *self.0.lock().expect("nothing panics while it is held");
        latest.is_some_and(|latest| latest.elapsed() < CONTACT_LOST_AFTER)
    }
}

/// Counts a member while it copies the shard.
struct Copying(Arc<AtomicUsize>);

impl Copying {
    fn begin(count: &Arc<AtomicUsize>) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Copying(count.clone())
    }
}

impl Drop for Copying {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = MemberClient;

    async fn new_client(&mut self, _: u64, peer: &Peer) -> MemberClient {
        let link = self.links.as_ref().map(|links| links.link(&peer.address));
        let (copying, contact) = (self.copying.clone(), self.contact.clone());
        MemberClient { group: self.group, link, copying, contact }
    }
}

impl MemberClient {
    fn new(group: u32, link: Option<Arc<Link>>) -> Self {
        MemberClient { group, link, copying: Arc::default(), contact: Arc::default() }
    }

    async fn ask(
        &self,
        kind: RaftRequestKind,
        bulk: Bytes,
        limit: Duration,
    ) -> Result<RaftAnswerKind, Unreachable> {
        let failed = |reason: String| Unreachable::new(&io::Error::other(reason));
        let link = self.link.as_ref().ok_or_else(|| failed("this node has no peers".into()))?;
        let request = RequestKind::Raft(RaftRequest { group: self.group, kind: Some(kind) });
        let answer = timeout(limit, link.ask(request, bulk)).await;
        match answer.map_err(|_| failed("no answer in time".into()))? {
            Ok(AnswerKind::Raft(RaftAnswer { kind: Some(kind) })) => Ok(kind),
            Ok(AnswerKind::Unavailable(reason) | AnswerKind::Rejected(reason)) => {
                Err(failed(reason))
            }
            Ok(_) => Err(failed("an answer of another version".into())),
            Err(error) => Err(failed(error.to_string())),
        }
    }
}

type RpcError = RPCError<u64, Peer, RaftError<u64>>;

fn unexpected() -> RpcError {
    RPCError::Network(NetworkError::new(&io::Error::other("an answer to another question")))
}

impl RaftNetwork<TypeConfig> for MemberClient {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RpcError> {
        let (mut bulk, mut lengths) = (BytesMut::new(), Vec::with_capacity(request.entries.len()));
        for entry in request.entries {
            let record = encode_entry(entry);
            let record = record.map_err(|error| RPCError::Network(NetworkError::new(&error)))?;
            lengths.push(record.len() as u32);
            bulk.extend_from_slice(&record);
        }
        let append = AppendEntries {
            vote: to_vote(&request.vote),
            before: request.prev_log_id.as_ref().map(to_id),
            committed: request.leader_commit.as_ref().map(to_id),
            lengths,
        };
        let kind = RaftRequestKind::Append(append);
        match self.ask(kind, bulk.freeze(), option.hard_ttl()).await? {
            RaftAnswerKind::Appended(_) => {
                self.contact.note();
                Ok(AppendEntriesResponse::Success)
            }
            RaftAnswerKind::AppendedTo(last) => {
                self.contact.note();
                Ok(AppendEntriesResponse::PartialSuccess(Some(of_id(last))))
            }
            RaftAnswerKind::Conflict(_) => Ok(AppendEntriesResponse::Conflict),
            RaftAnswerKind::HigherVote(vote) => {
                Ok(AppendEntriesResponse::HigherVote(of_vote(vote)))
            }
            _ => Err(unexpected()),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        option: RPCOption,
    ) -> Result<VoteResponse<u64>, RpcError> {
        let last = request.last_log_id.as_ref().map(to_id);
        let kind = RaftRequestKind::Vote(RequestVote { vote: to_vote(&request.vote), last });
        match self.ask(kind, Bytes::new(), option.hard_ttl()).await? {
            RaftAnswerKind::Voted(Voted { vote, is_granted, last }) => {
                Ok(VoteResponse::new(of_vote(vote), last.map(of_id), is_granted))
            }
            _ => Err(unexpected()),
        }
    }

    /// Has a member catch up that lacks entries which were purged. The cluster's state is sent at once; a shard is copied
    /// by the member itself.
    async fn full_snapshot(
        &mut self,
        vote: Vote<u64>,
        snapshot: Snapshot<TypeConfig>,
        cancelled: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<TypeConfig, Fatal<u64>>> {
        let mut copying = None;
        let entries = snapshot.meta.last_log_id.map_or(0, |last| last.index + 1);
        let (kind, bulk) = match self.group {
            META_GROUP => {
                (RaftRequestKind::Install(to_vote(&vote)), Bytes::from(*snapshot.snapshot))
            }
            _ => {
                let catch_up = CatchUp { vote: to_vote(&vote), entries };
                (RaftRequestKind::CatchUp(catch_up), Bytes::new())
            }
        };
        let caught_up = async {
            loop {
                match self.ask(kind.clone(), bulk.clone(), ANSWER_TIMEOUT).await? {
                    RaftAnswerKind::CaughtUp(true) => return Ok(SnapshotResponse::new(vote)),
                    RaftAnswerKind::CaughtUp(false) => sleep(CATCH_UP_PAUSE).await,
                    RaftAnswerKind::Copying(_) => {
                        copying.get_or_insert_with(|| Copying::begin(&self.copying));
                        sleep(CATCH_UP_PAUSE).await;
                    }
                    RaftAnswerKind::HigherVote(higher) => {
                        return Ok(SnapshotResponse::new(of_vote(higher)));
                    }
                    _ => {
                        let error = io::Error::other("an answer to another question");
                        return Err(StreamingError::Unreachable(Unreachable::new(&error)));
                    }
                }
            }
        };
        tokio::select! {
            caught_up = caught_up => caught_up,
            closed = cancelled => Err(StreamingError::Closed(closed)),
        }
    }
}

/// Answers a message of another member.
pub(crate) async fn answer(
    raft: &Raft<TypeConfig>,
    request: RaftRequestKind,
    bulk: Bytes,
) -> Result<RaftAnswerKind, String> {
    Ok(match request {
        RaftRequestKind::Append(append) => {
            let request = read_append(append, bulk).ok_or("malformed entries")?;
            let answered = raft.append_entries(request).await;
            match answered.map_err(|error| error.to_string())? {
                AppendEntriesResponse::Success | AppendEntriesResponse::PartialSuccess(None) => {
                    RaftAnswerKind::Appended(true)
                }
                AppendEntriesResponse::PartialSuccess(Some(last)) => {
                    RaftAnswerKind::AppendedTo(to_id(&last))
                }
                AppendEntriesResponse::Conflict => RaftAnswerKind::Conflict(true),
                AppendEntriesResponse::HigherVote(vote) => {
                    RaftAnswerKind::HigherVote(to_vote(&vote))
                }
            }
        }
        RaftRequestKind::Vote(RequestVote { vote, last }) => {
            let answered = raft.vote(VoteRequest::new(of_vote(vote), last.map(of_id))).await;
            let voted = answered.map_err(|error| error.to_string())?;
            let (vote, last) = (to_vote(&voted.vote), voted.last_log_id.as_ref().map(to_id));
            RaftAnswerKind::Voted(Voted { vote, is_granted: voted.vote_granted, last })
        }
        _ => return Err("this group has no answer to that".into()),
    })
}

fn read_append(append: AppendEntries, mut bulk: Bytes) -> Option<AppendEntriesRequest<TypeConfig>> {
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
        vote: of_vote(append.vote),
        prev_log_id: append.before.map(of_id),
        entries,
        leader_commit: append.committed.map(of_id),
    })
}

pub(crate) fn to_vote(vote: &Vote<u64>) -> link::Vote {
    let leader = vote.leader_id;
    link::Vote { term: leader.term, node: leader.node_id, committed: vote.committed }
}

pub(crate) fn of_vote(vote: link::Vote) -> Vote<u64> {
    Vote { committed: vote.committed, ..Vote::new(vote.term, vote.node) }
}

fn to_id(id: &LogId<u64>) -> EntryId {
    EntryId { term: id.leader_id.term, node: id.leader_id.node_id, index: id.index }
}

fn of_id(id: EntryId) -> LogId<u64> {
    log_id(tributary_store::Leader { term: id.term, node: id.node }, id.index)
}
