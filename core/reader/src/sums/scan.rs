//! Computes a scan from the sums of all deltas that its selector matches.

use tributary_model::{METRIC_NAME, Metric};
use tributary_query::FineHistograms;
use tributary_query::pushdown::{Pack, StepSums};
use tributary_query::source::{
    AggregateOp, AggregatedSeries, Aggregation, Grouping, Output, ScanResult, SourceError, Stage,
    TopK,
};
use tributary_selection::Matcher;
use tributary_time::Millis;

use super::reader::SumsReader;
use super::request::Target;
use crate::selector::Selector;
use crate::selector::requested_series::Part;
use crate::span_source::AggregateRequest;

impl SumsReader {
    /// Computes a request, and returns the kind of result that `output` asks for. The request must
    /// have the matchers of `selector`.
    pub(crate) async fn scan(
        &mut self,
        selector: &Selector,
        request: &AggregateRequest,
        output: Output,
    ) -> Result<ScanResult, SourceError> {
        let parts = selector.requested().parts(self.shards.reading.sources);
        let mut top_k = None;
        match output {
            Output::Histograms | Output::Statistic(_) => {
                let fine = self.fine_buckets(selector, request, &parts, output);
                if let Some(result) = Box::pin(fine).await? {
                    return Ok(result);
                }
            }
            Output::TopK(wanted) => {
                // Top-k can only be pushed down if each output is exactly one series of the result.
                let is_one_series = matches!(
                    selector.span_metric(),
                    Some((_, Metric::Calls | Metric::Count | Metric::Seen | Metric::Sum))
                );
                top_k = is_one_series.then_some(wanted);
            }
            Output::Values => {}
        }
        let mut rows = None;
        if request.aggregation.is_some() || selector.exact_name().is_some() {
            rows = self.only_part(request, &parts, top_k).await?;
        }
        let mut rows = match rows {
            Some(rows) => rows,
            None => self.each_series(request, &parts).await?,
        };
        rows.metric = selector.exact_name().unwrap_or_default().to_owned();
        let has_rows_of_deltas = !rows.labels.is_empty();
        Ok(ScanResult { rows: vec![rows], has_rows_of_deltas, ..ScanResult::default() })
    }

    /// See [`SpanSource::fine_histograms`](crate::SpanSource::fine_histograms).
    pub(crate) async fn fine_histograms(
        &mut self,
        selector: &Selector,
        request: &AggregateRequest,
        pack: Pack,
    ) -> Result<FineHistograms, SourceError> {
        let request = whole_histogram_request(selector, request).ok_or_else(no_fine_buckets)?;
        // The callers only need counts of spans, not the times at which series have samples. So the
        // idle time before the first range is not read.
        self.shards.reading.idle = Millis::ZERO;
        Ok(FineHistograms {
            series: self.histograms(request, Target::Named, pack).await?,
            bounds_ns: self.shards.reading.bounds_ns.to_vec(),
            has_exact_bounds: !self.findings.has_other_bounds,
            ..FineHistograms::default()
        })
    }

    /// Returns the fine histograms, or their statistic if `output` asks for one. Returns `None` if
    /// the request selects any deltas other than one latency histogram of spans.
    async fn fine_buckets(
        &mut self,
        selector: &Selector,
        request: &AggregateRequest,
        parts: &[Part],
        output: Output,
    ) -> Result<Option<ScanResult>, SourceError> {
        let Some(buckets) = whole_histogram_request(selector, request) else { return Ok(None) };
        if parts.contains(&Part::OtlpDeltas) {
            let others = AggregateRequest { matchers: request.matchers.clone(), ..buckets.clone() };
            if !self.otlp_deltas(others).await?.labels.is_empty() {
                return Ok(None);
            }
        }
        let mut result = ScanResult::default();
        if let Output::Statistic(statistic) = output {
            result.statistics.push(self.statistic(buckets, statistic).await?);
        } else {
            result.histograms = self.histograms(buckets, Target::Named, StepSums::packed).await?;
        }
        Ok(Some(result))
    }

    /// Computes the whole request, including its aggregation, if at most one of `parts` has series.
    /// Returns `None` if several have, since the PromQL engine then has to combine them.
    async fn only_part(
        &mut self,
        request: &AggregateRequest,
        parts: &[Part],
        top_k: Option<TopK>,
    ) -> Result<Option<AggregatedSeries>, SourceError> {
        let each_series = AggregateRequest { aggregation: None, ..request.clone() };
        let mut rows = AggregatedSeries::default();
        for part in parts {
            // The only aggregation that is pushed down for histograms is `sum`.
            let has_histograms = matches!(part, Part::Metric(_, Metric::Native) | Part::OtlpDeltas);
            let op = request.aggregation.as_ref().map(|aggregation| aggregation.op);
            let is_applied = !has_histograms || matches!(op, None | Some(AggregateOp::Sum));
            let applied = if is_applied { request } else { &each_series };
            let found = self.part(applied, part, top_k).await?;
            if found.labels.is_empty() {
                rows.warnings.extend(found.warnings);
            } else if rows.labels.is_empty() {
                let stage = if is_applied { Stage::Final } else { Stage::Series };
                rows = AggregatedSeries { stage, ..found };
            } else {
                return Ok(None);
            }
        }
        Ok(Some(rows))
    }

    /// Applies the request's function to each series of all parts, without the aggregation.
    async fn each_series(
        &mut self,
        request: &AggregateRequest,
        parts: &[Part],
    ) -> Result<AggregatedSeries, SourceError> {
        let request = AggregateRequest { aggregation: None, ..request.clone() };
        let mut all = AggregatedSeries { stage: Stage::Series, ..AggregatedSeries::default() };
        for part in parts {
            all.append(self.part(&request, part, None).await?, request.steps.count());
            self.shards.limits.check_points(all.values.len())?;
        }
        Ok(all)
    }

    async fn part(
        &mut self,
        request: &AggregateRequest,
        part: &Part,
        top_k: Option<TopK>,
    ) -> Result<AggregatedSeries, SourceError> {
        match part {
            Part::Metric(family, metric) => {
                let request =
                    with_name(request, self.shards.reading.naming.metric(family, *metric));
                if *metric == Metric::Native {
                    Box::pin(self.native_histograms(request)).await
                } else {
                    Box::pin(self.floats(request, Target::Named, top_k)).await
                }
            }
            Part::AttributeSums => {
                Box::pin(self.floats(request.clone(), Target::AttributeSums, None)).await
            }
            Part::OtlpDeltas if request.function.is_latest() => {
                Box::pin(self.floats(request.clone(), Target::OtlpDeltas, None)).await
            }
            Part::OtlpDeltas => Box::pin(self.otlp_deltas(request.clone())).await,
        }
    }
}

/// Returns the error for a request for fine histograms that does not select a span latency.
pub(crate) fn no_fine_buckets() -> SourceError {
    SourceError::Store("only a span latency has fine buckets".into())
}

/// Returns the request for the fine buckets of the one latency histogram that a selector matches,
/// or `None` if there is no such histogram. It always asks for a sum, since the average of
/// histograms has the same distribution as their sum.
fn whole_histogram_request(
    selector: &Selector,
    request: &AggregateRequest,
) -> Option<AggregateRequest> {
    if !selector.delta_sources().span_metrics || request.function.is_latest() {
        return None;
    }
    let requested = selector.requested();
    let (family, metric) = requested.only_metric().filter(|_| requested.is_whole_histogram())?;
    let grouping = match &request.aggregation {
        Some(aggregation) => aggregation.grouping.clone(),
        None => Grouping::Without(Vec::new()),
    };
    let aggregation = Some(Aggregation { op: AggregateOp::Sum, grouping });
    let name = selector.naming.metric(&family, metric);
    Some(AggregateRequest { aggregation, ..with_name(request, name) })
}

/// Returns a copy of `request` that selects only the metric with this name.
pub(super) fn with_name(request: &AggregateRequest, name: String) -> AggregateRequest {
    let mut request = request.clone();
    request.matchers.retain(|matcher| matcher.name() != METRIC_NAME);
    request.matchers.push(Matcher::equal(METRIC_NAME, name));
    request
}
