//! A source that reads its series from a real store, on a disk in memory.

use std::sync::Arc;

use tributary_disk::memory::MemoryDisk;
use tributary_model::{DeltaSet, Labels, SampleValue, SeriesContent, SeriesId, Tenant};
use tributary_proto::{
    Ack, BootId, DeltaBatch, Digest, EdgeId, ProducerId, ProducerMessage, Seq, ShardId,
};
use tributary_raft::ReplicatedStore;
use tributary_reader::QueryReads;
use tributary_reader::testing::reader;
use tributary_runtime::Shutdown;
use tributary_runtime::testing::ManualClock;
use tributary_store::{Options, StoreHandle};
use tributary_time::Timestamp;

/// The labels of a series, and its samples.
pub(crate) type FloatSeries = (Labels, Vec<(Timestamp, f64)>);

const SHARDS: u16 = 2;

/// Starts a store that has the samples before `checkpoint` in its tables, and the later ones in
/// its head.
pub(crate) async fn source_with(series: &[FloatSeries], checkpoint: Timestamp) -> QueryReads {
    let options = Options { shards: SHARDS, ..Options::default() };
    let (store, handle) =
        ReplicatedStore::open_alone(&MemoryDisk::new(), options).await.expect("opens");
    let (keep, shutdown) = Shutdown::channel();
    tokio::spawn(async move {
        store.run(shutdown).await;
        drop(keep);
    });
    let times = series.iter().flat_map(|(_, samples)| samples).map(|(time, _)| *time);
    let last = times.max().expect("there are samples");
    send(&handle, Seq(1), content(series, |time| time < checkpoint), checkpoint).await;
    handle.checkpoint().await.expect("the disk works");
    send(&handle, Seq(2), content(series, |time| time >= checkpoint), last).await;
    reader(handle, Arc::new(ManualClock::at(last))).query(Default::default())
}

fn content(series: &[FloatSeries], is_included: impl Fn(Timestamp) -> bool) -> DeltaSet {
    let tenant = Tenant::default();
    let mut content = DeltaSet::default();
    for (labels, samples) in series {
        let included = samples.iter().filter(|(time, _)| is_included(*time));
        let points = included.map(|(time, value)| (*time, SampleValue::from(*value)));
        let series = SeriesContent { labels: labels.clone(), points: points.collect() };
        if !series.points.is_empty() {
            content.tenant(&tenant).samples.insert(SeriesId::from_labels(&tenant, labels), series);
        }
    }
    content
}

/// Sends one batch to each shard, as an edge does.
async fn send(store: &StoreHandle, seq: Seq, content: DeltaSet, watermark: Timestamp) {
    let producer = ProducerId { edge: EdgeId([1; 16]), boot: BootId([0; 8]) };
    let parts = content.by_shard(SHARDS);
    assert_eq!(parts.len(), usize::from(SHARDS), "each shard has series");
    for (shard, part) in parts {
        let shard = ShardId(shard);
        let digest = Digest(part.digest());
        let payload = part.encode().into();
        let watermark_ms = watermark.as_ms();
        let batch = DeltaBatch { producer, shard, seq, digest, watermark_ms, payload };
        assert_eq!(store.propose(shard, ProducerMessage::Batch(batch)).await, Ok(Ack::Applied));
    }
}
