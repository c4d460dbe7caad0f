//! Sums of `rate` over samples are those that Prometheus computes, and sums of `increase` over OTLP
//! deltas are those of their windows, on every core.

use std::collections::BTreeMap;

use tributary_model::{Labels, SampleValue};
use tributary_oracle::WINDOW_MS;
use tributary_query::span_series::SpanSeries;
use tributary_query::{Engine, Params, Steps, Value};
use tributary_runtime::DAY_MS;

use crate::invariants::{Violation, violated};
use crate::oracle::{DELTA_METRIC, HeldMetrics, QUEUE, SAMPLE_METRIC, metrics_tenant};
use crate::random::{between, one_of};

const NAME: &str = "rates of metrics are exact";
const STEPS: i64 = 12;

/// Values by the value of one label and by step.
type Points = BTreeMap<(String, i64), f64>;

/// Checks `rate` over samples and `increase` over deltas against `held`, for the last minutes and
/// around the midnights that have samples. `held` must have been compared with what the clients
/// have sent. A reported loss may have taken a day's labels of samples that are there (decision
/// 0084), so with `has_losses` only the deltas are checked.
pub(crate) async fn metric_rates_are_exact(
    source: SpanSeries,
    held: &HeldMetrics,
    complete_to_ms: i64,
    has_losses: bool,
) -> Result<(), Violation> {
    let midnight_ms = complete_to_ms / DAY_MS * DAY_MS;
    for end in [complete_to_ms, midnight_ms + 60_000, midnight_ms - DAY_MS + 60_000] {
        let end = end.min(complete_to_ms);
        let range_ms = one_of([10_000, 60_000, 3_600_000, 2 * DAY_MS]);
        let ending = |end: i64, step: i64| Steps { start: end - (STEPS - 1) * step, end, step };

        let label = one_of(["job", "pod"]);
        let steps = ending(end - between(0..2) as i64 * 700, one_of([7_000, 10_000, 20_000]));
        let query = format!("sum by ({label}) (rate({SAMPLE_METRIC}[{range_ms}ms]))");
        let answered = answer(&source, &query, label, steps).await?;
        if !has_losses {
            compare(&query, &sample_rates(held, label, steps, range_ms), &answered)?;
        }

        let steps = ending(end, one_of([WINDOW_MS, 3 * WINDOW_MS]));
        let query = format!("sum by ({QUEUE}) (increase({DELTA_METRIC}[{range_ms}ms])) > 0");
        let answered = answer(&source, &query, QUEUE, steps).await?;
        compare(&query, &delta_increases(held, steps, range_ms), &answered)?;
    }
    Ok(())
}

fn sample_rates(held: &HeldMetrics, label: &str, steps: Steps, range_ms: i64) -> Points {
    let mut points = Points::new();
    for end_ms in times(steps) {
        let mut in_range = BTreeMap::<&Labels, Vec<(i64, f64)>>::new();
        for ((labels, time_ms), bits) in &held.samples {
            if is_in_range(*time_ms, end_ms, range_ms) && *bits != SampleValue::STALE_BITS {
                in_range.entry(labels).or_default().push((*time_ms, f64::from_bits(*bits)));
            }
        }
        for (labels, samples) in in_range {
            if let Some(rate) = extrapolated_rate(&samples, end_ms, range_ms) {
                let output = labels.get(label).unwrap_or_default().to_owned();
                *points.entry((output, end_ms)).or_default() += rate;
            }
        }
    }
    points
}

/// Prometheus's `rate` of the samples in a range. The increase between the first and the last one
/// is extended to an end of the range if that is near, and otherwise by half the mean distance of
/// the samples. It is not extended back beyond the time at which the counter would have been zero.
fn extrapolated_rate(samples: &[(i64, f64)], end_ms: i64, range_ms: i64) -> Option<f64> {
    let &[(first_ms, first), .., (last_ms, last)] = samples else { return None };
    let resets = samples.windows(2).filter(|pair| pair[1].1 < pair[0].1);
    let increase = last - first + resets.map(|pair| pair[0].1).sum::<f64>();
    let seconds = |ms: i64| ms as f64 / 1000.0;
    let sampled = seconds(last_ms - first_ms);
    let distance = sampled / (samples.len() - 1) as f64;
    let extension = |gap: f64| if gap >= distance * 1.1 { distance / 2.0 } else { gap };
    let mut before = extension(seconds(first_ms - (end_ms - range_ms)));
    if increase > 0.0 {
        before = before.min(sampled * first / increase);
    }
    let after = extension(seconds(end_ms - last_ms));
    Some(increase * (before + sampled + after) / sampled / seconds(range_ms))
}

fn delta_increases(held: &HeldMetrics, steps: Steps, range_ms: i64) -> Points {
    let mut points = Points::new();
    for end_ms in times(steps) {
        for ((queue, window), sum) in &held.deltas {
            if is_in_range(window.0, end_ms, range_ms) {
                *points.entry((queue.clone(), end_ms)).or_default() += *sum as f64;
            }
        }
    }
    points
}

fn times(steps: Steps) -> impl Iterator<Item = i64> {
    (0..STEPS).map(move |step| steps.start + step * steps.step)
}

fn is_in_range(time_ms: i64, end_ms: i64, range_ms: i64) -> bool {
    end_ms - range_ms < time_ms && time_ms <= end_ms
}

async fn answer(
    source: &SpanSeries,
    query: &str,
    label: &str,
    steps: Steps,
) -> Result<Points, Violation> {
    let tenant = metrics_tenant();
    let engine = Engine::default();
    let params = Params::default();
    let answered = match engine.range(source, &tenant, query, steps, &params).await {
        Ok(answered) if answered.warnings.is_empty() => answered,
        Ok(answered) => return violated(NAME, format!("{query} warns {:?}", answered.warnings)),
        Err(error) => return violated(NAME, format!("{query} fails: {error}")),
    };
    let Value::Matrix(matrix) = answered.value else {
        return violated(NAME, format!("{query} answers no matrix"));
    };
    let mut points = Points::new();
    for series in matrix {
        let output = series.labels.get(label).unwrap_or_default();
        for (time_ms, value) in &series.points {
            points.insert((output.to_owned(), *time_ms), *value);
        }
    }
    Ok(points)
}

fn compare(query: &str, expected: &Points, answered: &Points) -> Result<(), Violation> {
    for point in expected.keys().chain(answered.keys()) {
        match (expected.get(point), answered.get(point)) {
            (Some(right), Some(found)) if (found - right).abs() <= 1e-11 * right => {}
            (right, found) => {
                return violated(NAME, format!("{query}: {point:?} is {found:?}, not {right:?}"));
            }
        }
    }
    Ok(())
}
