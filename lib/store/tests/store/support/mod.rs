//! A store that runs as in a cluster of one core: each shard is a Raft group with one member.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tributary_disk::Disk;
use tributary_model::{DeltaSet, Layout};
use tributary_proto::{
    Ack, BootId, DeltaBatch, Digest, EdgeId, ProducerId, ProducerMessage, Seq, ShardId,
};
use tributary_raft::{RaftGroups, ReplicatedStore};
use tributary_runtime::Shutdown;
use tributary_store::export::{ExportError, Import};
use tributary_store::{Options, Projection, StoreHandle, TimeRange};
use tributary_time::{Millis, Timestamp};

pub(crate) struct RunningStore {
    handle: StoreHandle,
    pub(crate) groups: Arc<RaftGroups>,
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl RunningStore {
    /// Opens and starts a store, and waits until each shard has applied its log or has failed.
    pub(crate) async fn start(
        disk: &(impl Disk + Clone),
        options: Options,
    ) -> tributary_disk::Result<Self> {
        let (store, handle) = ReplicatedStore::open_alone(disk, options).await?;
        let groups = store.groups().clone();
        let (stop, stopped) = Shutdown::channel();
        let task = tokio::spawn(store.run(stopped));
        groups.ready().await;
        Ok(RunningStore { handle, groups, stop, task })
    }

    pub(crate) async fn drop_shard(&self, shard: ShardId) -> Result<(), ExportError> {
        self.groups.replica(shard).replace(None, Vec::new()).await
    }

    /// Replaces the data of a shard by that in an export of any store.
    pub(crate) async fn import(
        &self,
        shard: ShardId,
        from: &StoreHandle,
        name: &str,
    ) -> Result<(), ExportError> {
        let listed = from.exports().await?.into_iter().find(|(known, _)| known == name);
        let (_, manifest) = listed.ok_or_else(|| ExportError::Unknown { name: name.into() })?;
        let part = manifest.part(shard).expect("the shard was exported").clone();
        let import = Import { part, read: from.read_export(name, shard).await? };
        self.groups.replica(shard).replace(Some(import), Vec::new()).await
    }

    /// Tells a shard that the first producer no longer has these batches.
    pub(crate) async fn declare_gap(&self, shard: ShardId, from: u64, until: u64) {
        let gap =
            ProducerMessage::Gap { producer: producer(1), from: Seq(from), until: Seq(until) };
        assert_eq!(self.propose(shard, gap).await, Ok(Ack::Applied));
    }

    pub(crate) async fn stop(self) {
        self.stop.send_replace(true);
        self.task.await.expect("the store does not panic");
    }
}

impl Deref for RunningStore {
    type Target = StoreHandle;

    fn deref(&self) -> &StoreHandle {
        &self.handle
    }
}

/// Waits until the store has finished more than `count` compactions.
pub(crate) async fn compactions_beyond(store: &StoreHandle, count: u64) {
    let finished = async {
        while store.metrics().compactions.get() <= count {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), finished).await.expect("a compaction finishes");
}

pub(crate) fn producer(boot: u8) -> ProducerId {
    ProducerId { edge: EdgeId([1; 16]), boot: BootId([boot; 8]) }
}

/// The start of a day, which is counted from 1970.
pub(crate) const fn midnight(day: i64) -> Timestamp {
    Timestamp::EPOCH.saturating_add(Millis::from_days(day))
}

pub(crate) const fn noon(day: i64) -> Timestamp {
    midnight(day).saturating_add(Millis::from_hours(12))
}

/// The range of all times after `from`.
pub(crate) fn since(from: Timestamp) -> TimeRange {
    TimeRange { from, ..TimeRange::ALL }
}

/// A batch of the first producer.
pub(crate) fn batch_of(
    shard: ShardId,
    seq: u64,
    watermark: Timestamp,
    content: &DeltaSet,
) -> ProducerMessage {
    ProducerMessage::Batch(DeltaBatch {
        producer: producer(1),
        shard,
        seq: Seq(seq),
        digest: Digest(content.digest()),
        watermark_ms: watermark.as_ms(),
        payload: Bytes::from(content.encode()),
    })
}

/// Returns a projection that reads all fields of deltas. For the default layout, its classic
/// buckets equal the fine ones.
pub(crate) fn everything() -> Projection {
    Projection {
        sums: true,
        bounds_ns: Some(Layout::default().fine_bounds_ns().into()),
        ..Projection::default()
    }
}
