//! Deltas by group and window: the form in which expected and actual counts are compared.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use crate::delta::{BOUNDS_NS, Delta};

/// The default width of a window.
pub const WINDOW_MS: i64 = 10_000;

/// The end of a window, in milliseconds since the epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WindowEnd(pub i64);

impl WindowEnd {
    /// The window in which a span ends. A window includes its start and excludes its end.
    pub fn containing(end_ns: u64) -> Self {
        WindowEnd(((end_ns / 1_000_000) as i64 / WINDOW_MS + 1) * WINDOW_MS)
    }
}

/// Deltas with the default buckets, by group and window. `G` is whatever identifies a group in the
/// test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tally<G> {
    groups: BTreeMap<G, BTreeMap<WindowEnd, Delta>>,
}

impl<G: Clone + Debug + Ord> Tally<G> {
    pub fn add_span(&mut self, group: G, end_ns: u64, duration_ns: u64) {
        self.entry(group, WindowEnd::containing(end_ns)).observe(duration_ns, &*BOUNDS_NS);
    }

    pub fn add(&mut self, group: G, end: WindowEnd, delta: &Delta) {
        self.entry(group, end).add(delta);
    }

    pub fn merge(&mut self, other: &Self) {
        for (group, end, delta) in other.deltas() {
            self.add(group.clone(), end, delta);
        }
    }

    /// The delta of a group in a window, which is created if there is none.
    pub fn entry(&mut self, group: G, end: WindowEnd) -> &mut Delta {
        self.groups.entry(group).or_default().entry(end).or_default()
    }

    pub fn get(&self, group: &G, end: WindowEnd) -> Option<&Delta> {
        self.groups.get(group)?.get(&end)
    }

    /// All deltas, ordered by group and then by window.
    pub fn deltas(&self) -> impl Iterator<Item = (&G, WindowEnd, &Delta)> {
        self.groups.iter().flat_map(|(group, windows)| {
            windows.iter().map(move |(end, delta)| (group, *end, delta))
        })
    }

    /// The windows in which any group has a delta.
    pub fn windows(&self) -> BTreeSet<WindowEnd> {
        self.deltas().map(|(_, end, _)| end).collect()
    }

    pub fn total(&self) -> Delta {
        sum(self.deltas().map(|(_, _, delta)| delta))
    }

    /// The total of a group up to and including a window, which is what its counters show then.
    pub fn until(&self, group: &G, end: WindowEnd) -> Delta {
        let windows = self.groups.get(group).into_iter().flat_map(|windows| windows.range(..=end));
        sum(windows.map(|(_, delta)| delta))
    }

    /// The number of spans of each group, in all windows together.
    pub fn spans_by_group(&self) -> BTreeMap<G, u64> {
        self.groups
            .iter()
            .map(|(group, windows)| {
                (group.clone(), windows.values().map(|delta| delta.count).sum())
            })
            .collect()
    }

    /// Describes the first delta in which this tally has a lower count, sum or bucket than `least`.
    pub fn falls_short_of(&self, least: &Self) -> Option<String> {
        let empty = Delta::default();
        least.deltas().find_map(|(group, end, wanted)| {
            let found = self.get(group, end).unwrap_or(&empty);
            (!found.is_at_least(wanted))
                .then(|| format!("{group:?} at {end:?}: {found:?} is less than {wanted:?}"))
        })
    }

    /// Describes the first delta that is not the same in both tallies.
    pub fn differs_from(&self, other: &Self) -> Option<String> {
        self.deltas().chain(other.deltas()).find_map(|(group, end, _)| {
            let left = self.get(group, end);
            let right = other.get(group, end);
            (left != right).then(|| format!("{group:?} at {end:?}: {left:?} and {right:?}"))
        })
    }
}

impl<G> Default for Tally<G> {
    fn default() -> Self {
        Tally { groups: BTreeMap::new() }
    }
}

fn sum<'a>(deltas: impl Iterator<Item = &'a Delta>) -> Delta {
    let mut total = Delta::default();
    for delta in deltas {
        total.add(delta);
    }
    total
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The tally of spans of one group, each given by its end in seconds and its duration in
    /// nanoseconds.
    fn tally(spans: &[(u64, u64)]) -> Tally<&'static str> {
        let mut tally = Tally::default();
        for (end_s, duration_ns) in spans {
            tally.add_span("cart", end_s * 1_000_000_000, *duration_ns);
        }
        tally
    }

    #[test]
    fn a_span_that_ends_on_a_boundary_belongs_to_the_window_that_begins_there() {
        assert_eq!(WindowEnd::containing(19_999_999_999), WindowEnd(20_000));
        assert_eq!(WindowEnd::containing(20_000_000_000), WindowEnd(30_000));
    }

    #[test]
    fn totals_add_up_windows() {
        let tally = tally(&[(5, 500), (25, 5_000_000), (15, 500)]);
        assert_eq!(tally.until(&"cart", WindowEnd(20_000)).sum_us, 2);
        assert_eq!(tally.until(&"shop", WindowEnd(20_000)), Delta::default());
        assert_eq!(tally.total().buckets[..4], [2, 0, 1, 0]);
        assert_eq!(tally.spans_by_group()["cart"], 3);
    }

    #[test]
    fn another_window_sum_or_bucket_is_noticed() {
        let sent = tally(&[(5, 2_000_000)]);
        for wrong in [(15, 2_000_000), (5, 1_999_000), (5, 2_000_001)] {
            assert!(tally(&[wrong]).falls_short_of(&sent).is_some(), "{wrong:?}");
            assert!(tally(&[wrong]).differs_from(&sent).is_some(), "{wrong:?}");
        }
        assert!(
            tally(&[(5, 1_000), (5, 5_000)])
                .differs_from(&tally(&[(5, 3_000), (5, 3_000)]))
                .is_some()
        );
        let more = tally(&[(5, 2_000_000), (15, 1)]);
        assert_eq!(more.falls_short_of(&sent), None);
        assert!(sent.differs_from(&more).is_some());
    }
}
