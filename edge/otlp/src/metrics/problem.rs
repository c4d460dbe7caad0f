//! Why a request, or a part of it, is not stored.

use thiserror::Error;
use tributary_model::{InvalidHistogram, LimitExceeded};

use crate::wire::BrokenWire;

/// Why an OTLP metrics request is rejected as a whole.
#[derive(Debug, Error)]
pub enum InvalidMetrics {
    /// The protobuf is malformed at the top level, so that not even the list of resources can be
    /// read.
    #[error("not an OTLP metrics request: {0}")]
    Wire(#[from] BrokenWire),
    #[error("there is no memory for the series of the request")]
    NoMemory {
        /// The memory that the request had been granted before it ran out, in bytes.
        decoded_bytes: usize,
    },
}

/// Why a data point is rejected, or all points of a metric or of a resource.
#[derive(Clone, Debug, Error)]
pub(super) enum Problem {
    #[error("invalid protobuf: {0}")]
    Wire(#[from] BrokenWire),
    #[error(transparent)]
    Decode(#[from] prost::DecodeError),
    #[error(transparent)]
    TooLarge(#[from] LimitExceeded),
    #[error(transparent)]
    Histogram(#[from] InvalidHistogram),
    #[error("{0}")]
    Metric(&'static str),
    #[error("{0}")]
    Point(&'static str),
    #[error("{0}")]
    Delta(&'static str),
    #[error("an attribute of the resource cannot become a label: {0}")]
    Resource(Box<Problem>),
}

impl Problem {
    /// The label `reason` under which the rejection is counted.
    pub(super) fn reason(&self) -> &'static str {
        match self {
            Problem::Wire(_) | Problem::Decode(_) => "invalid_protobuf",
            Problem::TooLarge(over) => over.limit.name,
            Problem::Histogram(_) => "invalid_histogram",
            Problem::Metric(_) => "invalid_metric",
            Problem::Point(_) => "invalid_point",
            Problem::Delta(_) => "invalid_delta",
            Problem::Resource(problem) => problem.reason(),
        }
    }

    pub(super) fn in_resource(self) -> Self {
        Problem::Resource(Box::new(self))
    }
}
