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

use tributary_model::Labels;
use tributary_query::Steps;
use tributary_query::pushdown::as_of;
use tributary_query::source::{Computation, RangeFunction, SourceError};
use tributary_time::{Millis, Timestamp};

use super::source::OldSource;
use crate::context::Context;
use crate::migration::service::Service;
use crate::migration::subject::OldMetric;
use crate::rows::{Rows, without_name};

/// A range across the cutover takes the old rate from so long a period, unless it is shorter itself.
/// That has several samples at all usual intervals of flushes and scrapes.
pub(crate) const RATE_PERIOD: Millis = Millis::from_mins(5);
/// A long range is divided into at most this many periods.
const MAX_PERIODS: i64 = 64;
/// A Collector's counters rise once a minute, so Prometheus's increase over five minutes is 84 % or
/// 105 % of the truth if it scrapes every 15 s. The average at these four distances is right.
const PHASE: Millis = Millis::from_secs(15);
const PHASES: usize = 4;

/// What a range before the cutover has if it is shorter than [`RATE_PERIOD`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ShortRanges {
    /// No value unless it has two samples, as in Prometheus.
    Empty,
    /// Its share of the increase in that period.
    Filled,
}

/// The ranges of one `rate` or `increase`.
pub(crate) struct OldRates<'a> {
    source: &'a OldSource,
    context: Context<'a>,
    /// The evaluation times, with the offset applied.
    steps: Steps,
    range: Millis,
    /// The times at which the ranges of the spans end. They are moved back to complete data, and to
    /// the end of a window.
    ends: Vec<Timestamp>,
    /// The labels by which the old series are added up. `None` keeps all.
    kept: Option<Vec<String>>,
    short_ranges: ShortRanges,
}

impl<'a> OldRates<'a> {
    /// Computes what the old series add to a `rate` or an `increase`. The rows have the labels of the
    /// view without the name, all their buckets, and more labels than a `sum by` keeps.
    pub(crate) async fn read(
        source: &'a OldSource,
        context: Context<'a>,
        computation: &Computation,
        short_ranges: ShortRanges,
    ) -> Result<Rows, SourceError> {
        let Computation { steps, offset, range, function, options, .. } = *computation;
        let steps = Steps { start: steps.start - offset, end: steps.end - offset, ..steps };
        let complete_to = context.complete_to(steps.last()).await?.unwrap_or(Timestamp::MIN);
        let complete_to = complete_to.min(options.held_at.unwrap_or(Timestamp::MAX));
        let complete_to = options.only_complete.then_some(complete_to);
        let boundaries = context.boundaries().await?;
        let ends =
            steps.iter().map(|time| boundaries.at_or_before(as_of(complete_to, time))).collect();
        let kept = computation.summed_by().map(|labels| source.conversion.labels_for(labels));
        let rates = OldRates { source, context, steps, range, ends, kept, short_ranges };
        let divisor = if function == Some(RangeFunction::Rate) { range.as_secs_f64() } else { 1.0 };
        rates.converted(divisor).await
    }

    /// The increases of all old metrics in the view, divided by `divisor`.
    async fn converted(&self, divisor: f64) -> Result<Rows, SourceError> {
        let OldSource { conversion, metrics, .. } = self.source;
        let mut all = Rows::default();
        // Two old systems may have counted the same spans. Each step takes them from the first.
        let mut taken = BTreeSet::<(&str, usize)>::new();
        for metric in metrics {
            let mut increases = Rows::default();
            self.add_ranges_before_cutovers(metric, &mut increases).await?;
            self.add_ranges_across_cutovers(metric, &mut increases).await?;
            let mut taken_now = BTreeSet::new();
            for (labels, mut values) in increases.0 {
                let Some(service) = self.source.service(&labels) else { continue };
                let Some(labels) = conversion.labels(metric, labels) else { continue };
                for (step, value) in values.iter_mut().enumerate() {
                    *value = value.filter(|_| !taken.contains(&(&*service.name, step)));
                    *value = value.map(|value| value * conversion.scale(metric) / divisor);
                    if value.is_some() && metrics.len() > 1 {
                        taken_now.insert((&*service.name, step));
                    }
                }
                all.add(without_name(&labels), values);
                tokio::task::consume_budget().await;
            }
            taken.append(&mut taken_now);
        }
        Ok(all)
    }

    /// Adds the increases of the ranges that end at or before the cutover of their service.
    async fn add_ranges_before_cutovers(
        &self,
        metric: &OldMetric,
        all: &mut Rows,
    ) -> Result<(), SourceError> {
        let OldRates { steps, range, .. } = *self;
        let later = self.source.ends.iter().filter(|(_, cutover)| **cutover >= steps.start);
        let Some(latest) = later.clone().map(|(_, cutover)| *cutover).max() else { return Ok(()) };
        let services: Vec<_> = later.map(|(service, _)| service).collect();
        let earlier = Steps { end: steps.end.min(latest), ..steps };
        let rows = if self.short_ranges == ShortRanges::Filled && range < RATE_PERIOD {
            let start = earlier.start - (PHASES as i64 - 1) * PHASE;
            let phases = Steps { start, end: earlier.end, step: PHASE };
            let mut rows = self.increases(metric, &services, phases, RATE_PERIOD).await?;
            for row in rows.0.values_mut() {
                *row = shares(row, earlier, range);
            }
            rows
        } else {
            self.increases(metric, &services, earlier, range).await?
        };
        for (labels, mut values) in rows.0 {
            let cutover = self.cutover(&labels).unwrap_or(Timestamp::MIN);
            values.truncate(steps.iter().take_while(|time| *time <= cutover).count());
            values.resize(steps.count(), None);
            all.add(labels, values);
        }
        Ok(())
    }

    /// Adds the increases up to the cutover, for the ranges that lie across it.
    async fn add_ranges_across_cutovers(
        &self,
        metric: &OldMetric,
        all: &mut Rows,
    ) -> Result<(), SourceError> {
        let OldRates { steps, range, .. } = *self;
        let mut by_cutover = BTreeMap::<Timestamp, Vec<&Service>>::new();
        for (service, cutover) in self.source.ends.iter().filter(|(_, time)| **time < steps.last())
        {
            by_cutover.entry(*cutover).or_default().push(service);
        }
        let period = if self.short_ranges == ShortRanges::Filled || range >= RATE_PERIOD {
            RATE_PERIOD.max(range / MAX_PERIODS)
        } else {
            range.max(PHASES as i64 * PHASE)
        };
        let (step, phases) = if period <= RATE_PERIOD { (PHASE, PHASES) } else { (period, 1) };
        for (cutover, services) in by_cutover {
            // How much of each range lies before the cutover.
            let lengths = steps.iter().zip(&self.ends).map(|(time, end)| {
                if time > cutover { (cutover - (*end - range)).min(range) } else { Millis::ZERO }
            });
            let lengths: Vec<_> = lengths.collect();
            let longest = lengths.iter().copied().max().unwrap_or_default();
            if longest <= Millis::ZERO {
                continue;
            }
            let start =
                cutover - (longest - Millis::ONE) / period * period - (phases as i64 - 1) * step;
            let times = Steps { start, end: cutover, step };
            for (labels, increases) in self.increases(metric, &services, times, period).await?.0 {
                let periods = increases.chunks((period / step) as usize);
                let increases: Vec<_> = periods.map(|parts| average(&parts[..phases])).collect();
                if self.cutover(&labels) == Some(cutover) {
                    let parts = lengths.iter().map(|length| last_part(&increases, period, *length));
                    all.add(labels, parts.collect());
                }
            }
            self.context.limits().check_points(all.0.len() * steps.count())?;
        }
        Ok(())
    }

    async fn increases(
        &self,
        metric: &OldMetric,
        services: &[&Service],
        steps: Steps,
        range: Millis,
    ) -> Result<Rows, SourceError> {
        let counters = self.source.counters(metric, services.iter().copied(), self.kept.as_deref());
        counters.increases(self.context, steps, range).await
    }

    fn cutover(&self, labels: &Labels) -> Option<Timestamp> {
        Some(self.source.ends[self.source.service(labels)?])
    }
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
