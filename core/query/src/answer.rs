//! The result of a query.

use tributary_model::Labels;

use crate::source::TimeMs;

#[derive(Clone, Debug, PartialEq)]
pub struct QueryAnswer {
    pub value: Value,
    /// Problems because of which the result may be wrong or incomplete; sorted.
    pub warnings: Vec<String>,
    /// Hints about the query or its data, for example that a rate is taken of something that is no
    /// counter; sorted.
    pub infos: Vec<String>,
    pub samples: SampleCounts,
}

/// The numbers of samples that a query needed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SampleCounts {
    /// Those that the source returned. Where the store computes rates and sums by itself, it returns only results.
    pub read: usize,
    /// Those that were read or computed, to which the limit applies.
    pub all: usize,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Scalar(TimeMs, f64),
    String(TimeMs, String),
    /// Sorted by labels, or by value after `sort`, `topk` and the like.
    Vector(Vec<Sample>),
    /// Sorted by labels. Each series has at least one point.
    Matrix(Vec<RangeSeries>),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    pub labels: Labels,
    /// In the result of a query, the evaluation time, even if the value is that of an earlier sample.
    pub time: TimeMs,
    pub value: f64,
}

#[derive(Clone, Debug, PartialEq)]
pub struct RangeSeries {
    pub labels: Labels,
    pub points: Vec<(TimeMs, f64)>,
}
