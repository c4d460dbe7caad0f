//! The task that owns the writers and the senders, stores the positions, and decides when a
//! forwarder that stops is done.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, FusedFuture};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until};
use tracing::warn;
use tributary_disk::{DiskError, Files};
use tributary_runtime::{Shutdown, TaskGroup};
use tributary_wal::LogError;

use crate::delivery::{Schedulers, Sender, Workspace};
use crate::destination::Destination;
use crate::destination_metrics::Throttle;
use crate::forwarding_handle::ForwardingHandle;
use crate::options::Options;
use crate::queue::{NewCursor, Positions, QueueKey, QueueSet, Writers};

/// The interval at which the destinations' positions in the queues are saved to disk. What was sent
/// since the last save is sent again after a crash. A backlog is sent much faster than it has
/// arrived, so the positions are then saved ten times as often.
const STORE_EVERY: Duration = Duration::from_millis(500);
/// The backlog size above which a destination counts as catching up, in bytes. While such a backlog
/// is being sent, the positions in the queues are saved ten times as often.
const CATCHING_UP_BYTES: u64 = 8 << 20;
/// The interval of the background eviction, which frees space after the writes of tenants that have
/// little in the queues. The other tenants evict segments themselves, after each write.
const EVICT_EVERY: Duration = Duration::from_millis(500);
/// How long a forwarder that stops waits for destinations that fail. A single rejection must not
/// leave data behind.
pub(crate) const STOP_PATIENCE: Duration = Duration::from_secs(5);

#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(
        "the queue has data for the destination {0}, which the configuration lacks, or has only for other tenants or signals: name the node's file with --config"
    )]
    MissingDestination(String),
}

#[derive(Debug, thiserror::Error)]
#[error("data for these destinations stays in the data folder: {}", .0.join(", "))]
pub struct Undelivered(pub(crate) Vec<String>);

pub struct ForwardingService {
    queues: Arc<QueueSet>,
    /// The destinations' positions in the queues, as they were last saved to disk.
    stored: Positions,
    store_warnings: Throttle,
    schedulers: watch::Sender<Schedulers>,
    workspace: Arc<Workspace>,
    new_writers: mpsc::UnboundedReceiver<BoxFuture<'static, ()>>,
    new_cursors: mpsc::UnboundedReceiver<NewCursor>,
    tasks: TaskGroup,
}

impl ForwardingService {
    /// Opens the forwarding queues on disk. Queued requests name their destinations, so each of
    /// `destinations` gets the backlog that was accepted under its name.
    pub fn open(
        options: Options,
        destinations: Vec<Destination>,
        files: Arc<dyn Files>,
    ) -> BoxFuture<'static, Result<(Self, ForwardingHandle), OpenError>> {
        Box::pin(async move {
            let (cursors_in, new_cursors) = mpsc::unbounded_channel();
            let (queues, stored) = QueueSet::open(options, files, cursors_in).await?;
            if queues.options.needs_all_destinations {
                check_destinations(&queues, &destinations)?;
            }
            let (writers_in, new_writers) = mpsc::unbounded_channel();
            let writers = Writers::new(queues.clone(), writers_in);
            let handle = ForwardingHandle::new(queues.clone(), writers);
            handle.set_destinations(destinations, &[]);
            let service = ForwardingService {
                queues,
                stored,
                store_warnings: Throttle::default(),
                schedulers: handle.schedulers.clone(),
                workspace: handle.workspace.clone(),
                new_writers,
                new_cursors,
                tasks: TaskGroup::default(),
            };
            Ok((service, handle))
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
            let mut failed = self.tasks.failed();
            let limit = keep_within_limit(self.queues.clone());
            self.tasks.spawn_endless("the eviction from the forwarding queues", limit);
            while deadline.is_none_or(|deadline| {
                let may_move =
                    !self.queues.backlogs().is_empty() && worked.elapsed() < STOP_PATIENCE;
                Instant::now() < deadline && (!sampler.is_terminated() || may_move)
            }) {
                tokio::select! {
                    biased;
                    () = shutdown.requested(), if deadline.is_none() => {
                        deadline = Some(Instant::now() + self.queues.options.shutdown_timeout);
                    }
                    failure = &mut failed => failure.escalate(),
                    () = &mut sampler => {}
                    Some(writer) = self.new_writers.recv() => {
                        self.tasks.spawn_finite("the writer of a forwarding queue", writer);
                    }
                    Some(cursor) = self.new_cursors.recv() => self.start_sender(cursor),
                    () = sleep_until(next_store) => {
                        self.store_positions().await;
                        let moving_bytes = self.moving_bytes();
                        if deadline.is_none() || moving_bytes.is_some() {
                            worked = Instant::now();
                        }
                        let is_catching_up = moving_bytes > Some(CATCHING_UP_BYTES);
                        next_store = Instant::now() + if is_catching_up { STORE_EVERY / 10 } else { STORE_EVERY };
                    }
                }
            }
            self.tasks.stop().await.unwrap_or_else(|failure| failure.escalate());
            self.store_positions().await;
            self.check_delivered(sampler.is_terminated())
        })
    }

    fn start_sender(&mut self, (queue, cursor): NewCursor) {
        let queues = self.queues.clone();
        let sender = Sender { queues, queue, cursor, workspace: self.workspace.clone() };
        self.tasks
            .spawn_finite("the sender to a destination", sender.run(self.schedulers.subscribe()));
    }

    async fn store_positions(&mut self) {
        if let Err(error) = self.queues.store_positions(&mut self.stored).await
            && self.store_warnings.allows()
        {
            warn!("the positions in the forwarding queue cannot be stored: {error}");
        }
    }

    /// The size of the largest backlog that is being sent without failures, in bytes. `None` if
    /// there is none.
    fn moving_bytes(&self) -> Option<u64> {
        self.queues.backlogs().values().filter_map(|backlog| backlog.moving_bytes).max()
    }

    fn check_delivered(&self, has_sampler_ended: bool) -> Result<(), Undelivered> {
        let mut behind: BTreeSet<_> = self.queues.backlogs().into_keys().collect();
        for scheduler in self.schedulers.borrow().iter() {
            if scheduler.destination.is_sampled && !has_sampler_ended {
                behind.insert(scheduler.destination.name.clone());
            }
        }
        if behind.is_empty() { Ok(()) } else { Err(Undelivered(behind.into_iter().collect())) }
    }
}

/// Checks that each backlog has a destination that takes it.
fn check_destinations(queues: &QueueSet, destinations: &[Destination]) -> Result<(), OpenError> {
    for queue in queues.all() {
        let QueueKey { tenant, signal } = queue.key();
        for cursor in queue.cursors() {
            let takes_backlog = |destination: &Destination| {
                destination.name == cursor.destination() && destination.serves(*signal, tenant)
            };
            if cursor.lacking().is_some() && !destinations.iter().any(takes_backlog) {
                return Err(OpenError::MissingDestination(cursor.destination().into()));
            }
        }
    }
    Ok(())
}

/// Evicts segments at intervals, to keep the queues within their size limit. Never returns.
async fn keep_within_limit(queues: Arc<QueueSet>) {
    loop {
        sleep(EVICT_EVERY).await;
        queues.evict().await;
    }
}
