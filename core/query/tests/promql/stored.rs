//! A source that reads its series from a real store, on a disk in memory.

use std::sync::Arc;

use tributary_disk::memory::MemoryDisk;
use tributary_model::{DeltaSet, Labels, SampleValue, SeriesContent, SeriesId, Tenant};
use tributary_proto::{
    Ack, BootId, DeltaBatch, Digest, EdgeId, ProducerId, ProducerMessage, Seq, ShardId,
};
use tributary_query::span_series::SpanSeries;
use tributary_raft::ReplicatedStore;
use tributary_runtime::Shutdown;
use tributary_runtime::testing::ManualClock;
use tributary_store::{Options, StoreHandle};

/// The labels of a series, and its samples with their times in milliseconds.
pub(crate) type FloatSeries = (Labels, Vec<(i64, f64)>);

const SHARDS: u16 = 2;

/// Starts a store that has the samples before `checkpoint_ms` in its tables, and the later ones in
/// its head.
pub(crate) async fn source_with(series: &[FloatSeries], checkpoint_ms: i64) -> SpanSeries {
    let options = Options { shards: SHARDS, ..Options::default() };
    let (store, handle) =
        ReplicatedStore::open_alone(&MemoryDisk::new(), options).await.expect("opens");
    let (keep, shutdown) = Shutdown::channel();
    tokio::spawn(async move {
        store.run(shutdown).await;
        drop(keep);
    });
    let times = series.iter().flat_map(|(_, samples)| samples).map(|(time_ms, _)| *time_ms);
    let last_ms = times.max().expect("there are samples");
    send(&handle, Seq(1), content(series, |time_ms| time_ms < checkpoint_ms), checkpoint_ms).await;
    handle.checkpoint().await.expect("the disk works");
    send(&handle, Seq(2), content(series, |time_ms| time_ms >= checkpoint_ms), last_ms).await;
    SpanSeries::new(handle, Default::default(), Arc::new(ManualClock::at_ms(last_ms)))
}

fn content(series: &[FloatSeries], is_included: impl Fn(i64) -> bool) -> DeltaSet {
    let tenant = Tenant::default();
    let mut content = DeltaSet::default();
    for (labels, samples) in series {
        let included = samples.iter().filter(|(time_ms, _)| is_included(*time_ms));
        let points = included.map(|(time_ms, value)| (*time_ms, SampleValue::from(*value)));
        let series = SeriesContent { labels: labels.clone(), points: points.collect() };
        if !series.points.is_empty() {
            content.tenant(&tenant).samples.insert(SeriesId::from_labels(&tenant, labels), series);
        }
    }
    content
}

/// Sends one batch to each shard, as an edge does.
async fn send(store: &StoreHandle, seq: Seq, content: DeltaSet, watermark_ms: i64) {
    let producer = ProducerId { edge: EdgeId([1; 16]), boot: BootId([0; 8]) };
    let parts = content.by_shard(SHARDS);
    assert_eq!(parts.len(), usize::from(SHARDS), "each shard has series");
    for (shard, part) in parts {
        let shard = ShardId(shard);
        let digest = Digest(part.digest());
        let payload = part.encode().into();
        let batch = DeltaBatch { producer, shard, seq, digest, watermark_ms, payload };
        assert_eq!(store.propose(shard, ProducerMessage::Batch(batch)).await, Ok(Ack::Applied));
    }
}
