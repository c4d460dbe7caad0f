//! Writes span metrics as a Collector exports them: counters for each label set, with a sample
//! every 30 s from its first span until its version is replaced.
//!
//! The format is that of VictoriaMetrics's `/api/v1/import`: a line of JSON for each series.

use std::collections::{BTreeMap, HashMap};
use std::io::Write;
use std::ops::Range;

use clap::ValueEnum;
use foldhash::fast::FixedState;
use serde::Serialize;
use tributary_oracle::BOUNDS_MS;
use tributary_traffic::company::{
    Company, DAY_S, Instance, Span, Traffic, operation_name, service_name, version_name,
};

const SAMPLE_EVERY_S: u32 = 30;
/// The period that one line covers at most, which limits the memory.
const LINE_S: u32 = 1800;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Metric {
    Calls,
    /// The latency histogram, with the default bounds
    Buckets,
}

#[derive(PartialEq, Eq, Hash)]
struct LabelSet {
    service: u32,
    version: u32,
    operation: u32,
    region: u32,
    has_failed: bool,
}

/// The counters of a label set: one of calls, or one for each bucket.
struct Counters {
    totals: Vec<u32>,
    /// The totals at each of the latest samples, which have not been written yet.
    samples: Vec<u32>,
}

#[derive(Serialize)]
struct Line<'a> {
    metric: &'a BTreeMap<&'static str, String>,
    values: &'a [u32],
    timestamps: &'a [u64],
}

/// Writes the samples after `seconds.start` and up to `seconds.end`. The counters have the spans
/// from the second `origin` on.
pub fn write_counters(
    traffic: &Traffic,
    metric: Metric,
    origin: u32,
    seconds: Range<u32>,
    out: &mut impl Write,
) -> anyhow::Result<()> {
    let company = &traffic.company;
    let mut by_label_set = HashMap::<LabelSet, Counters, FixedState>::default();
    let last_s = seconds.end - seconds.end % SAMPLE_EVERY_S;
    // No version lives longer than a day, so older spans are in no counter that goes on.
    for second in origin.max(seconds.start.saturating_sub(DAY_S))..last_s {
        for span in traffic.spans(second) {
            let counters = by_label_set.entry(LabelSet::from_span(company, &span));
            counters.or_insert_with(|| Counters::new(metric)).add(span.duration_ns);
        }
        let now_s = second + 1;
        if !now_s.is_multiple_of(SAMPLE_EVERY_S) {
            continue;
        }
        if now_s > seconds.start {
            for counters in by_label_set.values_mut() {
                counters.samples.extend_from_slice(&counters.totals);
            }
        }
        let has_ended = |label_set: &LabelSet, _: &mut Counters| {
            label_set.version != company.version(label_set.service, now_s)
        };
        for (label_set, mut counters) in by_label_set.extract_if(has_ended) {
            counters.write(label_set.labels(company, metric), now_s, out)?;
        }
        if now_s > seconds.start && (now_s.is_multiple_of(LINE_S) || now_s == last_s) {
            for (label_set, counters) in &mut by_label_set {
                counters.write(label_set.labels(company, metric), now_s, out)?;
            }
        }
    }
    Ok(())
}

impl LabelSet {
    fn from_span(company: &Company, span: &Span) -> Self {
        let Instance { service, version, .. } = span.instance;
        let Span { operation, has_failed, .. } = *span;
        LabelSet { service, version, operation, region: company.region(span.instance), has_failed }
    }

    fn labels(&self, company: &Company, metric: Metric) -> BTreeMap<&'static str, String> {
        let name = match metric {
            Metric::Calls => "llm_traces_span_metrics_calls_total",
            Metric::Buckets => "llm_traces_span_metrics_latency_bucket",
        };
        let status = if self.has_failed { "STATUS_CODE_ERROR" } else { "STATUS_CODE_UNSET" };
        let mut labels = BTreeMap::from([
            ("__name__", name.to_owned()),
            ("service_name", service_name(self.service)),
            ("service_version", version_name(self.version)),
            ("span_name", operation_name(self.operation)),
            ("status_code", status.to_owned()),
        ]);
        if let Some(region) = company.region_name(self.region) {
            labels.insert("region", region.to_owned());
        }
        labels
    }
}

impl Counters {
    fn new(metric: Metric) -> Self {
        let series = match metric {
            Metric::Calls => 1,
            Metric::Buckets => BOUNDS_MS.len() + 1,
        };
        Counters { totals: vec![0; series], samples: Vec::new() }
    }

    /// The upper bounds of all counters but the last, which counts every span.
    fn bounds_ms(&self) -> &'static [u64] {
        &BOUNDS_MS[..self.totals.len() - 1]
    }

    fn add(&mut self, duration_ns: u64) {
        let first = self.bounds_ms().partition_point(|ms| ms * 1_000_000 < duration_ns);
        for total in &mut self.totals[first..] {
            *total += 1;
        }
    }

    /// Writes the samples, of which the last is at `last_s`, and removes them.
    fn write(
        &mut self,
        mut labels: BTreeMap<&'static str, String>,
        last_s: u32,
        out: &mut impl Write,
    ) -> anyhow::Result<()> {
        if self.samples.is_empty() {
            return Ok(());
        }
        let series = self.totals.len();
        let ages = (0..(self.samples.len() / series) as u32).rev();
        let timestamps: Vec<_> =
            ages.map(|age| u64::from(last_s - age * SAMPLE_EVERY_S) * 1000).collect();
        for index in 0..series {
            if series > 1 {
                labels.insert("le", BOUNDS_MS.get(index).map_or("+Inf".into(), u64::to_string));
            }
            let values: Vec<_> = self.samples[index..].iter().step_by(series).copied().collect();
            let line = Line { metric: &labels, values: &values, timestamps: &timestamps };
            serde_json::to_writer(&mut *out, &line)?;
            writeln!(out)?;
        }
        self.samples.clear();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    const SMALL: Company = Company {
        services: 3,
        operations: 2,
        pods: 2,
        spans_per_second: 1,
        regions: 2,
        without_addresses: false,
    };

    const ORIGIN: u32 = 1_800_000_000;
    /// Each service is deployed at least once before this time.
    const END: u32 = ORIGIN + DAY_S + 1200;

    /// The samples of each series, by their timestamps.
    type Samples = BTreeMap<String, BTreeMap<u64, u64>>;

    fn samples(metric: Metric, parts: &[Range<u32>]) -> Samples {
        let traffic = Traffic::new(SMALL);
        let mut out = Vec::new();
        for part in parts {
            write_counters(&traffic, metric, ORIGIN, part.clone(), &mut out).unwrap();
        }
        let mut by_series = Samples::new();
        for line in String::from_utf8(out).unwrap().lines() {
            let line: Value = serde_json::from_str(line).unwrap();
            let numbers = |key| serde_json::from_value::<Vec<u64>>(line[key].clone()).unwrap();
            let points = by_series.entry(line["metric"].to_string()).or_default();
            for (time_ms, value) in numbers("timestamps").into_iter().zip(numbers("values")) {
                assert_eq!(points.insert(time_ms, value), None);
            }
        }
        by_series
    }

    /// The sum of the last samples of the series whose labels contain a text.
    fn total(by_series: &Samples, text: &str) -> u64 {
        let matching = by_series.iter().filter(|(labels, _)| labels.contains(text));
        matching.filter_map(|(_, samples)| samples.values().last()).sum()
    }

    #[test]
    fn the_counters_end_with_all_spans_wherever_the_period_is_divided() {
        let divided_at = |second| samples(Metric::Calls, &[ORIGIN..second, second..END]);
        let by_series = divided_at(END - 600);
        assert_eq!(total(&by_series, "calls_total"), u64::from(END - ORIGIN));
        assert!(by_series == divided_at(ORIGIN + 1000));
    }

    #[test]
    fn a_bucket_counts_the_spans_up_to_its_bound() {
        let by_series =
            samples(Metric::Buckets, &[ORIGIN..ORIGIN + 300, ORIGIN + 300..ORIGIN + 600]);
        let traffic = Traffic::new(SMALL);
        let spans = (ORIGIN..ORIGIN + 600).flat_map(|second| traffic.spans(second));
        let quick = spans.filter(|span| span.duration_ns <= 10_000_000).count();
        assert_eq!(total(&by_series, r#""le":"10""#), quick as u64);
        assert_eq!(total(&by_series, r#""le":"+Inf""#), 600);
    }
}
