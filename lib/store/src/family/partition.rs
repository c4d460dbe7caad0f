//! Time partitions: the intervals by which runs and their slices are divided.
//!
//! A partition excludes its start and includes its end, as windows are named by their end: the
//! window that ends at midnight belongs to the day before. Only monthly partitions cross midnight
//! in UTC, so every partition lies in one month, and every other one also in one day.

use tributary_model::day_of;
use tributary_time::{Millis, Timestamp};

use super::calendar::{day_start, month_start, next_month_start, saturating_floor};
use crate::delete::TimeRange;

pub(crate) const DAY: TimePartition = TimePartition::Part { length: Millis::DAY };
pub(crate) const HOUR: TimePartition = TimePartition::Part { length: Millis::HOUR };
pub(crate) const EIGHT_HOURS: TimePartition = TimePartition::Part { length: Millis::from_hours(8) };

/// A day in UTC, as its number since 1970. The index has parts for each day.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Day(pub(crate) i32);

impl Day {
    /// The day of the window that ends at `end`. Times that are too far away give the first or
    /// the last day.
    pub(crate) fn containing(end: Timestamp) -> Self {
        Day(day_of(end).clamp(i32::MIN.into(), i32::MAX.into()) as i32)
    }

    pub(crate) fn start(self) -> Timestamp {
        day_start(self.0.into())
    }

    pub(crate) fn range(self) -> TimeRange {
        TimeRange { from: self.start(), to: self.start() + Millis::DAY }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimePartition {
    /// A fixed part of a day.
    Part { length: Millis },
    /// A calendar month.
    Month,
}

impl TimePartition {
    /// The start of the partition that contains `time`.
    pub(crate) fn start(self, time: Timestamp) -> Timestamp {
        // Saturate, as ranges may begin at `Timestamp::MIN`.
        let before = time.saturating_sub(Millis::ONE);
        match self {
            TimePartition::Part { length } => saturating_floor(before, length),
            TimePartition::Month => month_start(before),
        }
    }

    /// The end of the partition that starts at `start`.
    pub(crate) fn end(self, start: Timestamp) -> Timestamp {
        match self {
            TimePartition::Part { length } => start.saturating_add(length),
            TimePartition::Month => next_month_start(start),
        }
    }

    /// The starts of the partitions that overlap a range.
    pub(crate) fn starts(self, range: TimeRange) -> impl Iterator<Item = Timestamp> {
        let after =
            move |time: Timestamp| (time < range.to).then(|| self.start(time + Millis::ONE));
        std::iter::successors(after(range.from), move |start| after(self.end(*start)))
    }

    /// Divides items whose times ascend by partition. Each part comes with its partition's start.
    pub(crate) fn divide<T>(
        self,
        mut items: &[T],
        time: impl Fn(&T) -> Timestamp,
    ) -> impl Iterator<Item = (Timestamp, &[T])> {
        std::iter::from_fn(move || {
            let start = self.start(time(items.first()?));
            let len = items.partition_point(|item| self.start(time(item)) == start);
            Some((start, items.split_off(..len)?))
        })
    }

    /// The part of a range that consists of whole partitions, if there is one.
    pub(crate) fn whole_in(self, range: TimeRange) -> Option<TimeRange> {
        let shortest = match self {
            TimePartition::Part { length } => length,
            TimePartition::Month => Millis::from_days(28),
        };
        if range.to.saturating_since(range.from) < shortest {
            return None;
        }
        let from = self.end(self.start(range.from));
        let whole = TimeRange { from, to: self.start(range.to.saturating_add(Millis::ONE)) };
        (!whole.is_empty()).then_some(whole)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hour(hours: i64) -> Timestamp {
        Timestamp::EPOCH + Millis::from_hours(hours)
    }

    #[test]
    fn partitions_exclude_their_start_and_saturate() {
        let length = Millis::from_hours(8);
        let partition = TimePartition::Part { length };
        assert_eq!(partition.start(hour(8)), hour(0));
        assert_eq!(partition.start(hour(8) + Millis::ONE), hour(8));
        assert_eq!(partition.start(hour(0)), hour(-8));
        assert_eq!(partition.start(Timestamp::MIN), Timestamp::MIN);
        assert!(partition.start(Timestamp::MAX) > Timestamp::MAX - length);
        assert_eq!(partition.end(Timestamp::MAX - Millis::ONE), Timestamp::MAX);
    }

    #[test]
    fn midnight_between_months_belongs_to_the_earlier_one() {
        let february = day_start(31);
        let march = day_start(59);
        assert_eq!(TimePartition::Month.start(february), Timestamp::EPOCH);
        assert_eq!(TimePartition::Month.start(february + Millis::ONE), february);
        assert_eq!(TimePartition::Month.end(february), march);
        assert_eq!(TimePartition::Month.start(march), february);
    }

    #[test]
    fn a_range_overlaps_and_contains_partitions() {
        let range = |from, to| TimeRange { from, to };
        let starts = |from, to| HOUR.starts(range(from, to)).collect::<Vec<_>>();
        assert_eq!(starts(hour(1), hour(3)), [1, 2].map(hour));
        assert_eq!(starts(hour(1) - Millis::ONE, hour(2) + Millis::ONE), [0, 1, 2].map(hour));
        assert_eq!(starts(hour(1), hour(1)), []);
        assert_eq!(starts(Timestamp::MAX - Millis::ONE, Timestamp::MAX).len(), 1);
        let whole_in = |from, to| HOUR.whole_in(range(from, to));
        assert_eq!(whole_in(hour(1), hour(3)), Some(range(hour(1), hour(3))));
        assert_eq!(
            whole_in(hour(0) + Millis::ONE, hour(3) - Millis::ONE),
            Some(range(hour(1), hour(2)))
        );
        assert_eq!(whole_in(hour(0) + Millis::ONE, hour(2) - Millis::ONE), None);
    }
}
