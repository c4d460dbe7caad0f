//! Invariant 3: every batch that a shard has acknowledged is in each later view of it, also after
//! crashes.

use tributary_proto::ShardId;

use crate::invariants::{Violation, violated};
use crate::oracle::Tally;

/// `acked`: the batches that were acknowledged before the view of `held` was taken.
pub(crate) fn acked_batches_stay(
    shard: ShardId,
    held: &Tally,
    acked: &Tally,
) -> Result<(), Violation> {
    match held.falls_short_of(acked) {
        None => Ok(()),
        Some(what) => violated("acked batches stay", format!("shard {shard}: {what}")),
    }
}
