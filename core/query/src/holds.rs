//! Moves a whole query back to the time up to which its deltas are complete.
//!
//! A scan of deltas is evaluated as of the completeness time while it is asked for a later one. If
//! each did that alone, `X` would move and `X offset 1m` would not, and their difference would dip.
//! So a query with offsets or subqueries asks for that time first, once for each selector.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use tributary_model::Tenant;
use tributary_time::{Millis, Timestamp};

use crate::plan::{Plan, Scan};
use crate::source::{Selection, SeriesSource, SourceError};

#[derive(Default)]
pub(crate) struct Holds {
    /// The completeness time of each scan, by its number.
    complete_to: BTreeMap<usize, Timestamp>,
    /// The scans that have found deltas. Stored samples are never moved back.
    with_deltas: Mutex<BTreeSet<usize>>,
}

impl Holds {
    /// Asks the source for the completeness time of each selector of a plan, if it has offsets or
    /// subqueries. `time` is the last evaluation time.
    pub(crate) async fn find(
        plan: &Plan,
        source: &dyn SeriesSource,
        tenant: &Tenant,
        time: Timestamp,
    ) -> Result<Self, SourceError> {
        let mut holds = Holds::default();
        if plan.scans.iter().all(|scan| scan.offset <= Millis::ZERO && scan.subquery.is_none()) {
            return Ok(holds);
        }
        let mut by_selector = Vec::<Vec<&Scan>>::new();
        for scan in plan.leaves() {
            match by_selector.iter_mut().find(|known| known[0].has_same_selector(scan)) {
                Some(known) => known.push(scan),
                None => by_selector.push(vec![scan]),
            }
        }
        for scans in by_selector {
            let matchers = scans[0].matchers.clone();
            let selection = Selection { tenant: tenant.clone(), matchers, start: time, end: time };
            if let Some(complete_to) = source.complete_to(&selection).await? {
                holds.complete_to.extend(scans.iter().map(|scan| (scan.number, complete_to)));
            }
        }
        Ok(holds)
    }

    pub(crate) fn note_deltas(&self, scan: &Scan) {
        self.with_deltas.lock().insert(scan.number);
    }

    /// Returns the latest time at which the ranges of a scan may end: the earliest completeness
    /// time of its selectors, minus its offset if that is positive. Returns `None` if no such time
    /// is known.
    pub(crate) fn held_at(&self, scan: &Scan) -> Option<Timestamp> {
        self.earliest(scan, |_| true)
    }

    /// Returns the latest time at which the ranges over an evaluated subquery may end, going by the
    /// completeness times of only those selectors that have found deltas. Returns `None` if it has
    /// read only stored samples.
    pub(crate) fn deltas_held_at(&self, scan: &Scan) -> Option<Timestamp> {
        let with_deltas = self.with_deltas.lock();
        self.earliest(scan, |leaf| with_deltas.contains(&leaf.number))
    }

    fn earliest(&self, scan: &Scan, counts: impl Fn(&Scan) -> bool) -> Option<Timestamp> {
        let leaves = scan.subquery.as_ref().map_or(vec![scan], |subquery| subquery.plan.leaves());
        let times = leaves.into_iter().filter(|leaf| counts(leaf));
        let complete_to = times.filter_map(|leaf| self.complete_to.get(&leaf.number)).min()?;
        Some(complete_to.saturating_sub(scan.offset.max(Millis::ZERO)))
    }
}
