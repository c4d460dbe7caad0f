//! Spans that have been read and not counted yet.
//!
//! Groups are looked up for several spans together, so that the processor loads their memory in parallel.
//! This matters when the cached groups exceed the processor's caches.

use std::ops::Range;

use super::signature::Signature;

/// The number of spans that are looked up together.
pub(super) const MAX_PENDING: usize = 8;

#[derive(Debug)]
pub(super) struct PendingSpans {
    pub(super) spans: Vec<PendingSpan>,
    /// The signatures of the spans, in the same order.
    pub(super) signatures: [Signature; MAX_PENDING],
}

#[derive(Debug)]
pub(super) struct PendingSpan {
    pub(super) range: Range<usize>,
    pub(super) resource: u32,
    pub(super) hash: u64,
    pub(super) start_ns: u64,
    pub(super) end_ns: u64,
    pub(super) ends_with_ids: bool,
}

impl PendingSpans {
    pub(super) fn new() -> Self {
        let signatures = std::array::from_fn(|_| Signature::new());
        PendingSpans { spans: Vec::with_capacity(MAX_PENDING), signatures }
    }

    pub(super) fn clear(&mut self) {
        self.spans.clear();
        for signature in &mut self.signatures {
            signature.shrink();
        }
    }
}
