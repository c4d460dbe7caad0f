//! One read for the scans of several ranges that end at the same time (decision 0128).
//!
//! The rules of an SLO ask for the calls, the spans that were seen and the slow share of the same
//! requests, in three or four ranges each. The first of these scans adds up the histograms of all
//! ranges, and the others take their rows from that. Any other scan is read as usual.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::OnceCell;
use tributary_model::{Family, Labels, METRIC_NAME, Metric};
use tributary_proto::link::Levels;
use tributary_selection::Matcher;
use tributary_time::Millis;

use super::output_sums::OutputSums;
use super::reader::SumsReader;
use super::request::{Content, Target};
use super::table::Table;
use super::{exact_name, with_name};
use crate::fine::{HistogramSeries, HistogramSum, Statistic};
use crate::scan::{Output, ScanOptions, ScanRequest, ScanResult};
use crate::source::{
    AggregateOp, AggregateRequest, AggregatedSeries, Aggregation, Grouping, SampleFunction,
    SourceError,
};
use crate::span_series::SpanSeries;
use crate::span_series::history::Route;
use crate::span_series::nodes::with_retries;

/// The metrics whose scans share the read.
const METRICS: [Metric; 3] = [Metric::Calls, Metric::Seen, Metric::Buckets];

pub(in crate::span_series) struct SharedRanges {
    /// The request for the longest range. It names no metric.
    request: AggregateRequest,
    /// The lengths of all ranges, in descending order.
    ranges: Vec<Millis>,
    /// `None` if each scan has to be read alone.
    outputs: OnceCell<Option<Outputs>>,
}

struct Outputs {
    /// The steps of each are the ranges. `calls` is their rate, and `seen` their increase.
    series: Vec<HistogramSeries>,
    warnings: Vec<String>,
}

/// What a scan takes from the shared read.
#[derive(Clone, Copy)]
enum Column {
    RateOfCalls,
    IncreaseOfSeen,
    Statistic(Statistic),
}

impl SpanSeries {
    /// Returns a source that reads the spans of `request` only once for these ranges. The request
    /// has one evaluation time, adds up by some labels, and names no metric. Its function is ignored.
    ///
    /// Like [`SpanSeries::without_old_series`], the source leaves out old series.
    #[must_use]
    pub fn sharing_ranges(self, request: AggregateRequest, mut ranges: Vec<Millis>) -> Self {
        ranges.sort_unstable_by(|a, b| b.cmp(a));
        ranges.dedup();
        let shared = ranges.first().copied().map(|range| {
            let function = SampleFunction::Increase { range };
            let request = AggregateRequest { function, ..request };
            Arc::new(SharedRanges { request, ranges, outputs: OnceCell::new() })
        });
        SpanSeries { shared_ranges: shared, ..self.without_old_series() }
    }
}

impl SharedRanges {
    /// Returns `None` if the scan has to be read alone.
    pub(in crate::span_series) async fn scan(
        &self,
        source: &SpanSeries,
        scan: &ScanRequest,
    ) -> Result<Option<ScanResult>, SourceError> {
        let Some(request) = scan.for_deltas() else { return Ok(None) };
        let range = request.function.range();
        let step = self.ranges.iter().position(|shared| *shared == range);
        let (Some(step), Some(column), Some(filters)) =
            (step, self.column(source, &request, scan.options), self.filters(&request))
        else {
            return Ok(None);
        };
        let Some(outputs) = self.outputs.get_or_try_init(|| self.read(source)).await? else {
            return Ok(None);
        };
        let series = outputs
            .series
            .iter()
            .filter(|series| series.present[step] && Matcher::all_match(&filters, &series.labels));
        let values = match column {
            Column::RateOfCalls => series.map(|of| (of.labels.clone(), of.calls[step])).collect(),
            Column::IncreaseOfSeen => series.map(|of| (of.labels.clone(), of.seen[step])).collect(),
            Column::Statistic(statistic) => statistics(series, step, &request, statistic),
        };
        let (labels, values): (Vec<_>, Vec<_>) = values.into_iter().unzip();
        let present = vec![true; labels.len()];
        let mut rows = AggregatedSeries { labels, values, present, ..Default::default() };
        let mut result = ScanResult::default();
        result.samples.warnings.clone_from(&outputs.warnings);
        if let Column::Statistic(_) = column {
            result.statistics.push(rows);
        } else {
            rows.metric = exact_name(&request.matchers).unwrap_or_default().into();
            result.has_rows_of_deltas = !rows.labels.is_empty();
            result.rows.push(rows);
        }
        Ok(Some(result))
    }

    /// `None` unless the shared read has what the request computes.
    fn column(
        &self,
        source: &SpanSeries,
        request: &AggregateRequest,
        options: ScanOptions,
    ) -> Option<Column> {
        let shared = &self.request;
        let is_alike = request.tenant == shared.tenant
            && (request.steps.start, request.steps.last())
                == (shared.steps.start, shared.steps.end)
            && (request.offset, request.only_complete) == (shared.offset, shared.only_complete)
            && !options.keeps_silent_series
            && options.compared_with.is_none()
            && options.held_at.is_none();
        let name = exact_name(&request.matchers).filter(|_| is_alike)?;
        let (Family::Spans, metric) = source.options.naming.parse(name)? else { return None };
        let labels = summed_by(request)?;
        let shared_labels = summed_by(shared)?;
        match (metric, request.function, options.output) {
            (Metric::Buckets, _, Output::Statistic(statistic)) => {
                let is_known = |label| label == "le" || shared_labels.contains(label);
                labels.iter().all(is_known).then_some(Column::Statistic(statistic))
            }
            // Adding up floats would round them differently.
            _ if labels != shared_labels => None,
            (Metric::Calls, SampleFunction::Rate { .. }, Output::Values) => {
                Some(Column::RateOfCalls)
            }
            (Metric::Seen, SampleFunction::Increase { .. }, Output::Values) => {
                Some(Column::IncreaseOfSeen)
            }
            _ => None,
        }
    }

    /// The matchers by which a request selects some of the shared outputs. `None` if it selects
    /// anything else.
    fn filters(&self, request: &AggregateRequest) -> Option<Vec<Matcher>> {
        let is_same = |a: &Matcher, b: &Matcher| {
            (a.name(), a.op(), a.value()) == (b.name(), b.op(), b.value())
        };
        let mut filters = request.matchers.clone();
        let name = filters.iter().position(|matcher| matcher.name() == METRIC_NAME)?;
        filters.remove(name);
        for shared in &self.request.matchers {
            let same = filters.iter().position(|matcher| is_same(matcher, shared))?;
            filters.remove(same);
        }
        let labels = summed_by(&self.request)?;
        let is_known = |filter: &Matcher| labels.iter().any(|label| label == filter.name());
        filters.iter().all(is_known).then_some(filters)
    }

    async fn read(&self, source: &SpanSeries) -> Result<Option<Outputs>, SourceError> {
        let request_for =
            |metric| with_name(&self.request, source.options.naming.metric(&Family::Spans, metric));
        for metric in METRICS {
            let selection = request_for(metric).selection();
            let Route::Direct(source) = Box::pin(source.route(&selection)).await? else {
                return Ok(None);
            };
            let stored = with_retries(|| Box::pin(source.read_stored(&selection))).await?;
            if !stored.series.is_empty() {
                return Ok(None);
            }
        }
        let request = &request_for(Metric::Buckets);
        let source = source.with_view(&source.views(&request.tenant), &request.matchers);
        let read = |source: SpanSeries| async move { self.add_up(&source, request).await };
        match source.read_sums(request, read).await {
            Err(SourceError::TooMuch(_)) => Ok(None),
            read => read,
        }
    }

    async fn add_up(
        &self,
        source: &SpanSeries,
        request: &AggregateRequest,
    ) -> Result<Option<Outputs>, SourceError> {
        let mut reader = SumsReader::open(source, request).await?;
        // A late edge moves back only the scans of the services that it feeds.
        let is_complete = reader.reading.complete_to >= Some(request.steps.end - request.offset);
        let has_old_cores =
            reader.has_other_cores() && (source.options.level)() < Levels::SHARED_RANGES;
        if !is_complete || has_old_cores {
            return Ok(None);
        }
        reader.shorter_ranges = self.ranges[1..].to_vec();
        let bounds = reader.fine_bounds();
        let finish = Arc::new(move |labels: &Labels, sums: &OutputSums, table: &mut Table| {
            HistogramSeries {
                labels: labels.clone(),
                present: sums.present(),
                calls: table.rates(sums, 0),
                seen: table.column(sums, 1),
                sums: Vec::new(),
                bounds: Arc::clone(&bounds),
                buckets: sums.fine.packed(table.steps),
            }
        });
        let content = (Target::Named, Content::Histograms);
        let outputs = reader.add_up(request.clone(), content, finish).await?;
        let series = outputs.into_iter().map(|(_, series)| series).collect();
        Ok(Some(Outputs { series, warnings: reader.into_notes().0 }))
    }
}

/// The labels of a request that is a `sum by`.
fn summed_by(request: &AggregateRequest) -> Option<&[String]> {
    match request.aggregation.as_ref()? {
        Aggregation { op: AggregateOp::Sum, grouping: Grouping::By(labels) } => Some(labels),
        _ => None,
    }
}

/// Adds up the histograms of one step by the labels of `request`, and computes their statistic.
fn statistics<'a>(
    series: impl Iterator<Item = &'a HistogramSeries>,
    step: usize,
    request: &AggregateRequest,
    statistic: Statistic,
) -> Vec<(Labels, f64)> {
    let kept = summed_by(request).unwrap_or_default();
    let mut sums = BTreeMap::<Labels, HistogramSum>::new();
    for series in series {
        let mut labels = series.labels.clone();
        labels.retain(|name| kept.iter().any(|label| label == name));
        let sum = sums.entry(labels).or_default();
        let mut at = 0;
        series.each_step(|buckets| {
            if at == step {
                sum.add_step(series, buckets);
            }
            at += 1;
        });
    }
    sums.into_iter().map(|(labels, sum)| (labels, sum.histogram().statistic(statistic))).collect()
}
