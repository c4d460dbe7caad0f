//! Cumulative histogram buckets, as Prometheus has them.
//!
//! A group may have counts in several layouts, after the configured buckets have changed. Its
//! histogram then has the bounds of all layouts. For each bound, a layout adds its count at its own
//! greatest bound that is not above.

use std::collections::{BTreeMap, BTreeSet};

use tributary_edge::GroupTotals;
use tributary_model::{Layout, LayoutId, Naming};

/// The `le` bounds of a group's histogram in a scrape response. They are reused for consecutive
/// groups with the same bucket layouts, since formatting them takes longer than adding the counts.
#[derive(Debug, Default)]
pub(super) struct CumulativeBuckets {
    layouts: Vec<LayoutId>,
    /// For each bound, its label `le`, and for each layout the number of buckets that are not above
    /// the bound.
    bounds: Vec<(String, Vec<usize>)>,
}

impl CumulativeBuckets {
    /// Computes the `le` bounds for a group from its bucket layouts, unless the previous group had
    /// the same layouts.
    pub(super) fn prepare(
        &mut self,
        row: &GroupTotals,
        layouts: &BTreeMap<LayoutId, Layout>,
        naming: &Naming,
    ) {
        if row.by_layout.iter().map(|(id, _)| id).eq(&self.layouts) {
            return;
        }
        self.layouts = row.by_layout.iter().map(|(id, _)| *id).collect();
        let group_layouts: Vec<_> = self.layouts.iter().map(|id| &layouts[id]).collect();
        let bounds: BTreeSet<u64> =
            group_layouts.iter().flat_map(|layout| layout.bounds_ns()).copied().collect();
        let at_or_below = |bound: Option<u64>| match bound {
            Some(bound) => group_layouts
                .iter()
                .map(|layout| layout.bounds_ns().partition_point(|b| *b <= bound))
                .collect(),
            None => vec![usize::MAX; group_layouts.len()],
        };
        let bounds = bounds.into_iter().map(Some).chain([None]);
        self.bounds = bounds.map(|bound| (naming.le(bound), at_or_below(bound))).collect();
    }

    /// The label `le` of each bound, with the weight of the group's spans up to this bound. Call
    /// `prepare` for the group first.
    pub(super) fn for_group<'a>(
        &'a self,
        row: &'a GroupTotals,
    ) -> impl Iterator<Item = (&'a str, u128)> {
        let mut from = vec![0; self.layouts.len()];
        let mut weight = 0;
        self.bounds.iter().map(move |(le, at_or_below)| {
            for (((_, delta), from), &to) in row.by_layout.iter().zip(&mut from).zip(at_or_below) {
                while let Some((_, units)) =
                    delta.buckets.get(*from).filter(|(bucket, _)| usize::from(*bucket) < to)
                {
                    weight += u128::from(*units);
                    *from += 1;
                }
            }
            (le.as_str(), weight)
        })
    }
}

#[cfg(test)]
mod tests {
    use tributary_model::{Delta, Group, GroupId};
    use tributary_time::Millis;

    use super::*;

    fn row(by_layout: Vec<(&Layout, &[u64])>) -> (GroupTotals, BTreeMap<LayoutId, Layout>) {
        let layouts =
            by_layout.iter().map(|(layout, _)| (layout.id(), (*layout).clone())).collect();
        let group = Group { service: "cart".into(), span_name: "GET /".into(), ..Group::default() };
        let by_layout = by_layout.into_iter().map(|(layout, buckets)| {
            let delta =
                Delta { buckets: (0..).zip(buckets.iter().copied()).collect(), ..Delta::default() };
            (layout.id(), delta)
        });
        (GroupTotals { id: GroupId(1), group, by_layout: by_layout.collect() }, layouts)
    }

    fn buckets(
        cumulative: &mut CumulativeBuckets,
        by_layout: Vec<(&Layout, &[u64])>,
    ) -> Vec<(String, u128)> {
        let (row, layouts) = row(by_layout);
        cumulative.prepare(&row, &layouts, &Naming::default());
        cumulative.for_group(&row).map(|(le, weight)| (le.to_owned(), weight)).collect()
    }

    #[test]
    fn histogram_has_the_bounds_of_all_layouts() {
        let layout = |bounds: &[u64]| {
            let bounds = bounds.iter().map(|ms| ms * 1_000_000).collect();
            Layout::new(Millis::from_secs(10), bounds).expect("valid")
        };
        let a = layout(&[1, 10]);
        let b = layout(&[5, 10, 20]);
        let mut cumulative = CumulativeBuckets::default();
        let le = |expected: &[(&str, u128)]| -> Vec<_> {
            expected.iter().map(|(le, weight)| ((*le).to_owned(), *weight)).collect()
        };
        let alone = buckets(&mut cumulative, vec![(&a, &[1, 2, 4])]);
        assert_eq!(alone, le(&[("1", 1), ("10", 3), ("+Inf", 7)]));
        let both = buckets(&mut cumulative, vec![(&a, &[1, 2, 4]), (&b, &[10, 20, 40, 80])]);
        assert_eq!(both, le(&[("1", 1), ("5", 11), ("10", 33), ("20", 73), ("+Inf", 157)]));
        let other = buckets(&mut cumulative, vec![(&b, &[u64::MAX, u64::MAX, 0, 0])]);
        let twice = 2 * u128::from(u64::MAX);
        let expected = le(&[("5", u64::MAX.into()), ("10", twice), ("20", twice), ("+Inf", twice)]);
        assert_eq!(other, expected);
    }
}
