//! The evaluation times of a query: `start`, `start + step`, … up to `end`.

use tributary_time::{Millis, Timestamp};

use crate::error::Error;

/// The greatest distance of an evaluation time from the epoch. Beyond it, subtracting ranges could
/// overflow.
pub const MAX_DISTANCE: Millis = Millis::from_ms(i64::MAX / 1_000);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Steps {
    pub start: Timestamp,
    pub end: Timestamp,
    /// The interval between two evaluation times.
    pub step: Millis,
}

impl Steps {
    /// The one evaluation time of an instant query.
    pub fn instant(time: Timestamp) -> Self {
        Steps { start: time, end: time, step: Millis::ONE }
    }

    #[cfg(test)]
    pub(crate) fn from_ms(start_ms: i64, end_ms: i64, step_ms: i64) -> Self {
        Steps {
            start: Timestamp::from_ms(start_ms),
            end: Timestamp::from_ms(end_ms),
            step: Millis::from_ms(step_ms),
        }
    }

    /// Rejects invalid times, and ranges of more than `max_points` steps.
    pub fn check(&self, max_points: usize) -> Result<(), Error> {
        if self.step <= Millis::ZERO {
            return Err(Error::Times(
                "zero or negative query resolution step widths are not accepted. Try a positive \
                 integer",
            ));
        }
        if self.end < self.start {
            return Err(Error::Times("end timestamp must not be before start time"));
        }
        if self.start < Timestamp::EPOCH - MAX_DISTANCE
            || self.end > Timestamp::EPOCH + MAX_DISTANCE
        {
            return Err(Error::Times("time out of range"));
        }
        // Prometheus compares the number of intervals with the limit, so one point more than the
        // limit is accepted.
        if (self.end - self.start) / self.step > max_points as i64 {
            return Err(Error::TooManyPoints { limit: max_points });
        }
        Ok(())
    }

    pub fn count(&self) -> usize {
        ((self.end - self.start) / self.step) as usize + 1
    }

    pub fn last(&self) -> Timestamp {
        self.at(self.count() - 1)
    }

    pub fn at(&self, index: usize) -> Timestamp {
        self.start + index as i64 * self.step
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = Timestamp> + Clone + use<> {
        let steps = *self;
        (0..steps.count()).map(move |i| steps.at(i))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(start_ms: i64, end_ms: i64, step_ms: i64) -> Result<(), Error> {
        Steps::from_ms(start_ms, end_ms, step_ms).check(11_000)
    }

    #[test]
    fn steps_end_at_or_before_the_end() {
        let steps = Steps::from_ms(1_000, 3_500, 1_000);
        assert_eq!(steps.iter().collect::<Vec<_>>(), [1, 2, 3].map(Timestamp::from_secs));
        assert_eq!(steps.last(), Timestamp::from_secs(3));
    }

    #[test]
    fn eleven_thousand_intervals_pass_and_one_more_does_not() {
        assert!(check(0, 11_000_000, 1_000).is_ok());
        assert!(matches!(check(0, 11_001_000, 1_000), Err(Error::TooManyPoints { .. })));
    }

    #[test]
    fn invalid_times_are_rejected() {
        assert!(check(0, 10, 0).is_err() && check(0, 10, -5).is_err());
        assert!(check(10, 0, 1).is_err());
        assert!(check(i64::MIN, i64::MAX, 1).is_err());
    }
}
