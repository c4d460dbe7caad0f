//! Decides whether a change is a **habit** of its subject: it came at this time on earlier days, as
//! with a nightly job, or it comes often at any time, as after each deployment. No IO.

use std::collections::BTreeSet;

use tributary_time::{Millis, Timestamp};

use super::past::{PAST_STEP, Past};
use crate::change::{Change, ChangeKind};
use crate::timeline::every;
use crate::totals::{Compared, LEAST_FACTOR, LEAST_SCORE};

/// The number of earlier days on which a change has to have occurred to count as a habit, which is
/// not reported. With fewer, one incident would hide the next.
const DAYS_OF_A_HABIT: usize = 3;
/// How much the time of day of an earlier change may differ from today's for both to count as the
/// same scheduled job.
const SAME_TIME: Millis = Millis::HOUR;
/// The length of the baseline period against which a change on an earlier day is measured. It ends
/// where that change begins.
const BEFORE: Millis = Millis::from_mins(30);
/// The number of failures or spans that a change on an earlier day needs to be told apart from
/// chance.
const LEAST_EVENTS: f64 = 5.0;
/// The duration below which a change counts as brief. For a brief change, earlier occurrences count
/// toward a habit even if they were reported as incidents. Otherwise the cold starts of a service
/// would stay incidents for ever, only because the first ones were.
const BRIEF: Millis = Millis::from_mins(5);
/// The time before a fall in traffic that is searched for equally low traffic. If there was some,
/// the fall is only the end of a burst.
const BURST: Millis = Millis::from_hours(3);

/// Whether a change is a habit, and so no incident: the `past` of the same service or calls shows
/// it at this time of day or frequently, or it is only the end of a burst of traffic.
/// `had_incident` tells whether they were part of an incident between two times.
pub(super) fn is_habit(
    change: &Change,
    past: &Past,
    had_incident: impl Fn(Timestamp, Timestamp) -> bool,
) -> bool {
    let since = change.since;
    let duration = change.last_seen - since;
    // An earlier change began somewhere within a step. Only a fall of traffic has to fill its
    // steps.
    let steps =
        (duration + PAST_STEP - Millis::ONE) / PAST_STEP + i64::from(!change.is_of_traffic());
    let length = steps * PAST_STEP;
    let least_size = size(change.kind, change.totals) / 2.0;
    let began_at = |start: &Timestamp| {
        let now = past.totals(*start, *start + length);
        let usual = past.totals(*start - BEFORE, *start);
        // A callee's own change may still be too small to have a size. A calm past is no match.
        let earlier_size = size(change.kind, Compared { now, usual });
        earlier_size > 0.0 && earlier_size >= least_size
    };
    let starts = |first: Timestamp, last: Timestamp| every(PAST_STEP, first..last + Millis::ONE);
    let came_on = |days_ago: &i64| {
        let then = since - *days_ago * Millis::DAY;
        starts(then - SAME_TIME, then + SAME_TIME).any(|start| began_at(&start))
    };
    let has_data = |days_ago: &i64| {
        let then = since - *days_ago * Millis::DAY;
        past.totals(then - SAME_TIME, then + SAME_TIME).requests > 0.0
    };
    let known_days = (1..=7).filter(has_data).count();
    let was_no_incident = |days_ago: &i64| {
        let then = since - *days_ago * Millis::DAY;
        !had_incident(then - SAME_TIME, then + SAME_TIME)
    };
    // Traffic has more habits than failures and latency have.
    let one_day_suffices =
        change.kind == ChangeKind::Traffic || (change.is_of_traffic() && known_days <= 1);
    let days: Vec<_> = (1..=7).chain([14]).filter(came_on).collect();
    let is_scheduled = days.len() >= known_days.clamp(2, DAYS_OF_A_HABIT)
        || days.ends_with(&[7, 14])
        || (one_day_suffices && days.iter().any(was_no_incident));

    let earlier = starts(since - 7 * Millis::DAY, since - length).filter(began_at);
    let earlier =
        earlier.filter(|start| duration < BRIEF || !had_incident(*start, *start + length));
    is_scheduled || is_frequent(earlier, length) || ends_a_burst(change, past)
}

/// The size of a change, in a measure that is comparable between times with different traffic. It
/// is 0 if there are too few events to tell.
fn size(kind: ChangeKind, totals @ Compared { now, usual }: Compared) -> f64 {
    match kind {
        _ if usual.seen < LEAST_EVENTS => 0.0,
        // At night, the usual failures among few requests vary as much as in an incident by day.
        ChangeKind::Failures
            if now.seen_failures >= LEAST_EVENTS
                && totals.failures_exceed(1.0) >= LEAST_SCORE / 2.0 =>
        {
            totals.added_failures() / now.per_second()
        }
        ChangeKind::Slow if now.seen >= LEAST_EVENTS => totals.added_ms() / now.per_second(),
        ChangeKind::Failures | ChangeKind::Slow => 0.0,
        _ if -totals.added_requests() < 2.0 * LEAST_EVENTS => 0.0,
        _ => -(now.per_second() / usual.per_second() + 0.01).ln(),
    }
}

/// Whether earlier changes, which began at `starts`, occurred on enough different days and at as
/// many different times of day to be a habit at any time. So a nightly job does not make a change
/// in the afternoon a habit.
fn is_frequent(starts: impl Iterator<Item = Timestamp>, length: Millis) -> bool {
    let mut days = BTreeSet::new();
    let mut times = Vec::new();
    let mut previous = Timestamp::MIN;
    for start in starts {
        // A change shows at several starts that follow each other.
        if start > previous.saturating_add(length + BEFORE) {
            days.insert(start.floor(Millis::DAY));
            let distance = |other: &Timestamp| {
                let later = (start - *other) % Millis::DAY;
                later.min(Millis::DAY - later)
            };
            if times.iter().all(|other| distance(other) > SAME_TIME) {
                times.push(start);
            }
        }
        previous = start;
    }
    days.len() >= DAYS_OF_A_HABIT && times.len() >= DAYS_OF_A_HABIT
}

fn ends_a_burst(change: &Change, past: &Past) -> bool {
    let was_as_low = |start: Timestamp| {
        let before = past.totals(start - PAST_STEP, start);
        let then = past.totals(start, start + BEFORE);
        before.requests > 0.0 && then.per_second() < LEAST_FACTOR * change.totals.now.per_second()
    };
    let starts = change.since - BURST..change.since - BEFORE;
    change.kind == ChangeKind::Traffic && every(PAST_STEP, starts).any(was_as_low)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::totals::Totals;

    const DAYS: i64 = 8;
    const STEPS_PER_DAY: i64 = Millis::DAY.as_ms() / PAST_STEP.as_ms();

    fn step(failures: f64) -> Totals {
        let totals =
            Totals::uniform(1000.0 - failures, 5.0, false) + Totals::uniform(failures, 5.0, true);
        totals.lasting(PAST_STEP)
    }

    /// Whether so many failures at midnight are a habit, after others at each earlier midnight.
    fn are_habit(failures: f64, earlier: f64) -> bool {
        let now = Timestamp::EPOCH + Millis::from_days(DAYS);
        let steps = 0..DAYS * STEPS_PER_DAY;
        let steps = steps.map(|at| step(if at % STEPS_PER_DAY == 0 { earlier } else { 0.0 }));
        let totals = Compared { now: step(failures), usual: step(0.0) };
        let change = Change::new(ChangeKind::Failures, now, now + PAST_STEP, totals);
        is_habit(&change, &Past::from_steps(Timestamp::EPOCH, steps), |_, _| false)
    }

    #[test]
    fn failures_are_a_habit_only_if_earlier_days_had_about_as_many() {
        assert!(are_habit(100.0, 200.0));
        assert!(!are_habit(500.0, 100.0));
    }

    #[test]
    fn failures_that_are_too_few_to_be_measured_are_no_habit_of_a_calm_past() {
        assert!(!are_habit(2.0, 0.0));
        assert!(are_habit(2.0, 200.0));
    }
}
