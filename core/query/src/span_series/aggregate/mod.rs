//! Computes aggregations of span metrics from the groups' deltas, without making a series for each
//! group.
//!
//! ```text
//! request ─▶ shards: groups ─labels─▶ outputs
//!                      └─deltas─▶ DeltaAdder ─▶ rows of integers ─┐
//!                                 SeriesAdder ─▶ rows of floats ──┤
//!                                                                 ▼
//!                        all shards: rows add up ─▶ multiplied, divided ─▶ series
//! ```
//!
//! Deltas are integers, so those of all groups of an output are added up first, bucket by bucket
//! and step by step. Only the sums become series. `SeriesAdder` takes the groups for which this is
//! not possible. For quantiles, `FineAdder` adds up the fine buckets while they are decoded, and
//! the rows count the spans that were seen.

mod by_series;
mod delta_adder;
mod fine_adder;
mod finish;
mod job;
mod native;
mod output_index;
mod outputs;
mod rows;
mod sampled_stretches;
mod shard;
mod step_ranges;

use std::sync::Arc;

use futures::future::{try_join, try_join_all};
use tributary_model::{Family, Metric};
use tributary_proto::DAY_MS;
use tributary_store::View;

use self::finish::Finish;
use self::job::Job;
pub(super) use self::outputs::{OfWidth, Outputs};
pub(super) use self::rows::Rows;
use super::lag::Lag;
use super::reading::{NodeRequest, Reading};
use super::requested_series::RequestedSeries;
use super::{Options, SpanSeries, resolution, store_error};
use crate::fine::{FineHistograms, PAGE, StepSums};
use crate::source::{AggregateRequest, AggregatedSeries, Selection, SourceError, TimeMs};
use crate::steps::Steps;

/// The outputs of all shards.
struct Aggregated {
    outputs: Outputs,
    reading: Reading,
    warnings: Vec<String>,
    infos: Vec<String>,
}

impl SpanSeries {
    /// `None` if the request also selects other series than those of one span metric.
    pub(super) async fn read_aggregate(
        &self,
        request: &AggregateRequest,
    ) -> Result<Option<AggregatedSeries>, SourceError> {
        let requested = RequestedSeries::of(&request.matchers, &self.options.naming);
        match requested.only_metric() {
            None => Ok(None),
            Some((family, Metric::Native)) => {
                Box::pin(self.read_native_aggregate(request, &family)).await
            }
            Some((family, metric)) => self.read_floats(request, &family, metric).await,
        }
    }

    /// Reads an aggregate as floats. For a native histogram, this is its count.
    async fn read_floats(
        &self,
        request: &AggregateRequest,
        family: &Family,
        metric: Metric,
    ) -> Result<Option<AggregatedSeries>, SourceError> {
        let requested = RequestedSeries::of(&request.matchers, &self.options.naming);
        let Some(Aggregated { outputs, reading, warnings, infos }) =
            self.add_up(request, &requested, metric, false).await?
        else {
            return Ok(None);
        };
        let mut answer = AggregatedSeries {
            metric: reading.naming.metric(family, metric),
            warnings,
            infos,
            ..AggregatedSeries::default()
        };
        Finish { request, metric, wanted: &requested.series(family, &reading), reading: &reading }
            .series(outputs, &mut answer);
        Ok(Some(answer))
    }

    pub(super) async fn read_fine_histograms(
        &self,
        request: &AggregateRequest,
    ) -> Result<Option<FineHistograms>, SourceError> {
        let requested = RequestedSeries::of(&request.matchers, &self.options.naming);
        let metric = Metric::Seen;
        if !requested.is_whole_histogram() {
            return Ok(None);
        }
        let Some(Aggregated { outputs, reading, warnings, infos }) =
            self.add_up(request, &requested, metric, true).await?
        else {
            return Ok(None);
        };
        let has_exact_bounds = !outputs.has_other_bounds;
        let series =
            Finish { request, metric, wanted: &[], reading: &reading }.fine_series(outputs);
        Ok(Some(FineHistograms {
            series,
            bounds_ns: reading.bounds_ns.to_vec(),
            has_exact_bounds,
            warnings,
            infos,
        }))
    }

    /// `None` if the request also selects stored series.
    async fn add_up(
        &self,
        request: &AggregateRequest,
        requested: &RequestedSeries<'_>,
        metric: Metric,
        is_fine: bool,
    ) -> Result<Option<Aggregated>, SourceError> {
        let selection = request.selection();
        let shards = self.open_shards(&selection).await?;
        if has_stored_series(&shards.views, &selection, requested).await? {
            return Ok(None);
        }
        let requested_to = selection.end.min(self.clock.now_ms());
        let lag = Lag::of(shards.completeness(), requested_to, &self.options);
        let reading = self.reading(&shards, &request.tenant, lag.complete_to);
        let mut outputs = Outputs::default();
        let points = Arc::default();
        for (at, steps) in portions(request) {
            let aggregate = AggregateRequest { steps, ..request.clone() };
            let part = NodeRequest { aggregate, reading: reading.clone(), is_fine };
            let job = Job::new(part.clone(), metric, &self.options, Arc::clone(&points));
            let (mut of_part, of_others) = try_join(
                job.run(shards.views.clone()),
                self.outputs_of_others(&shards.parts, part.clone(), reading.rows_of(metric)),
            )
            .await?;
            let Some(of_others) = of_others else { return Ok(None) };
            of_others.into_iter().for_each(|outputs| of_part.add(outputs, &part.aggregate));
            if steps.count() == request.steps.count() {
                outputs = of_part;
            } else {
                // Each page of fine buckets gets a row for all steps, also if it has spans in only
                // one portion.
                let pages: usize =
                    outputs.fine.iter().chain(&of_part.fine).map(StepSums::pages).sum();
                self.options.check_points(pages * PAGE * request.steps.count())?;
                outputs.place(of_part, at, request.steps.count());
            }
        }
        let mut warnings = shards.warnings.clone();
        let mut infos = Vec::new();
        if outputs.first_sample < TimeMs::MAX {
            infos =
                resolution::infos(shards.cutoffs(&selection), outputs.first_sample, selection.end);
        }
        if outputs.have_samples {
            warnings.extend(lag.warnings);
        }
        Ok(Some(Aggregated { outputs, reading, warnings, infos }))
    }
}

/// Reads shards of this node for another one. Returns `None` if the request also selects stored
/// series.
pub(super) async fn run_node_request(
    request: NodeRequest,
    options: &Options,
    views: Vec<View>,
) -> Result<Option<Outputs>, SourceError> {
    let requested = RequestedSeries::of(&request.aggregate.matchers, &request.reading.naming);
    if has_stored_series(&views, &request.aggregate.selection(), &requested).await? {
        return Ok(None);
    }
    let metric = if request.is_fine {
        Some(Metric::Seen)
    } else {
        requested.only_metric().map(|(_, metric)| metric)
    };
    let metric = metric.ok_or_else(|| SourceError::Store("more than one metric".into()))?;
    Job::new(request, metric, options, Arc::default()).run(views).await.map(Some)
}

/// The longest time that is read at once, unless the range of each step is long too. A group's
/// windows of that time are in memory together.
const PORTION_MS: TimeMs = 32 * DAY_MS;

/// Divides the steps of a request into portions, each with the index of its first step.
fn portions(request: &AggregateRequest) -> impl Iterator<Item = (usize, Steps)> {
    let Steps { step, .. } = request.steps;
    let longest_ms = PORTION_MS.max(request.function.range_ms().saturating_mul(8));
    let steps = request.steps;
    let in_portion = usize::try_from(longest_ms / step).unwrap_or(usize::MAX).max(1);
    (0..steps.count()).step_by(in_portion).map(move |first| {
        (first, steps.part(first..first.saturating_add(in_portion).min(steps.count())))
    })
}

async fn has_stored_series(
    views: &[View],
    selection: &Selection,
    requested: &RequestedSeries<'_>,
) -> Result<bool, SourceError> {
    let matchers = requested.series_matchers();
    let Selection { tenant, start, end, .. } = selection;
    let found = views.iter().map(|view| view.find_series(tenant, &matchers, *start, *end));
    let found = try_join_all(found).await.map_err(store_error)?;
    // A counter without a delta since the day before may still have samples.
    let range = (start.saturating_sub(DAY_MS), *end);
    // The usual query is spared this search: it names a built-in metric, which OTLP metrics must
    // leave to the spans.
    let searched = if requested.names_built_in_metric() { &[] } else { views };
    let counters = searched.iter().map(|view| view.find_otlp_counters(tenant, &matchers, range));
    let counters = try_join_all(counters).await.map_err(store_error)?;
    Ok(found.iter().any(|series| !series.is_empty()) || counters.iter().any(|all| !all.is_empty()))
}
