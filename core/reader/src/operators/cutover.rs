//! One history (decision 0120). Before a service's **cutover** it has the series of the old system,
//! and after it the spans.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::try_join;
use tokio::time::timeout;
use tributary_model::{Family, Labels, Layout, METRIC_NAME, Metric};
use tributary_query::pushdown::Pack;
use tributary_query::source::{
    AggregatedSeries, Computation, Grouping, Output, ScanResult, Series, SourceError, Stage,
};
use tributary_query::{FineHistograms, HistogramSeries, Warning};
use tributary_selection::Listing;
use tributary_store::TimeRange;

use super::old_series::OldSeries;
use super::old_series::buckets::{OldHistogram, with_bounds};
use super::old_series::conversion::Conversion;
use super::old_series::rates::{OldRates, ShortRanges};
use super::old_series::samples::join_equal;
use super::old_series::source::OldSource;
use super::operator::{Comparison, Operator, scan_samples};
use crate::context::Context;
use crate::listing::ListRequest;
use crate::migration::Migration;
use crate::migration::cutovers::Cutovers;
use crate::rows::{Rows, without_name};
use crate::selector::{LE, Selector};
use crate::span_source::{SampleFunction, time_range};

/// Old series have no aggregates. The web UI does without them if one read takes longer.
const PATIENCE: Duration = Duration::from_secs(10);
const INCLUDED: &str = "the time before the cutover comes from the old system's series: they count server and consumer spans as requests, their durations are estimates, they have no dependencies or instances, and services without a histogram are missing";
const LEFT_OUT: &str = "the time before the cutover is missing, because the old system's series are too large for this period";

pub(crate) struct Cutover {
    /// The spans of each service from its cutover on.
    pub(crate) spans: Box<dyn Operator>,
    pub(crate) old: OldSeries,
    pub(crate) migration: Migration,
    /// The cutovers of all selected services, also of those that have cut over long ago.
    pub(crate) cutovers: Cutovers,
    pub(crate) audience: Audience,
}

/// Who reads the history.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Audience {
    /// A client of the Prometheus API, which gets Prometheus's results before the cutover.
    Prometheus,
    /// One of Tributary's own analyses, such as the web UI's overview. It gets estimates for short
    /// steps, and is told that old series are included.
    Analysis,
}

#[async_trait]
impl Operator for Cutover {
    fn children(&self) -> Vec<&dyn Operator> {
        vec![&self.old, &*self.spans]
    }

    async fn samples(
        &self,
        context: Context<'_>,
        range: TimeRange,
    ) -> Result<Vec<Series>, SourceError> {
        self.migration.check_hidden_calls(context, &self.cutovers, range).await?;
        let old = self.old.samples(context, range).await?;
        let mut all = self.spans.samples(context, range).await?;
        if !old.is_empty() {
            all.extend(old);
            join_equal(&mut all);
        }
        Ok(all)
    }

    async fn list(
        &self,
        context: Context<'_>,
        request: &ListRequest,
    ) -> Result<Listing, SourceError> {
        let spans = self.spans.list(context, request);
        let (mut all, old) = try_join(spans, self.old.list(context, request)).await?;
        all.merge(old);
        Ok(all)
    }

    async fn scan(
        &self,
        context: Context<'_>,
        computation: &Computation,
    ) -> Result<ScanResult, SourceError> {
        let source = &self.old.0;
        let has_rates =
            SampleFunction::is_rate(computation) && source.conversion.metric != Metric::Native;
        if !has_rates && !source.ends.is_empty() {
            return scan_samples(self, context, computation).await;
        }
        self.migration.check_hidden_calls(context, &self.cutovers, time_range(computation)).await?;
        let old = self.old_rates(source, context, computation).await?;
        if old.0.is_empty() {
            return self.spans.scan(context, computation).await;
        }
        // Where an output has both parts, the engine asks again for the values of all buckets.
        if let Output::Histograms | Output::Statistic(_) = computation.options.output {
            let mut result = self.spans.scan(context, computation).await?;
            if result.rows.is_empty() {
                result.rows.push(self.finish(old, computation));
                return Ok(result);
            }
        }
        self.add_spans(context, computation, old).await
    }

    async fn fine_histograms(
        &self,
        context: Context<'_>,
        computation: &Computation,
        pack: Pack,
    ) -> Result<FineHistograms, SourceError> {
        self.migration.check_hidden_calls(context, &self.cutovers, time_range(computation)).await?;
        let buckets = self.old_outputs(&self.old.0, context, computation).await?;
        let mut found = self.spans.fine_histograms(context, computation, pack).await?;
        if buckets.0.is_empty() {
            return Ok(found);
        }
        let sums = self.old_outputs(&self.old_sums(), context, computation).await?;
        let unit_ns = self.old.0.conversion.selector.naming.unit_ns as f64;
        let layout = Layout::new(Layout::MIN_WINDOW, found.bounds_ns.clone());
        let layout = layout.expect("the bounds were checked");
        let bounds = layout.fine_bounds_ns().iter().map(|ns| *ns as f64 / unit_ns).collect();
        let steps = computation.steps.count();
        for (labels, histogram) in OldHistogram::all(&buckets) {
            let place = found.series.binary_search_by(|series| series.labels.cmp(&labels));
            if let Err(index) = place {
                found.series.insert(index, HistogramSeries::empty(labels.clone(), &bounds, steps));
            }
            let series = &mut found.series[place.unwrap_or_else(|index| index)];
            series.add_cumulative(|step, bound| histogram.calls_up_to(step, bound));
            let old_sums = sums.0.get(&labels).into_iter().flatten();
            for (sum, old) in series.sums.iter_mut().zip(old_sums) {
                *sum += old.unwrap_or_default();
            }
            tokio::task::yield_now().await;
        }
        Ok(FineHistograms { has_exact_bounds: false, ..found })
    }

    /// At a cutover, the old counters end and those of the spans begin.
    async fn has_lasting_counters(
        &self,
        context: Context<'_>,
        comparison: Comparison,
    ) -> Result<bool, SourceError> {
        let TimeRange { from, to } = comparison.period();
        if self.old.0.ends.values().any(|end| from < *end && *end <= to) {
            return Ok(false);
        }
        self.spans.has_lasting_counters(context, comparison).await
    }
}

impl Cutover {
    /// What some old series add to a `rate` or an `increase`: see [`OldRates::read`].
    async fn old_rates(
        &self,
        source: &OldSource,
        context: Context<'_>,
        computation: &Computation,
    ) -> Result<Rows, SourceError> {
        if source.ends.is_empty() {
            return Ok(Rows::default());
        }
        if self.audience == Audience::Prometheus {
            return Box::pin(OldRates::read(source, context, computation, ShortRanges::Empty))
                .await;
        }
        let read = Box::pin(OldRates::read(source, context, computation, ShortRanges::Filled));
        let rows = unless_too_large(context, read).await?.unwrap_or_default();
        if !rows.0.is_empty() {
            context.warn(Warning::advice(INCLUDED));
        }
        Ok(rows)
    }

    /// What some old series add to each output of a sum, and to each of its buckets.
    async fn old_outputs(
        &self,
        source: &OldSource,
        context: Context<'_>,
        computation: &Computation,
    ) -> Result<Rows, SourceError> {
        Ok(self.old_rates(source, context, computation).await?.summed(computation))
    }

    /// The sums of the durations that belong to the old buckets.
    fn old_sums(&self) -> OldSource {
        let buckets = &self.old.0;
        let Conversion { subject, selector, .. } = &buckets.conversion;
        let matchers = selector.matchers_without(&[METRIC_NAME]);
        let selector =
            Selector::for_span_metric(&selector.naming, Family::Spans, Metric::Sum, matchers);
        let conversion = Conversion { subject: *subject, selector, metric: Metric::Sum };
        let metrics = buckets.found.with_content(Metric::Sum, conversion.name());
        OldSource { conversion, metrics, ..buckets.clone() }
    }

    /// Adds the values of the spans to those of the old series.
    async fn add_spans(
        &self,
        context: Context<'_>,
        computation: &Computation,
        mut old: Rows,
    ) -> Result<ScanResult, SourceError> {
        let is_summed = computation.summed_by().is_some();
        let mut values =
            if is_summed { computation.clone() } else { computation.for_each_series() };
        values.options.output = Output::Values;
        let mut result = self.spans.scan(context, &values).await?;
        let steps = computation.steps.count();
        let mut all = Rows::default();
        for part in std::mem::take(&mut result.rows) {
            all.add_all(part, steps, without_name);
        }
        let conversion = &self.old.0.conversion;
        if conversion.metric == Metric::Buckets {
            let naming = &conversion.selector.naming;
            let bounds_ns = context.shards.open().await?.bounds_ns(&context.shards.environment);
            // Without an aggregation here, the engine may still add up the series of a service.
            let by_service = Grouping::By(vec![conversion.subject.service_label(naming).into()]);
            let grouping = computation.aggregation.as_ref().map_or(&by_service, |by| &by.grouping);
            let with_spans = steps_with_values(&all, grouping);
            let has_spans = |labels: &Labels| {
                let known = with_spans.get(&histogram_of(labels, grouping));
                known.cloned().unwrap_or_else(|| vec![false; steps])
            };
            old = with_bounds(old, naming, &bounds_ns, has_spans);
        }
        let requested = conversion.selector.requested();
        for (labels, values) in old.0 {
            if requested.has_bucket(labels.get(LE).unwrap_or_default()) {
                all.add(labels, values);
            }
        }
        result.rows.push(self.finish(all, computation));
        Ok(result)
    }

    fn finish(&self, rows: Rows, computation: &Computation) -> AggregatedSeries {
        let stage = if computation.summed_by().is_some() { Stage::Partial } else { Stage::Series };
        AggregatedSeries { stage, ..rows.into_series(self.old.0.conversion.name()) }
    }
}

impl fmt::Display for Cutover {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("join at each service's cutover")
    }
}

/// Runs a read of old series for an analysis. Returns `None` with a warning if it takes too long, or
/// needs too much memory.
pub(crate) async fn unless_too_large<T>(
    context: Context<'_>,
    read: impl Future<Output = Result<T, SourceError>>,
) -> Result<Option<T>, SourceError> {
    match timeout(PATIENCE, read).await {
        Err(_) | Ok(Err(SourceError::TooMuch(_))) => {
            context.warn(Warning::advice(LEFT_OUT));
            Ok(None)
        }
        Ok(result) => result.map(Some),
    }
}

/// For each histogram of a result, whether these buckets add to it at each step.
fn steps_with_values(buckets: &Rows, grouping: &Grouping) -> BTreeMap<Labels, Vec<bool>> {
    let mut histograms = BTreeMap::new();
    for (labels, values) in &buckets.0 {
        let steps = histograms.entry(histogram_of(labels, grouping));
        let steps = steps.or_insert_with(|| vec![false; values.len()]);
        for (has_value, value) in steps.iter_mut().zip(values) {
            *has_value |= value.is_some();
        }
    }
    histograms
}

/// The labels of the histogram in a result to which a bucket adds.
fn histogram_of(bucket: &Labels, grouping: &Grouping) -> Labels {
    let mut labels = grouping.output(bucket);
    labels.remove(LE);
    labels
}
