//! Aligned intervals of event time.

use std::fmt;

/// A window `[start, end)`, identified by its end in milliseconds since the epoch. Its samples have
/// that timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WindowEnd(pub i64);

impl fmt::Display for WindowEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The day in UTC, counted from 1970, of a sample or of the window that ends at this time. Midnight
/// belongs to the day before.
pub fn day_of(time_ms: i64) -> i64 {
    time_ms.saturating_sub(1).div_euclid(86_400_000)
}
