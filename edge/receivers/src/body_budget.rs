//! The memory budget that all request bodies share, and a limit on how many large bodies are
//! processed at once.
//!
//! Decompressing and reading a large body keeps a thread busy for milliseconds. At most half of the
//! threads do so at a time, so that small requests do not wait behind large ones.

use std::num::NonZero;
use std::sync::Arc;
use std::thread::available_parallelism;

use bytes::Bytes;
use tributary_model::Tenant;
use tributary_runtime::{Budget, Permit, Share};

use crate::ingest_error::NoMemory;
use crate::memory_limits::{LARGE_BYTES, MemoryLimits};
use crate::metrics::ReceiverMetrics;

/// The budget reserves 1/8 of its memory for small bodies.
const RESERVED_FRACTION: usize = 8;

#[derive(Clone, Debug)]
pub struct BodyBudget {
    memory: Budget<Option<Tenant>>,
    pub(crate) processing: Budget,
    memory_limits: MemoryLimits,
    /// The bytes that large bodies must leave free for small ones.
    reserve_bytes: usize,
    /// The size limit of one request, in bytes.
    request_bytes: usize,
    /// The most bytes that one large body can ever get.
    pub(crate) max_body_bytes: usize,
    /// The tenant to whose fair share the bodies are limited. `None` if they may use the whole
    /// budget.
    tenant: Option<Tenant>,
}

/// A buffer that counts against the budget until it is dropped.
struct ChargedBuffer {
    bytes: Vec<u8>,
    _permit: BodyPermit,
}

impl BodyBudget {
    /// Creates a budget of `bytes` for all bodies. `request_bytes` is the size limit of one
    /// request.
    pub fn new(
        bytes: usize,
        request_bytes: usize,
        metrics: Arc<ReceiverMetrics>,
        memory_limits: MemoryLimits,
    ) -> Self {
        let memory = Budget::with_metrics(bytes, metrics.bodies.clone());
        // The largest allowed request has to fit into the budget.
        let reserve_bytes = (bytes / RESERVED_FRACTION).min(bytes.saturating_sub(request_bytes));
        let threads = available_parallelism().map_or(1, NonZero::get);
        let processing = Budget::with_metrics(threads.div_ceil(2), metrics.large_bodies.clone());
        BodyBudget {
            memory,
            processing,
            memory_limits,
            reserve_bytes,
            request_bytes,
            max_body_bytes: bytes - reserve_bytes,
            tenant: None,
        }
    }

    /// The maximum size in bytes of a copy of a body that already holds `held_bytes`. A larger one
    /// would be too large as a request, or would never fit.
    pub fn largest_beside(&self, held_bytes: usize) -> usize {
        let usable_bytes = self.max_body_bytes / if self.tenant.is_some() { 2 } else { 1 };
        self.request_bytes.min(usable_bytes.saturating_sub(held_bytes))
    }

    /// Returns a handle to the same budget that limits bodies to the fair share of `tenant`. With
    /// `None`, they may use the whole budget.
    pub fn with_share(&self, tenant: Option<Tenant>) -> Self {
        BodyBudget { tenant, ..self.clone() }
    }

    /// Waits until a large body may be processed. Hold the permit only while computing, not while
    /// waiting for a client or the disk.
    pub async fn processing_permit(&self) -> Permit {
        self.processing.acquire(1).await
    }

    pub fn permit(&self) -> BodyPermit {
        let share = if self.tenant.is_some() { Share::Fair } else { Share::All };
        BodyPermit {
            permit: self.memory.empty_permit(&self.tenant, share),
            memory_limits: self.memory_limits.clone(),
            reserve_bytes: self.reserve_bytes,
        }
    }

    #[cfg(test)]
    pub(crate) fn free_bytes(&self) -> usize {
        self.memory.free()
    }
}

/// The part of the budget that one body has reserved. Released when it is dropped.
#[derive(Debug)]
pub struct BodyPermit {
    permit: Permit<Option<Tenant>>,
    memory_limits: MemoryLimits,
    reserve_bytes: usize,
}

impl BodyPermit {
    pub fn bytes(&self) -> usize {
        self.permit.amount()
    }

    /// Reserves more bytes. Call it before allocating them.
    pub fn grow(&mut self, bytes: usize) -> Result<(), NoMemory> {
        let is_large = self.bytes().saturating_add(bytes) > LARGE_BYTES;
        let reserve_bytes = if is_large { self.reserve_bytes } else { 0 };
        let fits = self.memory_limits.allows(self.bytes(), bytes)
            && self.permit.try_grow_leaving(bytes, reserve_bytes);
        if fits { Ok(()) } else { Err(NoMemory) }
    }

    /// Turns a buffer into `Bytes` that hold this reservation until their last clone is dropped.
    /// The reservation shrinks to the buffer's capacity.
    pub fn attach_to(mut self, bytes: Vec<u8>) -> Bytes {
        self.shrink(self.bytes().saturating_sub(bytes.capacity()));
        Bytes::from_owner(ChargedBuffer { bytes, _permit: self })
    }

    pub fn shrink(&mut self, bytes: usize) {
        self.permit.shrink(bytes);
    }
}

impl AsRef<[u8]> for ChargedBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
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
            std::iter::from_fn(|| {
                let mut body = budget.permit();
                body.grow(10).ok()?;
                Some(body)
            })
            .collect::<Vec<_>>()
        };
        let [noisy, other] =
            ["noisy", "other"].map(|name| budget.with_share(Tenant::new(name).ok()));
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
