//! Invariant 3: after a restart an edge recognises the requests that it acknowledged within the
//! deduplication window, even if they have been trimmed from its journal.
//!
//! An edge that has just started gets only requests that it acknowledged before. Its counters must
//! show that it recognised each of them.

use tributary_edge::{EdgeMetrics, TraceResponse};
use tributary_receivers::IngestError;

use crate::invariants::{Violation, violated};

const NAME: &str = "memory survives";

/// An edge's counters before the requests were repeated.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Counted {
    accepted: u64,
    known: u64,
}

impl Counted {
    pub(crate) fn from_metrics(metrics: &EdgeMetrics) -> Self {
        let accepted = &metrics.requests_accepted;
        let known = &metrics.requests_duplicate;
        Counted { accepted: accepted.get(), known: known.get() }
    }
}

pub(crate) fn memory_survives(
    request: usize,
    region: &str,
    response: &Result<TraceResponse, IngestError>,
    before: Counted,
    after: Counted,
) -> Result<(), Violation> {
    if let Err(refusal) = response {
        return violated(
            NAME,
            format!("{region} refuses request {request} that it has acked: {refusal}"),
        );
    }
    if after.accepted != before.accepted || after.known != before.known + 1 {
        let counters = format!("{before:?} before, {after:?} after");
        return violated(
            NAME,
            format!("{region} takes request {request} for a new one: {counters}"),
        );
    }
    Ok(())
}
