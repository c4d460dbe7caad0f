//! The interface of all operators.

use std::fmt::Display;

use async_trait::async_trait;
use tracing::debug;
use tributary_query::pushdown::Pack;
use tributary_query::report::TARGET;
use tributary_query::source::{Computation, Rollups, ScanResult, Series, SeriesSet, SourceError};
use tributary_query::{FineHistograms, Steps};
use tributary_selection::Listing;
use tributary_store::{RetentionCutoffs, TimeRange};
use tributary_time::Millis;

use crate::context::Context;
use crate::listing::ListRequest;
use crate::span_source::time_range;
use crate::sums::scan::no_fine_buckets;

/// A set of series, and the way to read it. Its `Display` is one line of a query's plan.
///
/// An operator has to give its samples and its labels. The other methods are faster ways to the same
/// result, or questions that only some operators have an answer to.
#[async_trait]
pub(crate) trait Operator: Display + Send + Sync {
    fn children(&self) -> Vec<&dyn Operator>;

    /// Reads the samples of all series in a time range.
    async fn samples(
        &self,
        context: Context<'_>,
        range: TimeRange,
    ) -> Result<Vec<Series>, SourceError>;

    /// Lists the series that have samples on the days of a request.
    async fn list(
        &self,
        context: Context<'_>,
        request: &ListRequest,
    ) -> Result<Listing, SourceError>;

    /// Does as much of a computation as the operator can. The engine does the rest.
    async fn scan(
        &self,
        context: Context<'_>,
        computation: &Computation,
    ) -> Result<ScanResult, SourceError> {
        scan_samples(self, context, computation).await
    }

    /// See [`SpanSource::fine_histograms`](crate::SpanSource::fine_histograms).
    async fn fine_histograms(
        &self,
        _context: Context<'_>,
        _computation: &Computation,
        _pack: Pack,
    ) -> Result<FineHistograms, SourceError> {
        Err(no_fine_buckets())
    }

    /// Whether each counter of spans has a value at all times of a comparison, or at none.
    async fn has_lasting_counters(
        &self,
        context: Context<'_>,
        comparison: Comparison,
    ) -> Result<bool, SourceError> {
        for child in self.children() {
            if !child.has_lasting_counters(context, comparison).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// The times at which a query reads counters in order to subtract their values, as in
/// `x - x offset 1h`.
#[derive(Clone, Copy)]
pub(crate) struct Comparison {
    /// The evaluation times of both sides, with their offsets applied.
    pub(crate) sides: [Steps; 2],
    pub(crate) lookback: Millis,
    pub(crate) only_complete: bool,
}

impl Comparison {
    /// The comparison that a scan is one side of, if there is one.
    pub(crate) fn from_computation(computation: &Computation) -> Option<Self> {
        let Computation { steps, offset, range, options, .. } = *computation;
        let own = Steps { start: steps.start - offset, end: steps.end - offset, ..steps };
        let sides = [own, options.compared_with?];
        Some(Comparison { sides, lookback: range, only_complete: options.only_complete })
    }

    /// The time from the earliest sample that either side reads to the latest.
    pub(crate) fn period(&self) -> TimeRange {
        let [first, second] = self.sides;
        let from = first.start.min(second.start) - self.lookback;
        TimeRange { from, to: first.last().max(second.last()) }
    }
}

/// Leaves a whole computation to the engine, and reads the samples that it needs. Where deltas are
/// rolled up, that includes the sample before the range.
pub(crate) async fn scan_samples(
    operator: &(impl Operator + ?Sized),
    context: Context<'_>,
    computation: &Computation,
) -> Result<ScanResult, SourceError> {
    let mut range = time_range(computation);
    let mut rollups = Rollups::default();
    if range.from < context.now() - Millis::HOUR {
        let RetentionCutoffs { raw, minutes, hours, .. } = context.shards.open().await?.cutoffs();
        rollups = Rollups { raw, minutes, hours };
        range.from = rollups.end_before(range.from).map_or(range.from, |end| end - Millis::ONE);
    }
    let series = operator.samples(context, range).await?;
    Ok(ScanResult { rollups, ..SeriesSet { series, ..SeriesSet::default() }.into() })
}

/// Writes a tree into the report of its query. `depth` is that of its root.
pub(crate) fn report_tree(operator: &dyn Operator, depth: usize) {
    debug!(target: TARGET, depth, operator = %operator, "resolved");
    for child in operator.children() {
        report_tree(child, depth + 1);
    }
}
