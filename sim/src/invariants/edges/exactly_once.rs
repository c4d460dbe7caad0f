//! Invariants 1 to 3, checked once the cluster is idle. Acknowledged spans are stored once, in
//! their own windows. Any other request is stored completely or not at all. Counts, sums and
//! buckets are exact.

use crate::invariants::{Violation, violated};
use crate::oracle::{Marker, Oracle, Tally};

const NAME: &str = "exactly once";

/// `held` is the content of all shards.
pub(crate) fn exactly_once(held: &Tally, oracle: &Oracle) -> Result<(), Violation> {
    if let Some(what) = held.falls_short_of(&oracle.acked_tally()) {
        return violated(NAME, format!("an acked span is missing: {what}"));
    }
    let there = held.spans_by_group();
    for marker in oracle.markers() {
        let spans = there.get(marker.series).copied().unwrap_or(0);
        if !(marker.least..=marker.most).contains(&spans) {
            let Marker { series, fate, tries, .. } = marker;
            return violated(
                NAME,
                format!("{series} is there {spans} times, sent {tries} times and {fate:?}"),
            );
        }
    }
    let exact = oracle.exact_tally(held);
    match held.falls_short_of(&exact).or_else(|| exact.falls_short_of(held)) {
        None => Ok(()),
        Some(what) => violated(NAME, format!("a request counts in part: {what}")),
    }
}
