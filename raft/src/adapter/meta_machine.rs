//! The cluster's state as openraft's state machine. The state is in memory, and its last snapshot in the file `META`.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use openraft::storage::RaftStateMachine;
use openraft::{
    AnyError, Entry, EntryPayload, LogId, OptionalSend, RaftSnapshotBuilder, Snapshot,
    SnapshotMeta, StorageIOError,
};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::warn;
use tributary_journal::disk::Files;
use tributary_journal::log::streams::{StreamId, StreamsHandle};
use tributary_proto::link::CoreMember;
use tributary_store::LogPosition;

use crate::adapter::log::RaftLog;
use crate::adapter::types::{
    Proposal, RaftGroupId, Response, StorageError, StoredMembers, TypeConfig, decode_members,
    encode_members, last_of, leader_of,
};
use crate::meta_state::MetaState;

const STREAM: StreamId = StreamId(RaftGroupId::META.0);
const FILE: &str = "META";
const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(crate) struct MetaMachine {
    files: Arc<dyn Files>,
    pub(crate) log: RaftLog,
    inner: Arc<Mutex<Applied>>,
    published: watch::Sender<Arc<MetaState>>,
}

/// What the applied entries have led to.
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
    /// Reads the last snapshot and opens the log. `first_members` counts only if the Raft group is new.
    pub(crate) async fn open(
        files: Arc<dyn Files>,
        streams: StreamsHandle,
        first_members: &StoredMembers,
    ) -> Result<Self, String> {
        let snapshot = files.read(FILE).await.map_err(|error| error.to_string())?;
        let damaged =
            || format!("the file {FILE} in the data folder is damaged: see docs/backup.md");
        let saved =
            snapshot.as_ref().map(|bytes| Saved::decode(bytes).ok_or_else(damaged)).transpose()?;
        let (position, state) =
            saved.map(|saved| (saved.position, saved.state)).unwrap_or_default();
        let log = RaftLog::open(streams, STREAM, first_members, position, None).await;
        let log = log.map_err(|error| error.to_string())?;
        let members = log.members().map_err(|error| error.to_string())?;
        let published = watch::Sender::new(Arc::new(state.clone()));
        let inner = Arc::new(Mutex::new(Applied { position, members, state, snapshot }));
        Ok(MetaMachine { files, log, inner, published })
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<MetaState>> {
        self.published.subscribe()
    }

    fn lock(&self) -> MutexGuard<'_, Applied> {
        self.inner.lock().expect("nothing panics while it is held")
    }

    /// Writes until it succeeds, since openraft ends after any error.
    async fn write_file(&self, content: &Bytes) {
        while let Err(error) = self.files.replace(FILE, content.clone()).await {
            warn!(%error, "the cluster's state cannot be written to its file; will retry");
            sleep(RETRY_PAUSE).await;
        }
    }

    fn publish(&self) {
        self.published.send_replace(Arc::new(self.lock().state.clone()));
    }
}

fn storage_error(error: impl std::error::Error + 'static) -> StorageError {
    StorageIOError::write_state_machine(AnyError::error(error)).into()
}

pub(crate) fn decode_snapshot(bytes: &Bytes) -> Option<Snapshot<TypeConfig>> {
    let saved = Saved::decode(bytes)?;
    let last_log_id = last_of(saved.position);
    let snapshot_id = last_log_id.map_or_else(String::new, |id| id.to_string());
    let meta = SnapshotMeta { last_log_id, last_membership: saved.members, snapshot_id };
    Some(Snapshot { meta, snapshot: Box::new(bytes.to_vec()) })
}

impl RaftStateMachine<TypeConfig> for MetaMachine {
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId<u64>>, StoredMembers), StorageError> {
        let inner = self.lock();
        Ok((last_of(inner.position), inner.members.clone()))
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
                EntryPayload::Blank | EntryPayload::Normal(Proposal::Stored) => Response::default(),
                EntryPayload::Membership(members) => {
                    changed = Some(StoredMembers::new(Some(entry.log_id), members));
                    Response::default()
                }
                EntryPayload::Normal(Proposal::Inline(encoded)) => {
                    let command = serde_json::from_slice(&encoded).map_err(storage_error)?;
                    let answer = self.lock().state.apply(command);
                    let meta = serde_json::to_vec(&answer).map_err(storage_error)?.into();
                    Response { meta, ..Response::default() }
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
        _: &SnapshotMeta<u64, CoreMember>,
        snapshot: Box<Vec<u8>>,
    ) -> Result<(), StorageError> {
        let bytes = Bytes::from(*snapshot);
        let damaged = || storage_error(std::io::Error::other("the snapshot is damaged"));
        let saved = Saved::decode(&bytes).ok_or_else(damaged)?;
        self.log.save_members(&saved.members).await?;
        self.write_file(&bytes).await;
        let Saved { position, members, state } = saved;
        self.log.set_durable(position.entries);
        *self.lock() = Applied { position, members, state, snapshot: Some(bytes) };
        self.publish();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<TypeConfig>>, StorageError> {
        Ok(self.lock().snapshot.as_ref().and_then(decode_snapshot))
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
        self.log.set_durable(saved.position.entries);
        self.lock().snapshot = Some(bytes.clone());
        Ok(decode_snapshot(&bytes).expect("it was encoded just now"))
    }
}
