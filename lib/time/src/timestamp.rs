use std::fmt;
use std::ops::{Add, AddAssign, Sub, SubAssign};

use serde::{Deserialize, Serialize};

use crate::Millis;

/// A point in time, in whole milliseconds since the Unix epoch. The default is the epoch.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Timestamp(i64);

impl Timestamp {
    /// The Unix epoch: 1970-01-01 at 00:00 UTC.
    pub const EPOCH: Timestamp = Timestamp(0);
    /// The earliest timestamp, which stands for a range without a start.
    pub const MIN: Timestamp = Timestamp(i64::MIN);
    /// The latest timestamp, which stands for a range without an end.
    pub const MAX: Timestamp = Timestamp(i64::MAX);

    #[inline]
    pub const fn from_ms(ms: i64) -> Self {
        Timestamp(ms)
    }

    #[inline]
    pub const fn from_secs(seconds: i64) -> Self {
        Timestamp(seconds * 1000)
    }

    /// The milliseconds since the epoch.
    #[inline]
    pub const fn as_ms(self) -> i64 {
        self.0
    }

    /// The whole seconds since the epoch, rounded towards zero.
    #[inline]
    pub const fn as_secs(self) -> i64 {
        self.0 / 1000
    }

    /// The seconds since the epoch, as the Prometheus API writes a time.
    #[inline]
    pub const fn as_secs_f64(self) -> f64 {
        self.0 as f64 / 1000.0
    }

    /// Rounds down to a multiple of `unit` since the epoch. With a minute, 12:00:40 becomes 12:00.
    #[inline]
    pub const fn floor(self, unit: Millis) -> Self {
        Timestamp(self.0 - self.offset_in(unit).as_ms())
    }

    /// Rounds up to a multiple of `unit` since the epoch. With a minute, 12:00:40 becomes 12:01,
    /// and 12:00:00 stays as it is.
    #[inline]
    pub const fn ceil(self, unit: Millis) -> Self {
        match self.offset_in(unit).as_ms() {
            0 => self,
            offset_ms => Timestamp(self.0 + (unit.as_ms() - offset_ms)),
        }
    }

    /// The time that has passed since the last multiple of `unit`, which is never negative. With a
    /// minute, it is 40 s at 12:00:40.
    #[inline]
    pub const fn offset_in(self, unit: Millis) -> Millis {
        Millis::from_ms(self.0.rem_euclid(unit.as_ms()))
    }

    /// The distance between two timestamps in either order. It is at most [`Millis::MAX`].
    #[inline]
    pub const fn abs_diff(self, other: Timestamp) -> Millis {
        self.saturating_since(other).abs()
    }

    /// Computes `self - earlier` without overflow. The result is negative if `earlier` is later.
    #[inline]
    pub const fn saturating_since(self, earlier: Timestamp) -> Millis {
        Millis::from_ms(self.0.saturating_sub(earlier.0))
    }

    #[inline]
    pub const fn saturating_add(self, duration: Millis) -> Self {
        Timestamp(self.0.saturating_add(duration.as_ms()))
    }

    #[inline]
    pub const fn saturating_sub(self, duration: Millis) -> Self {
        Timestamp(self.0.saturating_sub(duration.as_ms()))
    }

    #[inline]
    pub fn checked_add(self, duration: Millis) -> Option<Self> {
        self.0.checked_add(duration.as_ms()).map(Timestamp)
    }

    #[inline]
    pub fn checked_sub(self, duration: Millis) -> Option<Self> {
        self.0.checked_sub(duration.as_ms()).map(Timestamp)
    }
}

impl Add<Millis> for Timestamp {
    type Output = Timestamp;

    #[inline]
    fn add(self, duration: Millis) -> Timestamp {
        Timestamp(self.0 + duration.as_ms())
    }
}

impl AddAssign<Millis> for Timestamp {
    #[inline]
    fn add_assign(&mut self, duration: Millis) {
        self.0 += duration.as_ms();
    }
}

impl Sub<Millis> for Timestamp {
    type Output = Timestamp;

    #[inline]
    fn sub(self, duration: Millis) -> Timestamp {
        Timestamp(self.0 - duration.as_ms())
    }
}

impl SubAssign<Millis> for Timestamp {
    #[inline]
    fn sub_assign(&mut self, duration: Millis) {
        self.0 -= duration.as_ms();
    }
}

impl Sub for Timestamp {
    type Output = Millis;

    #[inline]
    fn sub(self, earlier: Timestamp) -> Millis {
        Millis::from_ms(self.0 - earlier.0)
    }
}

/// Prints only the number, as JSON and the messages between nodes have it.
impl fmt::Debug for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounding_goes_the_same_way_before_and_after_the_epoch() {
        for (ms, floor_ms, ceil_ms) in [(1500, 1000, 2000), (-1500, -2000, -1000), (0, 0, 0)] {
            let time = Timestamp::from_ms(ms);
            assert_eq!(time.floor(Millis::SECOND).as_ms(), floor_ms);
            assert_eq!(time.ceil(Millis::SECOND).as_ms(), ceil_ms);
        }
    }

    #[test]
    fn the_length_of_an_unbounded_range_saturates() {
        assert_eq!(Timestamp::MAX.saturating_since(Timestamp::MIN), Millis::MAX);
        assert_eq!(Timestamp::MIN.abs_diff(Timestamp::MAX), Millis::MAX);
        assert_eq!(Timestamp::MIN.saturating_sub(Millis::DAY), Timestamp::MIN);
    }

    #[test]
    fn json_has_the_number_of_milliseconds() {
        assert_eq!(serde_json::to_string(&Timestamp::from_secs(2)).unwrap(), "2000");
    }
}
