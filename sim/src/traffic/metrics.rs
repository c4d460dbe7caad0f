//! Random requests with samples or with OTLP deltas. Their times are mostly the present, but also
//! the last hour and the minutes around two midnights.

use bytes::Bytes;
use madsim::rand::seq::SliceRandom;
use madsim::rand::thread_rng;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::number_data_point::Value;
use opentelemetry_proto::tonic::metrics::v1::{AggregationTemporality, NumberDataPoint, Sum};
use prost::Message;
use tributary_model::{Labels, METRIC_NAME, SampleValue};
use tributary_prometheus::SeriesPoints;
use tributary_runtime::DAY_MS;
use tributary_traffic::otlp::{metric, metrics_request, text};

use crate::clock::now_ms;
use crate::oracle::{DELTA_METRIC, QUEUE, SAMPLE_METRIC, SentDelta};
use crate::random::{between, one_in, one_of};

/// The interval between samples. They lie on this grid, so that many requests repeat those of
/// others.
const SCRAPE_MS: i64 = 2000;
/// Each job, with the time after which its pods are replaced.
const JOBS: [(&str, i64); 3] = [("batch", 10_000), ("web", 40_000), ("database", 1000 * DAY_MS)];
/// The time after which a counter begins at zero again.
const RESET_MS: i64 = 94_000;

/// Draws the series of a remote write request. A series may occur twice, and its samples are in any
/// order.
pub(crate) fn samples() -> Vec<SeriesPoints> {
    let around_ms = time_ms() / SCRAPE_MS * SCRAPE_MS;
    let mut series = Vec::new();
    for _ in 0..between(1..5) {
        let (job, life_ms) = one_of(JOBS);
        let generation = around_ms / life_ms;
        let pod = format!("{job}-{generation}-{}", between(0..2));
        let labels =
            Labels::from_pairs([(METRIC_NAME, SAMPLE_METRIC), ("job", job), ("pod", &pod[..])]);
        let times = (0..between(1..5)).map(|_| around_ms - between(0..4) as i64 * SCRAPE_MS);
        let mut points: Vec<_> = times.map(|time_ms| (time_ms, value(time_ms))).collect();
        if (around_ms + SCRAPE_MS) / life_ms > generation {
            points.push((around_ms + SCRAPE_MS, SampleValue::STALE));
        }
        points.shuffle(&mut thread_rng());
        series.push((labels, points));
    }
    series
}

/// The points of the `number`-th OTLP request. The first is its marker: the only point of a series.
pub(crate) fn deltas(number: usize) -> Vec<SentDelta> {
    let marker = SentDelta { queue: format!("request-{number}"), time_ms: now_ms(), amount: 1 };
    let others = (0..between(0..4)).map(|_| SentDelta {
        queue: one_of(["mail", "images", "reports"]).into(),
        time_ms: time_ms(),
        amount: between(one_of([1..10, 1..1 << 40])),
    });
    [marker].into_iter().chain(others).collect()
}

pub(crate) fn encode_deltas(deltas: &[SentDelta]) -> Bytes {
    let points = deltas.iter().map(|delta| NumberDataPoint {
        attributes: vec![text(QUEUE, &delta.queue)],
        time_unix_nano: delta.time_ms as u64 * 1_000_000,
        value: Some(Value::AsInt(delta.amount as i64)),
        ..Default::default()
    });
    let sum = Sum {
        data_points: points.collect(),
        aggregation_temporality: AggregationTemporality::Delta.into(),
        is_monotonic: true,
    };
    metrics_request(None, [metric(DELTA_METRIC, Data::Sum(sum))]).encode_to_vec().into()
}

/// Returns a counter's value at a time. It follows from the time, but now and then a sender
/// contradicts the others.
fn value(time_ms: i64) -> SampleValue {
    let value = (time_ms % RESET_MS) as f64 / 800.0;
    if one_in(30) { (value + 0.1).into() } else { value.into() }
}

fn time_ms() -> i64 {
    let now_ms = now_ms();
    let midnight_ms = now_ms / DAY_MS * DAY_MS;
    let near_ms = between(0..40_000) as i64 - 20_000;
    match between(0..10) {
        0 => now_ms - between(0..3_600_000) as i64,
        1 | 2 => now_ms.min(midnight_ms + near_ms),
        3 => midnight_ms - DAY_MS + near_ms,
        _ => now_ms - between(0..3000) as i64,
    }
}
