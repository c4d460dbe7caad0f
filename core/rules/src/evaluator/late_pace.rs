//! Decides when late data is worked on. No IO.
//!
//! Some data is late all the time: these are the usual **stragglers**. They are gathered for longer and
//! longer, so that they cost little. Data that is clearly later than usual does not wait for them. No
//! data is ever left out.

use tributary_time::{Millis, Timestamp};

/// The backoff between two rounds of work while data keeps arriving late.
const MIN_PAUSE: Millis = Millis::from_secs(30);
const PAUSE_FACTOR: i64 = 4;
const MAX_PAUSE: Millis = Millis::from_mins(10);
/// The work waits until no late data has arrived for this long, since a queue drains in parts.
const QUIET: Millis = Millis::from_secs(10);
/// The longest time for which the work waits for that.
const MAX_SETTLING: Millis = Millis::MINUTE;
/// The least by which data has to be later than usual in order not to wait.
const UNUSUAL: Millis = Millis::from_secs(20);

pub(super) struct LatePace {
    waiting: Option<Waiting>,
    /// When the last round began that the backoff has allowed.
    round_at: Timestamp,
    pause: Millis,
    /// The longest delay in each of the last two such rounds. The lower one is the usual delay.
    delays: [Millis; 2],
}

#[derive(Clone, Copy)]
struct Waiting {
    first_at: Timestamp,
    last_at: Timestamp,
    delay: Millis,
    /// When the first data arrived that is later than usual.
    unusual_at: Option<Timestamp>,
}

impl Default for LatePace {
    fn default() -> Self {
        LatePace {
            waiting: None,
            round_at: Timestamp::MIN,
            pause: MIN_PAUSE,
            delays: [Millis::MAX; 2],
        }
    }
}

impl LatePace {
    /// Notes that data has arrived with this delay.
    pub(super) fn note(&mut self, now: Timestamp, delay: Millis) {
        let new = Waiting { first_at: now, last_at: now, delay, unusual_at: None };
        let waiting = self.waiting.get_or_insert(new);
        waiting.last_at = now;
        waiting.delay = waiting.delay.max(delay);
        let usual = self.delays[0].min(self.delays[1]);
        if delay > usual.saturating_add(UNUSUAL.max(usual / 4)) {
            waiting.unusual_at.get_or_insert(now);
        }
    }

    /// Returns true if the data that was noted has to be worked on now.
    pub(super) fn take_due(&mut self, now: Timestamp) -> bool {
        let Some(Waiting { first_at, last_at, delay, unusual_at }) = self.waiting else {
            return false;
        };
        // A time in the future is that of a clock that was ahead.
        let has_passed =
            |since, length| !(Millis::ZERO..length).contains(&now.saturating_since(since));
        let has_settled = |since| has_passed(last_at, QUIET) || has_passed(since, MAX_SETTLING);
        if has_passed(self.round_at, self.pause) && has_settled(first_at) {
            let was_calm = first_at.saturating_since(self.round_at) >= self.pause;
            self.pause =
                if was_calm { MIN_PAUSE } else { MAX_PAUSE.min(PAUSE_FACTOR * self.pause) };
            self.round_at = now;
            self.delays = [self.delays[1], delay];
        } else if !unusual_at.is_some_and(has_settled) {
            return false;
        }
        self.waiting = None;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which work is due in an hour, if `delay_s` gives the delay of the data that each
    /// read finds.
    fn rounds(delay_s: impl Fn(i64) -> Option<i64>) -> Vec<i64> {
        let mut pace = LatePace::default();
        let mut due = Vec::new();
        for second in (0..3600).step_by(15) {
            let now = Timestamp::from_secs(second);
            if let Some(delay_s) = delay_s(second) {
                pace.note(now, Millis::from_secs(delay_s));
            }
            due.extend(pace.take_due(now).then_some(second));
        }
        due
    }

    #[test]
    fn single_queues_are_worked_on_as_soon_as_they_have_drained() {
        let queues = [300, 315, 600, 700 + 20];
        assert_eq!(rounds(|second| queues.contains(&second).then_some(120)), [330, 615, 735]);
    }

    #[test]
    fn stragglers_wait_for_ten_minutes_but_a_queue_among_them_does_not() {
        let usual = [60, 135, 255, 735, 1335, 1935, 2535, 3135];
        assert_eq!(rounds(|second| Some(60 + second % 11)), usual);
        let with_queue = rounds(|second| Some(if second == 1500 { 125 } else { 70 }));
        assert_eq!(with_queue, [60, 135, 255, 735, 1335, 1560, 1935, 2535, 3135]);
    }
}
