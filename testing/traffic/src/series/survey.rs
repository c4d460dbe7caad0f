//! Statistics of a feed: the totals that a store has to return, and how full the windows and
//! buckets are.

use std::collections::BTreeMap;

use serde::Serialize;
use tributary_oracle::{BOUNDS_MS, Delta};

use super::feed::Window;
use super::shape::Shape;
use crate::spans::Catalogue;

/// The number of series that Prometheus keeps for a group with the default bounds: calls, sum,
/// count, and the buckets. Tributary's fine buckets add none, or the stores' bytes per sample could
/// not be compared.
const SERIES_PER_GROUP: u64 = 3 + BOUNDS_MS.len() as u64 + 1;

pub struct Survey {
    catalogue: Catalogue,
    bounds_ns: Vec<u64>,
    totals: Vec<Delta>,
    windows: u64,
    end_ms: i64,
    /// The number of (group, window) pairs, from each group's first call on.
    scraped: u64,
    /// The number of (group, window) pairs that have a call.
    filled: u64,
    used_buckets: u64,
    mostly_used: u64,
}

/// A summary of a feed. Its shares are relative to the (group, window) pairs that have a call.
#[derive(Clone, Debug, Serialize)]
pub struct Summary {
    pub groups: usize,
    pub windows: u64,
    /// The end of the last window.
    pub end_ms: i64,
    /// The number of samples that scrapes in every window would yield, from each group's first call
    /// on.
    pub samples: u64,
    /// The number of (group, window) pairs that have a call.
    pub filled: u64,
    /// The share of all (group, window) pairs that have a call.
    pub filled_share: f64,
    /// The average number of buckets with a call.
    pub used_buckets: f64,
    /// The share of the pairs in which more than half of the buckets have a call.
    pub mostly_used_share: f64,
    pub calls: f64,
    pub tally: Tally,
}

/// The totals of the feed, with the same field names as in the report of the load generator.
#[derive(Clone, Debug, Serialize)]
pub struct Tally {
    pub count: u64,
    pub sum_us: u128,
    pub bounds_ms: Vec<f64>,
    /// The counts of the buckets, not cumulative. The last bucket has no upper bound.
    pub buckets: Vec<u64>,
    pub services: BTreeMap<String, u64>,
}

impl Survey {
    pub fn new(shape: &Shape) -> Self {
        let bounds_ns = shape.bounds_ns();
        Survey {
            catalogue: shape.catalogue(),
            totals: vec![Delta::empty(bounds_ns.len() + 1); shape.groups],
            bounds_ns,
            windows: 0,
            end_ms: shape.start_ms(),
            scraped: 0,
            filled: 0,
            used_buckets: 0,
            mostly_used: 0,
        }
    }

    pub fn add(&mut self, window: &Window) {
        self.windows += 1;
        self.end_ms = window.end_ms;
        for (total, delta) in self.totals.iter_mut().zip(&window.deltas) {
            total.add(delta);
            let used = delta.buckets.iter().filter(|calls| **calls > 0).count();
            self.scraped += u64::from(total.count > 0);
            self.filled += u64::from(delta.count > 0);
            self.used_buckets += used as u64;
            self.mostly_used += u64::from(2 * used > delta.buckets.len());
        }
    }

    pub fn summary(&self) -> Summary {
        let filled = self.filled as f64;
        let tally = self.tally();
        Summary {
            groups: self.totals.len(),
            windows: self.windows,
            end_ms: self.end_ms,
            samples: self.scraped * SERIES_PER_GROUP,
            filled: self.filled,
            filled_share: filled / (self.windows as f64 * self.totals.len() as f64),
            used_buckets: self.used_buckets as f64 / filled,
            mostly_used_share: self.mostly_used as f64 / filled,
            calls: tally.count as f64 / filled,
            tally,
        }
    }

    fn tally(&self) -> Tally {
        let mut total = Delta::empty(self.bounds_ns.len() + 1);
        let mut services = BTreeMap::new();
        for (group, group_total) in self.catalogue.groups().iter().zip(&self.totals) {
            total.add(group_total);
            *services.entry(group.service.clone()).or_default() += group_total.count;
        }
        let Delta { count, sum_us, buckets, .. } = total;
        let bounds_ms = self.bounds_ns.iter().map(|ns| *ns as f64 / 1e6).collect();
        Tally { count, sum_us, bounds_ms, buckets, services }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::series::{Feed, Variant};

    /// Surveys a whole day, so that the result covers the daily cycle.
    fn survey(variant: Variant) -> Summary {
        let shape = Shape { groups: 20, hours: 24, seed: 1, variant, bounds_ns: None };
        let mut found = Survey::new(&shape);
        for window in Feed::new(&shape) {
            found.add(&window);
        }
        let summary = found.summary();
        println!(
            "{variant:?}: {:.4} of the windows have calls, {:.1} each, {:.1} buckets used; {:.3} use most",
            summary.filled_share, summary.calls, summary.used_buckets, summary.mostly_used_share
        );
        summary
    }

    #[test]
    fn most_buckets_of_most_windows_are_used_where_the_load_is_full() {
        let full = survey(Variant::Full);
        assert!(full.filled_share > 0.999 && full.mostly_used_share > 0.5, "{full:?}");
        assert!(full.used_buckets > 8.5, "{full:?}");
        assert_eq!((full.windows, full.end_ms), (24 * 240, 1_790_856_000_000));
        assert_eq!(full.samples, 20 * 24 * 240 * 20);
        assert_eq!(full.tally.buckets.iter().sum::<u64>(), full.tally.count);
        assert_eq!(full.tally.services.values().sum::<u64>(), full.tally.count);
    }

    #[test]
    fn usual_windows_have_calls_in_a_good_part_of_the_buckets() {
        let usual = survey(Variant::Usual);
        assert!(usual.filled_share > 0.99, "{usual:?}");
        assert!((5.5..8.0).contains(&usual.used_buckets), "{usual:?}");
    }

    #[test]
    fn most_windows_are_empty_and_few_buckets_used_where_the_load_is_sparse() {
        let sparse = survey(Variant::Sparse);
        assert!(sparse.filled_share < 0.2 && sparse.used_buckets < 2.0, "{sparse:?}");
        // A group is not scraped before its first call.
        let most = sparse.windows * 20 * 20;
        assert!((most / 2..most).contains(&sparse.samples), "{sparse:?}");
    }
}
