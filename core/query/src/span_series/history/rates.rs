//! `rate` and `increase` across the cutover.
//!
//! A range that ends before the cutover has the value that Prometheus computes. One that lies across
//! it has the spans after the cutover, and the old increase up to it. Prometheus's extrapolation
//! would make a step there. So the time before the cutover is divided into equal periods, in each of
//! which the old series count as rising evenly:
//!
//! ```text
//!           │◀────────────── range ──────────────▶│
//!    ───┬───┴──────┬──────────┬──────────┬────────┴──▶ time
//!       │    2/3   │   all    │   all    │ spans
//!                                     cutover
//! ```

use std::collections::{BTreeMap, BTreeSet};

use tributary_model::{Labels, METRIC_NAME, Metric};
use tributary_time::{Millis, Timestamp};

use super::buckets::with_bounds;
use super::increases::Counters;
use super::old_metrics::{OldMetric, OldService};
use super::{History, RATE_PERIOD};
use crate::eval::Samples;
use crate::scan::{Output, ScanRequest, ScanResult, Stage};
use crate::source::{
    AggregateOp, AggregateRequest, AggregatedSeries, Aggregation, Grouping, SampleFunction,
    SourceError,
};
use crate::span_series::nodes::{Wanted, with_retries};
use crate::span_series::requested_series::RequestedSeries;
use crate::span_series::rows::Rows;
use crate::span_series::service_graph::LE;
use crate::span_series::sums::exact_name;
use crate::steps::Steps;

/// A long range is divided into at most this many periods.
const MAX_PERIODS: i64 = 64;
/// A Collector's counters rise once a minute, so Prometheus's increase over five minutes is 84 % or
/// 105 % of the truth if it scrapes every 15 s. The average at these four distances is right.
const PHASE: Millis = Millis::from_secs(15);
const PHASES: usize = 4;

impl History {
    pub(in crate::span_series) async fn scan(
        &self,
        request: &ScanRequest,
    ) -> Result<ScanResult, SourceError> {
        let rates = request.for_deltas().filter(|of| !of.function.is_latest());
        let mut result = match rates.filter(|_| self.metric != Metric::Native) {
            _ if self.cutovers.is_empty() => self.spans.scan_directly(request).await?,
            Some(rates) => self.scan_rates(request, &rates).await?,
            None => {
                let selection = request.selection();
                let mut result =
                    with_retries(|| Box::pin(self.spans.read_samples(selection.clone()))).await?;
                self.add_old_samples(&selection, &mut result.samples).await?;
                result
            }
        };
        result.samples.warnings.extend_from_slice(&self.warnings);
        Ok(result)
    }

    async fn scan_rates(
        &self,
        request: &ScanRequest,
        rates: &AggregateRequest,
    ) -> Result<ScanResult, SourceError> {
        let mut old = self.old_rates(rates, request.options.held_at).await?;
        if old.0.is_empty() {
            return self.spans.scan_directly(request).await;
        }
        let metric = exact_name(&request.matchers).unwrap_or_default();
        let steps = request.steps.count();
        let is_summed = summed_by(rates).is_some();
        // Where an output has both parts, the engine asks again for the values of all buckets.
        if let Output::Histograms | Output::Statistic(_) = request.options.output {
            let mut result = self.spans.scan_directly(request).await?;
            if result.rows.is_empty() {
                let stage = if is_summed { Stage::Partial } else { Stage::Series };
                result.rows.push(AggregatedSeries { stage, ..old.into_series(metric) });
                return Ok(result);
            }
        }
        let mut for_spans = if is_summed { request.clone() } else { request.for_each_series() };
        for_spans.options.output = Output::Values;
        let mut result = self.spans.scan_directly(&for_spans).await?;
        let mut all = Rows::default();
        for mut part in std::mem::take(&mut result.rows) {
            result.samples.warnings.append(&mut part.warnings);
            result.samples.infos.append(&mut part.infos);
            all.add_all(part, steps, without_name);
        }
        let naming = &self.spans.options.naming;
        if self.metric == Metric::Buckets {
            let has_spans = |step: usize| all.0.values().any(|values| values[step].is_some());
            let bounds_ns = self.bounds_ns().await?;
            old =
                with_bounds(old, (naming, &bounds_ns), &Vec::from_iter((0..steps).map(has_spans)));
        }
        let requested = RequestedSeries::of(&request.matchers, naming);
        for (labels, values) in old.0 {
            if requested.has_bucket(labels.get(LE).unwrap_or_default()) {
                all.add(labels, values);
            }
        }
        let stage = if is_summed { Stage::Partial } else { Stage::Series };
        result.rows.push(AggregatedSeries { stage, ..all.into_series(metric) });
        Ok(result)
    }

    /// The tenant's present bounds.
    pub(super) async fn bounds_ns(&self) -> Result<Vec<u64>, SourceError> {
        let shards =
            with_retries(|| Box::pin(self.spans.open_shards(&self.selection, Wanted::Anything)))
                .await?;
        Ok(self.spans.reading(&shards, &self.selection.tenant, None).bounds_ns.to_vec())
    }

    /// What the old series add to a `rate` or an `increase`. The rows have the labels of the view
    /// without the name, all their buckets, and more labels than a `sum by` keeps.
    pub(super) async fn old_rates(
        &self,
        request: &AggregateRequest,
        held_at: Option<Timestamp>,
    ) -> Result<Rows, SourceError> {
        let AggregateRequest { steps, offset, function, .. } = *request;
        let steps = Steps { start: steps.start - offset, end: steps.end - offset, ..steps };
        let range = function.range();
        let per_second = matches!(function, SampleFunction::Rate { .. });
        let divisor = if per_second { range.as_secs_f64() } else { 1.0 };
        let ends = self.ends_of_ranges(steps, request.only_complete, held_at).await?;
        let kept = summed_by(request).map(|labels| Vec::from_iter(self.labels_for(labels)));
        let mut all = Rows::default();
        // Two old systems may have counted the same spans.
        let mut taken = BTreeSet::<(String, usize)>::new();
        for old in &self.old_metrics {
            let mut taken_now = BTreeSet::new();
            let rows = self.increases_to_cutovers(old, &kept, (steps, range), &ends).await?;
            for (labels, mut values) in rows.0 {
                let Some(service) = OldService::of(&labels) else { continue };
                let Some(labels) = self.converted(old, labels) else { continue };
                let mut key = (service.name().to_owned(), 0);
                for (step, value) in values.iter_mut().enumerate() {
                    key.1 = step;
                    *value = value.filter(|_| !taken.contains(&key));
                    *value = value.map(|value| value * self.scale(old) / divisor);
                    if value.is_some() && self.old_metrics.len() > 1 {
                        taken_now.insert(key.clone());
                    }
                }
                all.add(without_name(&labels), values);
                tokio::task::consume_budget().await;
            }
            taken.append(&mut taken_now);
        }
        Ok(all)
    }

    /// The times at which the ranges of the spans end. They are moved back to complete data, and to
    /// the end of a window.
    async fn ends_of_ranges(
        &self,
        steps: Steps,
        only_complete: bool,
        held_at: Option<Timestamp>,
    ) -> Result<Vec<Timestamp>, SourceError> {
        let shards =
            with_retries(|| Box::pin(self.spans.open_shards(&self.selection, Wanted::Anything)))
                .await?;
        let complete_to =
            shards.complete_to.unwrap_or(Timestamp::MIN).min(held_at.unwrap_or(Timestamp::MAX));
        let complete_to = only_complete.then_some(complete_to);
        let boundaries = self.spans.boundaries(&self.selection).await?;
        Ok(steps
            .iter()
            .map(|time| boundaries.at_or_before(Samples::as_of(complete_to, time)))
            .collect())
    }

    /// The increases of one old metric, in the part of each range that lies before the cutover.
    async fn increases_to_cutovers(
        &self,
        old: &OldMetric,
        kept: &Option<Vec<String>>,
        (steps, range): (Steps, Millis),
        ends: &[Timestamp],
    ) -> Result<Rows, SourceError> {
        let read = async |services: &[&OldService], ranges| {
            let counters = Counters {
                tenant: &self.selection.tenant,
                name: &old.name,
                services,
                matchers: self.unconverted_matchers().collect(),
                kept: kept.clone(),
            };
            self.ordinary.increases(&counters, ranges).await
        };
        let cutover_of = |labels: &Labels| self.cutovers.get(&OldService::of(labels)?).copied();
        let mut all = Rows::default();

        let before = self.cutovers.iter().filter(|(_, cutover)| **cutover >= steps.start);
        if let Some(latest) = before.clone().map(|(_, cutover)| *cutover).max() {
            let services = Vec::from_iter(before.map(|(service, _)| service));
            let earlier = Steps { end: steps.end.min(latest), ..steps };
            let rows = if self.fills_short_ranges && range < RATE_PERIOD {
                let start = earlier.start - (PHASES as i64 - 1) * PHASE;
                let phases = Steps { start, end: earlier.end, step: PHASE };
                let mut rows = read(&services, (phases, RATE_PERIOD)).await?;
                rows.0.values_mut().for_each(|row| *row = shares(row, earlier, range));
                rows
            } else {
                read(&services, (earlier, range)).await?
            };
            for (labels, mut values) in rows.0 {
                let cutover = cutover_of(&labels).unwrap_or(Timestamp::MIN);
                values.truncate(steps.iter().take_while(|time| *time <= cutover).count());
                values.resize(ends.len(), None);
                all.add(labels, values);
            }
        }

        let mut by_cutover = BTreeMap::<Timestamp, Vec<&OldService>>::new();
        for (service, cutover) in self.cutovers.iter().filter(|(_, time)| **time < steps.last()) {
            by_cutover.entry(*cutover).or_default().push(service);
        }
        let period = if self.fills_short_ranges || range >= RATE_PERIOD {
            RATE_PERIOD.max(range / MAX_PERIODS)
        } else {
            range.max(PHASES as i64 * PHASE)
        };
        for (cutover, services) in by_cutover {
            // How much of each range lies before the cutover.
            let lengths = steps.iter().zip(ends).map(|(time, end)| {
                if time > cutover { (cutover - (*end - range)).min(range) } else { Millis::ZERO }
            });
            let lengths = Vec::from_iter(lengths);
            let Some(longest) = lengths.iter().max().filter(|length| **length > Millis::ZERO)
            else {
                continue;
            };
            let (step, phases) = if period <= RATE_PERIOD { (PHASE, PHASES) } else { (period, 1) };
            let start =
                cutover - (*longest - Millis::ONE) / period * period - (phases as i64 - 1) * step;
            let times = Steps { start, end: cutover, step };
            for (labels, increases) in read(&services, (times, period)).await?.0 {
                let periods = increases.chunks((period / step) as usize);
                let increases = Vec::from_iter(periods.map(|parts| average(&parts[..phases])));
                if cutover_of(&labels) == Some(cutover) {
                    let parts = lengths.iter().map(|length| last_part(&increases, period, *length));
                    all.add(labels, parts.collect());
                }
            }
            self.spans.options.check_points(all.0.len() * ends.len())?;
        }
        Ok(all)
    }
}

/// The labels of a `sum by`.
fn summed_by(request: &AggregateRequest) -> Option<&[String]> {
    match &request.aggregation {
        Some(Aggregation { op: AggregateOp::Sum, grouping: Grouping::By(labels) }) => Some(labels),
        _ => None,
    }
}

fn without_name(labels: &Labels) -> Labels {
    let mut labels = labels.clone();
    labels.remove(METRIC_NAME);
    labels
}

/// A missing increase counts as zero, unless all are missing.
fn average(increases: &[Option<f64>]) -> Option<f64> {
    let sum = increases.iter().flatten().copied().reduce(|a, b| a + b)?;
    Some(sum / increases.len() as f64)
}

/// The increase in a short range before each step. `increases` are those of whole periods, at each
/// phase from three before the first step on.
fn shares(increases: &[Option<f64>], steps: Steps, range: Millis) -> Vec<Option<f64>> {
    let share = |time: Timestamp| {
        let phases = &increases[((time - steps.start) / PHASE) as usize..][..PHASES];
        Some(average(phases)? * range.as_ms() as f64 / RATE_PERIOD.as_ms() as f64)
    };
    steps.iter().map(share).collect()
}

/// The increase in the last `length` of some periods.
fn last_part(increases: &[Option<f64>], period: Millis, length: Millis) -> Option<f64> {
    let lengths =
        (0..).map(|periods| length - period * periods).take_while(|left| *left > Millis::ZERO);
    let shares = lengths.map(|left| left.min(period).as_ms() as f64 / period.as_ms() as f64);
    let parts = increases.iter().rev().zip(shares);
    parts.filter_map(|(increase, share)| Some((*increase)? * share)).reduce(|a, b| a + b)
}
