//! The result of walking a request, and the limits at which the walk is aborted.

use std::sync::Arc;

use prost::DecodeError;
use thiserror::Error;
use tributary_model::Exemplar;

use crate::request_deltas::RequestDeltas;
use crate::service_names::OriginalName;
use crate::wire::BrokenWire;

/// Why a request was rejected. None of its spans are counted, and sending it again does not help.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum WalkError {
    #[error("not an OTLP trace request: {0}")]
    BadSpans(String),
    #[error("the request has more than {limit} {what}: send it in parts")]
    TooMany { what: &'static str, limit: usize },
}

/// Why a span, a resource or a whole request cannot be counted.
#[derive(Debug, Error)]
pub(super) enum Broken {
    #[error(transparent)]
    Wire(#[from] BrokenWire),
    #[error(transparent)]
    Field(#[from] DecodeError),
    #[error("attribute {key:?} is larger than {limit_bytes} bytes, and only plain texts may be")]
    LargeAttribute { key: String, limit_bytes: usize },
    #[error("too many cells")]
    TooMany,
    #[error("too many bytes of groups")]
    TooManyBytes,
    #[error("too many bytes of resources")]
    TooManyResources,
}

/// The deltas of a request, and the number of its spans that were accepted or dropped.
#[derive(Clone, Debug, PartialEq)]
pub struct Walked {
    pub partial: RequestDeltas,
    pub accepted: u64,
    /// Dropped spans that ended too long ago.
    pub late: u64,
    /// Dropped spans whose end is too far in the future.
    pub future: u64,
    /// Dropped spans that could not be read, or whose resource could not.
    pub invalid: u64,
    /// Accepted spans whose service, name or a dimension was shortened.
    pub shortened: u64,
    /// Accepted spans whose end is before their start. They are counted with a duration of zero.
    pub clamped: u64,
    /// Accepted spans that were counted in an overflow group.
    pub overflowed: u64,
    /// Accepted spans that span processing drops.
    pub left_out: u64,
    /// Thresholds, sampling rates and values of sums that were ignored, because they are no valid
    /// numbers.
    pub invalid_numbers: u64,
    /// Those of the `invalid_numbers` that are sampling probabilities below the tenant's
    /// `min_probability`.
    pub ignored_weights: u64,
    /// The slowest span of each cell, or empty if exemplars are switched off. A duration of zero
    /// means that the cell has none.
    pub exemplars: Vec<Exemplar>,
    /// The span names before templates were applied, each with its number of spans. Only services
    /// whose names are sampled for learning templates are included.
    pub original_names: Vec<(Arc<OriginalName>, u32)>,
}

/// The maximum number of cells (pairs of group and window) in one request.
pub(super) const MAX_CELLS: usize = 128 << 10;

/// The maximum size of the encoded groups of all cells in one request, in bytes. It leaves 6 KiB
/// for each span of a Collector's default batch.
pub(super) const MAX_GROUP_BYTES: usize = 48 << 20;

/// The maximum memory of the different resources of one request, in bytes. A resource of 6 bytes
/// takes ten times as much, even if it has no spans.
pub(super) const MAX_RESOURCE_BYTES: usize = 32 << 20;

pub(super) fn walk_error(broken: Broken) -> WalkError {
    match broken {
        Broken::TooMany => WalkError::TooMany { what: "groups and windows", limit: MAX_CELLS },
        Broken::TooManyBytes => {
            WalkError::TooMany { what: "bytes of groups", limit: MAX_GROUP_BYTES }
        }
        Broken::TooManyResources => {
            WalkError::TooMany { what: "bytes of different resources", limit: MAX_RESOURCE_BYTES }
        }
        broken => WalkError::BadSpans(broken.to_string()),
    }
}
