//! Group commit: the task that owns the log writes all waiting operations as one batch with one
//! sync.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};
use tracing::{debug, warn};
use tributary_runtime::{Budget, Histogram, Shutdown};

use super::handle::StreamRequest;
use super::{Options, Recovered, Result, StreamError, Streams, StreamsHandle};
use tributary_disk::Files;

/// The maximum number of operations in a batch.
const BATCH_OPS: usize = 4096;
/// The size limit of a batch in bytes, unless a segment is smaller. A batch ends with the operation
/// that reaches the limit.
const BATCH_BYTES: usize = 8 << 20;
/// The number of waiting lazy operations at which they are written with a sync of their own. Below
/// it, they wait to share the sync of another operation.
const LAZY_OPS: usize = 1024;
/// The backoff after live records could not be copied forward while the log was idle.
const COPY_RETRY_BACKOFF: Duration = Duration::from_secs(1);

pub struct StreamsService {
    streams: Streams,
    requests: mpsc::UnboundedReceiver<StreamRequest>,
    compactions: mpsc::Receiver<oneshot::Sender<Result<()>>>,
    batch_bytes: usize,
    /// Operations that were taken from the queue but not written yet, in order.
    waiting: Vec<StreamRequest>,
    /// The earliest time at which an idle log tries again to copy live records forward.
    next_copy: Instant,
    write_seconds: Arc<Histogram>,
}

impl StreamsService {
    pub async fn open(
        files: Arc<dyn Files>,
        dir: impl Into<String>,
        options: Options,
    ) -> Result<(StreamsService, StreamsHandle, Recovered)> {
        if options.queue_bytes == 0 {
            return Err(StreamError::Unfit { what: "queue_bytes is 0" });
        }
        let (streams, recovered) = Streams::open(files, dir, options).await?;
        let (sender, requests) = mpsc::unbounded_channel();
        let (compactions_in, compactions) = mpsc::channel(1);
        let handle = StreamsHandle {
            requests: sender,
            compactions: compactions_in,
            queue_bytes: Budget::new(options.queue_bytes),
            reader: streams.reader(),
        };
        let segment_bytes = usize::try_from(options.segment_bytes).unwrap_or(usize::MAX);
        let service = StreamsService {
            streams,
            requests,
            compactions,
            batch_bytes: BATCH_BYTES.min(segment_bytes),
            waiting: Vec::new(),
            next_copy: Instant::now(),
            write_seconds: Arc::default(),
        };
        Ok((service, handle, recovered))
    }

    /// The histogram of the time that it takes to write and sync a batch of operations.
    pub fn write_seconds(&self) -> Arc<Histogram> {
        self.write_seconds.clone()
    }

    /// Runs until all handles are dropped or a shutdown is requested. All queued operations are
    /// written before it returns.
    pub async fn run(mut self, shutdown: Shutdown) {
        loop {
            let copies = self.streams.is_copying_due();
            tokio::select! {
                // Operations come first. Each batch includes some copies anyway.
                biased;
                () = shutdown.requested() => break,
                taken = self.requests.recv_many(&mut self.waiting, BATCH_OPS) => if taken == 0 { break },
                Some(answer) = self.compactions.recv() => {
                    // The caller may have stopped waiting.
                    let _ = answer.send(self.streams.compact().await);
                }
                () = sleep_until(self.next_copy), if copies => self.copy().await,
            }
            for request in &mut self.waiting {
                if request.answer.is_none() {
                    request._permit = None;
                }
            }
            if self.is_due() {
                self.write_all().await;
            }
        }
        self.requests.close();
        while self.requests.recv_many(&mut self.waiting, BATCH_OPS).await > 0 {}
        self.write_all().await;
        if let Err(error) = self.streams.compact().await {
            warn!(%error, "could not remove the dead records of the log");
        }
    }

    /// Whether to write now: a caller waits, the log needs space, or there are enough lazy
    /// operations.
    fn is_due(&self) -> bool {
        let is_waited_for = self.waiting.iter().any(|request| request.answer.is_some());
        let is_nearly_full = !self.waiting.is_empty() && self.streams.is_nearly_full();
        is_waited_for || is_nearly_full || self.waiting.len() >= LAZY_OPS
    }

    async fn write_all(&mut self) {
        let mut lazy = Vec::new();
        while !self.waiting.is_empty() {
            let batch = self.next_batch();
            lazy.extend(self.write(batch).await);
        }
        self.waiting = lazy;
    }

    fn next_batch(&mut self) -> Vec<StreamRequest> {
        let mut bytes = 0;
        let last = self.waiting.iter().position(|request| {
            bytes += request.bytes();
            bytes >= self.batch_bytes
        });
        let later = last.map(|at| self.waiting.split_off(at + 1)).unwrap_or_default();
        std::mem::replace(&mut self.waiting, later)
    }

    /// Writes a batch and responds to its callers. Returns the lazy operations that failed, since
    /// no caller will retry them.
    async fn write(&mut self, batch: Vec<StreamRequest>) -> Vec<StreamRequest> {
        let (ops, waiters): (Vec<_>, Vec<_>) = batch
            .into_iter()
            .map(|request| (request.op, (request.answer, request._permit)))
            .unzip();
        let began = Instant::now();
        let written = self.streams.write(&ops).await;
        self.write_seconds.observe_seconds(began.elapsed());
        let has_failed = written.is_err();
        let answers = written.unwrap_or_else(|error| {
            // The callers get the error, and the segment log reports the first of a series.
            debug!(%error, ops = ops.len(), "could not write a batch of operations");
            vec![Err(error); ops.len()]
        });
        let mut lazy = Vec::new();
        for ((op, (waiter, _permit)), answer) in ops.into_iter().zip(waiters).zip(answers) {
            match waiter {
                // The caller may have stopped waiting.
                Some(waiter) => drop(waiter.send(answer)),
                None if has_failed || answer.is_err_and(|error| error.is_retryable()) => {
                    lazy.push(StreamRequest { op, answer: None, _permit: None });
                }
                None => {}
            }
        }
        lazy
    }

    async fn copy(&mut self) {
        if let Err(error) = self.streams.copy().await {
            warn!(%error, "could not copy records forward; this is tried again");
            self.next_copy = Instant::now() + COPY_RETRY_BACKOFF;
        }
    }
}
