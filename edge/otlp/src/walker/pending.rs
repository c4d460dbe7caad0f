//! Spans that have been read and not counted yet.
//!
//! Groups are looked up for several spans together, so that the processor loads their memory in
//! parallel. This matters when the cached groups exceed the processor's caches.

use std::ops::Range;

use tributary_model::{InvalidWeight, Weight};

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
    pub(super) measured: Measured,
    pub(super) ends_with_ids: bool,
}

/// The times, the parent and the sampling weight of a span: all that counting it needs, besides its
/// groups and numeric attributes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Measured {
    pub(super) start_ns: u64,
    pub(super) end_ns: u64,
    /// The id of the span's parent, or zeros.
    pub(super) parent: [u8; 8],
    /// The weight from the sampling threshold in the span's trace state. `None` if there is none.
    pub(super) weight: Option<Result<Weight, InvalidWeight>>,
}

impl Measured {
    #[inline(always)]
    pub(super) fn new(start_ns: u64, end_ns: u64, parent: [u8; 8], trace_state: &[u8]) -> Self {
        Measured {
            start_ns,
            end_ns,
            parent,
            weight: if trace_state.is_empty() {
                None
            } else {
                Weight::from_trace_state(trace_state)
            },
        }
    }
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
