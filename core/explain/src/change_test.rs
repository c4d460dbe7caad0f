use super::ChangeKind::{Failures, Slow, Stopped, Traffic};
use super::*;
use crate::reader::Period;

/// An hour. `counts` gives for each minute the requests, the failures, and in percent of the usual
/// the durations of all requests and those of the slowest three percent. The usual mean is 14.8 ms.
pub(crate) fn hour(counts: impl Fn(usize) -> [u32; 4]) -> History {
    let mut history = History::empty(60);
    for minute in 0..60 {
        let [requests, failures, all, slowest] = counts(minute).map(f64::from);
        for (share, duration_ms) in [(0.7, 10.0), (0.27, 20.0), (0.03, 0.8 * slowest)] {
            if requests > 0.0 {
                let level = History::level_of(duration_ms * all / 100.0);
                history.by_level.add(minute, level, share * requests);
                history.requests[minute] += share * requests;
                history.sums_ms[minute] += duration_ms * all / 100.0 * share * requests;
            }
        }
        history.failures[minute] = failures;
    }
    history
}

const USUAL: [u32; 4] = [1000, 2, 100, 100];

/// The kind of each change, with its first minute and its end.
fn changes(
    now: &History,
    earlier: Option<&History>,
    complete_minutes: i64,
) -> Vec<(ChangeKind, i64, Option<i64>)> {
    let timeline =
        Timeline::covering(Period { start_ms: 0, end_ms: HOUR_MS }, complete_minutes * 60_000);
    let changes = Detector { timeline, now, earlier }.changes().into_iter();
    changes
        .map(|change| {
            (change.kind, change.since_ms / 60_000, change.until_ms.map(|ms| ms / 60_000))
        })
        .collect()
}

#[test]
fn changes_are_found_with_their_times_whether_or_not_there_is_older_data() {
    for (minutes, counts, expected) in [
        (40..60, [1000, 50, 100, 100], vec![(Failures, 40, None)]),
        (10..60, [1000, 50, 100, 100], vec![(Failures, 10, None)]),
        (30..35, [1000, 50, 100, 100], vec![(Failures, 30, Some(35))]),
        (40..60, [1000, 2, 330, 100], vec![(Slow, 40, None)]),
        (40..60, [1000, 2, 100, 500], vec![(Slow, 40, None)]),
        (40..60, [200, 0, 100, 100], vec![(Traffic, 40, None)]),
        (30..50, [5000, 10, 100, 100], vec![(Traffic, 30, Some(50))]),
        (50..60, [0; 4], vec![(Stopped, 50, None)]),
        // Requests take a little longer, fail a little more often, stall once, and come in one
        // burst.
        (40..60, [1000, 3, 130, 100], vec![]),
        (40..41, [1000, 2, 900, 100], vec![]),
        (40..42, [9000, 18, 100, 100], vec![]),
    ] {
        let now = hour(|minute| if minutes.contains(&minute) { counts } else { USUAL });
        for earlier in [Some(&hour(|_| USUAL)), None] {
            assert_eq!(changes(&now, earlier, 60), expected, "{counts:?}, {}", earlier.is_some());
        }
    }
}

#[test]
fn missing_data_is_no_drop_but_failures_in_the_rest_are_found() {
    let with = |counts| hour(|minute| if minute < 50 { USUAL } else { counts });
    let earlier = hour(|_| USUAL);
    let cut_off =
        hour(|minute| if (40..50).contains(&minute) { [1000, 50, 100, 100] } else { USUAL });
    assert_eq!(changes(&cut_off, Some(&earlier), 50), [(Failures, 40, None)]);
    assert_eq!(changes(&with([0; 4]), Some(&earlier), 50), []);
    assert_eq!(changes(&with([200, 50, 100, 100]), Some(&earlier), 50), [(Failures, 50, None)]);
    assert_eq!(
        changes(&earlier, Some(&hour(|minute| if minute < 20 { [0; 4] } else { USUAL })), 60),
        []
    );
}

#[test]
fn one_failure_of_three_and_a_new_service_are_not_unusual() {
    let quiet =
        |failures| hour(|minute| if minute == 55 { [3, failures, 100, 100] } else { [0; 4] });
    assert_eq!(changes(&quiet(1), Some(&quiet(0)), 60), []);
    assert_eq!(changes(&hour(|minute| if minute < 45 { [0; 4] } else { USUAL }), None, 60), []);
}

#[test]
fn few_sampled_spans_are_no_change() {
    let now =
        hour(
            |minute| {
                if (40..45).contains(&minute) { [1000, 100, 100, 100] } else { [1000, 0, 100, 100] }
            },
        );
    let earlier = hour(|_| [1000, 0, 100, 100]);
    assert_eq!(changes(&now, Some(&earlier), 60), [(Failures, 40, Some(45))]);
    // At 1 %, these are five spans. A tail sampler that keeps all failures has seen 500.
    let sampled = |unseen_failures| History { unseen: 0.99, unseen_failures, ..now.clone() };
    assert_eq!(
        [0.99, 0.0].map(|unseen| changes(&sampled(unseen), Some(&earlier), 60).len()),
        [0, 1]
    );
}

#[test]
fn latency_changes_are_found_at_any_scale() {
    for usual in [1, 100, 200_000] {
        let now = hour(|minute| [100, 0, if minute < 45 { usual } else { 3 * usual }, 100]);
        assert_eq!(changes(&now, None, 60), [(Slow, 45, None)], "{usual}");
    }
}

#[test]
fn a_larger_change_that_has_ended_does_not_hide_the_present_one() {
    let failures = |minute| match minute {
        20..30 => 900,
        55.. => 40,
        _ => 2,
    };
    let now = hour(|minute| [1000, failures(minute), 100, 100]);
    assert_eq!(changes(&now, None, 60), [(Failures, 55, None), (Failures, 20, Some(30))]);
}

#[test]
fn changes_with_a_calm_minute_between_them_are_two() {
    let now = hour(|minute| [1000, if minute < 50 || minute == 55 { 2 } else { 300 }, 100, 100]);
    assert_eq!(changes(&now, None, 60), [(Failures, 56, None), (Failures, 50, Some(55))]);
}

#[test]
fn a_change_goes_on_after_its_peak() {
    let failures = |minute| match minute {
        20..25 => 900,
        10.. => 20,
        _ => 0,
    };
    assert_eq!(
        changes(&hour(|minute| [1000, failures(minute), 100, 100]), None, 60),
        [(Failures, 10, None)]
    );
}
