//! The settings of the backup.

use std::time::Duration;

const DAY: Duration = Duration::from_secs(24 * 3600);

#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The time between two uploads of the log.
    pub every: Duration,
    /// How far back any point in time can be restored.
    pub point_in_time: Duration,
    /// How far back one backup of each day can be restored.
    pub daily: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Options { every: Duration::from_secs(10), point_in_time: 7 * DAY, daily: 90 * DAY }
    }
}
