//! The old series in the web UI: the overview, the heatmap and the error budgets.

use std::time::Duration;

use async_trait::async_trait;
use tokio::time::timeout;
use tributary_model::{Cutover, Family, Labels, Layout, METRIC_NAME, Metric};

use super::buckets::OldHistogram;
use super::{History, Route, name_matcher};
use crate::eval::KeyOf;
use crate::fine::{FineHistograms, HistogramSeries};
use crate::source::{
    AggregateRequest, AggregatedSeries, ExemplarSet, Selection, SourceError, SpanSource,
};
use crate::span_series::SpanSeries;
use crate::span_series::rows::Rows;
use crate::span_series::service_graph::LE;
use crate::span_series::sums::exact_name;

/// Old series have no aggregates. The web UI does without them if one read takes longer.
const PATIENCE: Duration = Duration::from_secs(10);
const INCLUDED: &str = "the time before the cutover comes from the old system's series: they count server and consumer spans as requests, their durations are estimates, and they have no dependencies or instances";
const LEFT_OUT: &str = "the time before the cutover is missing, because the old system's series are too large for this period";

/// A source whose increases of spans include the old series. It has the names of the cluster's
/// configuration.
pub struct WithOldSeries<'a>(pub &'a SpanSeries);

#[async_trait]
impl SpanSource for WithOldSeries<'_> {
    async fn aggregate(&self, request: &AggregateRequest) -> Result<AggregatedSeries, SourceError> {
        let mut found = self.spans(request).aggregate(request).await?;
        let mut warnings = std::mem::take(&mut found.warnings);
        let old = self.old_rows(request, &mut warnings).await?;
        if !old.0.is_empty() {
            let mut all = old;
            all.add_all(found, request.steps.count(), Labels::clone);
            found = all.into_series(exact_name(&request.matchers).unwrap_or_default());
        }
        Ok(AggregatedSeries { warnings, ..found })
    }

    async fn fine_histograms(
        &self,
        request: &AggregateRequest,
        by_step: bool,
    ) -> Result<FineHistograms, SourceError> {
        let mut found = self.spans(request).fine_histograms(request, by_step).await?;
        let buckets = self.old_rows(request, &mut found.warnings).await?;
        if buckets.0.is_empty() {
            return Ok(found);
        }
        let naming = &self.0.options.naming;
        let mut for_sums = request.clone();
        for_sums.matchers.retain(|matcher| matcher.name() != METRIC_NAME);
        for_sums.matchers.push(name_matcher(&naming.metric(&Family::Spans, Metric::Sum)));
        let sums = self.old_rows(&for_sums, &mut found.warnings).await?;
        let layout = Layout::new(Layout::MIN_WINDOW, found.bounds_ns.clone());
        let layout = layout.expect("the bounds were checked");
        let bounds = layout.fine_bounds_ns().iter().map(|ns| *ns as f64 / naming.unit_ns as f64);
        let bounds = bounds.collect();
        let steps = request.steps.count();
        for (labels, histogram) in OldHistogram::all(&buckets) {
            let place = found.series.binary_search_by(|series| series.labels.cmp(&labels));
            if let Err(index) = place {
                found.series.insert(index, HistogramSeries::empty(labels.clone(), &bounds, steps));
            }
            let series = &mut found.series[place.unwrap_or_else(|index| index)];
            series.add_cumulative(|step, bound| histogram.calls_up_to(step, bound));
            for (sum, old) in series.sums.iter_mut().zip(sums.0.get(&labels).into_iter().flatten())
            {
                *sum += old.unwrap_or_default();
            }
            tokio::task::yield_now().await;
        }
        Ok(FineHistograms { has_exact_bounds: false, ..found })
    }

    async fn call_exemplars(&self, selection: &Selection) -> Result<ExemplarSet, SourceError> {
        self.0.call_exemplars(selection).await
    }
}

impl WithOldSeries<'_> {
    fn spans(&self, request: &AggregateRequest) -> SpanSeries {
        SpanSeries { cutover: (self.0.options.views)(&request.tenant).cutover, ..self.0.clone() }
    }

    /// What the old series add to each output, and to each of its buckets.
    async fn old_rows(
        &self,
        request: &AggregateRequest,
        warnings: &mut Vec<String>,
    ) -> Result<Rows, SourceError> {
        let views = (self.0.options.views)(&request.tenant);
        let mut outputs = Rows::default();
        if views.cutover == Cutover::Disabled || request.function.is_latest() {
            return Ok(outputs);
        }
        let read = async {
            let Route::Joined(history) =
                self.0.route_with(self.0.clone(), &views, &request.selection()).await?
            else {
                return Ok((Rows::default(), Vec::new()));
            };
            let history = History { fills_short_ranges: true, ..history };
            Ok((history.old_rates(request, None).await?, history.warnings))
        };
        let (rows, mut notes) = match timeout(PATIENCE, Box::pin(read)).await {
            Err(_) | Ok(Err(SourceError::TooMuch(_))) => (Rows::default(), vec![LEFT_OUT.into()]),
            Ok(read) => read?,
        };
        notes.extend((!rows.0.is_empty()).then(|| INCLUDED.into()));
        notes.retain(|note| !warnings.contains(note));
        warnings.extend(notes);
        let by = request.aggregation.as_ref();
        let key = by.map_or(KeyOf::AllBut(&[]), |by| KeyOf::from(&by.grouping));
        for (labels, values) in rows.0 {
            let kept = labels.iter().filter(|(label, _)| *label == LE || key.keeps(label));
            outputs.add(Labels::from_pairs(kept), values);
        }
        Ok(outputs)
    }
}
