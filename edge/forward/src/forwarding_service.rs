//! The task that writes the queue, keeps it within its limit, stores the positions, and runs a
//! sender for each destination.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::future::FusedFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};
use tracing::warn;
use tributary_journal::disk::{DiskError, Files};
use tributary_journal::log::{Index, LogError};
use tributary_model::{Signal, Tenant};
use tributary_proto::{Metric, Shutdown, metric_specs};
use tributary_receivers::{IngestError, LARGE_BYTES};

use crate::destination::Destination;
use crate::entry::{Audience, Entry};
use crate::progress::{DropReason, Progress};
use crate::record_log::{APPEND_BYTES, RecordLog, RecordReader, record_bytes};
use crate::sender::Sender;

metric_specs! {
    /// The size of the queue on disk. The limit is `forwarding.limit`.
    Gauge "tributary_forward_queue_bytes" => QUEUE_BYTES;
    /// Requests in the queue that were lost, because they could not be read.
    Counter "tributary_forward_damaged_requests_total" => DAMAGED_REQUESTS;
}

/// The time between two writes of the positions. What was sent since the last one is sent again
/// after a crash. A backlog is sent much faster than it has arrived, so the positions are then
/// written ten times as often.
const STORE_EVERY: Duration = Duration::from_millis(500);
/// How long the backlog of a removed destination is kept, in case that was a mistake.
const KEEP_REMOVED: Duration = Duration::from_secs(600);
/// How long a forwarder that stops waits for destinations that fail. A single rejection must not
/// leave data behind.
const STOP_PATIENCE: Duration = Duration::from_secs(5);
/// How many large bodies are counted or sampled at once after their sync. The receivers have given
/// up their own permit by then.
const LARGE_BODIES: usize = 2;
/// Memory for the latest records. Beyond it, the oldest are only on disk.
const RECENT_BYTES: usize = 8 << 20;

#[derive(Clone, Debug)]
pub struct Options {
    /// The folder of the queue and the positions.
    pub dir: String,
    /// The size of the queue on disk. Beyond it the oldest requests are dropped, unless
    /// `clients_wait` is set.
    pub limit_bytes: u64,
    /// Whether a full queue rejects new requests with a retryable error.
    pub clients_wait: bool,
    /// How long the senders may go on after a shutdown was requested.
    pub shutdown_timeout: Duration,
    /// Whether opening fails if a destination with a backlog is missing. Otherwise that backlog is
    /// dropped later.
    pub needs_all_destinations: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(
        "the queue has data for the destination {0}, which the configuration lacks: name the node's file with --config"
    )]
    MissingDestination(String),
}

#[derive(Debug, thiserror::Error)]
#[error("data for these destinations stays in the data folder: {}", .0.join(", "))]
pub struct Undelivered(Vec<String>);

pub struct ForwardingService {
    options: Options,
    files: Arc<dyn Files>,
    queue: Arc<RecordLog>,
    appends: mpsc::UnboundedReceiver<Append>,
    /// The latest destinations, which `senders` follows.
    wanted: watch::Receiver<Vec<Destination>>,
    senders: watch::Sender<Vec<Sender>>,
    running: FuturesUnordered<JoinHandle<()>>,
    /// The positions that are on disk.
    stored: BTreeMap<String, u64>,
    /// The destinations that were removed with a backlog, each with its position and the time.
    removed: BTreeMap<String, (u64, Instant)>,
    /// The end of each segment that this process has written, and the bytes of each tenant in it.
    usage: VecDeque<(Index, BTreeMap<Tenant, u64>)>,
}

#[derive(Clone)]
pub struct ForwardingHandle {
    large_bodies: Arc<Semaphore>,
    queue: Arc<RecordLog>,
    /// The receivers' memory for bodies limits this channel, because each element has a body.
    appends: mpsc::UnboundedSender<Append>,
    wanted: watch::Sender<Vec<Destination>>,
    senders: watch::Receiver<Vec<Sender>>,
}

struct Append {
    record: [Bytes; 2],
    /// The request's body, which counts against the receivers' memory also if its client is gone.
    _body: Bytes,
    tenant: Tenant,
    /// Whether the tenant has to leave room for others.
    is_shared: bool,
    answer: oneshot::Sender<Result<(), IngestError>>,
}

impl ForwardingService {
    /// Opens the queue. A destination whose name is new begins at its end.
    pub fn open(
        options: Options,
        destinations: Vec<Destination>,
        files: Arc<dyn Files>,
    ) -> BoxFuture<'static, Result<(Self, ForwardingHandle), OpenError>> {
        Box::pin(async move {
            let dir = format!("{}/queue", options.dir);
            let queue =
                RecordLog::open(files.clone(), dir, options.limit_bytes, RECENT_BYTES).await?;
            let stored = files.read(&positions_path(&options)).await?.map_or_else(BTreeMap::new, |text| {
            serde_json::from_slice(&text).unwrap_or_else(|error| {
                warn!("the positions in the forwarding queue are damaged, so all of it is sent again: {error}");
                destinations.iter().map(|destination| (destination.name.clone(), 0)).collect()
            })
        });
            let is_missing = |(name, index): &(&String, &u64)| {
                **index < queue.extent().next.0
                    && destinations.iter().all(|destination| destination.name != **name)
            };
            if let Some((name, _)) =
                stored.iter().find(is_missing).filter(|_| options.needs_all_destinations)
            {
                return Err(OpenError::MissingDestination(name.clone()));
            }
            let (appends_in, appends) = mpsc::unbounded_channel();
            let (wanted_in, wanted) = watch::channel(destinations);
            let senders = Default::default();
            let mut forwarder = ForwardingService {
                options,
                files,
                queue: queue.clone(),
                appends,
                wanted,
                senders,
                running: Default::default(),
                stored,
                removed: Default::default(),
                usage: Default::default(),
            };
            forwarder.use_wanted_destinations().await?;
            let handle = ForwardingHandle {
                large_bodies: Arc::new(Semaphore::new(LARGE_BODIES)),
                queue,
                appends: appends_in,
                wanted: wanted_in,
                senders: forwarder.senders.subscribe(),
            };
            Ok((forwarder, handle))
        })
    }

    /// Runs until a shutdown is requested, and then for as long as `sampler` runs or a destination
    /// that has worked lately has a backlog.
    pub fn run(
        mut self,
        sampler: BoxFuture<'static, ()>,
        shutdown: Shutdown,
    ) -> BoxFuture<'static, Result<(), Undelivered>> {
        Box::pin(async move {
            let mut next_store = Instant::now();
            let mut deadline = None;
            let mut worked = Instant::now();
            let mut sampler = sampler.fuse();
            self.start_senders().await;
            while deadline.is_none_or(|deadline| {
                let may_move = self.has_backlog() && worked.elapsed() < STOP_PATIENCE;
                Instant::now() < deadline && (!sampler.is_terminated() || may_move)
            }) {
                tokio::select! {
                    biased;
                    () = shutdown.requested(), if deadline.is_none() => deadline = Some(Instant::now() + self.options.shutdown_timeout),
                    Some(ended) = self.running.next() => panic!("a sender has ended: {ended:?}"),
                    () = &mut sampler => {}
                    () = sleep_until(next_store) => {
                        self.keep_up().await;
                        if deadline.is_none() || self.movable_bytes().is_some() {
                            worked = Instant::now();
                        }
                        let is_catching_up = self.movable_bytes() > Some(RECENT_BYTES as u64);
                        next_store = Instant::now() + if is_catching_up { STORE_EVERY / 10 } else { STORE_EVERY };
                    }
                    Some(first) = self.appends.recv() => self.append(first).await,
                }
            }
            self.keep_up().await;
            let next = self.queue.extent().next;
            let senders = self.senders.borrow();
            let behind = senders.iter().filter(|sender| {
                sender.progress.position() < next
                    || (sender.destination.is_sampled && !sampler.is_terminated())
            });
            let behind = Vec::from_iter(behind.map(|sender| sender.destination.name.clone()));
            if behind.is_empty() { Ok(()) } else { Err(Undelivered(behind)) }
        })
    }

    fn has_backlog(&self) -> bool {
        let next = self.queue.extent().next;
        self.senders.borrow().iter().any(|sender| sender.progress.position() < next)
    }

    /// The largest backlog of a destination that takes data, if any has one.
    fn movable_bytes(&self) -> Option<u64> {
        let next = self.queue.extent().next;
        let senders = self.senders.borrow();
        let all = senders.iter().map(|sender| &sender.progress);
        let working =
            all.filter(|progress| progress.position() < next && progress.problem().is_none());
        working.map(|progress| progress.backlog_bytes.get()).max()
    }

    async fn append(&mut self, first: Append) {
        let mut waiting = Vec::new();
        let mut bytes = 0;
        let mut next = Some(first);
        while let Some(append) = next {
            match self.admit(&append) {
                Ok(()) => {
                    bytes += record_bytes(&append.record);
                    waiting.push(append);
                }
                refused => _ = append.answer.send(refused),
            }
            next = (bytes < APPEND_BYTES).then(|| self.appends.try_recv().ok()).flatten();
        }
        let appended =
            self.queue.append(waiting.iter().map(|append| append.record.clone()).collect()).await;
        if appended.as_ref().is_ok_and(|is_new| *is_new && !waiting.is_empty())
            || self.usage.is_empty()
        {
            self.usage.push_back(Default::default());
        }
        let appended = appended.map(drop).map_err(|error| IngestError::Queue(error.to_string()));
        let (end, usage) = self.usage.back_mut().expect("it has an element");
        *end = self.queue.extent().next;
        for Append { record, tenant, answer, .. } in waiting {
            *usage.entry(tenant).or_default() +=
                if appended.is_ok() { record_bytes(&record) as u64 } else { 0 };
            let _ = answer.send(appended.clone());
        }
        if !self.options.clients_wait
            && let Err(error) = self.drop_oldest().await
        {
            warn!("the forwarding queue cannot be kept within its limit: {error}");
        }
    }

    /// If clients wait, a tenant that shares the edge with others may fill half of the queue.
    fn admit(&self, append: &Append) -> Result<(), IngestError> {
        let Options { limit_bytes, clients_wait, .. } = self.options;
        let bytes = self.queue.extent().bytes;
        if !clients_wait || bytes <= limit_bytes / 2 {
            return Ok(());
        }
        let of_tenant: u64 =
            self.usage.iter().filter_map(|(_, usage)| usage.get(&append.tenant)).sum();
        let what = match () {
            () if bytes > limit_bytes => "it",
            () if append.is_shared && of_tenant > limit_bytes / 2 => "the tenant's half of it",
            () => return Ok(()),
        };
        Err(IngestError::Queue(format!("{what} is full, because a destination is down or slow")))
    }

    /// Removes segments until the queue is within its limit, and counts what each destination has
    /// not read of them.
    async fn drop_oldest(&mut self) -> Result<(), LogError> {
        while self.queue.extent().bytes > self.options.limit_bytes {
            let first = self.queue.extent().first;
            let senders = self.senders.borrow().clone();
            let end = self.queue.end_of_first_segment().await;
            let mut reader = RecordReader::new(self.queue.clone(), first);
            let mut entries = Vec::new();
            while let Some(entry) =
                reader.read().await.ok().flatten().filter(|_| reader.position() <= end)
            {
                entries.push((reader.position(), Entry { body: Bytes::new(), ..entry }));
            }
            self.queue.trim(end).await?;
            if self.queue.extent().first == first {
                break;
            }
            for Sender { destination, progress } in senders {
                let unread = progress.unread();
                let lost = entries.iter().filter(|(next, entry)| {
                    *next > unread && destination.takes(entry.signal, &entry.tenant, entry.audience)
                });
                let items = lost.map(|(_, entry)| u64::from(entry.items)).sum();
                progress.count_dropped(
                    DropReason::QueueFull,
                    items,
                    "the queue has reached forwarding.limit",
                );
            }
        }
        Ok(())
    }

    /// Stores the positions, frees what all destinations have, and follows a change of the
    /// destinations.
    async fn keep_up(&mut self) {
        let senders = self.senders.borrow().clone();
        self.removed.retain(|destination, (_, since)| {
            let is_kept = since.elapsed() < KEEP_REMOVED;
            if !is_kept {
                warn!(destination, "the backlog of a destination that was removed is dropped");
            }
            is_kept
        });
        let stored = self.store_positions(&senders).await.map_err(LogError::from);
        // On a full disk the positions cannot be stored, and trimming is what makes room. A
        // position before the first entry is harmless.
        let done = self.positions(&senders).into_values().min();
        let done = done.map_or_else(|| self.queue.extent().next, Index);
        let mut result = stored.and(self.queue.trim(done).await);
        let first = self.queue.extent().first;
        self.usage.retain(|(end, _)| *end > first);
        for Sender { progress, .. } in senders {
            progress.backlog_bytes.set(self.queue.bytes_from(progress.position()).await);
        }
        if self.wanted.has_changed().unwrap_or(false) {
            match self.use_wanted_destinations().await {
                Ok(()) => self.start_senders().await,
                Err(error) => {
                    self.wanted.mark_changed();
                    result = Err(error.into());
                }
            }
        }
        if let Err(error) = result {
            warn!("the positions in the forwarding queue cannot be stored: {error}");
        }
    }

    /// A new destination has its position on disk before any request is accepted for it. Otherwise
    /// it would be new again after a crash.
    async fn use_wanted_destinations(&mut self) -> Result<(), DiskError> {
        let wanted = self.wanted.borrow_and_update().clone();
        let next = self.queue.extent().next;
        let sender = |destination: Destination| {
            let earlier = self
                .senders
                .borrow()
                .iter()
                .find(|sender| sender.destination.name == destination.name)
                .cloned();
            let position =
                self.stored.get(&destination.name).map_or(next, |index| next.min(Index(*index)));
            let progress = earlier.map_or_else(
                || Arc::new(Progress::new(&destination.name, position)),
                |sender| sender.progress,
            );
            Sender { destination: Arc::new(destination), progress }
        };
        let senders = Vec::from_iter(wanted.into_iter().map(sender));
        for (destination, &position) in
            self.stored.iter().filter(|(_, position)| **position < next.0)
        {
            if senders.iter().any(|sender| sender.destination.name == *destination) {
                self.removed.remove(destination);
            } else if !self.removed.contains_key(destination) {
                warn!(
                    destination,
                    "a destination was removed, and its backlog is dropped in ten minutes unless it comes back"
                );
                self.removed.insert(destination.clone(), (position, Instant::now()));
            }
        }
        self.store_positions(&senders).await?;
        self.senders.send_replace(senders);
        Ok(())
    }

    /// Replaces the running senders. What those had in flight is sent again.
    async fn start_senders(&mut self) {
        self.running.iter().for_each(JoinHandle::abort);
        while self.running.next().await.is_some() {}
        self.running.extend(
            self.senders
                .borrow()
                .iter()
                .map(|sender| tokio::spawn(sender.clone().run(self.queue.clone()))),
        );
    }

    fn positions(&self, senders: &[Sender]) -> BTreeMap<String, u64> {
        let used = senders
            .iter()
            .map(|sender| (sender.destination.name.clone(), sender.progress.position().0));
        self.removed
            .iter()
            .map(|(name, (position, _))| (name.clone(), *position))
            .chain(used)
            .collect()
    }

    async fn store_positions(&mut self, senders: &[Sender]) -> Result<(), DiskError> {
        let positions = self.positions(senders);
        if positions != self.stored {
            let text = serde_json::to_vec(&positions).expect("names and numbers can be encoded");
            self.files.replace(&positions_path(&self.options), text.into()).await?;
            self.stored = positions;
        }
        Ok(())
    }
}

impl Drop for ForwardingService {
    fn drop(&mut self) {
        self.running.iter().for_each(JoinHandle::abort);
    }
}

impl ForwardingHandle {
    /// Replaces the destinations, within a second. One that keeps its name keeps its backlog.
    pub fn set_destinations(&self, destinations: Vec<Destination>) {
        self.wanted.send_replace(destinations);
    }

    /// The name of each destination whose data waits, and the reason.
    pub fn problems(&self) -> Vec<(String, String)> {
        let problem =
            |sender: &Sender| Some((sender.destination.name.clone(), sender.progress.problem()?));
        self.senders.borrow().iter().filter_map(problem).collect()
    }

    /// Returns the forwarder's metrics. There are none without destinations.
    pub fn collect(&self, now_ms: i64) -> Vec<Metric> {
        let mut metrics = Vec::from_iter(
            self.senders.borrow().iter().flat_map(|sender| sender.progress.collect(now_ms)),
        );
        if !metrics.is_empty() {
            metrics.push(QUEUE_BYTES.of(&[], self.queue.extent().bytes as f64));
            metrics.push(DAMAGED_REQUESTS.read(&[], &self.queue.damaged));
        }
        metrics
    }

    pub(crate) fn takes(&self, signal: Signal, tenant: &Tenant, audience: Audience) -> bool {
        self.senders
            .borrow()
            .iter()
            .any(|sender| sender.destination.takes(signal, tenant, audience))
    }

    /// Waits until a body of this size may be processed.
    pub(crate) async fn permit_for(&self, bytes: usize) -> Option<SemaphorePermit<'_>> {
        if bytes >= LARGE_BYTES { self.large_bodies.acquire().await.ok() } else { None }
    }

    pub(crate) fn has_destinations(&self) -> bool {
        !self.senders.borrow().is_empty()
    }

    /// Hands an entry to the queue at once. The future ends when it is durable.
    pub(crate) fn append(
        &self,
        entry: Entry,
        body: Bytes,
        is_shared: bool,
    ) -> impl Future<Output = Result<(), IngestError>> + use<> {
        let record = entry.encode();
        let (answer, answered) = oneshot::channel();
        let _ = self.appends.send(Append {
            record,
            _body: body,
            tenant: entry.tenant,
            is_shared,
            answer,
        });
        async { answered.await.unwrap_or(Err(IngestError::Stopping)) }
    }
}

fn positions_path(options: &Options) -> String {
    format!("{}/positions", options.dir)
}

#[cfg(test)]
#[path = "forwarding_service_test.rs"]
mod tests;
