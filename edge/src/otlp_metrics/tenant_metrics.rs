//! What an edge keeps for the OTLP metrics of one tenant.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use tributary_model::{Labels, Limit, OtlpMetrics};
use tributary_otlp::metrics::Translator;
use tributary_receivers::{IngestError, MemoryLimits};
use tributary_time::{Millis, Timestamp};
use xxhash_rust::xxh3::xxh3_64;

/// The interval at which a metric's metadata is stored, although each request repeats it.
const DESCRIBE_EVERY: Millis = Millis::from_mins(10);
/// The maximum number of metrics whose metadata is stored for one tenant in one interval. Further
/// metrics are stored without metadata.
const MAX_DESCRIBED: usize = 10_000;

pub(crate) struct TenantMetrics {
    pub(crate) translator: Translator,
    pub(super) memory_limits: MemoryLimits,
    /// The number of the current `DESCRIBE_EVERY` interval, and the hashes of the names of the
    /// metrics whose metadata was stored in it.
    described: Mutex<(i64, BTreeSet<u64>)>,
}

impl TenantMetrics {
    pub(crate) fn new(rules: OtlpMetrics, external: &Labels, memory_limits: MemoryLimits) -> Self {
        let translator = Translator::new(rules, external);
        TenantMetrics { translator, memory_limits, described: Mutex::default() }
    }

    /// The limit on the decoded size of one request. On an edge with little memory it is lower,
    /// since a request that can never fit would be retried for ever.
    pub(super) fn decoded_limit(&self) -> Limit {
        let allowed = Limit::OTLP_DECODED_BYTES.allowed.min(self.memory_limits.soft_bytes / 2);
        Limit::OTLP_DECODED_BYTES.set_to(Some(allowed as u64))
    }

    /// The advice that ends the error message for points that are rejected for this reason. It may
    /// be empty.
    pub(super) fn advice(&self, reason: &str) -> &'static str {
        if reason != Limit::OTLP_DECODED_BYTES.name {
            ""
        } else if self.decoded_limit() == Limit::OTLP_DECODED_BYTES {
            ": send smaller batches"
        } else {
            ": send smaller batches, or raise the setting memory, from which this limit derives"
        }
    }

    /// The error for a request that does not fit into the memory now.
    pub(super) fn memory_error(&self) -> IngestError {
        let used_bytes = (self.memory_limits.used_bytes)();
        IngestError::Memory { used_bytes, limit_bytes: self.memory_limits.soft_bytes }
    }

    /// Returns whether a metric's metadata has to be stored now, and if so, records it as stored
    /// for the current interval.
    pub(super) fn is_due(&self, metric: &str, now: Timestamp) -> bool {
        let (period, described) = &mut *self.described.lock();
        let current = (now - Timestamp::EPOCH) / DESCRIBE_EVERY;
        if std::mem::replace(period, current) != *period {
            described.clear();
        }
        described.len() < MAX_DESCRIBED && described.insert(xxh3_64(metric.as_bytes()))
    }
}
