//! Invariants 1 to 3, checked once the cluster is idle. Acknowledged spans are stored once, in
//! their own windows. Any other request is stored completely or not at all. Counts, sums and
//! buckets are exact.

use crate::invariants::{AllowedLosses, Violation, violated};
use crate::oracle::{Marker, Oracle, Tally, in_regions};

const NAME: &str = "exactly once";

/// Checks that `held`, the content of all shards, is exactly what the clients have sent. Returns
/// the expected counts of the regions that have had no loss.
pub(crate) fn exactly_once(
    held: &Tally,
    oracle: &Oracle,
    allowed_losses: &AllowedLosses,
) -> Result<Tally, Violation> {
    let held = &in_regions(held, |region| allowed_losses.is_intact(region));
    let spans_by_group = held.spans_by_group();
    for marker in oracle.markers().filter(|marker| allowed_losses.is_intact(&marker.series.region))
    {
        let spans = spans_by_group.get(marker.series).copied().unwrap_or(0);
        if !(marker.least..=marker.most).contains(&spans) {
            let Marker { series, fate, tries, .. } = marker;
            return violated(
                NAME,
                format!("{series} is there {spans} times, sent {tries} times and {fate:?}"),
            );
        }
    }
    let exact = in_regions(&oracle.exact_tally(held), |region| allowed_losses.is_intact(region));
    match held.falls_short_of(&exact).or_else(|| exact.falls_short_of(held)) {
        None => Ok(exact),
        Some(what) => violated(NAME, format!("a request counts in part: {what}")),
    }
}
