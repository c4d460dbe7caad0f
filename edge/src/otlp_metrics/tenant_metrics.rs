//! What an edge keeps for the OTLP metrics of one tenant.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use tributary_model::{Labels, OtlpMetrics};
use tributary_otlp::metrics::Translator;
use xxhash_rust::xxh3::xxh3_64;

/// The metadata of a metric is stored once in this time, although each request repeats it.
const DESCRIBE_EVERY_MS: i64 = 600_000;
/// The most metadata series of a tenant in that time. Further metrics are stored without metadata.
const MAX_DESCRIBED: usize = 10_000;

pub(crate) struct TenantMetrics {
    pub(crate) translator: Translator,
    /// The number of the current period, and the hashes of the names that were described in it.
    described: Mutex<(i64, BTreeSet<u64>)>,
}

impl TenantMetrics {
    pub(crate) fn new(rules: OtlpMetrics, external: &Labels) -> Self {
        TenantMetrics { translator: Translator::new(rules, external), described: Mutex::default() }
    }

    /// Whether a metric's metadata needs a sample now. It then counts as having one.
    pub(super) fn is_due(&self, metric: &str, now_ms: i64) -> bool {
        let (period, described) = &mut *self.described.lock();
        if std::mem::replace(period, now_ms / DESCRIBE_EVERY_MS) != *period {
            described.clear();
        }
        described.len() < MAX_DESCRIBED && described.insert(xxh3_64(metric.as_bytes()))
    }
}
