//! Chooses what a scan reads.
//!
//! | the selector matches | the result has |
//! |---|---|
//! | only stored samples | rows that the shards have computed from them |
//! | deltas, and the function is computed from windows | rows of the deltas, and the stored samples |
//! | anything else | the samples of all series |
//!
//! Where no cutover applies, a stored series with all the labels of a series of spans is left out, so
//! that its spans do not count twice. Finding those takes every label set. But Prometheus and the Collector give their
//! series a `job`, which span metrics rarely have. So a sum is first read with `job` in its
//! grouping. If no stored series has the `job` of an output, none of them repeats a label set, and
//! the aggregates by service have sufficed.

use std::collections::BTreeSet;

use tracing::debug;
use tributary_store::RetentionCutoffs;
use tributary_time::Millis;

use super::SpanSeries;
use super::nodes::{Wanted, with_retries};
use super::sums::exact_name;
use crate::eval::rollup_before;
use crate::report::TARGET;
use crate::scan::{Output, ScanRequest, ScanResult, Stage};
use crate::source::{
    AggregateOp, AggregateRequest, AggregatedSeries, Aggregation, Grouping, Selection, Series,
    SourceError,
};

const JOB: &str = "job";
/// Why label sets are read. Users see this text.
pub(super) const REASON: &str = "the selector also matches stored series, which may repeat a \
    label set: exclude them with a matcher, delete them, or write them with a `job` label of their \
    own";

impl SpanSeries {
    /// With `needs_series`, the shards compute no counters, and no aggregation but a sum.
    pub(super) async fn read_scan(
        &self,
        request: &ScanRequest,
        needs_series: bool,
    ) -> Result<ScanResult, SourceError> {
        if let Some(rows) = self.computed_from_samples(request).await? {
            return Ok(ScanResult { rows: vec![rows], ..ScanResult::default() });
        }
        let selection = request.selection();
        let is_computed = |of: &AggregateRequest| {
            !of.function.is_latest() || (!needs_series && self.adds_up_counters(&of.matchers))
        };
        let Some(of_deltas) = &request.for_deltas().filter(is_computed) else {
            return with_retries(|| Box::pin(self.read_samples(selection.clone()))).await;
        };
        let stored = with_retries(|| Box::pin(self.read_stored(&selection))).await?;
        let output = request.options.output;
        let read = |source: Self| async move { source.read_fine_buckets(of_deltas, output).await };
        if let Output::Histograms | Output::Statistic(_) = output
            && let Some(mut fine) = self.read_sums(of_deltas, read).await?
        {
            fine.samples.add(stored);
            return Ok(fine);
        }
        let rows = if stored.series.is_empty() && !needs_series {
            let top_k = if let Output::TopK(top_k) = output { Some(top_k) } else { None };
            let read = |source: Self| async move { source.read_aggregate(of_deltas, top_k).await };
            self.read_sums(of_deltas, read).await?
        } else {
            with_retries(|| Box::pin(self.read_beside_stored(of_deltas, &stored.series))).await?
        };
        let has_rows_of_deltas = !rows.labels.is_empty();
        Ok(ScanResult { rows: vec![rows], has_rows_of_deltas, ..stored.into() })
    }

    /// Reads all series. Where deltas are rolled up, that includes the sample before the range.
    pub(super) async fn read_samples(
        &self,
        mut selection: Selection,
    ) -> Result<ScanResult, SourceError> {
        let mut cutoffs = RetentionCutoffs::default();
        if selection.start < self.clock.now() - Millis::HOUR {
            cutoffs = self.open_shards(&selection, Wanted::Deltas).await?.cutoffs(&selection);
            selection.start = rollup_before(cutoffs, selection.start)
                .map_or(selection.start, |end| end - Millis::ONE);
        }
        Ok(ScanResult { cutoffs, ..self.read_with_delta_histograms(&selection).await?.into() })
    }

    /// The final rows, if the selector matches only stored samples and the shards can compute them.
    async fn computed_from_samples(
        &self,
        request: &ScanRequest,
    ) -> Result<Option<AggregatedSeries>, SourceError> {
        let matchers = &request.matchers;
        if !request.options.computes_samples
            || self.names_span_metric(matchers)
            || self.selects_episodes(matchers)
        {
            return Ok(None);
        }
        // Stored samples are never moved back.
        let request = &ScanRequest { options: Default::default(), ..request.clone() };
        let read = |source: Self| async move { source.read_sample_aggregates(request).await };
        self.read_on_best_cores(request.selection(), request.aggregation.as_ref(), read).await
    }

    /// Returns each series, or else partial sums of series that all differ from the stored ones.
    async fn read_beside_stored(
        &self,
        request: &AggregateRequest,
        stored: &[Series],
    ) -> Result<AggregatedSeries, SourceError> {
        if let Some(by_job) = self.sum_by_job(request) {
            let jobs: Option<BTreeSet<_>> = stored.iter().map(|of| of.labels.get(JOB)).collect();
            if let Some(jobs) = jobs {
                let sums = Box::pin(self.read_aggregate(&by_job, None)).await?;
                let mut of_sums = sums.labels.iter().filter_map(|labels| labels.get(JOB));
                if !of_sums.any(|job| jobs.contains(job)) {
                    return Ok(AggregatedSeries { stage: Stage::Partial, ..sums });
                }
            }
            debug!(target: TARGET, overriding_reason = REASON, "reading each series");
        }
        let of_series = AggregateRequest { aggregation: None, ..request.clone() };
        let series = Box::pin(self.read_aggregate(&of_series, None)).await?;
        Ok(AggregatedSeries { stage: Stage::Series, ..series })
    }

    /// The request that also groups by `job`, if it is a `sum by` of the `rate` or `increase` of a
    /// metric that has aggregates.
    fn sum_by_job(&self, request: &AggregateRequest) -> Option<AggregateRequest> {
        let (family, _) = self.options.naming.parse(exact_name(&request.matchers)?)?;
        if family.aggregate().is_none() || request.function.is_latest() {
            return None;
        }
        let mut by_job = request.clone();
        let Some(Aggregation { op: AggregateOp::Sum, grouping: Grouping::By(labels) }) =
            &mut by_job.aggregation
        else {
            return None;
        };
        if let Err(position) = labels.binary_search_by(|label| label.as_str().cmp(JOB)) {
            labels.insert(position, JOB.into());
        }
        Some(by_job)
    }
}
