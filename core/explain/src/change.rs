//! Decides whether the requests of a service are unusual, and since when. No IO.
//!
//! What is usual comes from the earlier period. A service that had no requests then is compared with its own steps before the change.

use std::ops::Range;

use serde::Serialize;

use crate::history::{HOUR_MS, History, Timeline};
use crate::statistics::{Share, unusual_steps};

/// A change by up to this factor is never reported.
const DRIFT: f64 = 2.0;
/// The factor for which the search looks first.
const SEARCHED_FACTOR: f64 = 3.0;
/// The lowest log-likelihood ratio that is reported. It is high, since each look tests many services, bounds and steps.
const LEAST_SCORE: f64 = 12.0;
/// Requests count as slow if they take this many times as long as usual.
const SLOWER: f64 = 1.5;
/// A change has ended, or a service has stopped, once so many failures or requests did not come.
pub(crate) const MISSED_COUNT: f64 = 20.0;
/// The steps for which a change of traffic has to last, and for which a service that stops has to have been steady.
const STEADY_STEPS: usize = 5;
/// Within a longer period, traffic changes with the time of day.
const STEADY_TRAFFIC_MS: i64 = 2 * HOUR_MS;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ChangeKind {
    Failures,
    Slow,
    Traffic,
    Stopped,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Change {
    pub kind: ChangeKind,
    #[serde(rename = "since")]
    pub since_ms: i64,
    /// `None` while the change goes on.
    #[serde(rename = "until")]
    pub until_ms: Option<i64>,
    /// Shares of the requests, or for traffic requests per second.
    pub now: f64,
    pub usual: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slower_than_ms: Option<f64>,
    /// How clearly the change exceeds chance.
    pub score: f64,
}

pub(crate) struct Detector<'a> {
    pub(crate) timeline: Timeline,
    pub(crate) now: &'a History,
    pub(crate) earlier: Option<&'a History>,
}

/// The counts of some requests in each step: now, and in the earlier period.
type Counted<'a> = (&'a [f64], Option<&'a [f64]>);

impl Detector<'_> {
    /// The clearest change comes first.
    pub(crate) fn changes(&self) -> Vec<Change> {
        let failures = (&self.now.failures[..], self.earlier.map(|earlier| &earlier.failures[..]));
        let traffic = self
            .stopped()
            .or_else(|| best([SEARCHED_FACTOR, 1.0 / SEARCHED_FACTOR].map(|by| self.traffic(by))));
        let all =
            [self.higher_share(ChangeKind::Failures, failures, failures), self.slow(), traffic];
        let mut changes = Vec::from_iter(all.into_iter().flatten());
        changes.sort_by(|a, b| b.score.total_cmp(&a.score));
        changes
    }

    /// The requests above a bound are compared with those that are usually above a lower one. Otherwise a service whose requests end
    /// close to a bound would be unusual when they take a little longer.
    fn slow(&self) -> Option<Change> {
        let counted = |index: usize| {
            let now = &self.now.slow[index];
            let earlier = self
                .earlier
                .map(|earlier| earlier.slow.iter().find(|slow| slow.bound_ns == now.bound_ns));
            // The bounds may have been changed between the two reads.
            earlier
                .map_or(Some(None), |slow| slow.map(|slow| Some(&slow.counts[..])))
                .map(|earlier| (&now.counts[..], earlier))
        };
        best(self.now.slow.iter().enumerate().map(|(index, slow)| {
            let lower = self
                .now
                .slow
                .iter()
                .rposition(|lower| lower.bound_ms() * SLOWER <= slow.bound_ms())?;
            let change = self.higher_share(ChangeKind::Slow, counted(index)?, counted(lower)?)?;
            Some(Change { slower_than_ms: Some(slow.bound_ms()), ..change })
        }))
    }

    /// Finds steps in which the share of `counted` is clearly above the usual one of `limit`.
    fn higher_share(
        &self,
        kind: ChangeKind,
        counted: Counted<'_>,
        limit: Counted<'_>,
    ) -> Option<Change> {
        let (counts, requests) = (counted.0, &self.now.requests);
        let usual = |(now, earlier): Counted<'_>, before: usize| match earlier.zip(self.earlier) {
            Some((counts, earlier)) => Share::in_steps(counts, &earlier.requests, 0..counts.len()),
            None => Share::in_steps(now, requests, 0..before),
        };
        best(self.first_steps().map(|first| {
            let Share { count, of } = usual(limit, first.end);
            let expected = Vec::from_iter(
                requests.iter().map(|requests| requests * (count + 0.5) / (of + 1.0)),
            );
            let steps = unusual_steps(counts, &expected, SEARCHED_FACTOR);
            let now = Share::in_steps(counts, requests, steps.clone());
            // The requests that fail may be those that are missing.
            let after =
                Share::in_steps(counts, requests, steps.end..self.timeline.complete.max(steps.end));
            let seen = self.seen_share(kind);
            let has_ended = seen * (now.value() * after.of - after.count) >= MISSED_COUNT;
            let (score, usual) =
                (seen * now.exceeds(usual(limit, steps.start), DRIFT), usual(counted, steps.start));
            (score >= LEAST_SCORE)
                .then(|| self.change(kind, &steps, has_ended, [now.value(), usual.value()], score))
        }))
    }

    /// Finds steps with more requests than usual if `factor` is above one, or else with fewer.
    fn traffic(&self, factor: f64) -> Option<Change> {
        let (complete, active) = (self.timeline.complete, self.now.active());
        let requests = &self.now.requests[..complete];
        if self.earlier.is_none() && self.timeline.period.length_ms() > STEADY_TRAFFIC_MS {
            return None;
        }
        best(self.first_steps().map(|first| {
            // A service begins somewhere within its first step.
            let first = requests.get(first.start + 1..first.end + 1).unwrap_or_default();
            let mean = first.iter().sum::<f64>() / first.len().max(1) as f64;
            let usual = |step: usize| match self.earlier {
                Some(earlier) => {
                    Some(earlier.requests[step]).filter(|_| earlier.active().contains(&step))
                }
                None => Some(mean).filter(|_| step > active.start),
            };
            let expected =
                Vec::from_iter((0..complete).map(|step| usual(step).unwrap_or(requests[step])));
            let steps = unusual_steps(requests, &expected, factor);
            // Bursts are no change, and neither is a time without data in the earlier period.
            let differs = |step: &usize| {
                expected[*step] > 0.0 && (requests[*step] / expected[*step]).log(factor) > 0.5
            };
            let is_steady = steps.len() >= STEADY_STEPS
                && 4 * steps.clone().filter(differs).count() >= 3 * steps.len();
            let [now, usual] = [requests, &expected].map(|counts| Share {
                count: counts[steps.clone()].iter().sum(),
                of: self.timeline.seconds(&steps),
            });
            let score = self.seen_share(ChangeKind::Traffic)
                * now.exceeds(usual, DRIFT).max(usual.exceeds(now, DRIFT));
            let has_ended = steps.end + 2 <= complete;
            (is_steady && score >= LEAST_SCORE).then(|| {
                self.change(
                    ChangeKind::Traffic,
                    &steps,
                    has_ended,
                    [now.value(), usual.value()],
                    score,
                )
            })
        }))
    }

    fn stopped(&self) -> Option<Change> {
        let since = self.now.active().end;
        let silent = since..self.timeline.complete.max(since);
        let missed = match self.earlier {
            Some(earlier) => earlier.requests[silent.clone()].iter().sum(),
            None => {
                let last = &self.now.requests[since.checked_sub(STEADY_STEPS)?..since];
                let is_steady = last.iter().all(|requests| *requests > 0.0);
                is_steady
                    .then(|| last.iter().sum::<f64>() / STEADY_STEPS as f64 * silent.len() as f64)?
            }
        };
        let usual = missed / self.timeline.seconds(&silent);
        let missed = missed * self.seen_share(ChangeKind::Stopped);
        (missed >= MISSED_COUNT && silent.len() >= 2)
            .then(|| self.change(ChangeKind::Stopped, &silent, false, [0.0, usual], missed))
    }

    /// The first steps of the service, from which a search takes what is usual if there is no earlier period. A few are right for a
    /// change that came early, and many for a service with few requests.
    fn first_steps(&self) -> impl Iterator<Item = Range<usize>> {
        let active = self.now.active();
        let parts = if self.earlier.is_some() { &[1][..] } else { &[10, 3] };
        parts.iter().map(move |part| active.start..active.start + active.len().div_ceil(*part))
    }

    /// The share of the requests that were seen, in the period in which it is lower. Chance depends on the spans that were seen, and
    /// scores grow in proportion to counts, so they are multiplied by this.
    pub(crate) fn seen_share(&self, kind: ChangeKind) -> f64 {
        let unseen = |of: &History| {
            if kind == ChangeKind::Failures { of.unseen_failures } else { of.unseen }
        };
        1.0 - unseen(self.now).max(self.earlier.map_or(0.0, unseen))
    }

    fn change(
        &self,
        kind: ChangeKind,
        steps: &Range<usize>,
        has_ended: bool,
        [now, usual]: [f64; 2],
        score: f64,
    ) -> Change {
        let (since_ms, until_ms) = (
            self.timeline.time_ms(steps.start),
            has_ended.then(|| self.timeline.time_ms(steps.end)),
        );
        Change { kind, since_ms, until_ms, now, usual, slower_than_ms: None, score }
    }
}

fn best(changes: impl IntoIterator<Item = Option<Change>>) -> Option<Change> {
    changes.into_iter().flatten().max_by(|a, b| a.score.total_cmp(&b.score))
}

#[cfg(test)]
mod tests {
    use super::ChangeKind::{Failures, Slow, Stopped, Traffic};
    use super::*;
    use crate::history;
    use crate::reader::Period;

    /// An hour. `counts` gives for each minute the requests, the failures, and those above 100 ms and above 500 ms.
    fn hour(counts: impl Fn(usize) -> [u32; 4]) -> History {
        let column =
            |index: usize| Vec::from_iter((0..60).map(|minute| f64::from(counts(minute)[index])));
        let slow = |bound_ms: f64, index| history::Slow {
            bound_ns: (bound_ms * 1e6) as u64,
            counts: column(index),
        };
        History {
            requests: column(0),
            failures: column(1),
            slow: vec![slow(100.0, 2), slow(500.0, 3)],
            ..History::default()
        }
    }

    const USUAL: [u32; 4] = [1000, 2, 30, 5];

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
            (40..60, [1000, 50, 30, 5], vec![(Failures, 40, None)]),
            (10..60, [1000, 50, 30, 5], vec![(Failures, 10, None)]),
            (30..35, [1000, 50, 30, 5], vec![(Failures, 30, Some(35))]),
            (40..60, [1000, 2, 400, 300], vec![(Slow, 40, None)]),
            (40..60, [200, 0, 6, 1], vec![(Traffic, 40, None)]),
            (30..50, [5000, 10, 150, 25], vec![(Traffic, 30, Some(50))]),
            (50..60, [0; 4], vec![(Stopped, 50, None)]),
            // Requests take a little longer, fail a little more often, and come in one burst.
            (40..60, [1000, 3, 40, 30], vec![]),
            (40..42, [9000, 18, 270, 45], vec![]),
        ] {
            let now = hour(|minute| if minutes.contains(&minute) { counts } else { USUAL });
            for earlier in [Some(&hour(|_| USUAL)), None] {
                assert_eq!(
                    changes(&now, earlier, 60),
                    expected,
                    "{counts:?}, {}",
                    earlier.is_some()
                );
            }
        }
    }

    #[test]
    fn missing_data_is_no_drop_but_failures_in_the_rest_are_found() {
        let with = |counts| hour(|minute| if minute < 50 { USUAL } else { counts });
        let earlier = hour(|_| USUAL);
        let cut_off =
            hour(|minute| if (40..50).contains(&minute) { [1000, 50, 30, 5] } else { USUAL });
        assert_eq!(changes(&cut_off, Some(&earlier), 50), [(Failures, 40, None)]);
        assert_eq!(changes(&with([0; 4]), Some(&earlier), 50), []);
        assert_eq!(changes(&with([200, 50, 6, 1]), Some(&earlier), 50), [(Failures, 50, None)]);
        assert_eq!(
            changes(&earlier, Some(&hour(|minute| if minute < 20 { [0; 4] } else { USUAL })), 60),
            []
        );
    }

    #[test]
    fn one_failure_of_three_and_a_new_service_are_not_unusual() {
        let quiet =
            |failures| hour(|minute| if minute == 55 { [3, failures, 0, 0] } else { [0; 4] });
        assert_eq!(changes(&quiet(1), Some(&quiet(0)), 60), []);
        assert_eq!(changes(&hour(|minute| if minute < 45 { [0; 4] } else { USUAL }), None, 60), []);
    }

    #[test]
    fn few_sampled_spans_are_no_change() {
        let now =
            hour(
                |minute| {
                    if (40..45).contains(&minute) { [1000, 100, 0, 0] } else { [1000, 0, 0, 0] }
                },
            );
        let earlier = hour(|_| [1000, 0, 0, 0]);
        assert_eq!(changes(&now, Some(&earlier), 60), [(Failures, 40, Some(45))]);
        // At 1 %, these are five spans. A tail sampler that keeps all failures has seen 500.
        let sampled = |unseen_failures| History { unseen: 0.99, unseen_failures, ..now.clone() };
        assert_eq!(
            [0.99, 0.0].map(|unseen| changes(&sampled(unseen), Some(&earlier), 60).len()),
            [0, 1]
        );
    }
}
