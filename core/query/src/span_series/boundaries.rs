//! The times at which stored windows end. Old windows are merged into rollups of a minute or an
//! hour, so these times are further apart in the past.

use tributary_model::WindowEnd;
use tributary_store::{RetentionCutoffs, Tier};

use crate::source::TimeMs;

const MINUTE_MS: TimeMs = 60_000;
pub(super) const HOUR_MS: TimeMs = 60 * MINUTE_MS;

#[derive(Clone, Copy, Debug)]
pub(super) struct Boundaries {
    /// The width of the windows that the edges have sent.
    pub(super) window_ms: TimeMs,
    pub(super) cutoffs: RetentionCutoffs,
}

impl Boundaries {
    /// The width of the window that ends at this time, or that contains it.
    pub(super) fn width_at(self, time: TimeMs) -> TimeMs {
        match self.cutoffs.tier(WindowEnd(time)) {
            Some(Tier::Raw) => self.window_ms,
            Some(Tier::Minutes) => MINUTE_MS,
            Some(Tier::Hours) | None => HOUR_MS,
        }
    }

    pub(super) fn at_or_before(self, time: TimeMs) -> TimeMs {
        time.saturating_sub(time.rem_euclid(self.width_at(time)))
    }

    pub(super) fn after(self, time: TimeMs) -> TimeMs {
        self.at_or_before(time).saturating_add(self.width_at(time.saturating_add(1)))
    }
}

#[cfg(test)]
mod tests {
    use tributary_runtime::DAY_MS;

    use super::*;

    #[test]
    fn boundaries_are_as_far_apart_as_the_windows_of_their_time() {
        let cutoffs =
            RetentionCutoffs { raw_ms: 2 * DAY_MS, minutes_ms: DAY_MS, ..Default::default() };
        let boundaries = Boundaries { window_ms: 10_000, cutoffs };
        let around = |time| [boundaries.at_or_before(time) - time, boundaries.after(time) - time];
        assert_eq!(around(2 * DAY_MS + 7_000), [-7_000, 3_000]);
        assert_eq!(around(2 * DAY_MS), [0, 10_000]);
        assert_eq!(around(2 * DAY_MS - 1_000), [-59_000, 1_000]);
        assert_eq!(around(DAY_MS), [0, MINUTE_MS]);
        assert_eq!(around(DAY_MS - HOUR_MS), [0, HOUR_MS]);
    }
}
