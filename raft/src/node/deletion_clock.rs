//! The time by which data and backups expire. It follows the cluster time, but advances at most
//! twice as fast as monotonic time, so that a jump of all clocks deletes nothing (decision 0099).
//!
//! The file `CLOCK` keeps it over restarts. The time for which all cores were down is made up for
//! at that same rate, unless an operator confirms it.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tributary_access::stored::Stored;
use tributary_disk::Disk;
use tributary_runtime::DAY_MS;

const CLOCK_FILE: &str = "CLOCK";
const MAX_RATE: i64 = 2;
/// The change of the clock, in milliseconds, after which its file is written again.
const SAVE_EVERY_MS: u64 = 10 * 60_000;
/// A clock that has been more than a day ahead of the cluster time for this long is set back. It
/// would not protect from the next jump otherwise.
const SET_BACK_AFTER: Duration = Duration::from_secs(3600);

#[derive(Default)]
pub(crate) struct DeletionClock {
    reading: Mutex<Option<Reading>>,
    /// The time in the file. It is locked while the file is written.
    saved_ms: tokio::sync::Mutex<Option<i64>>,
}

struct Reading {
    /// The latest time that is trusted.
    trusted_ms: i64,
    /// When `trusted_ms` was last advanced.
    at: Instant,
    /// The least by which the trusted time has been behind the cluster time. That much lag dates
    /// from before this process, as from a time when all cores were down.
    least_lag_ms: Option<i64>,
    far_ahead_since: Option<Instant>,
}

struct ClockRecord {
    deletion_ms: i64,
}

tributary_access::stored_struct!(ClockRecord { deletion_ms });

impl DeletionClock {
    /// Reads the time from the file `CLOCK`. A damaged file counts as missing.
    pub(crate) async fn load(&self, disk: &dyn Disk) -> tributary_disk::Result<()> {
        let stored = disk.read(CLOCK_FILE).await?;
        if let Some(ClockRecord { deletion_ms }) = stored.and_then(|stored| Stored::decode(&stored))
        {
            self.trust(deletion_ms);
            *self.saved_ms.lock().await = Some(deletion_ms);
        }
        Ok(())
    }

    /// Writes the file, if the clock has changed much since the last time.
    pub(crate) async fn save(&self, disk: &dyn Disk) -> tributary_disk::Result<()> {
        let mut saved_ms = self.saved_ms.lock().await;
        let Some(deletion_ms) = self.trusted_ms() else { return Ok(()) };
        if saved_ms.is_none_or(|saved_ms| deletion_ms.abs_diff(saved_ms) >= SAVE_EVERY_MS) {
            disk.replace(CLOCK_FILE, ClockRecord { deletion_ms }.encode()).await?;
            *saved_ms = Some(deletion_ms);
        }
        Ok(())
    }

    /// The latest time that the clock trusts, or `None` until it has got its first time.
    pub(crate) fn trusted_ms(&self) -> Option<i64> {
        self.reading.lock().as_ref().map(|reading| reading.trusted_ms)
    }

    /// Jumps ahead to a time that the file or another core's deletion clock vouches for.
    pub(crate) fn trust(&self, time_ms: i64) {
        match &mut *self.reading.lock() {
            Some(reading) if reading.trusted_ms >= time_ms => {}
            Some(reading) => {
                reading.trusted_ms = time_ms;
                reading.at = Instant::now();
            }
            none => *none = Some(Reading::new(time_ms)),
        }
    }

    /// Jumps, ahead or back, to a time that an operator vouches for.
    pub(crate) fn set(&self, time_ms: i64) {
        *self.reading.lock() = Some(Reading { least_lag_ms: Some(0), ..Reading::new(time_ms) });
    }

    /// Moves towards the cluster time, and returns the time by which data may be deleted.
    pub(crate) fn advance(&self, cluster_ms: i64) -> Option<i64> {
        let mut reading = self.reading.lock();
        let reading = reading.as_mut()?;
        let elapsed_ms = std::mem::replace(&mut reading.at, Instant::now()).elapsed().as_millis();
        let reach_ms = reading.trusted_ms.saturating_add(MAX_RATE * elapsed_ms as i64);
        reading.trusted_ms = cluster_ms.clamp(reading.trusted_ms, reach_ms);

        let lag_ms = cluster_ms.saturating_sub(reading.trusted_ms);
        reading.least_lag_ms = Some(lag_ms.clamp(0, reading.least_lag_ms.unwrap_or(i64::MAX)));
        if lag_ms >= -DAY_MS {
            reading.far_ahead_since = None;
        } else if reading.far_ahead_since.get_or_insert(reading.at).elapsed() >= SET_BACK_AFTER {
            reading.trusted_ms = cluster_ms;
        }
        Some(cluster_ms.min(reading.trusted_ms))
    }

    /// The cluster time, without any forward jump of more than a day that this process has seen.
    pub(crate) fn without_jump(&self, cluster_ms: i64) -> i64 {
        let reading = self.reading.lock();
        let Some(Reading { trusted_ms, at, least_lag_ms: Some(least_lag_ms), .. }) = *reading
        else {
            return cluster_ms;
        };
        let steady_ms = trusted_ms.saturating_add(least_lag_ms + at.elapsed().as_millis() as i64);
        if cluster_ms.saturating_sub(steady_ms) > DAY_MS { steady_ms } else { cluster_ms }
    }
}

impl Reading {
    fn new(trusted_ms: i64) -> Self {
        Reading { trusted_ms, at: Instant::now(), least_lag_ms: None, far_ahead_since: None }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const YEAR_MS: i64 = 365 * DAY_MS;

    #[tokio::test(start_paused = true)]
    async fn a_jump_is_left_out_but_the_time_of_a_stop_is_not() {
        let clock = DeletionClock::default();
        clock.trust(0);
        assert_eq!(clock.advance(7 * DAY_MS), Some(0));
        assert_eq!(clock.without_jump(7 * DAY_MS), 7 * DAY_MS);

        advance(Duration::from_secs(10)).await;
        assert_eq!(clock.without_jump(YEAR_MS), 7 * DAY_MS + 10_000);
        assert_eq!(clock.advance(YEAR_MS), Some(20_000));
        clock.set(YEAR_MS);
        assert_eq!(clock.without_jump(YEAR_MS), YEAR_MS);
    }

    #[tokio::test(start_paused = true)]
    async fn a_clock_that_began_far_ahead_protects_again_after_an_hour() {
        let clock = DeletionClock::default();
        clock.trust(YEAR_MS);
        assert_eq!(clock.advance(0), Some(0));
        advance(SET_BACK_AFTER).await;
        assert_eq!(clock.advance(3_600_000), Some(3_600_000));
        assert_eq!(clock.advance(YEAR_MS), Some(3_600_000));
    }
}
