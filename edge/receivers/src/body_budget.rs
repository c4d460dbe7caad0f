//! The memory budget that all request bodies share, and a limit on how many large bodies are
//! processed at once.
//!
//! Decompressing and reading a large body keeps a thread busy for milliseconds. At most half of the
//! threads do so at a time, so that small requests do not wait behind large ones.

use std::num::NonZero;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::available_parallelism;

use bytes::Bytes;
use thiserror::Error;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tributary_access::fits_share;

use crate::memory_limits::{LARGE_BYTES, MemoryLimits};
use crate::metrics::ReceiverMetrics;

/// One part in this many of the budget is reserved for small bodies.
const RESERVED_FRACTION: usize = 8;

#[derive(Clone, Debug)]
pub struct BodyBudget {
    free: Arc<Semaphore>,
    pub(crate) processing: Arc<Semaphore>,
    metrics: Arc<ReceiverMetrics>,
    memory_limits: MemoryLimits,
    /// The bytes that large bodies must leave free for small ones.
    reserve_bytes: usize,
    /// The size limit of one request.
    request_bytes: usize,
    /// The most bytes that one large body can ever get.
    pub(crate) max_body_bytes: usize,
    /// The bytes that all bodies of this tenant hold, if it has to leave capacity for others.
    share: Option<Arc<AtomicUsize>>,
}

/// The budget has no capacity for more bytes at the moment.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("the edge's memory for request bodies is full; try again")]
pub struct NoMemory;

/// A buffer that counts against the budget until it is dropped.
struct ChargedBuffer {
    bytes: Vec<u8>,
    _permit: BodyPermit,
}

impl BodyBudget {
    /// `request_bytes` is the size limit of one request.
    pub fn new(
        bytes: usize,
        request_bytes: usize,
        metrics: Arc<ReceiverMetrics>,
        memory_limits: MemoryLimits,
    ) -> Self {
        let free = Arc::new(Semaphore::new(bytes.min(Semaphore::MAX_PERMITS)));
        // The largest allowed request has to fit into the budget.
        let reserve_bytes = (bytes / RESERVED_FRACTION).min(bytes.saturating_sub(request_bytes));
        let threads = available_parallelism().map_or(1, NonZero::get);
        let processing = Arc::new(Semaphore::new(threads.div_ceil(2)));
        BodyBudget {
            free,
            processing,
            metrics,
            memory_limits,
            reserve_bytes,
            request_bytes,
            max_body_bytes: bytes - reserve_bytes,
            share: None,
        }
    }

    /// The size limit of a copy of a body that holds `held_bytes`. A larger one would be too large
    /// as a request, or would never fit.
    pub fn largest_beside(&self, held_bytes: usize) -> usize {
        let usable_bytes = self.max_body_bytes / if self.share.is_some() { 2 } else { 1 };
        self.request_bytes.min(usable_bytes.saturating_sub(held_bytes))
    }

    /// Returns a handle to this budget that also counts bodies against one tenant's share.
    pub fn with_share(&self, share: Option<Arc<AtomicUsize>>) -> Self {
        BodyBudget { share, ..self.clone() }
    }

    /// Waits until a large body may be processed. Hold the permit only while computing, not while
    /// waiting for a client or the disk.
    pub async fn processing_permit(&self) -> OwnedSemaphorePermit {
        self.processing.clone().acquire_owned().await.expect("the semaphore is never closed")
    }

    pub fn permit(&self) -> BodyPermit {
        let permits =
            self.free.clone().try_acquire_many_owned(0).expect("the semaphore is never closed");
        let metrics = self.metrics.clone();
        let memory_limits = self.memory_limits.clone();
        BodyPermit {
            permits,
            metrics,
            memory_limits,
            reserve_bytes: self.reserve_bytes,
            share: self.share.clone(),
        }
    }

    #[cfg(test)]
    pub(crate) fn free_bytes(&self) -> usize {
        self.free.available_permits()
    }
}

/// The part of the budget that one body has reserved. Released when it is dropped.
#[derive(Debug)]
pub struct BodyPermit {
    permits: OwnedSemaphorePermit,
    metrics: Arc<ReceiverMetrics>,
    memory_limits: MemoryLimits,
    reserve_bytes: usize,
    share: Option<Arc<AtomicUsize>>,
}

impl BodyPermit {
    pub fn bytes(&self) -> usize {
        self.permits.num_permits()
    }

    /// Reserves more bytes. Call it before allocating them.
    pub fn grow(&mut self, bytes: usize) -> Result<(), NoMemory> {
        if !self.memory_limits.allows(self.bytes(), bytes) {
            return Err(NoMemory);
        }
        let more = u32::try_from(bytes).map_err(|_| NoMemory)?;
        let budget = self.permits.semaphore().clone();
        let is_large = self.bytes().saturating_add(bytes) > LARGE_BYTES;
        if is_large && budget.available_permits() < self.reserve_bytes.saturating_add(bytes) {
            return Err(NoMemory);
        }
        // The only body of a tenant may be as large as any.
        let left = budget.available_permits().saturating_sub(bytes);
        let held =
            self.share.as_ref().map(|held| held.load(Relaxed)).filter(|held| *held > self.bytes());
        if held.is_some_and(|held| !fits_share((held + bytes) as u64, left as u64)) {
            return Err(NoMemory);
        }
        self.permits.merge(budget.try_acquire_many_owned(more).map_err(|_| NoMemory)?);
        self.metrics.buffered_bytes.add(bytes as u64);
        if let Some(held) = &self.share {
            held.fetch_add(bytes, Relaxed);
        }
        Ok(())
    }

    /// Keeps the reservation for a buffer until the last clone of that is dropped.
    pub fn attach_to(mut self, bytes: Vec<u8>) -> Bytes {
        self.shrink(self.bytes().saturating_sub(bytes.capacity()));
        Bytes::from_owner(ChargedBuffer { bytes, _permit: self })
    }

    pub fn shrink(&mut self, bytes: usize) {
        if let Some(permit) = self.permits.split(bytes) {
            self.metrics.buffered_bytes.sub(permit.num_permits() as u64);
            if let Some(held) = &self.share {
                held.fetch_sub(permit.num_permits(), Relaxed);
            }
        }
    }
}

impl AsRef<[u8]> for ChargedBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for BodyPermit {
    fn drop(&mut self) {
        self.shrink(self.bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_bodies_leave_part_of_the_budget_to_small_ones() {
        let budget = BodyBudget::new(
            8 * LARGE_BYTES,
            7 * LARGE_BYTES,
            Arc::default(),
            MemoryLimits::default(),
        );
        let mut large = budget.permit();
        large.grow(6 * LARGE_BYTES).unwrap();
        let mut second = budget.permit();
        second.grow(LARGE_BYTES).unwrap();
        second.grow(1).unwrap_err();
        let mut small = budget.permit();
        small.grow(LARGE_BYTES / 2).unwrap();
        large.grow(1).unwrap_err();
        drop(second);
        large.grow(LARGE_BYTES / 4).unwrap();
    }

    #[test]
    fn the_bodies_of_one_tenant_leave_half_of_the_budget() {
        let budget = BodyBudget::new(100, 10, Arc::default(), MemoryLimits::default());
        let fill = |budget: &BodyBudget| {
            let body =
                || Some(budget.permit()).and_then(|mut body| body.grow(10).is_ok().then_some(body));
            Vec::from_iter(std::iter::from_fn(body))
        };
        let [noisy, other] = [(); 2].map(|()| budget.with_share(Some(Arc::default())));
        let held = fill(&noisy);
        assert_eq!((held.len(), fill(&other).len()), (5, 2));
        drop(held);
        assert_eq!(fill(&noisy).len(), 5);
    }

    #[test]
    fn the_largest_allowed_request_fits_into_the_budget() {
        let budget = BodyBudget::new(
            8 * LARGE_BYTES,
            8 * LARGE_BYTES,
            Arc::default(),
            MemoryLimits::default(),
        );
        budget.permit().grow(8 * LARGE_BYTES).unwrap();
    }
}
