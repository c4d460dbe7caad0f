//! The counts of each service, step by step, in a period and in the earlier one with which it is compared.

use std::collections::BTreeMap;
use std::ops::Range;

use futures::future::try_join;
use tributary_model::{Family, METRIC_NAME, Metric};
use tributary_proto::DAY_MS;
use tributary_query::source::SourceError;

use crate::reader::{FAILED, Period, Reader, by};

pub(crate) const HOUR_MS: i64 = 3_600_000;
/// How far back the earlier period is, by preference.
const OFFSETS_MS: [i64; 3] = [7 * DAY_MS, DAY_MS, HOUR_MS];
/// The lengths of steps, in seconds. Longer ones are whole days.
const ROUND_STEPS_S: [i64; 12] = [10, 20, 30, 60, 120, 300, 600, 1800, 3600, 7200, 10_800, 21_600];
const MAX_STEPS: i64 = 90;

#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    pub(crate) requests: Vec<f64>,
    pub(crate) failures: Vec<f64>,
    /// In ascending order of their bounds.
    pub(crate) slow: Vec<Slow>,
    /// Of the whole period.
    pub(crate) p95_ms: Option<f64>,
    /// The shares of the requests, and of the failures, that a sampler has dropped.
    pub(crate) unseen: f64,
    pub(crate) unseen_failures: f64,
}

/// The requests that took longer than a bucket's bound.
#[derive(Clone, Debug)]
pub(crate) struct Slow {
    pub(crate) bound_ns: u64,
    pub(crate) counts: Vec<f64>,
}

/// A period that is cut into steps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeline {
    pub(crate) period: Period,
    pub(crate) step_ms: i64,
    /// The number of steps that have all their data.
    pub(crate) complete: usize,
}

pub(crate) struct Comparison {
    pub(crate) timeline: Timeline,
    /// `None` if there is no older data.
    pub(crate) offset_ms: Option<i64>,
    pub(crate) now: BTreeMap<String, History>,
    pub(crate) earlier: BTreeMap<String, History>,
}

impl Timeline {
    /// Steps are round and aligned, so that the shards can answer from their summaries.
    pub(crate) fn covering(period: Period, complete_to_ms: i64) -> Self {
        let least_ms = period.length_ms() / MAX_STEPS;
        let round =
            ROUND_STEPS_S.iter().map(|seconds| seconds * 1000).find(|step_ms| *step_ms >= least_ms);
        let step_ms = round.unwrap_or((least_ms / DAY_MS + 1) * DAY_MS);
        let steps_up_to = |time_ms: i64| (time_ms + step_ms - 1).div_euclid(step_ms);
        let (end_ms, steps) =
            (steps_up_to(period.end_ms) * step_ms, steps_up_to(period.length_ms()).max(1));
        let start_ms = end_ms - steps * step_ms;
        let complete = (complete_to_ms.clamp(start_ms, end_ms) - start_ms) / step_ms;
        Timeline { period: Period { start_ms, end_ms }, step_ms, complete: complete as usize }
    }

    pub(crate) fn steps(&self) -> usize {
        (self.period.length_ms() / self.step_ms) as usize
    }

    /// When a step begins.
    pub(crate) fn time_ms(&self, step: usize) -> i64 {
        self.period.start_ms + step as i64 * self.step_ms
    }

    pub(crate) fn seconds(&self, steps: &Range<usize>) -> f64 {
        (steps.len() as i64 * self.step_ms) as f64 / 1000.0
    }
}

impl Slow {
    pub(crate) fn bound_ms(&self) -> f64 {
        self.bound_ns as f64 / 1e6
    }
}

impl History {
    /// From the first step with requests to the last one.
    pub(crate) fn active(&self) -> Range<usize> {
        let has_some = |requests: &f64| *requests > 0.0;
        let end = self.requests.iter().rposition(has_some).map_or(0, |last| last + 1);
        self.requests.iter().position(has_some).unwrap_or(0)..end
    }
}

impl Comparison {
    /// Without an offset, the earlier period is the first one that has data for at least half as many steps.
    pub(crate) async fn read(
        reader: &Reader<'_>,
        period: Period,
        offset_ms: Option<i64>,
    ) -> Result<Self, SourceError> {
        let timeline = Timeline::covering(period, reader.complete_to_ms);
        let now = histories(reader, timeline, 0).await?;
        let steps_with_data = |all: &BTreeMap<String, History>| {
            (0..timeline.steps())
                .filter(|step| all.values().any(|of| of.requests[*step] > 0.0))
                .count()
        };
        let usual = OFFSETS_MS
            .into_iter()
            .filter(|offset_ms| offset_ms + timeline.step_ms >= timeline.period.length_ms());
        for candidate_ms in offset_ms.map_or(usual.collect(), |given_ms| vec![given_ms]) {
            let earlier = histories(reader, timeline, candidate_ms).await?;
            if offset_ms.is_some() || 2 * steps_with_data(&earlier) > steps_with_data(&now) {
                return Ok(Comparison { timeline, offset_ms: Some(candidate_ms), now, earlier });
            }
        }
        Ok(Comparison { timeline, offset_ms: None, now, earlier: BTreeMap::new() })
    }
}

/// Only services with requests have a history.
async fn histories(
    reader: &Reader<'_>,
    timeline: Timeline,
    offset_ms: i64,
) -> Result<BTreeMap<String, History>, SourceError> {
    let naming = reader.naming;
    let (period, step_ms) = (timeline.period.earlier_by(offset_ms), timeline.step_ms);
    let (latencies, failures) = try_join(
        reader.latencies(by(&[&naming.service]), period, step_ms),
        reader.count(
            &[reader.calls(), (&naming.status, FAILED)],
            by(&[&naming.service]),
            period,
            step_ms,
        ),
    )
    .await?;
    let mut all = BTreeMap::new();
    for series in &latencies.series {
        let bounds_ns = &latencies.bounds_ns;
        let steps = series.map_steps(|histogram| {
            (
                histogram.calls(),
                Vec::from_iter(bounds_ns.iter().map(|bound| reader.slower(histogram, *bound))),
            )
        });
        let slow = |(at, bound_ns): (usize, &u64)| Slow {
            bound_ns: *bound_ns,
            counts: steps.iter().map(|(_, slower)| slower[at]).collect(),
        };
        let requests: f64 = steps.iter().map(|(calls, _)| calls).sum();
        let unseen = unseen_share(series.seen.iter().sum(), requests);
        let history = History {
            unseen,
            unseen_failures: unseen,
            requests: steps.iter().map(|(calls, _)| *calls).collect(),
            failures: vec![0.0; steps.len()],
            slow: bounds_ns.iter().enumerate().map(slow).collect(),
            p95_ms: Some(series.map_total(|histogram| histogram.quantile(0.95)) * reader.unit_ms()),
        };
        all.insert(reader.service_of(&series.labels), history);
    }
    all.retain(|_, history| !history.active().is_empty());
    for (labels, counts) in failures {
        all.entry(reader.service_of(&labels)).and_modify(|history| history.failures = counts);
    }
    // A tail sampler may keep all failures, or as few as of other requests.
    if all.values().any(|history| history.unseen > 0.0) {
        let seen = naming.metric(&Family::Spans, Metric::Seen);
        let matchers = [(METRIC_NAME, &*seen), (&naming.status, FAILED)];
        for (labels, seen) in
            reader.count(&matchers, by(&[&naming.service]), period, period.length_ms()).await?
        {
            let Some(history) = all.get_mut(&reader.service_of(&labels)).filter(|_| seen[0] > 0.0)
            else {
                continue;
            };
            history.unseen_failures = unseen_share(seen[0], history.failures.iter().sum());
        }
    }
    Ok(all)
}

/// The share of the requests whose spans a sampler has dropped.
fn unseen_share(seen: f64, requests: f64) -> f64 {
    if requests > seen { 1.0 - seen / requests } else { 0.0 }
}
