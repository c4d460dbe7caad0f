//! The settings of the backup.

use std::time::Duration;

const DAY: Duration = Duration::from_secs(24 * 3600);

#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The time between two uploads of the log.
    pub every: Duration,
    /// Any moment of this last period can be restored.
    pub point_in_time: Duration,
    /// One moment of each day of this last period can be restored.
    pub daily: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Options { every: Duration::from_secs(10), point_in_time: 7 * DAY, daily: 90 * DAY }
    }
}
