//! Why a test, or one of its cases, fails.

use std::collections::BTreeSet;

use thiserror::Error;
use tributary_time::Millis;

use crate::duration::format_duration;
use crate::evaluation::EvaluationError;

#[derive(Debug, Error)]
pub(super) enum TestFailure {
    /// Labels, values or a histogram are not written in the notation of Prometheus's tests.
    #[error("{0}")]
    Notation(String),
    #[error("start_timestamp: {0:?} is no time")]
    StartTimestamp(String),
    #[error("the rule {rule} fails at {}: {error}", format_duration(*.elapsed))]
    Rule { rule: String, elapsed: Millis, error: String },
    #[error(transparent)]
    Query(#[from] EvaluationError),
    /// The alerts or samples that were found differ from the expected ones. Each is given as a line
    /// of text.
    #[error("the result differs{}", difference(.expected, .found))]
    Differs { expected: BTreeSet<String>, found: BTreeSet<String> },
}

fn difference(expected: &BTreeSet<String>, found: &BTreeSet<String>) -> String {
    let missing = expected.difference(found).map(|line| format!("\n  missing:    {line}"));
    let unexpected = found.difference(expected).map(|line| format!("\n  unexpected: {line}"));
    missing.chain(unexpected).collect()
}
