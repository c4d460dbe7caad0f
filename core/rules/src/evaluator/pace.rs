//! Decides when a rule group is too slow to evaluate all its timestamps. No IO.

use std::time::Duration;

/// A rule group leaves out timestamps once so many evaluations in a row were slow.
const SLOW_EVALUATIONS: u32 = 3;

#[derive(Default)]
pub(super) struct Pace {
    slow_evaluations: u32,
    is_catching_up: bool,
}

impl Pace {
    /// An evaluation is slow if it takes longer than the interval. Half of that is enough while the
    /// rule group catches up: its alerts would be late for longer than the outage has lasted, and for
    /// ever if storing the results takes the other half.
    pub(super) fn note_evaluation(&mut self, took: Duration, interval: Duration) {
        let limit = if self.is_catching_up { interval / 2 } else { interval };
        self.slow_evaluations = if took > limit { self.slow_evaluations + 1 } else { 0 };
    }

    /// Returns whether to leave out the timestamps that are due.
    pub(super) fn end_run(&mut self, has_caught_up: bool) -> bool {
        let is_too_slow = self.slow_evaluations >= SLOW_EVALUATIONS;
        self.is_catching_up = !has_caught_up && !is_too_slow;
        is_too_slow
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first of ten runs after which timestamps are left out, with an interval of 10 s.
    fn first_skip(seconds: u64, has_caught_up: bool) -> Option<u32> {
        let mut pace = Pace::default();
        (1..=10).find(|_| {
            pace.note_evaluation(Duration::from_secs(seconds), Duration::from_secs(10));
            pace.end_run(has_caught_up)
        })
    }

    #[test]
    fn a_rule_group_that_is_current_may_take_its_whole_interval() {
        assert_eq!([first_skip(10, true), first_skip(11, true)], [None, Some(3)]);
    }

    #[test]
    fn a_rule_group_that_catches_up_may_take_half_of_it() {
        assert_eq!([first_skip(5, false), first_skip(6, false)], [None, Some(4)]);
    }
}
