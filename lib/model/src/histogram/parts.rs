//! A histogram as named **parts** that add up like counters: its count, its sum, and each bucket.

use std::collections::BTreeMap;

use super::{MAX_SCHEMA, MIN_SCHEMA, NativeHistogram};

const SUM: &str = "sum";
/// A counter cannot fall, so negative sums add up in a part of their own.
const NEGATIVE_SUM: &str = "-sum";
const ZERO: &str = "zero";
/// The finest schema of parts. It is that of the span metrics, and bounds their number.
const PART_SCHEMA: i32 = 3;

impl NativeHistogram {
    /// The label that has the name of a part, such as `+3:17` for the positive bucket 17 of
    /// schema 3.
    pub const PART_LABEL: &str = "__part__";
    pub const COUNT_PART: &str = "count";
    /// The zero threshold that Prometheus gives all histograms from OTLP.
    pub const OTLP_ZERO_THRESHOLD: f64 = 1e-128;

    /// The parts of an exponential histogram.
    pub fn parts(&self) -> Vec<(String, f64)> {
        let mut histogram = self.clone();
        while histogram.schema > PART_SCHEMA {
            histogram.halve_resolution();
        }
        let NativeHistogram { schema, count, sum, zero_count, positive, negative, .. } = histogram;
        let sum = if sum < 0.0 { (NEGATIVE_SUM, -sum) } else { (SUM, sum) };
        let mut parts = Vec::from(
            [(Self::COUNT_PART, count), sum, (ZERO, zero_count)]
                .map(|(name, value)| (name.into(), value)),
        );
        for (sign, buckets) in [('+', positive), ('-', negative)] {
            parts.extend(
                buckets
                    .into_iter()
                    .map(|(index, count)| (format!("{sign}{schema}:{index}"), count)),
            );
        }
        parts
    }

    /// The histogram with the lowest schema among the parts that are not zero. Its count is that of
    /// its buckets.
    pub fn from_parts<'a>(parts: impl Iterator<Item = (&'a str, f64)>) -> Self {
        let empty = |schema| NativeHistogram {
            schema,
            zero_threshold: Self::OTLP_ZERO_THRESHOLD,
            ..Self::default()
        };
        let mut totals = empty(PART_SCHEMA);
        let mut by_schema = BTreeMap::new();
        for (name, value) in parts.filter(|(_, value)| *value != 0.0) {
            match (name, bucket_of(name)) {
                (SUM, _) => totals.sum += value,
                (NEGATIVE_SUM, _) => totals.sum -= value,
                (ZERO, _) => {
                    totals.zero_count = value;
                    totals.count = value;
                }
                (_, Some((schema, index))) => {
                    let histogram = by_schema.entry(schema).or_insert_with(|| empty(schema));
                    if name.starts_with('-') {
                        &mut histogram.negative
                    } else {
                        &mut histogram.positive
                    }
                    .push((index, value));
                    histogram.count += value;
                }
                _ => {}
            }
        }
        // The sum also sorts the buckets.
        let terms =
            Vec::from_iter(by_schema.values().chain([&totals]).map(|histogram| (histogram, 1.0)));
        Self::weighted_sum(&terms).expect("all are exponential")
    }
}

/// The schema and the index in the name of a bucket.
fn bucket_of(name: &str) -> Option<(i32, i32)> {
    let (schema, index) = name.strip_prefix(['+', '-'])?.split_once(':')?;
    let schema = schema.parse().ok()?;
    let index = index.parse::<i32>().ok()?;
    ((MIN_SCHEMA..=MAX_SCHEMA).contains(&schema) && index.unsigned_abs() <= super::MAX_INDEX as u32)
        .then_some((schema, index))
}
