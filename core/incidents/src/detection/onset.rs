//! Change-point detection: finds the step at which a change has most likely begun, and tests the
//! change from there. No IO.

use tributary_time::{Millis, Timestamp};

use crate::change::{Change, ChangeKind, STEP};
use crate::statistics::Share;
use crate::totals::{Compared, LEAST_ADDED_MS, LEAST_FACTOR, LEAST_SCORE, Totals};

/// The number of spans that a baseline needs before a change can be tested against it.
const LEAST_USUAL_SPANS: f64 = 10.0;
/// The number of steps with slow requests that a latency change needs. A single pause of a process
/// delays all its requests, but does not count as a change.
const LEAST_SLOW_STEPS: usize = 3;
/// The error rate from which on failures count as a change even if they all fall into a single
/// step.
const OUTAGE_SHARE: f64 = 0.9;
const STEPS_PER_MINUTE: usize = (Millis::MINUTE.as_ms() / STEP.as_ms()) as usize;

/// One detection step that had requests, as input to the search for the start of a change.
pub(super) struct Step {
    pub(super) start: Timestamp,
    pub(super) totals: Totals,
    /// Whether the step counts toward the usual totals of a change that begins after it.
    pub(super) is_usual: bool,
}

/// Finds a rise in failures or latency that goes on until `end`. `usual` has the totals of the
/// time before the steps.
pub(super) fn find(
    kind: ChangeKind,
    usual: Totals,
    steps: &[Step],
    end: Timestamp,
) -> Option<Change> {
    let likeliest = |likelihood: fn(Compared) -> f64| {
        let (first, mut totals) = likeliest_start(usual, steps, likelihood)?;
        let since = steps[first].start;
        totals.now = totals.now.lasting(end - since);
        Some((Change::new(kind, since, end, totals), &steps[first..]))
    };
    if kind == ChangeKind::Failures {
        let (change, steps) = likeliest(failures_likelihood)?;
        let is_change = change.totals.fails_more() && keeps_failing(change.totals, steps);
        return is_change.then_some(change);
    }
    [geometric_mean_likelihood, mean_likelihood].into_iter().find_map(|likelihood| {
        let (change, steps) = likeliest(likelihood)?;
        let slow = steps.iter().filter(|step| change.shows_in(step.totals)).count();
        let lasts = slow >= LEAST_SLOW_STEPS && 2 * slow >= steps.len();
        (lasts && change.totals.is_slower()).then_some(change)
    })
}

/// Finds a sudden fall in traffic. The rate has to be stable for `steady` steps before and after
/// it, which excludes the slow fall of every evening. `steps` includes the steps without requests,
/// and `earlier` has the totals before them.
pub(super) fn find_drop(
    earlier: Totals,
    steps: &[Totals],
    steady: usize,
    end: Timestamp,
) -> Option<Change> {
    if steps.len() < 2 * steady {
        return None;
    }
    let requests: f64 = steps.iter().map(|step| step.requests).sum();
    let mut before = 0.0;
    let likelihoods = (1..steps.len()).map(|first| {
        before += steps[first - 1].requests;
        let after = Share { count: requests - before, total: (steps.len() - first) as f64 };
        (first, Share { count: before, total: first as f64 }.exceeds(after, 1.0))
    });
    let (first, _) = likelihoods.max_by(|a, b| a.1.total_cmp(&b.1))?;
    let (before, after) = steps.split_at(first);
    let just_before = &before[before.len().checked_sub(steady)?..];
    let sum = |steps: &[Totals]| steps.iter().copied().sum::<Totals>();
    let sudden = Compared { now: sum(after), usual: sum(just_before) };
    let halfway = (sudden.now.per_second() + sudden.usual.per_second()) / 2.0;
    // Requests that come once a minute leave every other step empty.
    let low = |steps: &[Totals]| -> usize {
        let minutes = steps.chunks(STEPS_PER_MINUTE);
        minutes.filter(|minute| sum(minute).per_second() < halfway).map(<[_]>::len).sum()
    };
    let is_steady = after.len() >= steady
        && 4 * low(after) >= 3 * after.len()
        && 4 * low(just_before) <= steady;
    let is_quieter = Compared { usual: earlier + sum(before), ..sudden }.is_quieter();
    let since = end - after.len() as i64 * STEP;
    (is_steady && is_quieter && sudden.is_quieter())
        .then(|| Change::new(ChangeKind::Traffic, since, end, sudden))
}

/// Whether the error rate is still raised if the step with the most failures is ignored, or nearly
/// all requests fail. A single restart fails the requests in flight, but does not count as a
/// change.
fn keeps_failing(Compared { now, usual }: Compared, steps: &[Step]) -> bool {
    let by_step = steps.iter().map(|step| step.totals);
    let worst = by_step.max_by(|a, b| a.failures.total_cmp(&b.failures)).unwrap_or_default();
    let rest = Compared { now: now - worst, usual };
    now.failed_share() >= OUTAGE_SHARE || rest.failures_exceed(LEAST_FACTOR) >= LEAST_SCORE / 2.0
}

/// Finds the step at which a change has most likely begun. Returns its index, and the totals from
/// that step on together with the baseline before it.
fn likeliest_start(
    usual: Totals,
    steps: &[Step],
    likelihood: fn(Compared) -> f64,
) -> Option<(usize, Compared)> {
    let mut totals = Compared { now: steps.iter().map(|step| step.totals).sum(), usual };
    let mut best = None;
    let mut best_likelihood = 0.0;
    for (first, step) in steps.iter().enumerate() {
        let is_known = totals.usual.seen >= LEAST_USUAL_SPANS
            && totals.usual.duration_ms >= 2.0 * STEP.as_ms() as f64;
        let likelihood = if is_known { likelihood(totals) } else { 0.0 };
        if likelihood > best_likelihood {
            best = Some((first, totals));
            best_likelihood = likelihood;
        }
        totals.now = totals.now - step.totals;
        if step.is_usual {
            totals.usual += step.totals;
        }
    }
    best
}

fn failures_likelihood(totals: Compared) -> f64 {
    let is_higher = totals.now.failed_share() > LEAST_FACTOR * totals.usual.failed_share();
    if is_higher { totals.failures_exceed(1.0) } else { 0.0 }
}

/// The log-likelihood ratio for a rise of the mean latency, assuming exponentially distributed
/// latencies.
fn mean_likelihood(totals @ Compared { now, usual }: Compared) -> f64 {
    if !may_be_slower(totals) {
        return 0.0;
    }
    let [now, usual] =
        [now, usual].map(|totals| Share { count: totals.requests, total: totals.sum_ms });
    usual.exceeds(now, 1.0)
}

/// The log-likelihood ratio for a rise of the geometric mean latency, up to a constant factor,
/// assuming log-normally distributed latencies.
fn geometric_mean_likelihood(totals @ Compared { now, usual }: Compared) -> f64 {
    if !may_be_slower(totals) {
        return 0.0;
    }
    let difference = now.logarithms / now.requests - usual.logarithms / usual.requests;
    difference.max(0.0).powi(2) / (1.0 / now.requests + 1.0 / usual.requests)
}

fn may_be_slower(Compared { now, usual }: Compared) -> bool {
    now.mean_ms() > usual.mean_ms() + LEAST_ADDED_MS.max(usual.mean_ms() / 10.0)
}
