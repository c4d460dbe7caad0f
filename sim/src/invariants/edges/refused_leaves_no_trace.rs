//! The converse of invariant 3: no span of a request counts if every attempt was rejected.
//!
//! An edge that rejects a request because its disk failed may still find it in its journal, if the
//! process dies before it has truncated the failed write. So this applies only to edges that have
//! written again since.

use tributary_receivers::IngestError;

use crate::invariants::{Violation, violated};
use crate::oracle::{Fate, Oracle, Tally};

const NAME: &str = "refused leaves no trace";

/// Checks that the client may retry a rejected request. Simulated clients send only valid requests,
/// so that must always be so.
pub(crate) fn refused_retryably(request: usize, refusal: &IngestError) -> Result<(), Violation> {
    if refusal.is_retryable() {
        return Ok(());
    }
    violated(NAME, format!("request {request} is refused for good: {refusal}"))
}

/// Checks that `held`, the content of any subset of the shards, has no request of which every
/// attempt was rejected.
pub(crate) fn refused_leaves_no_trace(held: &Tally, oracle: &Oracle) -> Result<(), Violation> {
    let spans_by_group = held.spans_by_group();
    let mut refused = oracle.markers().filter(|marker| marker.fate == Fate::Refused);
    match refused.find(|marker| spans_by_group.contains_key(marker.series)) {
        None => Ok(()),
        Some(marker) => {
            let series = marker.series;
            let tries = marker.tries;
            violated(NAME, format!("{series} is there, and was refused each of {tries} times"))
        }
    }
}
