//! Time partitions: the intervals by which rows are divided.
//!
//! A partition excludes its start and includes its end, as windows are named by their end: the
//! window that ends at midnight belongs to the day before. Only monthly partitions cross midnight
//! in UTC, so every partition lies in one month, and every other one also in one day.

use tributary_model::{Layout, day_of};
pub(crate) use tributary_proto::DAY_MS;

use super::calendar::{month_start, next_month_start};

/// Maximum number of windows in a partition. Measurements showed the best compression at this
/// length; with a twelfth of it, data takes a fifth more space.
pub(crate) const MAX_WINDOWS: u64 = 2880;

pub(crate) const DAY: TimePartition = TimePartition::Part { length_ms: DAY_MS };
pub(crate) const HOUR: TimePartition = TimePartition::Part { length_ms: 3600 * 1000 };
pub(crate) const OF_SAMPLES: TimePartition = TimePartition::Part { length_ms: 8 * 3600 * 1000 };

/// A day in UTC, as its number since 1970. The index has parts for each day.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Day(pub(crate) i32);

impl Day {
    /// The day of the window that ends at `end_ms`. Times that are too far away give the first or
    /// the last day.
    pub(crate) fn of(end_ms: i64) -> Self {
        Day(day_of(end_ms).clamp(i32::MIN.into(), i32::MAX.into()) as i32)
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
    /// The longest part of a day that holds at most [`MAX_WINDOWS`] windows of the layout.
    pub(crate) fn of(layout: &Layout) -> Self {
        let windows = DAY_MS as u32 / layout.window_ms();
        let parts =
            (windows.div_ceil(MAX_WINDOWS as u32)..).find(|parts| windows.is_multiple_of(*parts));
        let parts = parts.expect("a window divides a day");
        TimePartition::Part { length_ms: DAY_MS / i64::from(parts) }
    }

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
    fn partitions_have_at_most_the_best_number_of_windows() {
        let of = |window_ms| {
            let layout = Layout::new(window_ms, vec![1]).expect("divides a day");
            TimePartition::of(&layout).end(0)
        };
        assert_eq!([10_000, 15_000, 60_000, 600_000].map(of), [8 * H, 12 * H, 24 * H, 24 * H]);
        assert_eq!([12_000, 27_000, 1].map(of), [8 * H, 12 * H, 2880]);
    }
}
