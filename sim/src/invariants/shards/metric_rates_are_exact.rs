//! Sums of `rate` over samples are those that Prometheus computes, and sums of `increase` over OTLP
//! deltas are those of their windows, on every core.

use std::collections::BTreeMap;

use tributary_model::{Labels, SampleValue};
use tributary_query::{Engine, Params, Steps, Value};
use tributary_reader::Reader;
use tributary_time::{Millis, Timestamp};

use crate::invariants::{Violation, violated};
use crate::oracle::{DELTA_METRIC, HeldMetrics, QUEUE, SAMPLE_METRIC, WINDOW, metrics_tenant};
use crate::random::{between, one_of};

const NAME: &str = "rates of metrics are exact";
const STEPS: i64 = 12;

/// Values by the value of one label and by step.
type Points = BTreeMap<(String, Timestamp), f64>;

/// Checks `rate` over samples and `increase` over deltas against `held`, for the last minutes and
/// around the midnights that have samples. `held` must have been compared with what the clients
/// have sent. A reported loss may have taken a day's labels of samples that are there (decision
/// 0084), so with `has_losses` only the deltas are checked.
pub(crate) async fn metric_rates_are_exact(
    source: Reader,
    held: &HeldMetrics,
    complete_to: Timestamp,
    has_losses: bool,
) -> Result<(), Violation> {
    let midnight = complete_to.floor(Millis::DAY);
    for end in [complete_to, midnight + Millis::MINUTE, midnight - Millis::DAY + Millis::MINUTE] {
        let end = end.min(complete_to);
        let range = one_of([Millis::from_secs(10), Millis::MINUTE, Millis::HOUR, 2 * Millis::DAY]);
        let range_ms = range.as_ms();
        let ending =
            |end: Timestamp, step: Millis| Steps { start: end - (STEPS - 1) * step, end, step };

        let label = one_of(["job", "pod"]);
        let shift = Millis::from_ms(between(0..2) as i64 * 700);
        let steps = ending(end - shift, Millis::from_secs(one_of([7, 10, 20])));
        let query = format!("sum by ({label}) (rate({SAMPLE_METRIC}[{range_ms}ms]))");
        let answered = answer(&source, &query, label, steps).await?;
        if !has_losses {
            compare(&query, &sample_rates(held, label, steps, range), &answered)?;
        }

        let steps = ending(end, one_of([WINDOW, 3 * WINDOW]));
        let query = format!("sum by ({QUEUE}) (increase({DELTA_METRIC}[{range_ms}ms])) > 0");
        let answered = answer(&source, &query, QUEUE, steps).await?;
        compare(&query, &delta_increases(held, steps, range), &answered)?;
    }
    Ok(())
}

fn sample_rates(held: &HeldMetrics, label: &str, steps: Steps, range: Millis) -> Points {
    let mut points = Points::new();
    for end in times(steps) {
        let mut in_range = BTreeMap::<&Labels, Vec<(Timestamp, f64)>>::new();
        for ((labels, time), bits) in &held.samples {
            if is_in_range(*time, end, range) && *bits != SampleValue::STALE_BITS {
                in_range.entry(labels).or_default().push((*time, f64::from_bits(*bits)));
            }
        }
        for (labels, samples) in in_range {
            if let Some(rate) = extrapolated_rate(&samples, end, range) {
                let output = labels.get(label).unwrap_or_default().to_owned();
                *points.entry((output, end)).or_default() += rate;
            }
        }
    }
    points
}

/// Prometheus's `rate` of the samples in a range. The increase between the first and the last one
/// is extended to an end of the range if that is near, and otherwise by half the mean distance of
/// the samples. It is not extended back beyond the time at which the counter would have been zero.
fn extrapolated_rate(samples: &[(Timestamp, f64)], end: Timestamp, range: Millis) -> Option<f64> {
    let &[(first_time, first), .., (last_time, last)] = samples else { return None };
    let resets = samples.windows(2).filter(|pair| pair[1].1 < pair[0].1);
    let increase = last - first + resets.map(|pair| pair[0].1).sum::<f64>();
    let sampled = (last_time - first_time).as_secs_f64();
    let distance = sampled / (samples.len() - 1) as f64;
    let extension = |gap: f64| if gap >= distance * 1.1 { distance / 2.0 } else { gap };
    let mut before = extension((first_time - (end - range)).as_secs_f64());
    if increase > 0.0 {
        before = before.min(sampled * first / increase);
    }
    let after = extension((end - last_time).as_secs_f64());
    Some(increase * (before + sampled + after) / sampled / range.as_secs_f64())
}

fn delta_increases(held: &HeldMetrics, steps: Steps, range: Millis) -> Points {
    let mut points = Points::new();
    for end in times(steps) {
        for ((queue, window), sum) in &held.deltas {
            if is_in_range(Timestamp::from_ms(window.0), end, range) {
                *points.entry((queue.clone(), end)).or_default() += *sum as f64;
            }
        }
    }
    points
}

fn times(steps: Steps) -> impl Iterator<Item = Timestamp> {
    (0..STEPS).map(move |step| steps.start + step * steps.step)
}

fn is_in_range(time: Timestamp, end: Timestamp, range: Millis) -> bool {
    end - range < time && time <= end
}

async fn answer(
    source: &Reader,
    query: &str,
    label: &str,
    steps: Steps,
) -> Result<Points, Violation> {
    let tenant = metrics_tenant();
    let engine = Engine::default();
    let params = Params::default();
    let source = source.query(Default::default());
    let answered = match engine.range(&source, &tenant, query, steps, &params).await {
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
        for (time, value) in &series.points {
            points.insert((output.to_owned(), *time), *value);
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
