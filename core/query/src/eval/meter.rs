//! Counts the samples that a query has read and computed, and enforces the limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::answer::SampleCounts;
use crate::error::Error;
use crate::memory::{MemoryCheck, POINT_BYTES};

/// Counts the samples that one query reads and computes, and enforces its limit. The counters never
/// decrease, so the limit applies to both the memory and the work of a query. Clones share the
/// counters.
#[derive(Clone, Debug)]
pub(crate) struct Meter {
    counters: Arc<Counters>,
    limit: usize,
    memory: MemoryCheck,
}

#[derive(Debug, Default)]
struct Counters {
    used: AtomicUsize,
    read: AtomicUsize,
}

impl Meter {
    pub(crate) fn new(limit: usize, memory: MemoryCheck) -> Self {
        Meter { counters: Arc::default(), limit, memory }
    }

    /// Counts samples towards the query's limit, and fails if it is exceeded. Call this before
    /// allocating memory for them.
    pub(crate) fn take(&self, samples: usize) -> Result<(), Error> {
        let used = self.counters.used.fetch_add(samples, Ordering::Relaxed).saturating_add(samples);
        if used > self.limit {
            return Err(Error::TooManySamples { found: used, limit: self.limit });
        }
        Ok(self.memory.check()?)
    }

    /// Checks that `samples` more would exceed neither the query's sample limit nor its memory,
    /// without counting them.
    pub(crate) fn check_capacity(&self, samples: usize) -> Result<(), Error> {
        let used = self.counters.used.load(Ordering::Relaxed).saturating_add(samples);
        if used > self.limit {
            return Err(Error::TooManySamples { found: used, limit: self.limit });
        }
        Ok(self.memory.check_more(samples.saturating_mul(POINT_BYTES))?)
    }

    /// The check of the memory that the query has really allocated, independently of the counted
    /// samples.
    pub(crate) fn memory(&self) -> &MemoryCheck {
        &self.memory
    }

    /// Counts `bytes` of labels towards the query's sample limit, as the number of samples that
    /// would take as much memory.
    pub(crate) fn take_bytes(&self, bytes: usize) -> Result<(), Error> {
        self.take(bytes / POINT_BYTES)
    }

    /// Counts samples that the source has returned.
    pub(crate) fn take_read(&self, samples: usize) -> Result<(), Error> {
        self.counters.read.fetch_add(samples, Ordering::Relaxed);
        self.take(samples)
    }

    pub(crate) fn counts(&self) -> SampleCounts {
        let count = |counter: &AtomicUsize| counter.load(Ordering::Relaxed);
        SampleCounts { read: count(&self.counters.read), all: count(&self.counters.used) }
    }
}
