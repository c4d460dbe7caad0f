//! Seeds from the journal of a real edge, on the memory disk and with paused time. The edge starts
//! twice, so that the journal has every kind of record.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use async_trait::async_trait;
use bytes::Bytes;
use tributary_disk::Files;
use tributary_disk::memory::MemoryDisk;
use tributary_edge::{
    BootIdentity, Edge, EdgeHandle, Options, Sample, SampleDelivery, TraceRequest,
};
use tributary_model::{Labels, Tenant};
use tributary_proto::{Ack, BootId, EdgeId, ProducerMessage, ProposeError, ShardId, Shards};
use tributary_runtime::Shutdown;
use tributary_runtime::testing::TokioClock;
use tributary_time::NanoTimestamp;
use tributary_wal::{Index, SegmentLog};

use super::NOW_NS;

const DIR: &str = "edge/journal";

/// The journal's files one after the other, the same records in small segments, and each record
/// alone.
pub(super) fn records(requests: &[Vec<u8>]) -> anyhow::Result<Vec<Vec<u8>>> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build()?;
    runtime.block_on(async {
        let mut disk = MemoryDisk::new();
        for (boot, requests) in (1..).zip(requests.chunks(requests.len().div_ceil(2))) {
            live(&disk, boot, requests).await?;
            disk.kill(boot.into());
            disk = disk.reopen();
        }
        let payloads = read(&disk).await?;
        let small = MemoryDisk::new();
        let options = tributary_wal::Options { segment_bytes: 600 };
        let (mut log, _) = SegmentLog::open(Arc::new(small.clone()), DIR, options).await?;
        for batch in payloads.chunks(3) {
            log.append(batch.to_vec()).await?;
        }
        let mut seeds = vec![files(&disk).await?, files(&small).await?];
        seeds.extend(payloads.iter().map(|payload| payload.to_vec()));
        Ok(seeds)
    })
}

async fn live(disk: &MemoryDisk, boot: u8, requests: &[Vec<u8>]) -> anyhow::Result<()> {
    let fresh = BootIdentity { edge: EdgeId([1; 16]), boot: BootId([boot; 8]), seed: 7 };
    let clock = Arc::new(TokioClock::starting_at(NanoTimestamp::from_ns(NOW_NS)));
    let files = Arc::new(disk.clone());
    let (edge, handle) =
        Edge::open(Options::default(), fresh, files, clock, Arc::new(AcceptingShards)).await?;
    let (stop, stopped) = Shutdown::channel();
    let running = tokio::spawn(edge.run(stopped));
    // The last window is still open when the process ends. The next process flushes it.
    let (last, first) = requests.split_last().context("some requests")?;
    take(&handle, first).await?;
    tokio::time::sleep(Duration::from_secs(60)).await;
    take(&handle, std::slice::from_ref(last)).await?;
    stop.send_replace(true);
    running.await.context("the edge ends in peace")
}

async fn take(handle: &EdgeHandle, requests: &[Vec<u8>]) -> anyhow::Result<()> {
    for request in requests {
        let body = Bytes::copy_from_slice(request);
        let tenant = Tenant::default();
        handle.ingest(TraceRequest { tenant, body }).await?;
    }
    let labels = Labels::from_pairs([("__name__", "up"), ("job", "tributary")]);
    let time = NanoTimestamp::from_ns(NOW_NS).to_timestamp();
    let sample = Sample { labels, time, value: 1.0 };
    Ok(handle.ingest_samples(&Tenant::default(), vec![sample], SampleDelivery::WithWindow).await?)
}

async fn read(disk: &MemoryDisk) -> anyhow::Result<Vec<Bytes>> {
    let (log, _) =
        SegmentLog::open(Arc::new(disk.clone()), DIR, tributary_wal::Options::default()).await?;
    let mut reader = log.read_from(Index(0));
    let mut payloads = Vec::new();
    while let Some((_, payload)) = reader.next().await? {
        payloads.push(payload);
    }
    Ok(payloads)
}

async fn files(disk: &MemoryDisk) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    for name in disk.list(DIR).await? {
        let path = format!("{DIR}/{name}");
        bytes.extend_from_slice(&disk.read(&path).await?.with_context(|| path)?);
    }
    Ok(bytes)
}

/// Shards that accept every message.
struct AcceptingShards;

#[async_trait]
impl Shards for AcceptingShards {
    async fn count(&self) -> u16 {
        2
    }

    async fn propose(&self, _: ShardId, _: ProducerMessage) -> Result<Ack, ProposeError> {
        Ok(Ack::Applied)
    }
}
