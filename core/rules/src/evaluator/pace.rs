//! Decides when a rule group is too slow to evaluate all its timestamps. No IO.

use std::time::Duration;

use tokio::time::Instant;

/// The number of consecutive slow evaluations after which a rule group skips timestamps.
const SLOW_EVALUATIONS: u32 = 3;
/// How long a rule group may catch up before it has to evaluate each timestamp within half of its
/// interval. Just after an outage, all queries are slow.
const GRACE_PERIOD: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Pace {
    slow_evaluations: u32,
    catching_up_since: Option<Instant>,
}

impl Pace {
    /// Counts consecutive slow evaluations. An evaluation is slow if it takes longer than the
    /// interval, or longer than half of it once the rule group has been catching up for
    /// `GRACE_PERIOD`. At such a pace, catching up would take longer than the outage has lasted,
    /// and for ever if storing the results takes the other half.
    pub(super) fn note_evaluation(&mut self, now: Instant, took: Duration, interval: Duration) {
        let is_overdue = self.catching_up_since.is_some_and(|since| now - since >= GRACE_PERIOD);
        let limit = if is_overdue { interval / 2 } else { interval };
        self.slow_evaluations = if took > limit { self.slow_evaluations + 1 } else { 0 };
    }

    /// Records that a batch of evaluations (a pass) has ended. Returns whether the rule group is
    /// too slow, and has to skip the timestamps that are due.
    pub(super) fn end_pass(&mut self, now: Instant, has_caught_up: bool) -> bool {
        let is_too_slow = self.slow_evaluations >= SLOW_EVALUATIONS;
        let is_catching_up = !has_caught_up && !is_too_slow;
        self.catching_up_since = is_catching_up.then(|| self.catching_up_since.unwrap_or(now));
        is_too_slow
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first of 20 passes after which timestamps are skipped, with an interval of 10 s.
    fn first_skip(seconds: u64, has_caught_up: bool) -> Option<u32> {
        let mut pace = Pace::default();
        let began = Instant::now();
        let took = Duration::from_secs(seconds);
        (1..=20).find(|pass| {
            let now = began + *pass * took;
            pace.note_evaluation(now, took, Duration::from_secs(10));
            pace.end_pass(now, has_caught_up)
        })
    }

    #[test]
    fn a_rule_group_that_is_current_may_take_its_whole_interval() {
        assert_eq!([first_skip(10, true), first_skip(11, true)], [None, Some(3)]);
    }

    #[test]
    fn a_rule_group_that_has_caught_up_for_a_minute_may_take_half_of_it() {
        assert_eq!([first_skip(5, false), first_skip(6, false)], [None, Some(13)]);
    }
}
