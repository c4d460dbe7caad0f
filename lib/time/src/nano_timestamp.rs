use std::fmt;

use crate::Timestamp;

const NS_PER_MS: u64 = 1_000_000;

/// A point in time in nanoseconds since the Unix epoch, as OTLP counts it.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NanoTimestamp(u64);

impl NanoTimestamp {
    #[inline]
    pub const fn from_ns(ns: u64) -> Self {
        NanoTimestamp(ns)
    }

    /// The nanoseconds since the epoch.
    #[inline]
    pub const fn as_ns(self) -> u64 {
        self.0
    }

    /// Rounds down to milliseconds.
    #[inline]
    pub const fn to_timestamp(self) -> Timestamp {
        Timestamp::from_ms((self.0 / NS_PER_MS) as i64)
    }
}

/// A time before 1970 becomes the epoch, and one after the year 2554 the latest that fits.
impl From<Timestamp> for NanoTimestamp {
    #[inline]
    fn from(time: Timestamp) -> Self {
        NanoTimestamp(time.as_ms().max(0).unsigned_abs().saturating_mul(NS_PER_MS))
    }
}

/// Prints only the number, as OTLP has it.
impl fmt::Debug for NanoTimestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conversions_round_down_and_saturate() {
        assert_eq!(NanoTimestamp::from_ns(1_999_999).to_timestamp(), Timestamp::from_ms(1));
        assert_eq!(NanoTimestamp::from(Timestamp::from_ms(-1)).as_ns(), 0);
        assert_eq!(NanoTimestamp::from(Timestamp::MAX).as_ns(), u64::MAX);
    }
}
