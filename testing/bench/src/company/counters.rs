//! Writes the calls as a Collector exports them: a counter for each label set, with a sample every
//! 30 s from its first span until its version is replaced.
//!
//! The format is that of VictoriaMetrics's `/api/v1/import`: a line of JSON for each series.

use std::collections::HashMap;
use std::io::Write;
use std::ops::Range;

use serde::Serialize;
use serde_json::{Value, json};

use super::parameters::DAY_S;
use super::span::{Instance, operation_name, service_name, version_name};
use super::traffic::Traffic;

const SAMPLE_EVERY_S: u32 = 30;
/// The period that one line covers at most, which limits the memory.
const LINE_S: u32 = 3600;

#[derive(PartialEq, Eq, Hash)]
struct Series {
    service: u32,
    version: u32,
    operation: u32,
    has_failed: bool,
}

#[derive(Default)]
struct Counter {
    total: u64,
    /// The latest samples, which have not been written yet.
    values: Vec<u64>,
}

#[derive(Serialize)]
struct Line<'a> {
    metric: Value,
    values: &'a [u64],
    timestamps: Vec<u64>,
}

/// Writes the samples after `seconds.start` and up to `seconds.end`. The company's first spans
/// ended in the second `origin`.
pub fn write_counters(
    traffic: &Traffic,
    origin: u32,
    seconds: Range<u32>,
    out: &mut impl Write,
) -> anyhow::Result<()> {
    let mut counters = HashMap::<Series, Counter>::new();
    let last_s = seconds.end - seconds.end % SAMPLE_EVERY_S;
    // No version lives longer than a day, so older spans are in no counter that goes on.
    for second in origin.max(seconds.start.saturating_sub(DAY_S))..last_s {
        for span in traffic.spans(second) {
            let Instance { service, version, .. } = span.instance;
            let series =
                Series { service, version, operation: span.operation, has_failed: span.has_failed };
            counters.entry(series).or_default().total += 1;
        }
        let now_s = second + 1;
        if !now_s.is_multiple_of(SAMPLE_EVERY_S) {
            continue;
        }
        if now_s > seconds.start {
            counters.values_mut().for_each(|counter| counter.values.push(counter.total));
        }
        let has_ended = |series: &Series, _: &mut Counter| {
            series.version != traffic.company.version(series.service, now_s)
        };
        for (series, mut counter) in counters.extract_if(has_ended) {
            write_line(&series, &mut counter, now_s, out)?;
        }
        if now_s.is_multiple_of(LINE_S) || now_s == last_s {
            for (series, counter) in &mut counters {
                write_line(series, counter, now_s, out)?;
            }
        }
    }
    Ok(())
}

/// Writes a counter's samples, of which the last is at `last_s`, and removes them.
fn write_line(
    series: &Series,
    counter: &mut Counter,
    last_s: u32,
    out: &mut impl Write,
) -> anyhow::Result<()> {
    if counter.values.is_empty() {
        return Ok(());
    }
    let metric = json!({
        "__name__": "llm_traces_span_metrics_calls_total",
        "service_name": service_name(series.service),
        "service_version": version_name(series.version),
        "span_name": operation_name(series.operation),
        "status_code": if series.has_failed { "STATUS_CODE_ERROR" } else { "STATUS_CODE_UNSET" },
    });
    let ages = (0..counter.values.len() as u32).rev();
    let timestamps = ages.map(|age| u64::from(last_s - age * SAMPLE_EVERY_S) * 1000).collect();
    serde_json::to_writer(&mut *out, &Line { metric, values: &counter.values, timestamps })?;
    writeln!(out)?;
    counter.values.clear();
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::company::Company;

    const ORIGIN: u32 = 1_800_000_000;
    /// Each service is deployed at least once before this time.
    const END: u32 = ORIGIN + DAY_S + 1200;

    /// The samples of each series, by their timestamps.
    fn samples(parts: &[Range<u32>]) -> BTreeMap<String, BTreeMap<u64, u64>> {
        let company = Company { services: 3, operations: 2, pods: 1, spans_per_second: 1 };
        let mut out = Vec::new();
        for part in parts {
            write_counters(&Traffic::new(company), ORIGIN, part.clone(), &mut out).unwrap();
        }
        let mut all = BTreeMap::<String, BTreeMap<u64, u64>>::new();
        for line in String::from_utf8(out).unwrap().lines() {
            let line: Value = serde_json::from_str(line).unwrap();
            let numbers = |key| serde_json::from_value::<Vec<u64>>(line[key].clone()).unwrap();
            let of_series = all.entry(line["metric"].to_string()).or_default();
            for (time_ms, value) in numbers("timestamps").into_iter().zip(numbers("values")) {
                assert_eq!(of_series.insert(time_ms, value), None);
            }
        }
        all
    }

    #[test]
    fn the_counters_end_with_all_spans_wherever_the_period_is_divided() {
        let divided_at = |second| samples(&[ORIGIN..second, second..END]);
        let all = divided_at(END - 600);
        let totals = all.values().filter_map(|samples| samples.values().last());
        assert_eq!(totals.sum::<u64>(), u64::from(END - ORIGIN));
        assert!(all == divided_at(ORIGIN + 1000));
    }
}
