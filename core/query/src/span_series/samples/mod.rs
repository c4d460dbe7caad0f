//! Pushdown: computes functions and aggregations of stored samples on the cores that have their
//! shards (decision 0081).
//!
//! ```text
//! each shard: series ─▶ pages of samples ─Evaluation─▶ a row for each series ─▶ Outputs ─▶ series
//!                                                the encoded rows of other cores ─┘
//! ```
//!
//! All samples of a series are in one shard, so the engine's own operators compute its function
//! there. Only some pages and the outputs are in memory at a time. Sums are exact, so the result
//! does not depend on which task or core has added which series first.
//!
//! Where the result needs more than that, the engine selects all series and computes it itself:
//!
//! * The selector also matches span metrics or OTLP deltas, which hide stored series with their
//!   labels.
//! * A series has native histograms, whose sums depend on their order.
//! * The function drops the names of several metrics, after which two series may have equal labels.

mod job;
mod outputs;
mod page;

use std::sync::Arc;

use bytes::Bytes;
use futures::future::try_join;
use tracing::{Instrument, debug_span};
use tributary_model::Labels;
use tributary_selection::Matcher;
use tributary_store::View;

use self::job::Job;
#[cfg(feature = "fuzzing")]
pub(super) use self::outputs::Outputs;
use super::nodes::Wanted;
use super::reading::Reading;
use super::requested_series::RequestedSeries;
use super::{Options, SpanSeries};
use crate::report::TARGET;
use crate::source::{AggregatedSeries, ScanRequest, SourceError};

/// What the shards of a core are asked to compute.
#[derive(Clone, Debug)]
pub(super) struct ShardsRequest {
    pub(super) samples: ScanRequest,
    /// It says which deltas the selector would match.
    pub(super) reading: Reading,
}

/// What the shards of one core add to the outputs of a request.
#[derive(Debug, Default, PartialEq)]
pub(super) struct PartialAggregates {
    /// The labels of each output with its encoded row.
    pub(super) rows: Vec<(Labels, Bytes)>,
    /// The name, type and unit that the function drops from all series, if there are any series.
    pub(super) metric: Option<Labels>,
    /// Whether the engine has to compute the result from all series. There are no rows then.
    pub(super) needs_series: bool,
}

impl SpanSeries {
    /// Whether the matchers name a metric that is known to be made from spans.
    pub(super) fn names_span_metric(&self, matchers: &[Matcher]) -> bool {
        RequestedSeries::of(matchers, &self.options.naming).names_built_in_metric()
            || self.selects_service_graph(matchers)
    }

    pub(super) async fn read_sample_aggregates(
        &self,
        request: &ScanRequest,
    ) -> Result<Option<AggregatedSeries>, SourceError> {
        let shards = self.open_shards(&request.selection(), Wanted::Series).await?;
        let reading = self.reading(&shards, &request.tenant, None);
        let request = ShardsRequest { samples: request.clone(), reading };
        let job = Job::new(request.clone(), &self.options);
        let of_others = self.sample_aggregates_of_others(&shards.parts, request);
        let (_, of_others) = try_join(Arc::clone(&job).read(shards.views), of_others).await?;
        let mut outputs = job.take_outputs();
        let merging = async {
            for part in of_others {
                outputs.add_partial(part).await?;
            }
            outputs.into_series().await
        };
        let series = merging.instrument(debug_span!(target: TARGET, "merge")).await?;
        Ok(series.map(|series| AggregatedSeries { warnings: shards.warnings, ..series }))
    }
}

/// Reads shards of this core for another one.
pub(super) async fn sample_aggregates_for_other(
    request: ShardsRequest,
    options: &Options,
    views: Vec<View>,
) -> Result<PartialAggregates, SourceError> {
    (options.charge)(&request.samples.tenant);
    let job = Job::new(request, options);
    Arc::clone(&job).read(views).await?;
    Ok(job.take_outputs().into_partial().await)
}
