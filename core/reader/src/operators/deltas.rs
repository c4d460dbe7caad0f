//! The leaf that reads deltas: span metrics, and OTLP metrics with delta temporality.

use std::fmt;

use async_trait::async_trait;
use tributary_model::{Family, Metric, rfc3339};
use tributary_query::pushdown::Pack;
use tributary_query::source::{
    AggregateOp, AggregatedSeries, Aggregation, Computation, Grouping, Output, ScanResult,
    SelectorText, Series, SourceError, Stage,
};
use tributary_query::{FineHistograms, Steps, Warning};
use tributary_selection::{Listing, Matcher};
use tributary_store::TimeRange;
use tributary_time::{Millis, Timestamp};

use super::operator::{Comparison, Operator, scan_samples};
use crate::context::Context;
use crate::listing::{ListRequest, read_listing};
use crate::reading::{ReadRequest, Reading, Sources};
use crate::resolution;
use crate::selector::Selector;
use crate::series::delta_histograms::join_histogram_parts;
use crate::series::{read_series, retain_samples};
use crate::shards::shard_set::ShardSet;
use crate::shards::wanted::Wanted;
use crate::shared_reads::{Share, SharedRead};
use crate::span_source::{AggregateRequest, SampleFunction, time_range};
use crate::sums::reader::SumsReader;
use crate::sums::reason::NeedsLabelSets;
use crate::sums::shared::SharedSums;

const OLDER_CORES: &str = "the service graph may count calls before a cutover twice, because some cores have an earlier release: finish the upgrade";

#[derive(Clone)]
pub(crate) struct Deltas {
    pub(crate) selector: Selector,
    pub(crate) sources: Sources,
    /// Earlier deltas do not count in rates, and the series have no samples before this time.
    counted_from: Option<Timestamp>,
}

impl Deltas {
    pub(crate) fn new(selector: Selector) -> Self {
        Deltas { sources: selector.delta_sources(), selector, counted_from: None }
    }

    /// Returns the leaf without the deltas before a time.
    #[must_use]
    pub(crate) fn counted_from(self, time: Option<Timestamp>) -> Self {
        Deltas { counted_from: time, ..self }
    }

    /// Computes a `rate` or an `increase`, with a `sum` or no aggregation.
    pub(crate) async fn rows(
        &self,
        context: Context<'_>,
        computation: &Computation,
    ) -> Result<AggregatedSeries, SourceError> {
        let mut computation = computation.clone();
        computation.options.output = Output::Values;
        Ok(self.scan(context, &computation).await?.rows.pop().unwrap_or_default())
    }

    /// Computes the increase in a range before each step, summed by some labels.
    pub(crate) async fn increases(
        &self,
        context: Context<'_>,
        steps: Steps,
        range: Millis,
        by: Aggregation,
    ) -> Result<AggregatedSeries, SourceError> {
        let computation = SampleFunction::Increase { range }.computation(steps, Some(by));
        self.rows(context.without_notes(), &computation).await
    }

    /// Reads all span metrics that have ever matched the selector and some further matchers. Each has
    /// a first sample at the start of the range.
    pub(crate) async fn with_ended_counters(
        &self,
        context: Context<'_>,
        range: TimeRange,
        matchers: Vec<Matcher>,
    ) -> Result<Vec<Series>, SourceError> {
        let selection = &context.selection(&self.selector.narrowed(matchers), range);
        let read = context.read(self.wanted(range), |shards| async move {
            let reading = Reading { with_ended_counters: true, ..shards.reading.clone() };
            read_series(&shards, &ReadRequest { selection: selection.clone(), reading }).await
        });
        read.await
    }

    pub(crate) fn wanted(&self, range: TimeRange) -> Wanted<'_> {
        Wanted::new(&self.selector, self.sources, range)
    }

    /// Whether a function is computed from the windows. The value of a counter is only for one span
    /// metric, and not for a native histogram.
    pub(crate) fn computes(&self, function: SampleFunction) -> bool {
        !function.is_latest()
            || self.selector.span_metric().is_some_and(|(_, metric)| metric != Metric::Native)
    }

    /// Runs `work` with a reader of sums, and the request for a computation.
    async fn read_sums<T: Send, F: Future<Output = Result<T, SourceError>> + Send>(
        &self,
        context: Context<'_>,
        computation: &Computation,
        matchers: &[Matcher],
        work: impl Fn(SumsReader, AggregateRequest) -> F + Send + Sync,
    ) -> Result<T, SourceError> {
        let Computation { steps, offset, options, .. } = *computation;
        let request = AggregateRequest {
            tenant: context.tenant().clone(),
            matchers: matchers.to_vec(),
            steps,
            offset,
            function: SampleFunction::from_computation(computation)
                .expect("the caller has checked"),
            aggregation: computation.aggregation.clone(),
            only_complete: options.only_complete,
        };
        let aggregation = computation.aggregation.as_ref();
        let wanted = Wanted { aggregation, ..self.wanted(time_range(computation)) };
        let is_graph = matches!(self.selector.span_metric(), Some((Family::Dependencies, _)));
        let read = context.read(wanted, |mut shards: ShardSet| {
            if is_graph && self.counted_from.is_some() && shards.open.has_older_cores() {
                context.warn(Warning::advice(OLDER_CORES));
            }
            shards.reading.held_at = options.held_at;
            shards.reading.first_counted = self.counted_from;
            work(SumsReader::new(shards), request.clone())
        });
        read.await
    }

    async fn scan_alone(
        &self,
        context: Context<'_>,
        computation: &Computation,
    ) -> Result<ScanResult, SourceError> {
        let selector = &self.selector;
        let work = |mut reader: SumsReader, request: AggregateRequest| async move {
            let result = reader.scan(selector, &request, computation.options.output).await?;
            context.inform(reader.infos(&request));
            Ok(result)
        };
        self.read_sums(context, computation, &selector.matchers, work).await
    }

    /// Takes a scan's result from a read that it shares with others. Returns `None` if it has to be
    /// read alone.
    async fn scan_share(
        &self,
        context: Context<'_>,
        computation: &Computation,
        Share { read, filters, range }: Share,
    ) -> Result<Option<ScanResult>, SourceError> {
        let sums = read.sums.get_or_try_init(|| self.read_shared(context, &read)).await?;
        // A late edge moves back only the scans of the services that it feeds.
        let complete_to = context.complete_to(time_range(computation).to).await?;
        let sums =
            sums.as_ref().filter(|sums| sums.are_valid_for(&self.selector.naming, complete_to));
        let (Some(sums), Some((_, metric))) = (sums, self.selector.span_metric()) else {
            return Ok(None);
        };
        context.inform(sums.infos.iter().cloned());
        Ok(Some(sums.scan(computation, metric, &filters, range).await))
    }

    async fn read_shared(
        &self,
        context: Context<'_>,
        read: &SharedRead,
    ) -> Result<Option<SharedSums>, SourceError> {
        let work = |reader: SumsReader, request: AggregateRequest| async move {
            SharedSums::read(reader, &request, &read.shorter_ranges, read.content).await
        };
        match self.read_sums(context, &read.computation, &read.matchers, work).await {
            Err(SourceError::TooMuch(_)) if !context.shared.are_required => Ok(None),
            sums => sums,
        }
    }

    /// The number of series that have a value at each step.
    async fn count(
        &self,
        context: Context<'_>,
        computation: &Computation,
    ) -> Result<Vec<f64>, SourceError> {
        let steps = computation.steps.count();
        let mut counts = vec![0.0; steps];
        for rows in self.scan_alone(context.without_notes(), computation).await?.rows {
            for (cell, is_present) in rows.present.iter().enumerate() {
                let is_counted = rows.stage == Stage::Final;
                counts[cell % steps] +=
                    if is_counted { rows.values[cell] } else { (*is_present).into() };
            }
        }
        Ok(counts)
    }
}

#[async_trait]
impl Operator for Deltas {
    fn children(&self) -> Vec<&dyn Operator> {
        Vec::new()
    }

    async fn samples(
        &self,
        context: Context<'_>,
        range: TimeRange,
    ) -> Result<Vec<Series>, SourceError> {
        if self.sources.span_metrics {
            NeedsLabelSets::Samples.report();
        }
        let selection = &context.selection(&self.selector, range);
        let read = context.read(self.wanted(range), |shards| async move {
            let request =
                ReadRequest { selection: selection.clone(), reading: shards.reading.clone() };
            let mut all = read_series(&shards, &request).await?;
            Box::pin(join_histogram_parts(&shards, selection, &mut all)).await?;
            Ok((all, shards.open.cutoffs()))
        });
        let (mut all, cutoffs) = read.await?;
        if let Some(counted_from) = self.counted_from {
            for series in &mut all {
                let first = series.times.partition_point(|time| *time < counted_from);
                retain_samples(series, first..series.times.len());
            }
            all.retain(|series| !series.times.is_empty());
        }
        if let Some(first) = all.iter().filter_map(|series| series.times.first()).min() {
            context.inform(resolution::infos(cutoffs, *first, range.to));
        }
        Ok(all)
    }

    async fn list(
        &self,
        context: Context<'_>,
        request: &ListRequest,
    ) -> Result<Listing, SourceError> {
        if self.counted_from.is_some_and(|time| time > request.range.to) {
            return Ok(request.empty_listing());
        }
        let selection = &context.selection(&self.selector, request.range);
        let read = context.read(self.wanted(request.range), |shards| async move {
            read_listing(&shards, selection.clone(), request).await
        });
        read.await
    }

    async fn scan(
        &self,
        context: Context<'_>,
        computation: &Computation,
    ) -> Result<ScanResult, SourceError> {
        let function = SampleFunction::from_computation(computation);
        if !function.is_some_and(|function| self.computes(function)) {
            return scan_samples(self, context, computation).await;
        }
        if self.counted_from.is_none()
            && let Some(share) = context.shared.find(context.tenant(), &self.selector, computation)
            && let Some(result) = Box::pin(self.scan_share(context, computation, share)).await?
        {
            return Ok(result);
        }
        self.scan_alone(context, computation).await
    }

    async fn fine_histograms(
        &self,
        context: Context<'_>,
        computation: &Computation,
        pack: Pack,
    ) -> Result<FineHistograms, SourceError> {
        let selector = &self.selector;
        let work = |mut reader: SumsReader, request: AggregateRequest| async move {
            let histograms = reader.fine_histograms(selector, &request, pack).await?;
            context.inform(reader.infos(&request));
            Ok(histograms)
        };
        self.read_sums(context, computation, &selector.matchers, work).await
    }

    /// The counters last if each side has as many at all its steps as the whole period has.
    async fn has_lasting_counters(
        &self,
        context: Context<'_>,
        comparison: Comparison,
    ) -> Result<bool, SourceError> {
        let is_native = matches!(self.selector.span_metric(), Some((_, Metric::Native)));
        if !self.sources.span_metrics || is_native {
            return Ok(true);
        }
        let spans =
            Deltas { sources: Sources { otlp_deltas: false, ..self.sources }, ..self.clone() };
        let period = comparison.period();
        let latest = SampleFunction::Latest { lookback: comparison.lookback };
        let whole = SampleFunction::Increase { range: period.to - period.from };
        let mut reads = comparison.sides.map(|steps| (steps, latest)).to_vec();
        reads.dedup();
        reads.push((Steps::instant(period.to), whole));
        let mut expected = None;
        for (steps, function) in reads {
            let count = Aggregation { op: AggregateOp::Count, grouping: Grouping::By(Vec::new()) };
            let mut computation = function.computation(steps, Some(count));
            computation.options.only_complete = comparison.only_complete;
            let counts = match spans.count(context, &computation).await {
                // So many label sets do not all last.
                Err(SourceError::TooMuch(_)) => return Ok(false),
                counts => counts?,
            };
            let expected = *expected.get_or_insert(counts[0]);
            if counts.iter().any(|count| *count != expected) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl fmt::Display for Deltas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match (self.sources.span_metrics, self.sources.otlp_deltas) {
            (true, true) => "span metrics and OTLP deltas",
            (true, false) => "span metrics",
            (false, _) => "OTLP deltas",
        };
        f.write_str(kind)?;
        if let Some(time) = self.counted_from {
            write!(f, " since {}", rfc3339::format(time))?;
        }
        write!(f, ": {}", SelectorText(&self.selector.matchers))
    }
}
