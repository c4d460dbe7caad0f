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
use tributary_time::{Millis, Timestamp};

const CLOCK_FILE: &str = "CLOCK";
const MAX_RATE: i64 = 2;
/// How far the deletion clock must move before its file is written again.
const SAVE_EVERY: Millis = Millis::from_mins(10);
/// How long the deletion clock may be more than a day ahead of the cluster time before it is reset
/// to that time. Otherwise it would not protect the data from the next jump of the clocks.
const SET_BACK_AFTER: Duration = Duration::from_secs(3600);

/// A reading of the deletion clock. Only that clock creates one, so a function that takes it cannot
/// be given the cluster time by mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DeletionTime(Timestamp);

impl DeletionTime {
    pub fn timestamp(self) -> Timestamp {
        self.0
    }

    /// Creates a reading without a deletion clock, for the tests of other crates.
    #[doc(hidden)]
    pub fn for_test(time: Timestamp) -> Self {
        DeletionTime(time)
    }
}

#[derive(Default)]
pub(crate) struct DeletionClock {
    reading: Mutex<Option<Reading>>,
    /// The time that was last saved in the file `CLOCK`. The lock is held while the file is
    /// written.
    saved: tokio::sync::Mutex<Option<Timestamp>>,
}

struct Reading {
    /// The deletion clock's time: the latest time that it trusts to have really been reached.
    trusted: Timestamp,
    /// When `trusted` was last advanced.
    at: Instant,
    /// The smallest lag of `trusted` behind the cluster time that this process has seen. That much
    /// lag is older than the process, for example because all cores were down, and so is no jump of
    /// the clocks.
    least_lag: Option<Millis>,
    far_ahead_since: Option<Instant>,
}

struct ClockRecord {
    deletion_time: Timestamp,
}

tributary_access::stored_struct!(ClockRecord { deletion_time as deletion_ms });

impl DeletionClock {
    /// Reads the time from the file `CLOCK`. A damaged file counts as missing.
    pub(crate) async fn load(&self, disk: &dyn Disk) -> tributary_disk::Result<()> {
        let stored = disk.read(CLOCK_FILE).await?;
        if let Some(ClockRecord { deletion_time }) =
            stored.and_then(|stored| Stored::decode(&stored))
        {
            self.trust(deletion_time);
            *self.saved.lock().await = Some(deletion_time);
        }
        Ok(())
    }

    /// Saves the deletion clock in its file, unless it has moved by less than `SAVE_EVERY` since it
    /// was last saved.
    pub(crate) async fn save(&self, disk: &dyn Disk) -> tributary_disk::Result<()> {
        let mut saved = self.saved.lock().await;
        let Some(deletion_time) = self.trusted() else { return Ok(()) };
        if saved.is_none_or(|saved| deletion_time.abs_diff(saved) >= SAVE_EVERY) {
            disk.replace(CLOCK_FILE, ClockRecord { deletion_time }.encode()).await?;
            *saved = Some(deletion_time);
        }
        Ok(())
    }

    /// The latest time that the deletion clock trusts to have been reached, or `None` until the
    /// clock is initialised.
    pub(crate) fn trusted(&self) -> Option<Timestamp> {
        self.reading.lock().as_ref().map(|reading| reading.trusted)
    }

    /// Moves the deletion clock ahead to `time` at once, but never back. The time must come from a
    /// trusted source, such as the clock's file or another core's deletion clock.
    pub(crate) fn trust(&self, time: Timestamp) {
        match &mut *self.reading.lock() {
            Some(reading) if reading.trusted >= time => {}
            Some(reading) => {
                reading.trusted = time;
                reading.at = Instant::now();
            }
            none => *none = Some(Reading::new(time)),
        }
    }

    /// Sets the deletion clock, ahead or back, to a time that an operator has confirmed.
    pub(crate) fn set(&self, time: Timestamp) {
        *self.reading.lock() =
            Some(Reading { least_lag: Some(Millis::ZERO), ..Reading::new(time) });
    }

    /// Advances the deletion clock towards the cluster time, at most twice as fast as monotonic
    /// time. Returns the time against which retention is applied, or `None` until the clock is
    /// initialised.
    pub(crate) fn advance(&self, cluster_time: Timestamp) -> Option<DeletionTime> {
        let mut reading = self.reading.lock();
        let reading = reading.as_mut()?;
        let elapsed = std::mem::replace(&mut reading.at, Instant::now()).elapsed();
        let reach = reading.trusted.saturating_add(MAX_RATE * Millis::from_duration(elapsed));
        reading.trusted = cluster_time.clamp(reading.trusted, reach);

        let lag = cluster_time.saturating_since(reading.trusted);
        reading.least_lag = Some(lag.clamp(Millis::ZERO, reading.least_lag.unwrap_or(Millis::MAX)));
        if lag >= -Millis::DAY {
            reading.far_ahead_since = None;
        } else if reading.far_ahead_since.get_or_insert(reading.at).elapsed() >= SET_BACK_AFTER {
            reading.trusted = cluster_time;
        }
        Some(DeletionTime(cluster_time.min(reading.trusted)))
    }

    /// The cluster time, without any forward jump of more than a day that this process has seen.
    pub(crate) fn without_jump(&self, cluster_time: Timestamp) -> Timestamp {
        let reading = self.reading.lock();
        let Some(Reading { trusted, at, least_lag: Some(least_lag), .. }) = *reading else {
            return cluster_time;
        };
        let steady = trusted.saturating_add(least_lag + Millis::from_duration(at.elapsed()));
        if cluster_time.saturating_since(steady) > Millis::DAY { steady } else { cluster_time }
    }
}

impl Reading {
    fn new(trusted: Timestamp) -> Self {
        Reading { trusted, at: Instant::now(), least_lag: None, far_ahead_since: None }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const START: Timestamp = Timestamp::EPOCH;
    const WEEK: Millis = Millis::from_days(7);
    const YEAR: Millis = Millis::from_days(365);

    #[tokio::test(start_paused = true)]
    async fn a_jump_is_left_out_but_the_time_of_a_stop_is_not() {
        let clock = DeletionClock::default();
        clock.trust(START);
        assert_eq!(clock.advance(START + WEEK), Some(DeletionTime(START)));
        assert_eq!(clock.without_jump(START + WEEK), START + WEEK);

        advance(Duration::from_secs(10)).await;
        assert_eq!(clock.without_jump(START + YEAR), START + WEEK + Millis::from_secs(10));
        assert_eq!(clock.advance(START + YEAR), Some(DeletionTime(START + Millis::from_secs(20))));
        clock.set(START + YEAR);
        assert_eq!(clock.without_jump(START + YEAR), START + YEAR);
    }

    #[tokio::test(start_paused = true)]
    async fn a_clock_that_began_far_ahead_protects_again_after_an_hour() {
        let clock = DeletionClock::default();
        clock.trust(START + YEAR);
        assert_eq!(clock.advance(START), Some(DeletionTime(START)));
        advance(SET_BACK_AFTER).await;
        assert_eq!(clock.advance(START + Millis::HOUR), Some(DeletionTime(START + Millis::HOUR)));
        assert_eq!(clock.advance(START + YEAR), Some(DeletionTime(START + Millis::HOUR)));
    }
}
