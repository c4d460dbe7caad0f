//! The times before which deltas are kept only by the minute or by the hour.

use tributary_time::{Millis, Timestamp};

/// Where a series of deltas has a sample only for each minute or hour. Each field is the time up to
/// which that resolution has expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rollups {
    pub raw: Timestamp,
    pub minutes: Timestamp,
    pub hours: Timestamp,
}

impl Rollups {
    /// The end of the last rollup up to a time. `None` if the deltas of that time are not rolled up,
    /// or have expired.
    pub fn end_before(self, time: Timestamp) -> Option<Timestamp> {
        if time > self.raw {
            None
        } else if time > self.minutes {
            Some(time.floor(Millis::MINUTE))
        } else if time > self.hours {
            Some(time.floor(Millis::HOUR))
        } else {
            None
        }
    }
}

impl Default for Rollups {
    /// Nothing is rolled up.
    fn default() -> Self {
        Rollups { raw: Timestamp::MIN, minutes: Timestamp::MIN, hours: Timestamp::MIN }
    }
}
