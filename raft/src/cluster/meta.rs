//! The state of the cluster: its id, the number of its shards, and its edges. It is a group like those of the shards,
//! with a small state machine in memory.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use openraft::error::ForwardToLeader;
use openraft::raft::ClientWriteResponse;
use openraft::storage::RaftStateMachine;
use openraft::{
    AnyError, Entry, EntryPayload, LogId, OptionalSend, Raft, RaftSnapshotBuilder, Snapshot,
    SnapshotMeta, SnapshotPolicy, StorageIOError,
};
use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{debug, warn};
use tributary_journal::disk::Files;
use tributary_journal::log::streams::{StreamId, StreamsHandle};
use tributary_proto::EdgeId;
use tributary_proto::link::{Proposed, RaftAnswerKind, RaftRequest, RaftRequestKind};
use tributary_store::LogPosition;

use crate::adapter::log::RaftLog;
use crate::adapter::network::{self, CoreLinks, of_vote, to_vote};
use crate::adapter::types::{
    Peer, Proposal, Response, StorageError, StoredMembers, TypeConfig, decode_members,
    encode_members, leader_of,
};
use crate::cluster::raft_groups::{STOP_TIMEOUT, config};
use crate::cluster::raft_node::RaftNode;
use crate::cluster::shard_runner::ended;

/// No shard has this number.
pub(crate) const META_GROUP: u32 = 0xffff;
const STREAM: StreamId = StreamId(META_GROUP);
const FILE: &str = "META";
/// The number of entries after which the state is written to its file, and the log is purged.
const ENTRIES_IN_LOG: u64 = 1000;
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetaState {
    /// 32 hexadecimal digits. Empty until the cluster is formed.
    pub cluster: String,
    pub shards: u16,
    /// By edge id, in hexadecimal digits.
    pub edges: BTreeMap<String, EdgeMember>,
}

/// What the cluster knows of an edge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EdgeMember {
    /// The name in its certificate. Each edge id belongs to the name that used it first: another one has a copy of that
    /// edge's data folder.
    pub name: String,
    pub region: String,
}

impl EdgeMember {
    /// Cores also have an edge, for their own metrics and for the spans that are sent to them. Queries do not wait for it.
    pub fn is_core(&self) -> bool {
        self.name.starts_with("core/")
    }
}

impl MetaState {
    /// Whether queries wait for the data of an edge.
    pub fn is_awaited(&self, edge: EdgeId) -> bool {
        !self.edges.get(&edge.to_string()).is_some_and(EdgeMember::is_core)
    }

    /// The name and the region of an edge, or its id if it is unknown.
    pub fn edge_name(&self, edge: EdgeId) -> String {
        match self.edges.get(&edge.to_string()) {
            Some(EdgeMember { name, region }) => {
                let name = name.strip_prefix("edge/").unwrap_or(name);
                if region.is_empty() { name.to_owned() } else { format!("{name} ({region})") }
            }
            None => edge.to_string(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MetaCommand {
    /// Gives a new cluster its id and its number of shards. Changes nothing afterwards.
    Form {
        cluster: String,
        shards: u16,
    },
    /// Adds an edge, or changes the region of the same edge.
    JoinEdge {
        id: String,
        member: EdgeMember,
    },
    RemoveEdges {
        ids: Vec<String>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MetaAnswer {
    Formed,
    /// The name to which the edge id belongs.
    Owner(String),
    Removed,
}

#[derive(Clone, Debug, Error)]
#[error("the cluster's state cannot be changed: {0}")]
pub struct MetaError(String);

impl MetaState {
    fn apply(&mut self, command: MetaCommand) -> MetaAnswer {
        match command {
            MetaCommand::Form { cluster, shards } => {
                if self.cluster.is_empty() {
                    (self.cluster, self.shards) = (cluster, shards);
                }
                MetaAnswer::Formed
            }
            MetaCommand::JoinEdge { id, member } => {
                let known = self.edges.entry(id).or_insert_with(|| member.clone());
                if known.name == member.name {
                    known.region = member.region;
                }
                MetaAnswer::Owner(known.name.clone())
            }
            MetaCommand::RemoveEdges { ids } => {
                self.edges.retain(|id, _| !ids.contains(id));
                MetaAnswer::Removed
            }
        }
    }
}

/// The cluster's state on this node, and the way to change it.
pub struct Meta {
    raft: Raft<TypeConfig>,
    state: watch::Receiver<Arc<MetaState>>,
    links: Option<Arc<CoreLinks>>,
}

/// What became of a change that this node has proposed.
enum Written {
    Applied {
        index: u64,
        answer: MetaAnswer,
    },
    /// Nothing, since another member leads.
    LedBy(Peer),
}

impl Meta {
    /// Starts the group. `log`: the node's log, which the shards use too.
    pub async fn start(
        files: Arc<dyn Files>,
        log: StreamsHandle,
        node: &RaftNode,
    ) -> Result<Self, MetaError> {
        let failed = |error: String| MetaError(error);
        let stored = files.read(FILE).await.map_err(|error| failed(error.to_string()))?;
        let saved = match &stored {
            Some(bytes) => Some(Saved::decode(bytes).ok_or_else(|| {
                failed(format!("the file {FILE} in the data folder is damaged: see docs/backup.md"))
            })?),
            None => None,
        };
        let position = saved.as_ref().map(|saved| saved.position).unwrap_or_default();
        let log = RaftLog::open(log, STREAM, (&node.members_of_meta(), position), None)
            .await
            .map_err(|error| failed(error.to_string()))?;
        let members = log.members().map_err(|error| failed(error.to_string()))?;
        let (state, watching) = watch::channel(Arc::default());
        let is_alone = members.membership().nodes().count() == 1;
        // With others, the end of the log may not be committed.
        let end = if is_alone { log.end() } else { 0 };
        let (applied_in, mut applied) = watch::channel(position.entries);
        let machine = MetaMachine {
            files,
            log: log.clone(),
            inner: Arc::new(Mutex::new(Applied {
                position,
                members,
                state: saved.map(|saved| saved.state).unwrap_or_default(),
                snapshot: stored,
            })),
            published: state,
            applied: applied_in,
        };
        machine.publish();
        let config = config(
            "meta".into(),
            SnapshotPolicy::LogsSinceLast(ENTRIES_IN_LOG),
            ENTRIES_IN_LOG,
            is_alone,
        );
        let raft = Raft::new(node.id, config, node.network(META_GROUP), log, machine)
            .await
            .map_err(|error| failed(error.to_string()))?;
        let caught_up = applied.wait_for(|applied| *applied >= end).await;
        caught_up.map_err(|_| failed("its log cannot be applied: see the log".into()))?;
        Ok(Meta { raft, state: watching, links: node.links.clone() })
    }

    /// The core that leads the group, as far as this one knows.
    pub fn leader(&self) -> Option<u64> {
        self.raft.metrics().borrow().current_leader
    }

    pub fn state(&self) -> Arc<MetaState> {
        self.state.borrow().clone()
    }

    /// Gives a new cluster an id and its number of shards. Each of the first cores does this; the first one decides.
    pub async fn form(&self, cluster: String, shards: u16) {
        if self.state().cluster.is_empty() {
            self.propose_until_applied(&MetaCommand::Form { cluster, shards }).await;
        }
    }

    /// Changes the state as soon as most members take part.
    pub async fn propose_until_applied(&self, command: &MetaCommand) {
        while let Err(error) = self.propose(command).await {
            debug!(%error, "the cluster's state cannot be changed yet; will retry");
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Changes the state, and waits until this node has the change.
    pub async fn propose(&self, command: &MetaCommand) -> Result<MetaAnswer, MetaError> {
        let encoded = serde_json::to_vec(command).map_err(|error| MetaError(error.to_string()))?;
        let encoded = Bytes::from(encoded);
        let proposed = async {
            match self.write(encoded.clone()).await? {
                Written::Applied { answer, .. } => Ok(answer),
                Written::LedBy(leader) => self.pass_on(&leader, encoded).await,
            }
        };
        let late = || MetaError("the log does not take the entry: see the log".into());
        timeout(PROPOSE_TIMEOUT, proposed).await.unwrap_or_else(|_| Err(late()))
    }

    async fn write(&self, command: Bytes) -> Result<Written, MetaError> {
        match self.raft.client_write(Proposal::Inline(command)).await {
            Ok(ClientWriteResponse { log_id, data: Response::Meta(answer), .. }) => {
                Ok(Written::Applied { index: log_id.index, answer })
            }
            Ok(other) => Err(MetaError(format!("the entry was answered with {:?}", other.data))),
            Err(error) => match error.forward_to_leader::<Peer>() {
                Some(ForwardToLeader { leader_node: Some(leader), .. }) => {
                    Ok(Written::LedBy(leader.clone()))
                }
                Some(_) => Err(MetaError("it has no leader: do most cores run?".into())),
                None => Err(MetaError(error.to_string())),
            },
        }
    }

    async fn pass_on(&self, leader: &Peer, command: Bytes) -> Result<MetaAnswer, MetaError> {
        let links = self.links.as_ref().ok_or_else(|| MetaError("there are no links".into()))?;
        let asked =
            links.ask_group(leader, META_GROUP, RaftRequestKind::Propose(true), command).await;
        let RaftAnswerKind::Proposed(proposed) = asked.map_err(MetaError)? else {
            return Err(MetaError("the group has a new leader".into()));
        };
        let applied = self.raft.wait(Some(PROPOSE_TIMEOUT));
        let applied = applied.applied_index_at_least(Some(proposed.index), "a change");
        applied.await.map_err(|error| MetaError(error.to_string()))?;
        serde_json::from_slice(&proposed.meta).map_err(|error| MetaError(error.to_string()))
    }

    /// Answers a message of another member of the group.
    pub async fn answer(
        &self,
        request: RaftRequest,
        bulk: Bytes,
    ) -> Result<RaftAnswerKind, String> {
        match request.kind.ok_or("an unknown message")? {
            RaftRequestKind::Propose(_) => {
                match self.write(bulk).await.map_err(|error| error.to_string())? {
                    Written::Applied { index, answer } => {
                        let meta =
                            serde_json::to_vec(&answer).map_err(|error| error.to_string())?;
                        let proposed = Proposed { index, answers: Vec::new(), meta };
                        Ok(RaftAnswerKind::Proposed(proposed))
                    }
                    Written::LedBy(_) => Err("it does not lead the group any more".into()),
                }
            }
            RaftRequestKind::Install(vote) => {
                let snapshot = snapshot_of(&bulk).ok_or("the snapshot is damaged")?;
                let installed = self.raft.install_full_snapshot(of_vote(vote), snapshot).await;
                let installed = installed.map_err(|error| error.to_string())?;
                Ok(match installed.vote > of_vote(vote) {
                    true => RaftAnswerKind::HigherVote(to_vote(&installed.vote)),
                    false => RaftAnswerKind::CaughtUp(true),
                })
            }
            kind => network::answer(&self.raft, kind, bulk).await,
        }
    }

    /// Waits until the group has ended by itself, after an error.
    pub async fn ended(&self) {
        ended(&self.raft).await;
    }

    pub async fn stop(&self) {
        // Its state is in the log.
        drop(timeout(STOP_TIMEOUT, self.raft.shutdown()).await);
    }
}

#[derive(Clone)]
struct MetaMachine {
    files: Arc<dyn Files>,
    log: RaftLog,
    inner: Arc<Mutex<Applied>>,
    published: watch::Sender<Arc<MetaState>>,
    /// The number of applied entries.
    applied: watch::Sender<u64>,
}

#[derive(Debug)]
struct Applied {
    position: LogPosition,
    members: StoredMembers,
    state: MetaState,
    /// The content of the file.
    snapshot: Option<Bytes>,
}

/// The content of the file: a snapshot.
#[derive(Debug)]
struct Saved {
    position: LogPosition,
    members: StoredMembers,
    state: MetaState,
}

#[derive(Serialize, Deserialize)]
struct SavedText {
    version: u32,
    entries: u64,
    term: u64,
    node: u64,
    members: String,
    state: MetaState,
}

const SAVED_VERSION: u32 = 1;

impl Saved {
    fn encode(&self) -> Bytes {
        let members = String::from_utf8(encode_members(&self.members).into());
        let text = SavedText {
            version: SAVED_VERSION,
            entries: self.position.entries,
            term: self.position.leader.term,
            node: self.position.leader.node,
            members: members.expect("it is text"),
            state: self.state.clone(),
        };
        serde_json::to_vec(&text).expect("text and numbers can be encoded").into()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let text: SavedText = serde_json::from_slice(bytes).ok()?;
        let leader = tributary_store::Leader { term: text.term, node: text.node };
        (text.version == SAVED_VERSION).then_some(Saved {
            position: LogPosition { entries: text.entries, leader },
            members: decode_members(text.members.as_bytes())?,
            state: text.state,
        })
    }
}

impl MetaMachine {
    fn lock(&self) -> MutexGuard<'_, Applied> {
        self.inner.lock().expect("nothing panics while it is held")
    }

    /// Writes until it succeeds, since openraft ends the group after any error.
    async fn write_file(&self, content: &Bytes) {
        while let Err(error) = self.files.replace(FILE, content.clone()).await {
            warn!(%error, "the cluster's state cannot be written to its file; will retry");
            sleep(RETRY_PAUSE).await;
        }
    }

    fn publish(&self) {
        let (state, entries) = {
            let inner = self.lock();
            (Arc::new(inner.state.clone()), inner.position.entries)
        };
        self.published.send_replace(state);
        self.applied.send_replace(entries);
    }
}

fn storage_error(error: impl std::error::Error + 'static) -> StorageError {
    StorageIOError::write_state_machine(AnyError::error(error)).into()
}

fn snapshot_of(bytes: &Bytes) -> Option<Snapshot<TypeConfig>> {
    let saved = Saved::decode(bytes)?;
    let last_log_id = crate::adapter::types::last_of(saved.position);
    let snapshot_id = last_log_id.map_or_else(String::new, |id| id.to_string());
    let meta = SnapshotMeta { last_log_id, last_membership: saved.members, snapshot_id };
    Some(Snapshot { meta, snapshot: Box::new(bytes.to_vec()) })
}

impl RaftStateMachine<TypeConfig> for MetaMachine {
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId<u64>>, StoredMembers), StorageError> {
        let inner = self.lock();
        Ok((crate::adapter::types::last_of(inner.position), inner.members.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Response>, StorageError>
    where
        I: IntoIterator<Item = Entry<TypeConfig>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut responses = Vec::new();
        for entry in entries {
            let mut changed = None;
            let response = match entry.payload {
                EntryPayload::Blank | EntryPayload::Normal(Proposal::Stored) => Response::Nothing,
                EntryPayload::Membership(members) => {
                    changed = Some(StoredMembers::new(Some(entry.log_id), members));
                    Response::Nothing
                }
                EntryPayload::Normal(Proposal::Inline(encoded)) => {
                    let command = serde_json::from_slice(&encoded).map_err(storage_error)?;
                    Response::Meta(self.lock().state.apply(command))
                }
            };
            if let Some(members) = &changed {
                self.log.save_members(members).await?;
            }
            let mut inner = self.lock();
            inner.members = changed.unwrap_or_else(|| inner.members.clone());
            inner.position =
                LogPosition { entries: entry.log_id.index + 1, leader: leader_of(&entry.log_id) };
            responses.push(response);
        }
        self.publish();
        Ok(responses)
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Vec<u8>>, StorageError> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        _: &SnapshotMeta<u64, Peer>,
        snapshot: Box<Vec<u8>>,
    ) -> Result<(), StorageError> {
        let bytes = Bytes::from(*snapshot);
        let damaged = || storage_error(std::io::Error::other("the snapshot is damaged"));
        let saved = Saved::decode(&bytes).ok_or_else(damaged)?;
        self.log.save_members(&saved.members).await?;
        self.write_file(&bytes).await;
        let Saved { position, members, state } = saved;
        self.log.are_durable(position.entries);
        *self.lock() = Applied { position, members, state, snapshot: Some(bytes) };
        self.publish();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<TypeConfig>>, StorageError> {
        Ok(self.lock().snapshot.as_ref().and_then(snapshot_of))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for MetaMachine {
    async fn build_snapshot(&mut self) -> Result<Snapshot<TypeConfig>, StorageError> {
        let saved = {
            let Applied { position, members, state, .. } = &*self.lock();
            Saved { position: *position, members: members.clone(), state: state.clone() }
        };
        let bytes = saved.encode();
        self.write_file(&bytes).await;
        self.log.are_durable(saved.position.entries);
        self.lock().snapshot = Some(bytes.clone());
        Ok(snapshot_of(&bytes).expect("it was encoded just now"))
    }
}
