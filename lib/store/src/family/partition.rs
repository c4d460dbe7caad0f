//! Time partitions: the intervals by which runs and their slices are divided.
//!
//! A partition excludes its start and includes its end, as windows are named by their end: the
//! window that ends at midnight belongs to the day before. Only monthly partitions cross midnight
//! in UTC, so every partition lies in one month, and every other one also in one day.

use tributary_model::day_of;
pub(crate) use tributary_runtime::DAY_MS;

use super::calendar::{month_start, next_month_start};
use crate::delete::TimeRange;

pub(crate) const DAY: TimePartition = TimePartition::Part { length_ms: DAY_MS };
pub(crate) const HOUR: TimePartition = TimePartition::Part { length_ms: 3600 * 1000 };
pub(crate) const EIGHT_HOURS: TimePartition = TimePartition::Part { length_ms: 8 * 3600 * 1000 };

/// A day in UTC, as its number since 1970. The index has parts for each day.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Day(pub(crate) i32);

impl Day {
    /// The day of the window that ends at `end_ms`. Times that are too far away give the first or
    /// the last day.
    pub(crate) fn containing(end_ms: i64) -> Self {
        Day(day_of(end_ms).clamp(i32::MIN.into(), i32::MAX.into()) as i32)
    }

    pub(crate) fn start_ms(self) -> i64 {
        i64::from(self.0) * DAY_MS
    }

    pub(crate) fn range(self) -> TimeRange {
        TimeRange { from_ms: self.start_ms(), to_ms: self.start_ms() + DAY_MS }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimePartition {
    /// A fixed part of a day.
    Part { length_ms: i64 },
    /// A calendar month.
    Month,
}

impl TimePartition {
    /// The start of the partition that contains `time_ms`.
    pub(crate) fn start(self, time_ms: i64) -> i64 {
        // Saturate, as ranges may begin at `i64::MIN`.
        let before = time_ms.saturating_sub(1);
        match self {
            TimePartition::Part { length_ms } => {
                before.div_euclid(length_ms).saturating_mul(length_ms)
            }
            TimePartition::Month => month_start(before),
        }
    }

    /// The end of the partition that starts at `start_ms`.
    pub(crate) fn end(self, start_ms: i64) -> i64 {
        match self {
            TimePartition::Part { length_ms } => start_ms.saturating_add(length_ms),
            TimePartition::Month => next_month_start(start_ms),
        }
    }

    /// The starts of the partitions that overlap a range.
    pub(crate) fn starts(self, range: TimeRange) -> impl Iterator<Item = i64> {
        let after = move |time_ms: i64| (time_ms < range.to_ms).then(|| self.start(time_ms + 1));
        std::iter::successors(after(range.from_ms), move |start_ms| after(self.end(*start_ms)))
    }

    /// Divides items whose times ascend by partition. Each part comes with its partition's start.
    pub(crate) fn divide<T>(
        self,
        mut items: &[T],
        time_ms: impl Fn(&T) -> i64,
    ) -> impl Iterator<Item = (i64, &[T])> {
        std::iter::from_fn(move || {
            let start_ms = self.start(time_ms(items.first()?));
            let len = items.partition_point(|item| self.start(time_ms(item)) == start_ms);
            Some((start_ms, items.split_off(..len)?))
        })
    }

    /// The part of a range that consists of whole partitions, if there is one.
    pub(crate) fn whole_in(self, range: TimeRange) -> Option<TimeRange> {
        let shortest_ms = match self {
            TimePartition::Part { length_ms } => length_ms,
            TimePartition::Month => 28 * DAY_MS,
        };
        if range.to_ms.saturating_sub(range.from_ms) < shortest_ms {
            return None;
        }
        let from_ms = self.end(self.start(range.from_ms));
        let whole = TimeRange { from_ms, to_ms: self.start(range.to_ms.saturating_add(1)) };
        (!whole.is_empty()).then_some(whole)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const H: i64 = 3600 * 1000;

    #[test]
    fn partitions_exclude_their_start_and_saturate() {
        let partition = TimePartition::Part { length_ms: 8 * H };
        assert_eq!(partition.start(8 * H), 0);
        assert_eq!(partition.start(8 * H + 1), 8 * H);
        assert_eq!(partition.start(0), -8 * H);
        assert_eq!(partition.start(i64::MIN), i64::MIN);
        assert!(partition.start(i64::MAX) > i64::MAX - 8 * H);
        assert_eq!(partition.end(i64::MAX - 1), i64::MAX);
    }

    #[test]
    fn midnight_between_months_belongs_to_the_earlier_one() {
        let february = 31 * DAY_MS;
        let march = 59 * DAY_MS;
        assert_eq!(TimePartition::Month.start(february), 0);
        assert_eq!(TimePartition::Month.start(february + 1), february);
        assert_eq!(TimePartition::Month.end(february), march);
        assert_eq!(TimePartition::Month.start(march), february);
    }

    #[test]
    fn a_range_overlaps_and_contains_partitions() {
        let range = |from_ms, to_ms| TimeRange { from_ms, to_ms };
        assert_eq!(HOUR.starts(range(H, 3 * H)).collect::<Vec<_>>(), [H, 2 * H]);
        assert_eq!(HOUR.starts(range(H - 1, 2 * H + 1)).collect::<Vec<_>>(), [0, H, 2 * H]);
        assert_eq!(HOUR.starts(range(H, H)).count(), 0);
        assert_eq!(HOUR.starts(range(i64::MAX - 1, i64::MAX)).count(), 1);
        assert_eq!(HOUR.whole_in(range(H, 3 * H)), Some(range(H, 3 * H)));
        assert_eq!(HOUR.whole_in(range(1, 3 * H - 1)), Some(range(H, 2 * H)));
        assert_eq!(HOUR.whole_in(range(1, 2 * H - 1)), None);
    }
}
