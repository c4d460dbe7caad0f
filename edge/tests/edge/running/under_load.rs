//! An edge whose disk is slower than its clients: windows are flushed on time all the same, and
//! requests do not wait for a flush.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use tokio::time::{Instant, sleep};
use tributary_disk::memory::MemoryDisk;
use tributary_disk::{File, Files, Lock};
use tributary_edge::{EdgeHandle, Options};
use tributary_runtime::Clock;
use tributary_runtime::testing::TokioClock;
use tributary_time::{Millis, NanoTimestamp};

use crate::kit::requests::numbered_request;
use crate::kit::world::{FLUSHED, World};

const SYNC: Duration = Duration::from_millis(50);
const WINDOW: Millis = Millis::from_secs(10);
/// Time for the current iteration of the edge's loop, the flush, and the records about earlier
/// flushes.
const BOUND: Millis = Millis::SECOND;

/// A disk in memory, and the time that a sync takes on it for each path.
struct SlowDisk(MemoryDisk, fn(&str) -> Duration);

struct SlowFile(Arc<dyn File>, Duration);

#[async_trait]
impl Files for SlowDisk {
    async fn open(&self, path: &str) -> tributary_disk::Result<Arc<dyn File>> {
        Ok(Arc::new(SlowFile(self.0.open(path).await?, self.1(path))))
    }

    async fn read(&self, path: &str) -> tributary_disk::Result<Option<Bytes>> {
        self.0.read(path).await
    }

    async fn replace(&self, path: &str, bytes: Bytes) -> tributary_disk::Result<()> {
        self.0.replace(path, bytes).await
    }

    async fn list(&self, dir: &str) -> tributary_disk::Result<Vec<String>> {
        self.0.list(dir).await
    }

    async fn create_dir(&self, dir: &str) -> tributary_disk::Result<()> {
        self.0.create_dir(dir).await
    }

    async fn sync_dir(&self, dir: &str) -> tributary_disk::Result<()> {
        self.0.sync_dir(dir).await
    }

    async fn rename(&self, from: &str, to: &str) -> tributary_disk::Result<()> {
        self.0.rename(from, to).await
    }

    async fn remove(&self, path: &str) -> tributary_disk::Result<()> {
        self.0.remove(path).await
    }

    async fn remove_dir(&self, dir: &str) -> tributary_disk::Result<()> {
        self.0.remove_dir(dir).await
    }

    async fn link(&self, from: &str, to: &str) -> tributary_disk::Result<()> {
        self.0.link(from, to).await
    }

    async fn lock(&self, path: &str) -> tributary_disk::Result<Box<dyn Lock>> {
        self.0.lock(path).await
    }
}

#[async_trait]
impl File for SlowFile {
    fn len(&self) -> u64 {
        self.0.len()
    }

    async fn append(&self, bytes: Bytes) -> tributary_disk::Result<()> {
        self.0.append(bytes).await
    }

    async fn sync(&self) -> tributary_disk::Result<()> {
        sleep(self.1).await;
        self.0.sync().await
    }

    async fn truncate(&self, len: u64) -> tributary_disk::Result<()> {
        self.0.truncate(len).await
    }

    async fn append_sync(&self, bytes: Bytes) -> tributary_disk::Result<()> {
        sleep(self.1).await;
        self.0.append_sync(bytes).await
    }

    async fn rewrite(&self, offset: u64) -> tributary_disk::Result<()> {
        self.0.rewrite(offset).await
    }

    async fn read_at(&self, offset: u64, len: usize) -> tributary_disk::Result<Bytes> {
        self.0.read_at(offset, len).await
    }
}

/// Sends the next request as soon as the last has its response.
async fn keep_sending(
    edge: EdgeHandle,
    clock: Arc<TokioClock>,
    sent: Arc<AtomicU64>,
    acked: Arc<AtomicU64>,
) {
    loop {
        let number = sent.fetch_add(1, Ordering::Relaxed);
        let answer = edge
            .ingest(numbered_request(clock.now_ns(), "", number))
            .await
            .expect("the request is acked");
        acked.fetch_add(answer.accepted, Ordering::Relaxed);
    }
}

#[tokio::test(start_paused = true)]
async fn windows_are_flushed_on_time_while_a_request_always_waits() {
    let began = Instant::now();
    let options = Options { segment_bytes: 64 << 10, ..Options::default() };
    let grace = Millis::from_duration(options.grace);
    let files = Arc::new(SlowDisk(MemoryDisk::new(), |_| SYNC));
    let world = World::start_on(files, options, Duration::ZERO).await;
    let acked = Arc::new(AtomicU64::new(0));
    let sent = Arc::new(AtomicU64::new(0));
    let clients: Vec<_> = (0..8)
        .map(|_| {
            let sent = sent.clone();
            let acked = acked.clone();
            tokio::spawn(keep_sending(world.edge.clone(), world.clock.clone(), sent, acked))
        })
        .collect();

    sleep(Duration::from_secs(1)).await;
    while began.elapsed() < Duration::from_secs(60) {
        // Not a multiple of anything else, so that all phases are looked at.
        sleep(Duration::from_millis(237)).await;
        let due = world.clock.now() - WINDOW - grace - BOUND;
        let complete_to = world.core.complete_to();
        assert!(
            complete_to >= due,
            "{} ms behind at {:?}",
            (due - complete_to).as_ms(),
            began.elapsed()
        );
    }
    assert!(!clients.iter().any(tokio::task::JoinHandle::is_finished), "every client still sends");
    let syncs = world.metrics().journal_syncs.get();
    let busy = SYNC * syncs as u32;
    assert!(busy > Duration::from_secs(57), "the journal was never idle: {busy:?} in syncs");
    assert!(acked.load(Ordering::Relaxed) > 8 * 1_000, "{acked:?} spans were acked");

    for client in clients {
        client.abort();
    }
    world.end().await;
}

#[tokio::test(start_paused = true)]
async fn requests_do_not_wait_while_a_flush_is_stored() {
    let sync_time = |path: &str| if path.contains("outbox") { 60 * SYNC } else { SYNC };
    let files = Arc::new(SlowDisk(MemoryDisk::new(), sync_time));
    let world = World::start_on(files, Options::default(), Duration::ZERO).await;
    let mut sent = 0;
    while world.metrics().flushes.get() < 4 {
        let began = Instant::now();
        // Some of these spans belong to the windows of the flush that is being stored.
        let end = NanoTimestamp::from_ns(world.clock.now_ns().as_ns() - sent % 2 * 9_000_000_000);
        world.edge.ingest(numbered_request(end, "", sent)).await.expect("it is acked");
        assert!(began.elapsed() < 10 * SYNC, "request {sent} took {:?}", began.elapsed());
        sent += 1;
    }
    sleep(2 * FLUSHED).await;
    assert_eq!(world.counted().await, sent);
    world.end().await;
}
