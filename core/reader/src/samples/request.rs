//! The request for an aggregation of stored samples, and a core's part of its result.

use bytes::Bytes;
use tributary_model::Labels;
use tributary_query::source::ScanRequest;

use crate::reading::Reading;

/// A request to compute a function and an aggregation of the stored samples in a core's shards.
#[derive(Clone, Debug)]
pub(crate) struct ShardsRequest {
    pub(crate) samples: ScanRequest,
    /// The settings with which a core checks whether the selector also matches deltas.
    pub(crate) reading: Reading,
}

/// The contribution of one core's shards to the outputs of a request.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct PartialAggregates {
    /// The labels of each output with its encoded row.
    pub(crate) rows: Vec<(Labels, Bytes)>,
    /// The name, type and unit that the function drops from all series, if there are any series.
    pub(crate) metric: Option<Labels>,
    /// Whether the engine has to compute the result from all series. There are no rows then.
    pub(crate) needs_series: bool,
}
