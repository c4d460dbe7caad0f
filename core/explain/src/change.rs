//! Decides whether the requests of a service are unusual, and since when. No IO.
//!
//! What is usual comes from the earlier period. A service that had no requests then is compared
//! with its own steps before the change.

use std::borrow::Cow;
use std::ops::Range;

use serde::Serialize;
use ts_rs::TS;

use crate::history::{HOUR_MS, History, LEVELS_MS, Timeline, Totals};
use crate::statistics::{Share, split_at_pauses, unusual_steps};

/// A change by up to this factor is never reported.
const DRIFT: f64 = 2.0;
/// The factor for which the search looks first.
const SEARCHED_FACTOR: f64 = 3.0;
/// The lowest log-likelihood ratio that is reported. It is high, since each look tests many
/// services, bounds and steps.
const LEAST_SCORE: f64 = 12.0;
/// Requests count as slow if they take this many times as long as usual.
const SLOWER: f64 = 1.4;
/// Slow requests are not reported while they raise the mean by less than this factor.
const MEAN_DRIFT: f64 = 1.2;
/// The minimum duration of a change of latency.
const STEADY_LATENCY_MS: i64 = 30_000;
/// The maximum number of changes of one kind that are searched for.
const MAX_SEARCHES: usize = 4;
/// A change has ended, or a service has stopped, once so many failures or requests did not come.
pub(crate) const MISSED_COUNT: f64 = 20.0;
/// The steps for which a change of traffic has to last, and for which a service that stops has to
/// have been steady.
const STEADY_STEPS: usize = 5;
/// Within a longer period, traffic changes with the time of day.
const STEADY_TRAFFIC_MS: i64 = 2 * HOUR_MS;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, TS)]
#[serde(rename_all = "lowercase")]
pub enum ChangeKind {
    Failures,
    Slow,
    Traffic,
    Stopped,
}

#[derive(Clone, Debug, PartialEq, Serialize, TS)]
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
    #[ts(optional)]
    pub slower_than_ms: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub mean_ms: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub usual_mean_ms: Option<f64>,
    /// How clearly the change exceeds chance.
    pub score: f64,
    #[serde(skip)]
    pub(crate) steps: Range<usize>,
}

pub(crate) struct Detector<'a> {
    pub(crate) timeline: Timeline,
    pub(crate) now: &'a History,
    pub(crate) earlier: Option<&'a History>,
}

/// The counts of some requests in each step: now, and in the earlier period.
type Counted<'a> = (&'a [f64], Option<&'a [f64]>);

impl Detector<'_> {
    /// Returns the changes: ongoing ones first, and among those the clearest first.
    pub(crate) fn changes(&self) -> Vec<Change> {
        let traffic = self
            .stopped()
            .or_else(|| best([SEARCHED_FACTOR, 1.0 / SEARCHED_FACTOR].map(|by| self.traffic(by))));
        let mut changes = self.changes_of_requests();
        changes.extend(traffic);
        changes.sort_by(|a, b| {
            a.until_ms.is_some().cmp(&b.until_ms.is_some()).then(b.score.total_cmp(&a.score))
        });
        changes
    }

    /// The changes of failures and of latency.
    pub(crate) fn changes_of_requests(&self) -> Vec<Change> {
        [self.repeated(ChangeKind::Failures), self.repeated(ChangeKind::Slow)].concat()
    }

    /// Searches again without the steps of what was found, so that an incident that has ended does
    /// not hide a smaller one.
    fn repeated(&self, kind: ChangeKind) -> Vec<Change> {
        let mut now = Cow::Borrowed(self.now);
        let mut found = Vec::<Change>::new();
        for _ in 0..MAX_SEARCHES {
            let rest = Detector { now: &now, ..*self };
            let change = if kind == ChangeKind::Slow { rest.slow() } else { rest.failures() };
            let Some(change) = change else { break };
            now.to_mut().clear(change.steps.clone());
            let end_ms = |of: &Change| of.until_ms.unwrap_or(self.timeline.time_ms(of.steps.end));
            let is_next_to = |other: &&mut Change| {
                other.since_ms <= end_ms(&change) && change.since_ms <= end_ms(other)
            };
            let Some(other) = found.iter_mut().find(is_next_to) else {
                found.push(change);
                continue;
            };
            other.since_ms = other.since_ms.min(change.since_ms);
            if change.steps.end > other.steps.end {
                other.until_ms = change.until_ms;
            }
            other.steps =
                other.steps.start.min(change.steps.start)..other.steps.end.max(change.steps.end);
        }
        found.sort_by_key(|change| change.since_ms);
        for change in found.iter_mut().rev().skip(1) {
            change.until_ms.get_or_insert(self.timeline.time_ms(change.steps.end));
        }
        found
    }

    fn failures(&self) -> Option<Change> {
        let failures = (&self.now.failures[..], self.earlier.map(|earlier| &earlier.failures[..]));
        self.higher_share(ChangeKind::Failures, failures, failures)
    }

    /// The requests above a level are compared with those that are usually above a lower one.
    /// Otherwise a service whose requests end close to a level would be unusual when they take a
    /// little longer.
    fn slow(&self) -> Option<Change> {
        let now = self.now.tails();
        let earlier = self.earlier.map(History::tails);
        let above = |level| (now.above(level), earlier.as_ref().map(|tails| tails.above(level)));
        let by_share = now.exceeded_levels().map(|level| {
            let lower = LEVELS_MS.iter().rposition(|lower| lower * SLOWER <= LEVELS_MS[level])?;
            let change = self.higher_share(ChangeKind::Slow, above(level), above(lower))?;
            Some(Change { slower_than_ms: Some(LEVELS_MS[level]), ..change })
        });
        let by_mean = self.first_steps().map(|first| self.higher_mean(first.end));
        best(by_share.chain(by_mean).map(|change| {
            let change = change?;
            let (usual, steps) = self.usual(change.steps.start);
            let [now_ms, usual_ms] =
                [self.now.totals(change.steps.clone()), usual.totals(steps)].map(Totals::mean_ms);
            (now_ms >= MEAN_DRIFT * usual_ms).then_some(Change {
                mean_ms: Some(now_ms),
                usual_mean_ms: Some(usual_ms),
                ..change
            })
        }))
    }

    /// Finds steps in which the mean is clearly above the usual one. This sees a shift of all
    /// requests that is small beside their spread.
    fn higher_mean(&self, first_steps: usize) -> Option<Change> {
        let (usual, before) = self.usual(first_steps);
        let unit_ms = Some(usual.totals(before).mean_ms()).filter(|mean_ms| *mean_ms > 0.0)?;
        let sums = Vec::from_iter(self.now.sums_ms.iter().map(|sum_ms| sum_ms / unit_ms));
        let steps = unusual_steps(&sums, &self.now.requests, SEARCHED_FACTOR);
        let (usual, before) = self.usual(steps.start);
        let limit_ms = DRIFT * usual.totals(before.clone()).mean_ms();
        let seen = self.seen_share(ChangeKind::Slow);
        let is_slow = |step| self.now.totals([step]).mean_ms() > limit_ms;
        let is_steady = self.lasts(&steps, is_slow)
            && 4 * steps.clone().filter(|step| is_slow(*step)).count() >= 3 * steps.len();
        let has_enough = |totals: Totals| seen * totals.requests >= MISSED_COUNT;
        if !(is_steady
            && has_enough(self.now.totals(steps.clone()))
            && has_enough(usual.totals(before.clone())))
        {
            return None;
        }
        let excess_ms = self.now.totals(steps.clone()).mean_ms() - limit_ms;
        let variance = self.now.variance_of_mean(steps.clone())
            + DRIFT.powi(2) * usual.variance_of_mean(before.clone());
        let score = seen * excess_ms.max(0.0).powi(2) / variance / 2.0;
        if score.is_nan() || score < LEAST_SCORE {
            return None;
        }
        let level = self.now.separating_level(
            &Vec::from_iter(steps.clone()),
            (usual, &Vec::from_iter(before.clone())),
        );
        let shares = [(self.now, steps.clone()), (usual, before)].map(|(of, steps)| {
            Share::in_steps(of.tails().above(level), &of.requests, steps).value()
        });
        let has_ended = has_enough(self.now.totals(steps.end..self.timeline.complete));
        // Scores of shares grow at most with the number of requests.
        let score = score.min(seen * self.now.totals(steps.clone()).requests);
        let change = self.change(ChangeKind::Slow, &steps, has_ended, shares, score);
        Some(Change { slower_than_ms: Some(LEVELS_MS[level]), ..change })
    }

    /// The steps that show what is usual for a change that begins at this one.
    fn usual(&self, start: usize) -> (&History, Range<usize>) {
        self.earlier.map_or((self.now, 0..start), |earlier| (earlier, 0..earlier.requests.len()))
    }

    /// Whether enough steps differ. One pause of a process delays all its requests, and is no
    /// change of latency.
    fn lasts(&self, steps: &Range<usize>, differs: impl Fn(usize) -> bool) -> bool {
        let step_ms = self.timeline.step_ms;
        let count = steps.clone().filter(|step| differs(*step)).count() as i64;
        count * step_ms >= STEADY_LATENCY_MS && (count > 1 || step_ms >= 10 * STEADY_LATENCY_MS)
    }

    /// Finds steps in which the share of `counted` is clearly above the usual one of `limit`.
    fn higher_share(
        &self,
        kind: ChangeKind,
        counted: Counted<'_>,
        limit: Counted<'_>,
    ) -> Option<Change> {
        let counts = counted.0;
        let requests = &self.now.requests;
        let usual = |(now, earlier): Counted<'_>, before: usize| match earlier.zip(self.earlier) {
            Some((counts, earlier)) => Share::in_steps(counts, &earlier.requests, 0..counts.len()),
            None => Share::in_steps(now, requests, 0..before),
        };
        best(self.first_steps().map(|first| {
            let Share { count, of } = usual(limit, first.end);
            // No share can exceed all requests, which rules out the lower half of the levels.
            if self.earlier.is_some() && DRIFT * count >= of {
                return None;
            }
            let expected = Vec::from_iter(
                requests.iter().map(|requests| requests * (count + 0.5) / (of + 1.0)),
            );
            let steps = unusual_steps(counts, &expected, SEARCHED_FACTOR);
            if steps.is_empty() {
                return None;
            }
            let seen = self.seen_share(kind);
            let judge = |steps: Range<usize>| {
                let now = Share::in_steps(counts, requests, steps.clone());
                let score = seen * now.exceeds(usual(limit, steps.start), DRIFT);
                let is_steady = || {
                    kind != ChangeKind::Slow
                        || self.lasts(&steps, |step| counts[step] > DRIFT * expected[step])
                };
                if !(score >= LEAST_SCORE && is_steady()) {
                    return None;
                }
                // The requests that fail may be those that are missing.
                let after = Share::in_steps(
                    counts,
                    requests,
                    steps.end..self.timeline.complete.max(steps.end),
                );
                let has_ended = seen * (now.value() * after.of - after.count) >= MISSED_COUNT;
                let shares = [now.value(), usual(counted, steps.start).value()];
                Some(self.change(kind, &steps, has_ended, shares, score))
            };
            let whole = judge(steps.clone())?;
            // Two changes with a calm time between them may have different roots.
            let parts = split_at_pauses(counts, requests, steps, MISSED_COUNT / 2.0 / seen);
            best(parts.into_iter().map(judge)).or(Some(whole))
        }))
    }

    /// Finds steps with more requests than usual if `factor` is above one, or else with fewer.
    fn traffic(&self, factor: f64) -> Option<Change> {
        let complete = self.timeline.complete;
        let active = self.now.active();
        let active_earlier = self.earlier.map_or(0..0, History::active);
        let requests = &self.now.requests[..complete];
        if self.earlier.is_none() && self.timeline.period.length_ms() > STEADY_TRAFFIC_MS {
            return None;
        }
        best(self.first_steps().map(|first| {
            // A service begins somewhere within its first step.
            let first = requests.get(first.start + 1..first.end + 1).unwrap_or_default();
            let mean = first.iter().sum::<f64>() / first.len().max(1) as f64;
            let usual = |step: usize| match self.earlier {
                Some(earlier) => active_earlier.contains(&step).then_some(earlier.requests[step]),
                None => (step > active.start).then_some(mean),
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

    /// The first steps of the service, from which a search takes what is usual if there is no
    /// earlier period. A few are right for a change that came early, and many for a service with
    /// few requests.
    fn first_steps(&self) -> impl Iterator<Item = Range<usize>> {
        let active = self.now.active();
        let parts = if self.earlier.is_some() { &[1][..] } else { &[10, 3] };
        parts.iter().map(move |part| active.start..active.start + active.len().div_ceil(*part))
    }

    /// The share of the requests that were seen, in the period in which it is lower. Chance depends
    /// on the spans that were seen, and scores grow in proportion to counts, so they are multiplied
    /// by this.
    pub(crate) fn seen_share(&self, kind: ChangeKind) -> f64 {
        let unseen = |of: &History| {
            if kind == ChangeKind::Failures { of.unseen_failures } else { of.unseen }
        };
        1.0 - unseen(self.now).max(self.earlier.map_or(0.0, unseen))
    }

    pub(crate) fn change(
        &self,
        kind: ChangeKind,
        steps: &Range<usize>,
        has_ended: bool,
        [now, usual]: [f64; 2],
        score: f64,
    ) -> Change {
        let since_ms = self.timeline.time_ms(steps.start);
        let until_ms = has_ended.then(|| self.timeline.time_ms(steps.end));
        Change {
            kind,
            since_ms,
            until_ms,
            now,
            usual,
            slower_than_ms: None,
            mean_ms: None,
            usual_mean_ms: None,
            score,
            steps: steps.clone(),
        }
    }
}

fn best(changes: impl IntoIterator<Item = Option<Change>>) -> Option<Change> {
    changes.into_iter().flatten().max_by(|a, b| a.score.total_cmp(&b.score))
}

#[cfg(test)]
#[path = "change_test.rs"]
pub(crate) mod tests;
