//! All queues, and how they share `forwarding.max_size`.
//!
//! With `drop_oldest`, the tenant that has the most on disk loses its oldest segment. With `wait`,
//! a tenant may have as much as remains free. Either way a tenant that has little loses nothing,
//! whatever the destinations of the others do.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::mpsc;
use tracing::warn;
use tributary_disk::{DiskError, Files};
use tributary_model::{Signal, Tenant};
use tributary_receivers::IngestError;
use tributary_runtime::{Metric, fits_share, metric_specs};
use tributary_wal::LogError;

use super::cursor::Cursor;
use super::positions::{Positions, QueuePositions};
use super::queue_key::{QueueFolder, QueueKey};
use super::tenant_queue::TenantQueue;
use crate::destination_metrics::{Backlog, MetricsByDestination, Throttle};
use crate::options::Options;
use crate::record_log::{LogTotals, MAX_SEGMENT_BYTES, RecordLog, TailMemory};

metric_specs! {
    /// The size of a tenant's queues on disk. The limit for all tenants is `forwarding.max_size`.
    Gauge "tributary_forward_queue_bytes" ["tenant"] => QUEUE_BYTES;
    /// Requests in the queues that were lost, because they could not be read.
    Counter "tributary_forward_damaged_requests_total" => DAMAGED_REQUESTS;
}

/// Memory for the latest entries of all queues. Beyond it, entries are only on disk.
const TAIL_BYTES: u64 = 8 << 20;
/// The number of segments per queue, if all queues share the disk limit equally. It determines the
/// segment size. More segments would make evictions finer, but each is an open file.
const SEGMENTS_PER_SHARE: u64 = 8;

/// A cursor that needs a sender, with its queue.
pub(crate) type NewCursor = (Arc<TenantQueue>, Arc<Cursor>);

pub(crate) struct QueueSet {
    pub(crate) options: Options,
    pub(crate) metrics: Arc<MetricsByDestination>,
    /// Limits the warnings about failed deletions. A full disk fails those of all queues, again and
    /// again.
    pub(super) trim_warnings: Throttle,
    eviction_warnings: Throttle,
    files: Arc<dyn Files>,
    queues: Mutex<BTreeMap<QueueKey, Arc<TenantQueue>>>,
    totals: Arc<LogTotals>,
    next_number: AtomicU64,
    /// A lock that allows only one eviction at a time. An eviction reads entries in order to count
    /// their items, so the lock keeps only one such entry in memory.
    evicting: tokio::sync::Mutex<()>,
    /// The channel to the service that starts a sender for each new cursor. Each cursor is sent
    /// once, which limits its length.
    new_cursors: mpsc::UnboundedSender<NewCursor>,
}

impl QueueSet {
    /// Opens the queues that an earlier process has left. Returns the positions that are on disk.
    pub(crate) async fn open(
        options: Options,
        files: Arc<dyn Files>,
        new_cursors: mpsc::UnboundedSender<NewCursor>,
    ) -> Result<(Arc<Self>, Positions), LogError> {
        let mut stored = Positions::read(&*files, &options.dir).await?;
        let names = files.list(&queues_dir(&options)).await?;
        let used = names.iter().chain(stored.0.keys()).filter_map(|name| QueueFolder::parse(name));
        let next_number = used.map(|folder| folder.number + 1).max().unwrap_or(0);
        let tails = Arc::new(TailMemory::new(TAIL_BYTES));
        let set = Arc::new(QueueSet {
            options,
            metrics: Arc::default(),
            trim_warnings: Throttle::default(),
            eviction_warnings: Throttle::default(),
            files,
            queues: Mutex::default(),
            totals: Arc::new(LogTotals { tails, ..LogTotals::default() }),
            next_number: next_number.into(),
            evicting: Default::default(),
            new_cursors,
        });
        let mut has_lost_entries = false;
        for name in names {
            if let Some(folder) = QueueFolder::parse(&name) {
                let positions = stored.0.get(&name).cloned().unwrap_or_default();
                let known_end = positions.next;
                let queue = set.open_queue(folder, positions).await?;
                has_lost_entries |= queue.log.extent().next.0 < known_end;
            }
        }
        // New entries get the indexes of the lost ones, and must not count as known after a crash.
        if has_lost_entries {
            set.store_positions(&mut stored).await?;
        }
        Ok((set, stored))
    }

    pub(crate) fn all(&self) -> Vec<Arc<TenantQueue>> {
        self.queues.lock().values().cloned().collect()
    }

    /// The backlog of each destination that has one.
    pub(crate) fn backlogs(&self) -> BTreeMap<String, Backlog> {
        let mut backlogs = BTreeMap::<String, Backlog>::new();
        for cursor in self.all().iter().flat_map(|queue| queue.cursors()) {
            if let Some(backlog) = cursor.backlog() {
                backlogs.entry(cursor.destination().into()).or_default().add(backlog);
            }
        }
        backlogs
    }

    /// Saves each destination's position in each queue to disk, unless nothing has changed since
    /// `stored`, the last saved state. Updates `stored`.
    pub(crate) async fn store_positions(&self, stored: &mut Positions) -> Result<(), DiskError> {
        let positions = Positions(
            self.all()
                .into_iter()
                .map(|queue| (queue.folder.to_string(), queue.positions()))
                .collect(),
        );
        if positions != *stored {
            positions.write(&*self.files, &self.options.dir).await?;
            *stored = positions;
        }
        Ok(())
    }

    /// Evicts segments until the queues are within their limit. Each comes from the largest queue
    /// of the tenant that has the most.
    pub(crate) async fn evict(&self) {
        while self.needs_eviction() {
            let _evicting = self.evicting.lock().await;
            if !self.needs_eviction() {
                return;
            }
            let Some(queue) = self.largest_queue() else { return };
            let first = queue.log.extent().first;
            if let Err(error) = queue.evict_oldest_segment().await
                && self.eviction_warnings.allows()
            {
                warn!("the forwarding queue cannot be kept within its limit: {error}");
            }
            if queue.log.extent().first == first {
                return;
            }
        }
    }

    /// Drops and counts the backlog of a destination that was removed.
    pub(crate) async fn abandon(&self, queue: &TenantQueue, cursor: &Arc<Cursor>) {
        while !queue.remove_if_done(cursor) {
            let _evicting = self.evicting.lock().await;
            queue.abandon_oldest_segment(cursor).await;
        }
    }

    pub(crate) fn collect(&self) -> Vec<Metric> {
        let mut metrics = vec![DAMAGED_REQUESTS.read(&[], &self.totals.damaged)];
        for (tenant, bytes) in self.bytes_by_tenant() {
            metrics.push(QUEUE_BYTES.with_value(&[tenant.as_str()], bytes as f64));
        }
        metrics
    }

    /// Allocates the folder name for a new queue, with a number that no earlier queue has had.
    pub(super) fn new_folder(&self, key: QueueKey) -> QueueFolder {
        QueueFolder { key, number: self.next_number.fetch_add(1, Ordering::Relaxed) }
    }

    pub(super) async fn open_queue(
        &self,
        folder: QueueFolder,
        stored: QueuePositions,
    ) -> Result<Arc<TenantQueue>, LogError> {
        let dir = format!("{}/{folder}", queues_dir(&self.options));
        let log = RecordLog::open(self.files.clone(), dir, MAX_SEGMENT_BYTES, self.totals.clone());
        let log = Box::pin(log).await?;
        let account = self.options.access.account(&folder.key.tenant);
        let queue =
            TenantQueue::recover(folder, log, account, self.metrics.clone(), stored).await?;
        self.queues.lock().insert(queue.key().clone(), queue.clone());
        self.start_senders(&queue, queue.cursors());
        Ok(queue)
    }

    pub(super) fn start_senders(&self, queue: &Arc<TenantQueue>, cursors: Vec<Arc<Cursor>>) {
        for cursor in cursors {
            let _ = self.new_cursors.send((queue.clone(), cursor));
        }
    }

    pub(super) fn close(&self, queue: &TenantQueue) {
        self.queues.lock().remove(queue.key());
        queue.close();
    }

    pub(super) async fn remove_folder(&self, folder: &QueueFolder) -> Result<(), DiskError> {
        let dir = queues_dir(&self.options);
        // A queue that could not be opened may have failed to create this.
        self.files.create_dir(&dir).await?;
        self.files.remove_dir(&format!("{dir}/{folder}")).await?;
        self.files.sync_dir(&dir).await
    }

    /// The size of a queue's segments. It shrinks as the number of queues grows, so that what is
    /// delivered, but not deleted yet, stays a small part of the limit.
    pub(super) fn segment_bytes(&self, queue: &TenantQueue) -> u64 {
        let share_bytes = self.options.limit_bytes / self.queues.lock().len().max(1) as u64;
        (share_bytes.max(queue.bytes()) / SEGMENTS_PER_SHARE).min(MAX_SEGMENT_BYTES)
    }

    /// Checks that a queue may take a request of `bytes`, after `admitted_bytes` that are not
    /// written yet. A queue without a backlog may take one request whatever its tenant's share is.
    pub(super) fn admit(
        &self,
        queue: &TenantQueue,
        admitted_bytes: u64,
        bytes: u64,
    ) -> Result<(), IngestError> {
        let Options { limit_bytes, clients_wait, access, .. } = &self.options;
        if !clients_wait {
            return Ok(());
        }
        let full = |what| {
            IngestError::Queue(format!("{what} is full, because a destination is down or slow"))
        };
        let used_bytes = self.totals.disk_bytes.get() + admitted_bytes;
        let free_bytes = limit_bytes.checked_sub(used_bytes).ok_or_else(|| full("it"))?;
        let tenant = &queue.key().tenant;
        let held_bytes = self.tenant_bytes(tenant) + admitted_bytes;
        let fits = fits_share(held_bytes + bytes, free_bytes.saturating_sub(bytes))
            || !access.is_shared(tenant)
            || (admitted_bytes == 0 && !queue.has_backlog());
        if fits { Ok(()) } else { Err(full("the tenant's share of it")) }
    }

    /// Whether this tenant's writer has to evict segments: the queues exceed their limit, and the
    /// tenant has at least the average size.
    pub(super) fn has_to_evict(&self, tenant: &Tenant) -> bool {
        if !self.needs_eviction() {
            return false;
        }
        let tenants = self.bytes_by_tenant();
        self.tenant_bytes(tenant) * tenants.len() as u64 >= tenants.values().sum::<u64>()
    }

    fn needs_eviction(&self) -> bool {
        !self.options.clients_wait && self.totals.disk_bytes.get() > self.options.limit_bytes
    }

    fn largest_queue(&self) -> Option<Arc<TenantQueue>> {
        let (tenant, _) = self.bytes_by_tenant().into_iter().max_by_key(|(_, bytes)| *bytes)?;
        self.tenant_queues(&tenant).into_iter().max_by_key(|queue| queue.bytes())
    }

    fn bytes_by_tenant(&self) -> BTreeMap<Tenant, u64> {
        let mut tenants = BTreeMap::new();
        for (key, queue) in &*self.queues.lock() {
            *tenants.entry(key.tenant.clone()).or_default() += queue.bytes();
        }
        tenants
    }

    fn tenant_bytes(&self, tenant: &Tenant) -> u64 {
        self.tenant_queues(tenant).iter().map(|queue| queue.bytes()).sum()
    }

    fn tenant_queues(&self, tenant: &Tenant) -> Vec<Arc<TenantQueue>> {
        let queues = self.queues.lock();
        Signal::ALL
            .into_iter()
            .filter_map(|signal| queues.get(&QueueKey { tenant: tenant.clone(), signal }).cloned())
            .collect()
    }
}

fn queues_dir(options: &Options) -> String {
    format!("{}/queues", options.dir)
}
