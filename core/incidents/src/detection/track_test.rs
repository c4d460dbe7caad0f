use super::*;
use crate::change::ChangeKind::{Failures, Slow, Stopped, Traffic};

/// The requests and the failures of a step, and their latency in percent of the usual one.
type Counts = [u32; 3];

const USUAL: Counts = [500, 1, 100];

fn step_start(step: i64) -> Timestamp {
    Timestamp::EPOCH + step * STEP
}

fn minute(time: Timestamp) -> i64 {
    (time - Timestamp::EPOCH) / Millis::MINUTE
}

/// The kind of each change of an hour that is worth an incident, with its first minute and its end.
fn changes(counts: impl Fn(i64) -> Counts) -> Vec<(ChangeKind, i64, Option<i64>)> {
    let mut track = Track::default();
    let mut found = std::collections::BTreeMap::new();
    for step in 0..120 {
        let [requests, failures, percent] = counts(step / 2).map(f64::from);
        let parts = [(0.7, 0.1), (0.27, 0.2), (0.03, 0.8)].into_iter();
        let totals =
            parts.map(|(share, ms)| Totals::uniform(share * requests, ms * percent, false)).sum();
        track.add_step(
            step_start(step),
            Totals { failures, seen_failures: failures, ..totals },
            true,
            true,
        );
        for Candidate { change, .. } in
            track.changes.iter().filter(|known| known.change.is_worth_an_incident())
        {
            let end = (!change.is_open()).then_some(minute(change.last_seen));
            found.insert((minute(change.since), change.kind), end);
        }
    }
    found.into_iter().map(|((since, kind), end)| (kind, since, end)).collect()
}

#[test]
fn changes_are_found_with_their_times() {
    for (minutes, counts, expected) in [
        (40..60, [500, 25, 100], vec![(Failures, 40, None)]),
        (3..60, [500, 25, 100], vec![(Failures, 3, None)]),
        (30..35, [500, 25, 100], vec![(Failures, 30, Some(35))]),
        (40..60, [500, 1, 330], vec![(Slow, 40, None)]),
        (40..60, [100, 0, 100], vec![(Traffic, 40, None)]),
        (50..60, [0; 3], vec![(Stopped, 50, None)]),
        (30..35, [0; 3], vec![(Stopped, 30, Some(35))]),
        // Requests take a little longer, fail a little more often, stall once, and come in one
        // burst. Or a deployment fails a few.
        (40..60, [500, 2, 130], vec![]),
        (30..60, [500, 7, 100], vec![]),
        (40..41, [500, 1, 900], vec![]),
        (40..42, [4500, 9, 100], vec![]),
        (40..41, [500, 25, 100], vec![]),
    ] {
        let found = changes(|minute| if minutes.contains(&minute) { counts } else { USUAL });
        assert_eq!(found, expected, "{counts:?}");
    }
}

#[test]
fn one_failure_of_three_a_new_service_and_a_job_are_not_unusual() {
    assert_eq!(changes(|minute| [3, u32::from(minute == 55), 100]), []);
    assert_eq!(changes(|minute| if minute < 45 { [0; 3] } else { USUAL }), []);
    assert_eq!(changes(|minute| if minute % 10 == 0 { USUAL } else { [0; 3] }), []);
}

#[test]
fn a_rarely_used_service_may_fall_silent_and_start_cold() {
    assert_eq!(changes(|minute| if minute < 20 { [2, 0, 100] } else { [0; 3] }), []);
    assert_eq!(changes(|minute| [1, 0, if (40..44).contains(&minute) { 5000 } else { 100 }]), []);
}

#[test]
fn eighteen_much_slower_requests_are_an_incident_at_any_pace() {
    for (requests, minutes) in [(1, 9), (3, 3)] {
        let percent = |minute| if (30..30 + minutes).contains(&minute) { 10_000 } else { 100 };
        let found = changes(|minute| [requests, 0, percent(minute)]);
        assert_eq!(found, [(Slow, 30, Some(30 + minutes))]);
    }
}

#[test]
fn outliers_keep_no_change_open() {
    let mut track = Track::default();
    for step in 0..60 {
        let usual =
            Totals::uniform(90.0, if (40..50).contains(&step) { 1000.0 } else { 20.0 }, false);
        let outliers = Totals::uniform(f64::from(step % 3 == 0), 10_000.0, false);
        track.add_step(step_start(step), usual + outliers, true, true);
        let is_open = track.changes.iter().any(|known| known.change.is_open());
        assert_eq!(is_open, (42..52).contains(&step), "{step}");
    }
}

#[test]
fn the_failures_of_one_step_are_a_change_only_if_nearly_all_requests_fail() {
    for (failures, expected) in [(250.0, 0), (500.0, 1)] {
        let mut track = Track::default();
        for step in 0..=40 {
            let failures = if step == 40 { failures } else { 1.0 };
            let totals = Totals::uniform(500.0 - failures, 10.0, false)
                + Totals::uniform(failures, 10.0, true);
            track.add_step(step_start(step), totals, true, true);
        }
        assert_eq!(track.changes.len(), expected);
    }
}

#[test]
fn a_rise_of_rare_failures_is_found_in_a_service_with_few_requests() {
    const CALM_STEPS: i64 = 360;
    let mut track = Track::default();
    // The share rises from 0.33 % to 4 %.
    for step in 0..CALM_STEPS + 30 {
        let failures = f64::from(if step < CALM_STEPS { step % 15 == 0 } else { step % 5 < 4 });
        let totals =
            Totals::uniform(20.0 - failures, 10.0, false) + Totals::uniform(failures, 10.0, true);
        track.add_step(step_start(step), totals, true, true);
    }
    let found = track.changes.iter().map(|known| (known.change.kind, known.change.since));
    assert_eq!(found.collect::<Vec<_>>(), [(Failures, step_start(CALM_STEPS))]);
}

#[test]
fn traffic_that_fades_in_the_evening_is_no_drop() {
    assert_eq!(changes(|minute| [500 - 8 * minute as u32, 0, 100]), []);
}

#[test]
fn latency_changes_are_found_at_any_scale() {
    for usual in [100, 200_000] {
        let found = changes(|minute| [50, 0, if minute < 45 { usual } else { 3 * usual }]);
        assert_eq!(found, [(Slow, 45, None)], "{usual}");
    }
}

#[test]
fn a_larger_change_that_has_ended_does_not_hide_the_next_one() {
    let failures = |minute| match minute {
        20..30 => 450,
        45.. => 20,
        _ => 1,
    };
    let expected = [(Failures, 20, Some(30)), (Failures, 45, None)];
    assert_eq!(changes(|minute| [500, failures(minute), 100]), expected);
}

#[test]
fn requests_that_failed_fast_do_not_make_the_usual_ones_slow() {
    let found =
        changes(|minute| if (5..50).contains(&minute) { [500, 500, 10] } else { [500, 1, 500] });
    assert_eq!(found, [(Failures, 5, Some(50))]);
}

#[test]
fn a_change_goes_on_after_its_peak() {
    let failures = |minute| match minute {
        20..25 => 450,
        10.. => 10,
        _ => 0,
    };
    assert_eq!(changes(|minute| [500, failures(minute), 100]), [(Failures, 10, None)]);
}
