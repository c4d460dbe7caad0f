//! Invariant 3: a request counts once, however often its client has sent it, on however many
//! connections, through however many restarts.

use crate::invariants::{Violation, violated};
use crate::oracle::{Oracle, Tally};

/// Checks that no request counts more often than it may in `held`, the content of any subset of the
/// shards.
pub(crate) fn repeats_count_once(held: &Tally, oracle: &Oracle) -> Result<(), Violation> {
    let spans_by_group = held.spans_by_group();
    for marker in oracle.markers() {
        let times = spans_by_group.get(marker.series).copied().unwrap_or(0);
        if times > marker.most.max(1) {
            let series = marker.series;
            let tries = marker.tries;
            return violated(
                "repeats count once",
                format!("{series} counts {times} times, it was sent {tries} times"),
            );
        }
    }
    Ok(())
}
