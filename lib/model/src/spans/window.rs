//! Aligned intervals of event time.

use std::fmt;

use tributary_time::{Millis, Timestamp};

/// A window `[start, end)`, identified by its end in milliseconds since the epoch. Its samples have
/// that timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WindowEnd(pub i64);

impl WindowEnd {
    /// The window that ends at this time.
    #[inline]
    pub const fn at(end: Timestamp) -> Self {
        WindowEnd(end.as_ms())
    }

    /// The time at which the window ends.
    #[inline]
    pub const fn timestamp(self) -> Timestamp {
        Timestamp::from_ms(self.0)
    }
}

impl fmt::Display for WindowEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The day in UTC, counted from 1970, of a sample or of the window that ends at this time. Midnight
/// belongs to the day before.
pub fn day_of(time: Timestamp) -> i64 {
    time.saturating_sub(Millis::ONE).as_ms().div_euclid(Millis::DAY.as_ms())
}
