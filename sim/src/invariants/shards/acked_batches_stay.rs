//! Invariant 3: every batch that a shard has acknowledged is in each later view of it, also after
//! crashes.

use tributary_proto::ShardId;

use crate::invariants::edges::metrics_count_once::excess;
use crate::invariants::{Violation, violated};
use crate::oracle::{HeldMetrics, Tally};

const NAME: &str = "acked batches stay";

/// Checks that a shard's content `held` includes `acked`, the spans of the batches that were
/// acknowledged before that content was read.
pub(crate) fn acked_batches_stay(
    shard: ShardId,
    held: &Tally,
    acked: &Tally,
) -> Result<(), Violation> {
    match held.falls_short_of(acked) {
        None => Ok(()),
        Some(what) => violated(NAME, format!("shard {shard}: {what}")),
    }
}

/// Checks that a shard holds the samples and the OTLP deltas of the acknowledged batches.
pub(crate) fn acked_metrics_stay(
    shard: ShardId,
    held: &HeldMetrics,
    acked: &HeldMetrics,
) -> Result<(), Violation> {
    let missing = acked.samples.keys().find(|key| !held.samples.contains_key(*key));
    let missing = missing.map(|key| format!("the sample {key:?} is missing"));
    match missing.or_else(|| excess(&acked.deltas, &held.deltas)) {
        None => Ok(()),
        Some(what) => violated(NAME, format!("shard {shard}: {what}")),
    }
}
