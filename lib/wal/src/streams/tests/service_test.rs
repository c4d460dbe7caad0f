//! Tests of the task and its handles, with many writers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::join_all;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tributary_runtime::Shutdown;

use super::model::SMALL;
use crate::streams::{
    Ack, Index, MetadataKey, Options, StreamError, StreamId, StreamOp, StreamsHandle,
    StreamsService,
};
use tributary_disk::memory::{Fault, MemoryDisk, Operation};

const STREAM: StreamId = StreamId(1);

struct Running {
    handle: StreamsHandle,
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl Running {
    async fn start(disk: &MemoryDisk, options: Options) -> Running {
        let (service, handle, recovered) =
            StreamsService::open(Arc::new(disk.clone()), "log", options).await.unwrap();
        assert!(recovered.damaged.is_empty());
        let (stop, stopped) = Shutdown::channel();
        Running { handle, stop, task: tokio::spawn(service.run(stopped)) }
    }

    async fn stop(self) {
        self.stop.send(true).unwrap();
        self.task.await.unwrap();
    }
}

fn record(n: u64) -> Vec<Bytes> {
    vec![Bytes::from(format!("record {n}"))]
}

#[tokio::test]
async fn waiting_operations_share_a_sync() {
    let disk = MemoryDisk::new();
    let running =
        Running::start(&disk, Options { segment_bytes: 1 << 20, max_bytes: 1 << 30, ..SMALL })
            .await;
    for n in 0..10 {
        let writers =
            (0..64).map(|stream| running.handle.append(StreamId(stream), Index(n), record(n)));
        for answer in join_all(writers).await {
            answer.unwrap();
        }
    }
    let usage = running.handle.reader().usage();
    assert_eq!((usage.ops, usage.records), (640, 640));
    assert!(usage.syncs <= 20, "{usage:?}");
    running.stop().await;
    disk.crash(1);
    let running = Running::start(&disk.reopen(), SMALL).await;
    for stream in (0..64).map(StreamId) {
        assert_eq!(running.handle.reader().bounds(stream), Some(Index(0)..Index(10)));
    }
}

/// Several appends of a stream are queued. When one fails, the later ones fail as well, even in
/// other batches.
#[tokio::test]
async fn after_a_failed_sync_all_callers_get_an_error_and_may_retry() {
    let disk = MemoryDisk::new();
    let running = Running::start(&disk, SMALL).await;
    running.handle.append(STREAM, Index(0), record(0)).await.unwrap();
    disk.fail(Fault::nth(Operation::Sync, 0));
    let mut acks = Vec::new();
    for n in 1..5 {
        let op = StreamOp::Append { stream: STREAM, first: Index(n), records: record(n) };
        acks.push(running.handle.enqueue(op).await.unwrap());
    }
    let other =
        StreamOp::PutMetadata { stream: StreamId(2), key: MetadataKey(0), value: Bytes::new() };
    acks.push(running.handle.enqueue(other).await.unwrap());
    for answer in join_all(acks.into_iter().map(Ack::synced)).await {
        let error = answer.unwrap_err();
        assert!(error.is_retryable(), "{error}");
    }
    assert_eq!(running.handle.reader().bounds(STREAM), Some(Index(0)..Index(1)));
    for n in 1..5 {
        running.handle.append(STREAM, Index(n), record(n)).await.unwrap();
    }
    let error = running.handle.append(STREAM, Index(4), record(4)).await.unwrap_err();
    assert!(matches!(error, StreamError::NotNext { next: Index(5), .. }), "nothing counts twice");
    disk.crash(1);
    let running = Running::start(&disk.reopen(), SMALL).await;
    assert_eq!(running.handle.reader().bounds(STREAM), Some(Index(0)..Index(5)));
}

#[tokio::test]
async fn a_lazy_purge_is_written_with_the_next_sync() {
    let disk = MemoryDisk::new();
    let running = Running::start(&disk, SMALL).await;
    let handle = &running.handle;
    for n in 0..3 {
        handle.append(STREAM, Index(n), record(n)).await.unwrap();
    }
    handle.purge_lazily(STREAM, Index(2)).await.unwrap();
    let syncs = handle.reader().usage().syncs;
    // This operation follows the purge in the queue, so both are in one batch.
    handle.put_metadata(StreamId(2), MetadataKey(0), Bytes::new()).await.unwrap();
    assert_eq!(handle.reader().bounds(STREAM), Some(Index(2)..Index(3)));
    assert_eq!(handle.reader().usage().syncs, syncs + 1);

    // A lazy purge is retried after a failed batch, and is written at shutdown.
    disk.fail(Fault::nth(Operation::Sync, 0));
    handle.purge_lazily(STREAM, Index(3)).await.unwrap();
    handle.truncate(StreamId(2), Index(0)).await.unwrap_err();
    assert_eq!(handle.reader().bounds(STREAM), Some(Index(2)..Index(3)));
    running.stop().await;
    disk.crash(1);
    let running = Running::start(&disk.reopen(), SMALL).await;
    assert_eq!(running.handle.reader().bounds(STREAM), Some(Index(3)..Index(3)));
}

#[tokio::test]
async fn a_full_queue_makes_writers_wait_and_an_oversized_operation_goes_alone() {
    let disk = MemoryDisk::new();
    let options = Options { queue_bytes: 1000, segment_bytes: 1 << 20, max_bytes: 1 << 30 };
    let (service, handle, _) =
        StreamsService::open(Arc::new(disk.clone()), "log", options).await.unwrap();
    let large =
        StreamOp::Append { stream: STREAM, first: Index(0), records: vec![vec![0; 5000].into()] };
    let ack = handle.enqueue(large).now_or_never().expect("the queue has space").unwrap();
    let next = handle.append(STREAM, Index(1), record(1));
    tokio::pin!(next);
    assert!(next.as_mut().now_or_never().is_none());
    let (stop, stopped) = Shutdown::channel();
    let task = tokio::spawn(service.run(stopped));
    ack.synced().await.unwrap();
    next.await.unwrap();
    stop.send(true).unwrap();
    task.await.unwrap();
    let error = handle.append(STREAM, Index(2), record(2)).await.unwrap_err();
    assert!(matches!(error, StreamError::Stopped), "{error}");
}

#[tokio::test]
async fn queued_operations_are_written_before_shutdown() {
    let disk = MemoryDisk::new();
    let running = Running::start(&disk, SMALL).await;
    let mut acks = Vec::new();
    for n in 0..20 {
        let op = StreamOp::Append { stream: STREAM, first: Index(n), records: record(n) };
        acks.push(running.handle.enqueue(op).await.unwrap());
    }
    running.stop().await;
    for ack in acks {
        ack.synced().await.unwrap();
    }
}

/// Live records in old segments are copied even if there are no more operations.
#[tokio::test]
async fn space_is_freed_without_new_operations() {
    let disk = MemoryDisk::new();
    let running = Running::start(&disk, SMALL).await;
    let handle = &running.handle;
    handle.append(StreamId(2), Index(0), record(0)).await.unwrap();
    for n in 0..20 {
        let long_record = vec![Bytes::from(vec![n as u8; 500])];
        handle.append(STREAM, Index(n), long_record).await.unwrap();
    }
    let before = handle.reader().usage().bytes;
    disk.fail(Fault::nth(Operation::Read, 0));
    handle.purge(STREAM, Index(20)).await.unwrap();
    let is_done = async || {
        // There is no notification when a lazy purge is written.
        while handle.reader().usage().bytes >= before / 2 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), is_done()).await.expect("space is freed");
    assert!(handle.reader().usage().copied_records > 0);
    let found = handle.reader().read(StreamId(2), Index(0)..Index(1), 100).await.unwrap();
    assert_eq!(found[0].1, record(0)[0]);
    running.stop().await;
}
