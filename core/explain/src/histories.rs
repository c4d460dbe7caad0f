//! Reads the histories of some requests or calls, in one pass over their aggregates.

use std::collections::BTreeMap;

use tributary_model::Labels;
use tributary_proto::off_runtime;
use tributary_query::source::SourceError;
use tributary_query::{FineHistogram, HistogramSeries, HistogramSum};

use crate::history::{History, LEVELS_MS, Timeline};
use crate::reader::{FAILED, Reader, Scope, by};

/// Histories by the values of some labels.
pub(crate) type Histories = BTreeMap<Labels, History>;

/// The histories that have requests in the timeline's period, moved back by an offset.
pub(crate) async fn read_histories(
    reader: &Reader<'_>,
    scope: &Scope,
    labels: &[&str],
    timeline: Timeline,
    offset_ms: i64,
) -> Result<Histories, SourceError> {
    let status = &*reader.naming.status;
    let grouping = by(&[labels, &[status]].concat());
    let period = timeline.period.earlier_by(offset_ms);
    let found = reader.latencies(scope, grouping, period, timeline.step_ms).await?;
    let mut by_labels = BTreeMap::<Labels, Vec<HistogramSeries>>::new();
    for series in found {
        let mut labels = series.labels.clone();
        labels.remove(status);
        by_labels.entry(labels).or_default().push(series);
    }
    let histories = by_labels.into_iter().map(|(labels, statuses)| {
        (labels, history_of(reader, &statuses, timeline.steps(), !scope.has_calls()))
    });
    Ok(off_runtime(|| histories.filter(|(_, history)| !history.active().is_empty()).collect()))
}

/// Adds up the series of all statuses.
fn history_of(
    reader: &Reader<'_>,
    statuses: &[HistogramSeries],
    steps: usize,
    needs_p95: bool,
) -> History {
    let unit_ms = reader.unit_ms();
    let mut history = History::empty(steps);
    let mut total = HistogramSum::default();
    let mut seen = 0.0;
    let mut seen_failures = 0.0;
    for series in statuses {
        let has_failed = series.labels.get(&reader.naming.status) == Some(FAILED);
        let mut step = 0;
        series.map_steps(|histogram| {
            let calls = series.calls[step];
            if calls > 0.0 {
                add_buckets(&mut history, step, histogram, calls, unit_ms);
                history.sums_ms[step] += series.sums[step] * unit_ms;
                seen += series.seen[step];
                if has_failed {
                    history.failures[step] += calls;
                    seen_failures += series.seen[step];
                }
                if needs_p95 {
                    total.add(histogram);
                }
            }
            step += 1;
        });
    }
    history.p95_ms = needs_p95.then(|| total.histogram().quantile(0.95) * unit_ms);
    history.unseen = unseen_share(seen, history.requests.iter().sum());
    // A tail sampler may keep all failures, or as few as of other requests.
    history.unseen_failures = if seen_failures > 0.0 {
        unseen_share(seen_failures, history.failures.iter().sum())
    } else {
        history.unseen
    };
    history
}

/// Adds the requests of one step by their levels. If the step is shorter than a rollup, `calls` is
/// only its share of the rollup's histogram.
fn add_buckets(
    history: &mut History,
    step: usize,
    histogram: FineHistogram<'_>,
    calls: f64,
    unit_ms: f64,
) {
    let share = calls / histogram.calls();
    // This is about the middle of each bucket.
    let mut buckets =
        histogram.buckets().map(|(bound, count)| (0.96 * bound * unit_ms, count)).peekable();
    while let Some((duration_ms, mut count)) = buckets.next() {
        let level_ms = LEVELS_MS[History::level_of(duration_ms)];
        while let Some((_, more)) = buckets.next_if(|(next_ms, _)| *next_ms <= level_ms) {
            count += more;
        }
        history.add(step, duration_ms, share * count);
    }
}

/// The share of the requests whose spans a sampler has dropped.
fn unseen_share(seen: f64, requests: f64) -> f64 {
    if requests > seen { 1.0 - seen / requests } else { 0.0 }
}
