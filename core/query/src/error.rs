//! The errors of a query, and the Prometheus error type of each.
//!
//! Messages are the same as in Prometheus where it has one, since clients and the conformance suite
//! compare them.

use std::fmt;

use thiserror::Error;
use tributary_model::LimitExceeded;
use tributary_selection::InvalidRegex;

use crate::memory::MemoryDenied;

#[derive(Debug, Error)]
pub enum Error {
    #[error("parse error: {0}")]
    Parse(String),
    #[error("query too complex: {0}")]
    TooComplex(#[from] LimitExceeded),
    #[error("the result is too large: {0}")]
    ResultTooLarge(LimitExceeded),
    #[error("{0} is not supported yet")]
    Unsupported(String),
    #[error(transparent)]
    Matcher(#[from] InvalidRegex),
    #[error("duration {0} is out of range")]
    Duration(String),
    #[error("invalid evaluation times: {0}")]
    Times(&'static str),
    #[error(
        "exceeded maximum resolution of {} points per timeseries. Try decreasing the query \
         resolution (?step=XX)", Thousands(*.limit)
    )]
    TooManyPoints { limit: usize },
    #[error("invalid expression type \"{0}\" for range query, must be Scalar or instant Vector")]
    RangeQueryType(&'static str),
    #[error("vector cannot contain metrics with the same labelset")]
    SameLabels,
    #[error(
        "found duplicate series for the match group {group} on the {side} hand-side of the \
         operation: [{one}, {other}];many-to-many matching not allowed: matching labels must be \
         unique on one side"
    )]
    ManyToMany { group: String, side: &'static str, one: String, other: String },
    #[error(
        "multiple matches for labels: many-to-one matching must be explicit (group_left/group_right)"
    )]
    ManyToOne,
    #[error(
        "query processing would load too many samples into memory in query execution: {found} \
         exceed the limit of {limit}; narrow the time range or the matchers, or widen the step"
    )]
    TooManySamples { found: usize, limit: usize },
    #[error("Scalar value {0} overflows int64")]
    CountOverflows(f64),
    #[error("multiple matches for labels: grouping labels must ensure unique matches")]
    Ambiguous,
    #[error("{0}")]
    Function(String),
    #[error("query timed out in expression evaluation")]
    Timeout,
    #[error(transparent)]
    Source(#[from] SourceError),
    #[error("internal error: {0}")]
    Internal(String),
}

/// Why a source could not return series.
#[derive(Debug, Error)]
pub enum SourceError {
    #[error("store: {0}")]
    Store(String),
    /// A core that was reading a part of the result no longer responds. The query may succeed if it
    /// is retried.
    #[error("a core was lost during the query: {0}")]
    Lost(String),
    #[error("the query reads too much: {0}; narrow its time range or its matchers")]
    TooMuch(String),
}

impl From<MemoryDenied> for SourceError {
    fn from(MemoryDenied(reason): MemoryDenied) -> Self {
        SourceError::TooMuch(reason)
    }
}

impl From<MemoryDenied> for Error {
    fn from(denied: MemoryDenied) -> Self {
        Error::Source(denied.into())
    }
}

/// Prometheus's `errorType`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorType {
    BadData,
    Execution,
    Timeout,
    Internal,
}

impl Error {
    pub fn error_type(&self) -> ErrorType {
        match self {
            Error::Parse(_)
            | Error::TooComplex(_)
            | Error::Unsupported(_)
            | Error::Matcher(_)
            | Error::Duration(_)
            | Error::Times(_)
            | Error::TooManyPoints { .. }
            | Error::RangeQueryType(_) => ErrorType::BadData,
            Error::SameLabels
            | Error::ManyToMany { .. }
            | Error::ManyToOne
            | Error::Ambiguous
            | Error::Function(_)
            | Error::TooManySamples { .. }
            | Error::ResultTooLarge(_)
            | Error::CountOverflows(_) => ErrorType::Execution,
            Error::Timeout => ErrorType::Timeout,
            Error::Source(error) => error.error_type(),
            Error::Internal(_) => ErrorType::Internal,
        }
    }
}

impl SourceError {
    pub fn error_type(&self) -> ErrorType {
        match self {
            SourceError::TooMuch(_) => ErrorType::Execution,
            SourceError::Store(_) | SourceError::Lost(_) => ErrorType::Internal,
        }
    }
}

impl ErrorType {
    pub fn as_str(self) -> &'static str {
        match self {
            ErrorType::BadData => "bad_data",
            ErrorType::Execution => "execution",
            ErrorType::Timeout => "timeout",
            ErrorType::Internal => "internal",
        }
    }
}

impl fmt::Display for ErrorType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Formats a number with a comma before every third digit, as Prometheus writes its limit.
struct Thousands(usize);

impl fmt::Display for Thousands {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digits = self.0.to_string();
        for (i, digit) in digits.chars().enumerate() {
            let comma = i > 0 && (digits.len() - i).is_multiple_of(3);
            write!(f, "{}{digit}", if comma { "," } else { "" })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_many_points_reads_as_in_prometheus() {
        let e = Error::TooManyPoints { limit: 11_000 };
        assert_eq!(
            e.to_string(),
            "exceeded maximum resolution of 11,000 points per timeseries. Try decreasing the query \
             resolution (?step=XX)"
        );
        assert_eq!(e.error_type().as_str(), "bad_data");
    }

    #[test]
    fn thousands_are_separated_by_commas() {
        let written = |n| Thousands(n).to_string();
        assert_eq!([written(7), written(999), written(1_234_567)], ["7", "999", "1,234,567"]);
    }
}
