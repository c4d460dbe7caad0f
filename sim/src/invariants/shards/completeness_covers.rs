//! Invariant 5: a shard that reports that it is complete up to a time holds every acked span of the
//! windows up to there.
//!
//! Two kinds of spans are exempt. The first came too late for the watermark: since its producer
//! began, the edge's clock had already passed the end of their window and its grace period. The
//! second belong to a producer that the shard has never heard of, and so cannot wait for.

use tributary_proto::ShardId;
use tributary_time::Timestamp;

use crate::invariants::{Violation, violated};
use crate::oracle::Tally;

/// Checks that a shard's content `held` includes `covered`: the spans up to `complete_to` that
/// the oracle knew to be due when that content was read.
pub(crate) fn completeness_covers(
    shard: ShardId,
    complete_to: Timestamp,
    held: &Tally,
    covered: &Tally,
) -> Result<(), Violation> {
    match held.falls_short_of(covered) {
        None => Ok(()),
        Some(what) => violated(
            "completeness covers what was acked",
            format!("shard {shard} is complete to {complete_to:?} without {what}"),
        ),
    }
}
