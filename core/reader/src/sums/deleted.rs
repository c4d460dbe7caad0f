//! The services and periods for which aggregates cannot be read, because they still contain spans
//! that were deleted from their members (decision 0075).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use tributary_model::Tenant;
use tributary_store::{TimeRange, View};
use tributary_time::{Millis, Timestamp};

/// A delete, with the services whose groups it hides.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct DeletedServices {
    pub(crate) range: TimeRange,
    /// The service names, sorted and without duplicates. There may be very many, so clones share
    /// them.
    services: Arc<[String]>,
}

/// The time range of a read, split into periods wherever the effect of a delete begins or ends.
pub(super) struct Periods<'a> {
    /// The limits of the periods. Period `n` lies between the entries `n` and `n + 1`.
    limits: Vec<Timestamp>,
    /// The deletes, each with the indexes of the periods that it affects.
    deletes: Vec<(Range<usize>, &'a DeletedServices)>,
}

impl DeletedServices {
    pub(crate) fn new(range: TimeRange, mut services: Vec<impl Ord + Into<String>>) -> Self {
        // The stable sort only has to merge the sorted lists of the shards.
        services.sort();
        services.dedup();
        DeletedServices { range, services: services.into_iter().map(Into::into).collect() }
    }

    /// Returns the deletes in `views` that overlap `within`, merged with those that other cores
    /// have `reported`. Many shards list the same service, and its name is copied only once.
    pub(crate) fn from_shards<'a>(
        views: &'a [View],
        reported: impl IntoIterator<Item = &'a Self>,
        tenant: &'a Tenant,
        within: TimeRange,
    ) -> Vec<Self> {
        let own = views
            .iter()
            .flat_map(|view| view.deleted_services(tenant))
            .filter(|(range, _)| range.from < within.to && within.from < range.to);
        let reported = reported.into_iter().map(|delete| (delete.range, delete.services()));
        let mut by_range = BTreeMap::<_, Vec<&String>>::new();
        for (range, services) in own.chain(reported) {
            by_range.entry((range.from, range.to)).or_default().extend(services);
        }
        let mut deletes = Vec::with_capacity(by_range.len());
        for ((from, to), services) in by_range {
            deletes.push(Self::new(TimeRange { from, to }, services));
        }
        deletes
    }

    pub(crate) fn services(&self) -> &[String] {
        &self.services
    }

    pub(crate) fn has(&self, service: &str) -> bool {
        self.services.binary_search_by(|listed| listed.as_str().cmp(service)).is_ok()
    }

    /// Returns the start and the end of the time that this delete affects, which covers all windows
    /// that produce samples in the deleted range. Both are whole hours, so that no rollup straddles
    /// them.
    fn touched(&self, idle: Millis) -> [Timestamp; 2] {
        let from = self.range.from.saturating_sub(idle.max(Millis::HOUR));
        let to = self.range.to.saturating_add(2 * Millis::HOUR - Millis::ONE);
        [from, to].map(|time| time.saturating_sub(time.offset_in(Millis::HOUR)))
    }
}

impl<'a> Periods<'a> {
    pub(super) fn new(read: TimeRange, deletes: &'a [DeletedServices], idle: Millis) -> Self {
        let touched = |delete: &DeletedServices| {
            delete.touched(idle).map(|time| time.clamp(read.from, read.to))
        };
        let ends: BTreeSet<_> =
            deletes.iter().flat_map(touched).chain([read.from, read.to]).collect();
        let limits: Vec<_> = ends.into_iter().collect();
        let mut with_periods = Vec::new();
        for delete in deletes {
            let [from, to] = touched(delete);
            let start = limits.partition_point(|limit| *limit < from);
            let end = limits.partition_point(|limit| *limit < to);
            if start < end {
                with_periods.push((start..end, delete));
            }
        }
        Periods { limits, deletes: with_periods }
    }

    pub(super) fn all(&self) -> Range<usize> {
        0..self.limits.len() - 1
    }

    pub(super) fn time_of(&self, periods: Range<usize>) -> TimeRange {
        TimeRange { from: self.limits[periods.start], to: self.limits[periods.end] }
    }

    /// Returns the time range from the first to the last period that a delete affects.
    pub(super) fn touched_time(&self) -> Option<TimeRange> {
        let start = self.deletes.iter().map(|(periods, _)| periods.start).min()?;
        let end = self.deletes.iter().map(|(periods, _)| periods.end).max()?;
        Some(self.time_of(start..end))
    }

    /// Returns the services of all deletes. A service may occur several times.
    pub(super) fn services(&self) -> impl Iterator<Item = &'a String> {
        self.deletes.iter().flat_map(|&(_, delete)| delete.services())
    }

    /// Returns the distinct services that deletes affect, or `None` if there are more than `limit`.
    pub(super) fn touched_services(&self, limit: usize) -> Option<BTreeSet<&'a String>> {
        let mut touched = BTreeSet::new();
        for service in self.services() {
            touched.insert(service);
            if touched.len() > limit {
                return None;
            }
        }
        Some(touched)
    }

    /// Returns the ranges of consecutive periods in which a delete affects the service. If
    /// `is_touched` is false, returns those in which none does.
    pub(super) fn for_service(&self, service: &str, is_touched: bool) -> Vec<Range<usize>> {
        let mut touched = vec![false; self.all().len()];
        for (periods, _) in self.deletes.iter().filter(|(_, delete)| delete.has(service)) {
            touched[periods.clone()].fill(true);
        }
        let mut runs = Vec::new();
        let mut start = 0;
        for run in touched.chunk_by(|a, b| a == b) {
            if run[0] == is_touched {
                runs.push(start..start + run.len());
            }
            start += run.len();
        }
        runs
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delete_touches_only_its_services_and_the_whole_hours_around_its_range() {
        let hour = |number| Timestamp::EPOCH + Millis::from_hours(number);
        let hours = |from, to| TimeRange { from: hour(from), to: hour(to) };
        let delete = |range, service: &str| DeletedServices::new(range, vec![service]);
        let deletes = [
            delete(
                TimeRange {
                    from: hour(10) + Millis::from_ms(5),
                    to: hour(10) + Millis::from_ms(9),
                },
                "cart",
            ),
            delete(TimeRange { from: Timestamp::MIN, to: hour(3) }, "cart"),
            delete(hours(40, 41), "web"),
        ];
        let periods = Periods::new(hours(0, 24), &deletes, Millis::HOUR);
        let times = |service, is_touched| {
            let runs = periods.for_service(service, is_touched).into_iter();
            runs.map(|run| periods.time_of(run)).collect::<Vec<_>>()
        };
        assert_eq!(times("cart", true), [hours(0, 4), hours(9, 12)]);
        assert_eq!(times("cart", false), [hours(4, 9), hours(12, 24)]);
        assert_eq!(times("web", false), [hours(0, 24)]);
        assert_eq!(periods.touched_time(), Some(hours(0, 12)));
        assert_eq!(periods.touched_services(1).map(|services| services.len()), Some(1));
        assert_eq!(periods.touched_services(0), None);
    }

    #[test]
    fn lists_of_shards_are_joined_into_one_that_clones_share() {
        let range = TimeRange::ALL;
        let by_shard =
            [vec!["web", "ads"], vec!["cart", "web"]].map(|list| DeletedServices::new(range, list));
        let joined = DeletedServices::from_shards(&[], &by_shard, &Tenant::default(), range);
        let [delete] = &joined[..] else { panic!("{joined:?}") };
        assert_eq!(delete.services(), ["ads", "cart", "web"]);
        assert!(delete.has("cart") && !delete.has("db"));
        let cloned = delete.clone();
        assert!(std::ptr::eq(cloned.services(), delete.services()));
    }
}
