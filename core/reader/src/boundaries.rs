//! Window boundaries: the times at which stored windows end. Old windows are merged into rollups of
//! a minute or an hour, so the boundaries are further apart in the past.

use tributary_model::WindowEnd;
use tributary_store::{RetentionCutoffs, Tier};
use tributary_time::{Millis, Timestamp};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Boundaries {
    /// The width of the windows that the edges have sent.
    pub(crate) window: Millis,
    pub(crate) cutoffs: RetentionCutoffs,
}

impl Boundaries {
    /// The width of the window that ends at this time, or that contains it.
    pub(crate) fn width_at(self, time: Timestamp) -> Millis {
        match self.cutoffs.tier(WindowEnd::at(time)) {
            Some(Tier::Raw) => self.window,
            Some(Tier::Minutes) => Millis::MINUTE,
            Some(Tier::Hours) | None => Millis::HOUR,
        }
    }

    pub(crate) fn at_or_before(self, time: Timestamp) -> Timestamp {
        time.saturating_sub(time.offset_in(self.width_at(time)))
    }

    pub(crate) fn after(self, time: Timestamp) -> Timestamp {
        self.at_or_before(time).saturating_add(self.width_at(time.saturating_add(Millis::ONE)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boundaries_are_as_far_apart_as_the_windows_of_their_time() {
        let minutes = Timestamp::EPOCH + Millis::DAY;
        let raw = minutes + Millis::DAY;
        let cutoffs = RetentionCutoffs { raw, minutes, ..Default::default() };
        let boundaries = Boundaries { window: Millis::from_secs(10), cutoffs };
        let around = |time| [boundaries.at_or_before(time) - time, boundaries.after(time) - time];
        assert_eq!(around(raw + Millis::from_secs(7)), [-7, 3].map(Millis::from_secs));
        assert_eq!(around(raw), [0, 10].map(Millis::from_secs));
        assert_eq!(around(raw - Millis::SECOND), [-59, 1].map(Millis::from_secs));
        assert_eq!(around(minutes), [Millis::ZERO, Millis::MINUTE]);
        assert_eq!(around(minutes - Millis::HOUR), [Millis::ZERO, Millis::HOUR]);
    }
}
