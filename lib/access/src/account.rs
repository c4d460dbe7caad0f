//! The resources that one tenant uses in one process.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use tracing::warn;
use tributary_model::{Limit, LimitExceeded, SeriesId, Tenant};
use tributary_proto::node::TenantUse;
use tributary_runtime::{Counter, CpuMeter, Gauge, Metric, metric_specs};

use crate::active_series::ActiveSeries;
use crate::rate::{OverLimit, Rate};
use crate::recent_bytes::RecentBytes;
use crate::rejections::Rejections;
use crate::tenant::Limits;

metric_specs! {
    /// Spans that the tenant sent to this node.
    Counter "tributary_tenant_spans_total" ["tenant"] => SPANS;
    /// Samples that the tenant sent to this node by remote write.
    Counter "tributary_tenant_samples_total" ["tenant"] => SAMPLES;
    /// Requests that were refused because the tenant exceeded a limit or its share of a resource.
    Counter "tributary_tenant_requests_refused_total" ["tenant"] => REFUSED;
    /// Samples, OTLP data points and log records that were not stored. The reason is a [limit or
    /// another reason](limits.md#remote-write), `kafka_message` or `otlp_logs`. The reasons
    /// `forward_*` count items that [did not reach a destination](limits.md#forwarding).
    Counter "tributary_tenant_rejected_total" ["tenant", "reason"] => REJECTED;
    /// Series that received a sample on this core in the last 20 minutes. Only for tenants with the
    /// limit `active_series`.
    Gauge "tributary_tenant_active_series" ["tenant"] => ACTIVE_SERIES;
    /// The memory in which these series are counted.
    Gauge "tributary_tenant_active_series_bytes" ["tenant"] => ACTIVE_SERIES_BYTES;
    /// Queries of the tenant that are running on this core.
    Gauge "tributary_tenant_running_queries" ["tenant"] => RUNNING_QUERIES;
    /// The CPU time of this node for the tenant: for reading its requests, and for its queries,
    /// rules and search for incidents. It leaves out the network and the storing of data.
    Counter "tributary_tenant_cpu_seconds_total" ["tenant"] => CPU;
    /// The memory of this node for the tenant: its label sets, its data that is not stored in
    /// shards yet, and the catalogue of its stored data. It leaves out queries and shared caches.
    Gauge "tributary_tenant_memory_bytes" ["tenant"] => MEMORY;
    /// The size of the tenant's data in the shards of this core, before RocksDB compresses it.
    Gauge "tributary_tenant_stored_bytes" ["tenant"] => STORED;
}

/// The kind of data whose rate is measured and limited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Volume {
    Spans,
    Samples,
}

#[derive(Debug)]
pub struct Account {
    pub tenant: Tenant,
    /// The rate of each [`Volume`].
    rates: [Mutex<Rate>; 2],
    /// Requests that were rejected because of a limit or a share.
    pub refused: Counter,
    pub running_queries: Gauge,
    pub cpu: Arc<CpuMeter>,
    /// The rate of `cpu`, in microseconds.
    cpu_rate: Mutex<Rate>,
    /// The memory that the tenant's groups use in the edge.
    pub groups_bytes: Gauge,
    /// The memory that the tenant uses in the shards of this core.
    pub shard_memory_bytes: Gauge,
    /// The size of the tenant's stored data in the shards of this core.
    pub stored_bytes: Gauge,
    unflushed: Mutex<RecentBytes>,
    active_series: Mutex<ActiveSeries>,
    rejections: Mutex<Rejections>,
    /// The sampling probabilities that were too low. They are no rejections, since their spans are
    /// counted, and any caller of a service can cause them.
    ignored_weights: Mutex<Rejections>,
}

impl Account {
    pub(crate) fn new(tenant: Tenant) -> Self {
        Account {
            tenant,
            rates: [(); 2].map(|()| Mutex::new(Rate::new(Instant::now()))),
            refused: Counter::default(),
            running_queries: Gauge::default(),
            cpu: Arc::default(),
            cpu_rate: Mutex::new(Rate::new(Instant::now())),
            groups_bytes: Gauge::default(),
            shard_memory_bytes: Gauge::default(),
            stored_bytes: Gauge::default(),
            unflushed: Mutex::new(RecentBytes::new(Instant::now())),
            active_series: Mutex::new(ActiveSeries::new(Instant::now())),
            rejections: Mutex::default(),
            ignored_weights: Mutex::default(),
        }
    }

    /// Checks that the tenant is not above its rate.
    pub fn admit(&self, volume: Volume, limits: Limits) -> Result<(), OverLimit> {
        let (limit, what) = match volume {
            Volume::Spans => (limits.spans_per_second, "spans"),
            Volume::Samples => (limits.samples_per_second, "samples"),
        };
        let Some(wait_s) = self.rate(volume).wait_s(limit, Instant::now()) else { return Ok(()) };
        let limit = limit.unwrap_or_default();
        Err(self.refuse(&format!("sends more than its limit of {limit} {what} a second"), wait_s))
    }

    /// Counts a rejection. `what` continues the sentence "the tenant NAME …".
    pub fn refuse(&self, what: &str, retry_after_s: u64) -> OverLimit {
        self.refused.add(1);
        OverLimit { what: format!("the tenant {} {what}", self.tenant), retry_after_s }
    }

    /// Counts samples, data points or log records that are not stored, and logs each reason once a
    /// minute. The client gets the message too, but may not show it.
    pub fn reject(&self, reason: &'static str, count: u64, message: &str) {
        if self.rejections.lock().add(reason, count, Instant::now()) {
            warn!(tenant = %self.tenant, reason, count, "data was rejected: {message}");
        }
    }

    /// Counts sampling probabilities that are below the tenant's `min_probability`, and logs that
    /// once a minute.
    pub fn ignore_weights(&self, count: u64) {
        if count > 0 && self.ignored_weights.lock().add("min_probability", count, Instant::now()) {
            warn!(tenant = %self.tenant, count, "spans state a sampling probability below metrics.sampling.min_probability, which is ignored");
        }
    }

    /// Forgets the series that have become idle, and returns the number of active ones. Call it
    /// before each request.
    pub fn count_active_series(&self) -> usize {
        self.active_series.lock().advance_to(Instant::now())
    }

    /// Checks that a series is active, or that the tenant may have one more. Returns whether it is
    /// new.
    pub fn admit_series(&self, id: SeriesId, limit: Limit) -> Result<bool, LimitExceeded> {
        self.active_series.lock().admit(id, limit)
    }

    /// Removes series from the active ones. It undoes the admission of the new series of a request
    /// of which nothing was stored.
    pub fn forget_series(&self, ids: impl IntoIterator<Item = SeriesId>) {
        for id in ids {
            self.active_series.lock().forget(id);
        }
    }

    pub fn add(&self, volume: Volume, amount: u64) {
        self.rate(volume).add(amount);
    }

    /// Charges `amount` against the tenant's rate limit without adding it to the measured rate. It
    /// is for work that has stored nothing.
    pub fn charge(&self, volume: Volume, amount: u64) {
        self.rate(volume).fill(amount);
    }

    /// Adds the size of a record in the edge's journal to the tenant's unflushed bytes. The
    /// record's data stays in memory until its flush.
    pub fn add_unflushed(&self, bytes: u64) {
        self.unflushed.lock().add(bytes, Instant::now());
    }

    /// An estimate of the tenant's data that waits for a flush, in bytes.
    pub fn unflushed_bytes(&self) -> u64 {
        self.unflushed.lock().get(Instant::now())
    }

    fn memory_bytes(&self) -> u64 {
        let active_series = self.active_series.lock().bytes() as u64;
        self.groups_bytes.get()
            + self.unflushed_bytes()
            + self.shard_memory_bytes.get()
            + active_series
    }

    pub(crate) fn current_use(&self) -> TenantUse {
        let now = Instant::now();
        let mut cpu_rate = self.cpu_rate.lock();
        cpu_rate.total = self.cpu.total().as_micros() as u64;
        TenantUse {
            spans_per_second: self.rate(Volume::Spans).per_second(now),
            samples_per_second: self.rate(Volume::Samples).per_second(now),
            running_queries: self.running_queries.get(),
            rejected: self.rejections.lock().recent(now),
            cpus: cpu_rate.per_second(now) / 1e6,
            memory_bytes: self.memory_bytes(),
            stored_bytes: self.stored_bytes.get(),
            ignored_weights: self.ignored_weights.lock().recent(now).into_values().sum(),
        }
    }

    pub(crate) fn collect(&self) -> Vec<Metric> {
        let tenant = self.tenant.as_str();
        let total = |volume| self.rate(volume).total as f64;
        let mut metrics = vec![
            SPANS.with_value(&[tenant], total(Volume::Spans)),
            SAMPLES.with_value(&[tenant], total(Volume::Samples)),
            REFUSED.read(&[tenant], &self.refused),
            RUNNING_QUERIES.read(&[tenant], &self.running_queries),
            CPU.with_value(&[tenant], self.cpu.total().as_secs_f64()),
            MEMORY.with_value(&[tenant], self.memory_bytes() as f64),
            STORED.read(&[tenant], &self.stored_bytes),
        ];
        let active_series = self.count_active_series();
        if active_series > 0 {
            metrics.push(ACTIVE_SERIES.with_value(&[tenant], active_series as f64));
            metrics.push(
                ACTIVE_SERIES_BYTES.with_value(&[tenant], self.active_series.lock().bytes() as f64),
            );
        }
        for (reason, count) in self.rejections.lock().totals() {
            metrics.push(REJECTED.with_value(&[tenant, reason], count as f64));
        }
        metrics
    }

    fn rate(&self, volume: Volume) -> MutexGuard<'_, Rate> {
        self.rates[volume as usize].lock()
    }
}
