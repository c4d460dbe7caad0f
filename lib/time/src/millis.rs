use std::fmt;
use std::iter::Sum;
use std::ops::{Add, AddAssign, Div, Mul, Neg, Rem, Sub, SubAssign};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A duration in whole milliseconds, such as the step of a query or the difference of two
/// [`Timestamp`](crate::Timestamp)s. Unlike a [`Duration`], it can be negative.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Millis(i64);

impl Millis {
    pub const ZERO: Millis = Millis(0);
    /// One millisecond, the smallest difference between two timestamps.
    pub const ONE: Millis = Millis(1);
    pub const SECOND: Millis = Millis(1000);
    pub const MINUTE: Millis = Millis::from_secs(60);
    pub const HOUR: Millis = Millis::from_mins(60);
    pub const DAY: Millis = Millis::from_hours(24);
    pub const MAX: Millis = Millis(i64::MAX);

    #[inline]
    pub const fn from_ms(ms: i64) -> Self {
        Millis(ms)
    }

    #[inline]
    pub const fn from_secs(seconds: i64) -> Self {
        Millis(seconds * Millis::SECOND.0)
    }

    #[inline]
    pub const fn from_mins(minutes: i64) -> Self {
        Millis(minutes * Millis::MINUTE.0)
    }

    #[inline]
    pub const fn from_hours(hours: i64) -> Self {
        Millis(hours * Millis::HOUR.0)
    }

    #[inline]
    pub const fn from_days(days: i64) -> Self {
        Millis(days * Millis::DAY.0)
    }

    /// Rounds a duration down to milliseconds. One that does not fit becomes [`Millis::MAX`].
    #[inline]
    pub const fn from_duration(duration: Duration) -> Self {
        let ms = duration.as_millis();
        if ms > i64::MAX as u128 { Millis::MAX } else { Millis(ms as i64) }
    }

    #[inline]
    pub const fn as_ms(self) -> i64 {
        self.0
    }

    /// The whole seconds, rounded towards zero.
    #[inline]
    pub const fn as_secs(self) -> i64 {
        self.0 / Millis::SECOND.0
    }

    #[inline]
    pub const fn as_secs_f64(self) -> f64 {
        self.0 as f64 / 1000.0
    }

    /// Converts to a [`Duration`], for example for a timer. A negative duration becomes zero.
    #[inline]
    pub const fn to_duration(self) -> Duration {
        if self.0 < 0 { Duration::ZERO } else { Duration::from_millis(self.0 as u64) }
    }

    /// The length without its sign. It is at most [`Millis::MAX`].
    #[inline]
    pub const fn abs(self) -> Self {
        Millis(self.0.saturating_abs())
    }

    #[inline]
    pub const fn saturating_add(self, other: Millis) -> Self {
        Millis(self.0.saturating_add(other.0))
    }

    #[inline]
    pub const fn saturating_sub(self, other: Millis) -> Self {
        Millis(self.0.saturating_sub(other.0))
    }

    #[inline]
    pub const fn saturating_mul(self, factor: i64) -> Self {
        Millis(self.0.saturating_mul(factor))
    }
}

impl Add for Millis {
    type Output = Millis;

    #[inline]
    fn add(self, other: Millis) -> Millis {
        Millis(self.0 + other.0)
    }
}

impl AddAssign for Millis {
    #[inline]
    fn add_assign(&mut self, other: Millis) {
        self.0 += other.0;
    }
}

impl Sub for Millis {
    type Output = Millis;

    #[inline]
    fn sub(self, other: Millis) -> Millis {
        Millis(self.0 - other.0)
    }
}

impl SubAssign for Millis {
    #[inline]
    fn sub_assign(&mut self, other: Millis) {
        self.0 -= other.0;
    }
}

impl Neg for Millis {
    type Output = Millis;

    #[inline]
    fn neg(self) -> Millis {
        Millis(-self.0)
    }
}

impl Mul<i64> for Millis {
    type Output = Millis;

    #[inline]
    fn mul(self, factor: i64) -> Millis {
        Millis(self.0 * factor)
    }
}

impl Mul<Millis> for i64 {
    type Output = Millis;

    #[inline]
    fn mul(self, duration: Millis) -> Millis {
        Millis(self * duration.0)
    }
}

impl Div<i64> for Millis {
    type Output = Millis;

    #[inline]
    fn div(self, divisor: i64) -> Millis {
        Millis(self.0 / divisor)
    }
}

/// Counts how many whole times one duration fits into another, rounded towards zero.
impl Div for Millis {
    type Output = i64;

    #[inline]
    fn div(self, unit: Millis) -> i64 {
        self.0 / unit.0
    }
}

impl Rem for Millis {
    type Output = Millis;

    #[inline]
    fn rem(self, unit: Millis) -> Millis {
        Millis(self.0 % unit.0)
    }
}

impl Sum for Millis {
    fn sum<I: Iterator<Item = Millis>>(durations: I) -> Millis {
        Millis(durations.map(Millis::as_ms).sum())
    }
}

/// Prints only the number, as JSON and the messages between nodes have it.
impl fmt::Debug for Millis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conversions_of_a_duration_round_down_and_saturate() {
        assert_eq!(Millis::from_duration(Duration::from_micros(1999)), Millis::ONE);
        assert_eq!(Millis::from_duration(Duration::MAX), Millis::MAX);
        assert_eq!(Millis::DAY.to_duration(), Duration::from_secs(86_400));
        assert_eq!((-Millis::SECOND).to_duration(), Duration::ZERO);
    }

    #[test]
    fn json_has_the_number_of_milliseconds() {
        assert_eq!(serde_json::to_string(&Millis::MINUTE).unwrap(), "60000");
    }
}
