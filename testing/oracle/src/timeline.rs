//! Where the boundaries of windows are, and up to when their data is complete.

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 3_600_000;
/// The most by which the time of a query is moved back to the completeness time.
pub const MAX_HOLD_MS: i64 = 60_000;

/// The times that all counters of a tenant share: up to when their data is complete, rolled up and
/// expired.
#[derive(Clone, Copy, Debug)]
pub struct Timeline {
    pub complete_to_ms: i64,
    /// How long a series has samples after a window with spans.
    pub idle_ms: i64,
    /// Windows that end at or before this time are rolled up by the minute.
    pub minutes_until_ms: i64,
    /// Windows that end at or before this time are rolled up by the hour.
    pub hours_until_ms: i64,
    /// Windows that end at or before this time have expired.
    pub expired_until_ms: i64,
}

/// The windows that a range covers: those that end after `first_ms`, and not after `last_ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Boundaries {
    pub(crate) first_ms: i64,
    pub(crate) last_ms: i64,
    /// Whether the range is shorter than the one window that it covers.
    pub(crate) is_short: bool,
}

impl Timeline {
    /// A timeline without rollups, with the default idle time of an hour.
    pub fn complete_to(complete_to_ms: i64) -> Self {
        Timeline {
            complete_to_ms,
            idle_ms: HOUR_MS,
            minutes_until_ms: i64::MIN,
            hours_until_ms: i64::MIN,
            expired_until_ms: i64::MIN,
        }
    }

    /// The width of the stored window that contains a time, if edges sent windows that are
    /// `sent_ms` wide. Rollups make it a minute or an hour.
    pub(crate) fn width_ms(&self, sent_ms: i64, time_ms: i64) -> i64 {
        if time_ms <= self.hours_until_ms {
            HOUR_MS
        } else if time_ms <= self.minutes_until_ms {
            MINUTE_MS
        } else {
            sent_ms
        }
    }

    /// The end of the stored window that contains a window which an edge has sent.
    pub(crate) fn stored_end_ms(&self, sent_ms: i64, end_ms: i64) -> i64 {
        let width_ms = self.width_ms(sent_ms, end_ms);
        end_ms + (-end_ms).rem_euclid(width_ms)
    }

    /// The boundaries of the range that ends at `time_ms`. Panics if the answer depends on data
    /// that is not complete.
    pub(crate) fn boundaries(&self, sent_ms: i64, time_ms: i64, range_ms: i64) -> Boundaries {
        assert!(time_ms <= self.complete_to_ms + MAX_HOLD_MS, "{time_ms} is not complete");
        let end_ms = time_ms.min(self.complete_to_ms);
        let moved_back = |ms: i64| ms - ms.rem_euclid(self.width_ms(sent_ms, ms));
        let last_ms = moved_back(end_ms);
        let width_ms = self.width_ms(sent_ms, last_ms);
        let is_short = range_ms < width_ms;
        let first_ms = if is_short { last_ms - width_ms } else { moved_back(end_ms - range_ms) };
        Boundaries { first_ms, last_ms, is_short }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(timeline: Timeline, time_s: i64, range_s: i64) -> (i64, i64, bool) {
        let found = timeline.boundaries(10_000, time_s * 1000, range_s * 1000);
        (found.first_ms / 1000, found.last_ms / 1000, found.is_short)
    }

    #[test]
    fn both_ends_move_back_to_a_boundary() {
        let timeline = Timeline::complete_to(200_000);
        assert_eq!(seconds(timeline, 107, 75), (30, 100, false));
        assert_eq!(seconds(timeline, 102, 75), (20, 100, false));
        assert_eq!(seconds(timeline, 107, 9), (90, 100, true));
        assert_eq!(seconds(timeline, 245, 75), (120, 200, false), "held back");
    }

    #[test]
    fn rollups_have_their_own_boundaries() {
        let timeline = Timeline {
            hours_until_ms: 7_200_000,
            minutes_until_ms: 14_400_000,
            ..Timeline::complete_to(20_000_000)
        };
        assert_eq!(seconds(timeline, 7_000, 300), (0, 3_600, true));
        assert_eq!(seconds(timeline, 7_330, 300), (3_600, 7_320, false));
        assert_eq!(seconds(timeline, 14_405, 30), (14_340, 14_400, true));
        assert_eq!(seconds(timeline, 14_415, 30), (14_340, 14_410, false));
    }
}
