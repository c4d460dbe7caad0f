//! Invariant 3: no request counts twice, whether or not its client has received the
//! acknowledgement.

use crate::invariants::{Violation, violated};
use crate::oracle::{Oracle, Tally};

/// Checks that `held`, the content of any subset of the shards, has no more spans than were sent.
pub(crate) fn at_most_once(held: &Tally, oracle: &Oracle) -> Result<(), Violation> {
    match oracle.greatest_tally().falls_short_of(held) {
        None => Ok(()),
        Some(what) => violated("at most once", format!("more is there than was sent: {what}")),
    }
}
