//! Decides whether a change is a **habit** of its subject: it came at this time on earlier days, as
//! with a nightly job, or it comes often at any time, as after each deployment. No IO.

use std::collections::BTreeSet;

use tributary_runtime::DAY_MS;

use super::past::{PAST_STEP_MS, Past};
use crate::change::{Change, ChangeKind};
use crate::timeline::HOUR_MS;
use crate::totals::{Compared, LEAST_FACTOR, LEAST_SCORE};

/// The number of earlier days that make a habit. With fewer, an incident would hide the next one.
const DAYS_OF_A_HABIT: usize = 3;
/// How much earlier or later than today a job may have begun.
const SAME_TIME_MS: i64 = HOUR_MS;
/// The length of the time before an earlier change against which that change is measured.
const BEFORE_MS: i64 = HOUR_MS / 2;
/// The failures or requests that an earlier change needs, so that it was no chance.
const LEAST_EVENTS: f64 = 5.0;
/// While a change is shorter than this, earlier incidents count as a habit too. Otherwise the cold
/// starts of a service would stay incidents for ever, only because the first ones were.
const BRIEF_MS: i64 = 5 * 60_000;
/// The time before a fall in traffic that is searched for equally low traffic. If there was some,
/// the fall is only the end of a burst.
const BURST_MS: i64 = 3 * HOUR_MS;

/// Whether a change is a habit of its subject, judged by the subject's past. `had_incident` tells
/// whether the subject was part of an incident between two times.
pub(super) fn is_habit(
    change: &Change,
    past: &Past,
    had_incident: impl Fn(i64, i64) -> bool,
) -> bool {
    let since_ms = change.since_ms;
    let duration_ms = change.last_ms - since_ms;
    // An earlier change began somewhere within a step. Only a fall of traffic has to fill its steps.
    let steps =
        (duration_ms + PAST_STEP_MS - 1) / PAST_STEP_MS + i64::from(!change.is_of_traffic());
    let length_ms = steps * PAST_STEP_MS;
    let least_size = size(change.kind, change.totals) / 2.0;
    let began_at = |start_ms: &i64| {
        let now = past.totals(*start_ms, start_ms + length_ms);
        let usual = past.totals(start_ms - BEFORE_MS, *start_ms);
        // A callee's own change may still be too small to have a size. A calm past is no match.
        let earlier_size = size(change.kind, Compared { now, usual });
        earlier_size > 0.0 && earlier_size >= least_size
    };
    let starts = |from_ms: i64, to_ms: i64| (from_ms..=to_ms).step_by(PAST_STEP_MS as usize);
    let came_on = |days_ago: &i64| {
        let then_ms = since_ms - days_ago * DAY_MS;
        starts(then_ms - SAME_TIME_MS, then_ms + SAME_TIME_MS).any(|start_ms| began_at(&start_ms))
    };
    let has_data = |days_ago: &i64| {
        let then_ms = since_ms - days_ago * DAY_MS;
        past.totals(then_ms - SAME_TIME_MS, then_ms + SAME_TIME_MS).requests > 0.0
    };
    let known_days = (1..=7).filter(has_data).count();
    let was_no_incident = |days_ago: &i64| {
        let then_ms = since_ms - days_ago * DAY_MS;
        !had_incident(then_ms - SAME_TIME_MS, then_ms + SAME_TIME_MS)
    };
    // Traffic has more habits than failures and latency have.
    let one_day_suffices =
        change.kind == ChangeKind::Traffic || (change.is_of_traffic() && known_days <= 1);
    let days: Vec<_> = (1..=7).chain([14]).filter(came_on).collect();
    let is_scheduled = days.len() >= known_days.clamp(2, DAYS_OF_A_HABIT)
        || days.ends_with(&[7, 14])
        || (one_day_suffices && days.iter().any(was_no_incident));

    let earlier = starts(since_ms - 7 * DAY_MS, since_ms - length_ms).filter(began_at);
    let earlier = earlier.filter(|start_ms| {
        duration_ms < BRIEF_MS || !had_incident(*start_ms, start_ms + length_ms)
    });
    is_scheduled || is_frequent(earlier, length_ms) || ends_a_burst(change, past)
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

/// Whether changes began on enough days, and at as many times of the day. A nightly job does not
/// make the changes of an afternoon usual.
fn is_frequent(starts_ms: impl Iterator<Item = i64>, length_ms: i64) -> bool {
    let mut days = BTreeSet::new();
    let mut times_ms = Vec::new();
    let mut previous_ms = i64::MIN;
    for start_ms in starts_ms {
        // A change shows at several starts that follow each other.
        if start_ms > previous_ms.saturating_add(length_ms + BEFORE_MS) {
            days.insert(start_ms.div_euclid(DAY_MS));
            let distance_ms = |other_ms: &i64| {
                let later_ms = (start_ms - other_ms).rem_euclid(DAY_MS);
                later_ms.min(DAY_MS - later_ms)
            };
            if times_ms.iter().all(|other_ms| distance_ms(other_ms) > SAME_TIME_MS) {
                times_ms.push(start_ms);
            }
        }
        previous_ms = start_ms;
    }
    days.len() >= DAYS_OF_A_HABIT && times_ms.len() >= DAYS_OF_A_HABIT
}

fn ends_a_burst(change: &Change, past: &Past) -> bool {
    let was_as_low = |start_ms: i64| {
        let before = past.totals(start_ms - PAST_STEP_MS, start_ms);
        let then = past.totals(start_ms, start_ms + BEFORE_MS);
        before.requests > 0.0 && then.per_second() < LEAST_FACTOR * change.totals.now.per_second()
    };
    let starts_ms = change.since_ms - BURST_MS..change.since_ms - BEFORE_MS;
    change.kind == ChangeKind::Traffic && starts_ms.step_by(PAST_STEP_MS as usize).any(was_as_low)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::totals::Totals;

    const NOW_MS: i64 = 8 * DAY_MS;
    const STEPS_PER_DAY: i64 = DAY_MS / PAST_STEP_MS;

    fn step(failures: f64) -> Totals {
        let totals =
            Totals::uniform(1000.0 - failures, 5.0, false) + Totals::uniform(failures, 5.0, true);
        totals.lasting(PAST_STEP_MS)
    }

    /// Whether so many failures at midnight are a habit, after others at each earlier midnight.
    fn are_habit(failures: f64, earlier: f64) -> bool {
        let steps = 0..NOW_MS / PAST_STEP_MS;
        let steps = steps.map(|at| step(if at % STEPS_PER_DAY == 0 { earlier } else { 0.0 }));
        let totals = Compared { now: step(failures), usual: step(0.0) };
        let change = Change::new(ChangeKind::Failures, NOW_MS, NOW_MS + PAST_STEP_MS, totals);
        is_habit(&change, &Past::from_steps(0, steps), |_, _| false)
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
