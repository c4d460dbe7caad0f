//! The task that writes one queue. It creates the queue at the first request, trims it, and removes
//! it when it has been idle, so a tenant that sends nothing costs no file, task or memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};
use tracing::warn;
use tributary_disk::DiskError;
use tributary_receivers::IngestError;
use tributary_runtime::Budget;
use tributary_wal::LogError;

use super::positions::QueuePositions;
use super::queue_key::{QueueFolder, QueueKey};
use super::queue_set::QueueSet;
use super::tenant_queue::TenantQueue;
use crate::addressed_entry::AddressedEntry;
use crate::record_log::APPEND_BYTES;

const TRIM_EVERY: Duration = Duration::from_millis(500);
/// A queue without a backlog is removed when nothing was appended for this long.
const REMOVE_AFTER: Duration = Duration::from_secs(300);
/// The number of queues that are written and synced at once. Each write blocks a thread.
const WRITE_SLOTS: usize = 16;
/// A write takes one of the `WRITE_SLOTS` for each this many bytes, since it copies its entries in
/// memory. No write takes more than half of all slots.
const SLOT_BYTES: usize = 1 << 20;

/// The writers of all queues.
pub(crate) struct Writers {
    queues: Arc<QueueSet>,
    /// The channel to each queue's writer. The channels are unbounded, but each element holds a
    /// request body, so the receivers' memory budget for bodies limits their length.
    inboxes: Mutex<BTreeMap<QueueKey, mpsc::UnboundedSender<Append>>>,
    pub(crate) slots: Budget,
    new_tasks: mpsc::UnboundedSender<BoxFuture<'static, ()>>,
}

struct Writer {
    writers: Arc<Writers>,
    key: QueueKey,
    inbox: mpsc::UnboundedReceiver<Append>,
    queue: Option<Arc<TenantQueue>>,
    /// The folder of an earlier queue, which has to be removed before another queue is created.
    leftover: Option<QueueFolder>,
    remove_at: Instant,
}

struct Append {
    addressed: AddressedEntry,
    /// The request's body. It is held only so that it counts against the receivers' memory budget
    /// until the write ends, even if the client has disconnected.
    _body: Bytes,
    answer: oneshot::Sender<Result<(), IngestError>>,
}

impl Writers {
    /// Creates a writer for each existing queue. The tasks of all writers are sent to `new_tasks`,
    /// whose receiver has to run them.
    pub(crate) fn new(
        queues: Arc<QueueSet>,
        new_tasks: mpsc::UnboundedSender<BoxFuture<'static, ()>>,
    ) -> Arc<Self> {
        let slots = Budget::new(WRITE_SLOTS);
        let writers = Arc::new(Writers { queues, inboxes: Mutex::default(), slots, new_tasks });
        for queue in writers.queues.all() {
            let key = queue.key().clone();
            let inbox = writers.start(key.clone(), Some(queue));
            writers.inboxes.lock().insert(key, inbox);
        }
        writers
    }

    /// Hands an entry to its queue at once. The future ends when the entry is durable.
    pub(crate) fn append(
        self: &Arc<Self>,
        addressed: AddressedEntry,
        body: Bytes,
    ) -> impl Future<Output = Result<(), IngestError>> + use<> {
        let key =
            QueueKey { tenant: addressed.entry.tenant.clone(), signal: addressed.entry.signal };
        let (answer, answered) = oneshot::channel();
        let mut inboxes = self.inboxes.lock();
        let inbox = inboxes.entry(key).or_insert_with_key(|key| self.start(key.clone(), None));
        let _ = inbox.send(Append { addressed, _body: body, answer });
        async { answered.await.unwrap_or(Err(IngestError::Stopping)) }
    }

    fn start(
        self: &Arc<Self>,
        key: QueueKey,
        queue: Option<Arc<TenantQueue>>,
    ) -> mpsc::UnboundedSender<Append> {
        let (appends, inbox) = mpsc::unbounded_channel();
        let remove_at = Instant::now() + REMOVE_AFTER;
        let writer = Writer { writers: self.clone(), key, inbox, queue, leftover: None, remove_at };
        let _ = self.new_tasks.send(writer.run().boxed());
        appends
    }
}

impl Writer {
    async fn run(mut self) {
        let mut next_trim = Instant::now();
        loop {
            tokio::select! {
                biased;
                () = sleep_until(next_trim) => {
                    if let Err(error) = self.tidy().await
                        && self.writers.queues.trim_warnings.allows()
                    {
                        warn!(tenant = %self.key.tenant, "forwarded requests cannot be deleted: {error}");
                    }
                    if self.retire() {
                        return;
                    }
                    next_trim = Instant::now() + TRIM_EVERY;
                }
                Some(first) = self.inbox.recv() => self.write(first).await,
            }
        }
    }

    /// Group commit: appends the requests that wait, with one sync.
    async fn write(&mut self, first: Append) {
        let queues = self.writers.queues.clone();
        let queue = match self.open().await {
            Ok(queue) => queue,
            Err(error) => return first.answer(Err(IngestError::Queue(error.to_string()))),
        };
        if queues.admit(&queue, 0, first.bytes() as u64).is_err() {
            // What is delivered must not fill the tenant's share. `tidy` reports an error.
            let _ = queue.trim(0).await;
        }
        let mut admitted = Vec::new();
        let mut bytes = 0;
        let mut next = Some(first);
        while let Some(append) = next {
            match queues.admit(&queue, bytes as u64, append.bytes() as u64) {
                Ok(()) => {
                    bytes += append.bytes();
                    admitted.push(append);
                }
                refused => append.answer(refused),
            }
            next = if bytes < APPEND_BYTES { self.inbox.try_recv().ok() } else { None };
        }
        if admitted.is_empty() {
            return;
        }
        let slots = bytes.div_ceil(SLOT_BYTES).clamp(1, WRITE_SLOTS / 2);
        let permit = self.writers.slots.acquire(slots).await;
        let entries: Vec<_> = admitted.iter().map(|append| &append.addressed).collect();
        let written = queue.append(&entries, queues.segment_bytes(&queue)).await;
        drop(permit);
        // On a full disk, a log cannot begin the segment that would let it delete its last one.
        self.remove_at =
            Instant::now() + if written.is_ok() { REMOVE_AFTER } else { Duration::ZERO };
        let result = written
            .map(|new_cursors| queues.start_senders(&queue, new_cursors))
            .map_err(|error| IngestError::Queue(error.to_string()));
        for append in admitted {
            append.answer(result.clone());
        }
        if queues.has_to_evict(&self.key.tenant) {
            queues.evict().await;
        }
    }

    async fn open(&mut self) -> Result<Arc<TenantQueue>, LogError> {
        if let Some(queue) = &self.queue {
            return Ok(queue.clone());
        }
        self.remove_leftover().await?;
        let folder = self.writers.queues.new_folder(self.key.clone());
        self.leftover = Some(folder.clone());
        let queue = self.writers.queues.open_queue(folder, QueuePositions::default()).await?;
        self.leftover = None;
        self.queue = Some(queue.clone());
        Ok(queue)
    }

    /// Deletes the entries that all destinations have, and removes the whole queue once it is idle.
    async fn tidy(&mut self) -> Result<(), LogError> {
        if let Some(queue) = self.queue.clone() {
            let queues = &self.writers.queues;
            queue.log.expire_tail();
            queue.measure_backlogs().await;
            if Instant::now() < self.remove_at || queue.has_backlog() {
                return queue.trim(queues.segment_bytes(&queue)).await;
            }
            // If a crash interrupts the removal, what is left in the folder is sent again.
            let _ = queue.trim(0).await;
            queues.close(&queue);
            self.leftover = Some(queue.folder.clone());
            self.queue = None;
        }
        Ok(self.remove_leftover().await?)
    }

    async fn remove_leftover(&mut self) -> Result<(), DiskError> {
        if let Some(folder) = &self.leftover {
            self.writers.queues.remove_folder(folder).await?;
            self.leftover = None;
        }
        Ok(())
    }

    /// Removes the writer's inbox if it has nothing left to do. Returns `true` if it did so, and
    /// the writer has to end.
    fn retire(&self) -> bool {
        if self.queue.is_some() || self.leftover.is_some() {
            return false;
        }
        let mut inboxes = self.writers.inboxes.lock();
        self.inbox.is_empty() && inboxes.remove(&self.key).is_some()
    }
}

impl Append {
    fn bytes(&self) -> usize {
        self.addressed.entry.body.len()
    }

    fn answer(self, result: Result<(), IngestError>) {
        let _ = self.answer.send(result);
    }
}
