//! The golden set: range queries that the Prometheus engine has evaluated over the same data.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;

use flate2::read::GzDecoder;
use serde_json::Value as Json;
use tributary_model::{Labels, Tenant};
use tributary_query::source::SeriesSource;
use tributary_query::{Engine, Params, Steps, Value};
use tributary_time::{Millis, Timestamp};

use crate::stored::{self, FloatSeries};
use crate::support::MemorySource;

const TOLERANCE: f64 = 1e-5;

/// The number of queries that had the right result when this was last changed. Fewer are a
/// regression.
const PASSED: usize = 262;
/// The time up to which samples are checkpointed. It is the middle of the range that all queries
/// have, so they read both the tables and the head.
const CHECKPOINT: Timestamp = Timestamp::from_secs(1_700_004_500);

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn in_memory(folder: &Path) {
    let source = MemorySource::default();
    for (labels, samples) in series(folder) {
        source.add(labels, samples, None);
    }
    check_all(&source, folder, "golden").await;
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
pub(crate) async fn in_the_store(folder: &Path) {
    let source = stored::source_with(&series(folder), CHECKPOINT).await;
    check_all(&source, folder, "golden, through the store").await;
}

fn series(folder: &Path) -> Vec<FloatSeries> {
    let path = folder.join("data.jsonl.gz");
    let series = lines(&path).map(|line| {
        let samples = line["samples"].as_array().expect("samples");
        let samples = samples.iter().map(|sample| {
            let time = Timestamp::from_ms(sample[0].as_i64().expect("milliseconds"));
            (time, sample[1].as_f64().expect("a number"))
        });
        (labels(&line["metric"]), samples.collect())
    });
    series.collect()
}

/// Prints each query that has another result.
async fn check_all(source: &dyn SeriesSource, folder: &Path, name: &str) {
    let mut total = 0;
    let mut passed = 0;
    for line in lines(&folder.join("golden.jsonl.gz")) {
        let query = line["query"].as_str().expect("a query");
        total += 1;
        match check(source, query, &line).await {
            Ok(()) => passed += 1,
            Err(reason) => println!("{query}: {reason}"),
        }
    }
    println!("{name}: {passed} of {total}");
    assert!(passed >= PASSED, "{PASSED} passed before");
}

async fn check(source: &dyn SeriesSource, query: &str, expected: &Json) -> Result<(), String> {
    let seconds = |key: &str| expected[key].as_i64().expect("seconds");
    let steps = Steps {
        start: Timestamp::from_secs(seconds("start")),
        end: Timestamp::from_secs(seconds("end")),
        step: Millis::from_secs(seconds("step")),
    };
    let answer =
        Engine::default().range(source, &Tenant::default(), query, steps, &Params::default()).await;
    let answer = match (answer, expected.get("error")) {
        (Err(_), Some(_)) => return Ok(()),
        (Ok(_), Some(error)) => return Err(format!("passed, but expected {error}")),
        (Err(e), None) => return Err(e.to_string()),
        (Ok(answer), None) => answer,
    };
    let warnings: Vec<_> = answer.warnings.iter().map(ToString::to_string).collect();
    for (got, key) in [(&warnings, "warnings"), (&answer.infos, "infos")] {
        let want: Vec<&str> = expected[key].as_array().into_iter().flatten().map(text).collect();
        // Ours come without the position at the end.
        let alike = want.iter().zip(got).all(|(want, got)| want.starts_with(got.as_str()));
        if want.len() != got.len() || !alike {
            return Err(format!("{key} {got:?}, expected {want:?}"));
        }
    }
    let Value::Matrix(got) = answer.value else {
        return Err("not a matrix".into());
    };
    let mut want: Vec<(Labels, &Vec<Json>)> = expected["result"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|series| (labels(&series["metric"]), series["values"].as_array().expect("values")))
        .collect();
    want.sort_by(|a, b| a.0.cmp(&b.0));
    if got.len() != want.len() {
        return Err(format!("{} series, expected {}", got.len(), want.len()));
    }
    for (got, (labels, values)) in got.iter().zip(want) {
        if got.labels != labels || got.points.len() != values.len() {
            return Err(format!(
                "series {} of {} points, expected {labels} of {}",
                got.labels,
                got.points.len(),
                values.len()
            ));
        }
        for (&(time, value), expected) in got.points.iter().zip(values) {
            let time_ms = time.as_ms();
            let expected_ms = (expected[0].as_f64().expect("seconds") * 1_000.0).round() as i64;
            let expected: f64 = text(&expected[1]).parse().expect("a float");
            if time_ms != expected_ms || !close(value, expected) {
                return Err(format!(
                    "{labels} has {value} at {time_ms}, expected {expected} at {expected_ms}"
                ));
            }
        }
    }
    Ok(())
}

fn close(got: f64, expected: f64) -> bool {
    got == expected
        || got.is_nan() && expected.is_nan()
        || (got - expected).abs() <= TOLERANCE * got.abs().max(expected.abs())
}

fn lines(path: &Path) -> impl Iterator<Item = Json> {
    let file = File::open(path).expect("opens");
    let lines = BufReader::new(GzDecoder::new(file)).lines();
    lines.map(|line| serde_json::from_str(&line.expect("reads")).expect("is JSON"))
}

fn labels(metric: &Json) -> Labels {
    let pairs = metric.as_object().expect("an object").iter();
    Labels::from_pairs(pairs.map(|(name, value)| (name.as_str(), text(value))))
}

fn text(json: &Json) -> &str {
    json.as_str().expect("a string")
}
