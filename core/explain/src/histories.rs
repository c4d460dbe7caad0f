//! Makes histories from the latencies of requests or calls.

use tributary_query::source::SourceError;
use tributary_query::{HistogramSeries, HistogramSum};

use crate::history::{History, LEVELS_MS, Timeline};
use crate::level_counts::LevelCounts;
use crate::reader::{FAILED, Reader, Scope, by};

/// The latencies of one period, by some labels and by status.
#[derive(Default)]
pub(crate) struct Latencies {
    /// All of them have requests.
    pub(crate) series: Vec<HistogramSeries>,
    steps: usize,
    /// Whether the buckets are known only for all steps together. That suffices to tell what is
    /// usual, so it is what the earlier period has.
    are_totals: bool,
}

/// Adds up series to histories.
pub(crate) struct HistoryMaker<'a> {
    status_label: &'a str,
    unit_ms: f64,
    steps: usize,
    are_totals: bool,
    /// The bounds of the latest series, and the level of each of their buckets.
    bounds: &'a [f64],
    levels: Vec<usize>,
    /// The memory in which the counts of each history are collected.
    counts: LevelCounts,
}

impl Latencies {
    /// Reads the timeline's period, moved back by an offset. There are none without an offset. The
    /// scopes may overlap.
    pub(crate) async fn read(
        reader: &Reader<'_>,
        scopes: &[Scope],
        labels: &[&str],
        timeline: Timeline,
        offset_ms: Option<i64>,
    ) -> Result<Self, SourceError> {
        let Some(offset_ms) = offset_ms else { return Ok(Latencies::default()) };
        let period = timeline.period.earlier_by(offset_ms);
        let are_totals = offset_ms > 0;
        let step_ms = timeline.step_ms;
        let mut series = Vec::new();
        for scope in scopes {
            let grouping = by(&[labels, &[&*reader.naming.status]].concat());
            series.extend(if are_totals {
                reader.total_latencies(scope, grouping, period, step_ms).await?
            } else {
                reader.latencies(scope, grouping, period, step_ms).await?
            });
        }
        series.retain(|series| series.calls.iter().any(|calls| *calls > 0.0));
        if scopes.len() > 1 {
            series.sort_by(|a, b| a.labels.cmp(&b.labels));
            series.dedup_by(|a, b| a.labels == b.labels);
        }
        Ok(Latencies { series, steps: timeline.steps(), are_totals })
    }

    pub(crate) fn history_maker<'a>(&'a self, reader: &Reader<'a>) -> HistoryMaker<'a> {
        HistoryMaker {
            status_label: &reader.naming.status,
            unit_ms: reader.unit_ms(),
            steps: self.steps,
            are_totals: self.are_totals,
            bounds: &[],
            levels: Vec::new(),
            counts: LevelCounts::default(),
        }
    }
}

impl<'a> HistoryMaker<'a> {
    /// The history has no p95.
    pub(crate) fn add_up(&mut self, all: &[&'a HistogramSeries]) -> History {
        self.history(all, None)
    }

    pub(crate) fn add_up_with_p95(&mut self, all: &[&'a HistogramSeries]) -> History {
        let mut total = HistogramSum::default();
        let history = self.history(all, Some(&mut total));
        History { p95_ms: Some(total.histogram().quantile(0.95) * self.unit_ms), ..history }
    }

    fn history(
        &mut self,
        all: &[&'a HistogramSeries],
        mut total: Option<&mut HistogramSum>,
    ) -> History {
        let by_level = std::mem::take(&mut self.counts);
        let mut history =
            History { by_level, has_total_levels: self.are_totals, ..History::empty(self.steps) };
        let mut seen = 0.0;
        let mut seen_failures = 0.0;
        for series in all {
            self.add_levels(series, &mut history, total.as_deref_mut());
            for (sum_ms, sum) in history.sums_ms.iter_mut().zip(&series.sums) {
                *sum_ms += sum * self.unit_ms;
            }
            let seen_here: f64 = series.seen.iter().sum();
            seen += seen_here;
            if series.labels.get(self.status_label) == Some(FAILED) {
                seen_failures += seen_here;
                history.failures.iter_mut().zip(&series.calls).for_each(|(sum, more)| *sum += more);
            }
        }
        self.counts = std::mem::take(&mut history.by_level);
        history.by_level = self.counts.take();
        history.unseen = unseen_share(seen, history.requests.iter().sum());
        // A tail sampler may keep all failures, or as few as of other requests.
        history.unseen_failures = if seen_failures > 0.0 {
            unseen_share(seen_failures, history.failures.iter().sum())
        } else {
            history.unseen
        };
        history
    }

    /// Adds the requests of a series by their levels, and its buckets to `total`.
    fn add_levels(
        &mut self,
        series: &'a HistogramSeries,
        history: &mut History,
        mut total: Option<&mut HistogramSum>,
    ) {
        if self.levels.is_empty() || !std::ptr::eq(self.bounds, series.bounds()) {
            self.bounds = series.bounds();
            // This is about the middle of each bucket.
            let level = |bound: &f64| History::level_of(0.96 * bound * self.unit_ms);
            self.levels = self.bounds.iter().chain([&f64::INFINITY]).map(level).collect();
        }
        let levels = &self.levels;
        history.requests.iter_mut().zip(&series.calls).for_each(|(sum, calls)| *sum += calls);
        // If a step is shorter than a rollup, its calls are only a share of the histogram.
        let mut calls_per_unit = None;
        if self.are_totals {
            let mut units = 0;
            series.each_step(|buckets| units = units_of(buckets).wrapping_add(units));
            calls_per_unit = Some(series.calls.iter().sum::<f64>() / units as f64);
        }
        let mut step = 0;
        series.each_step(|buckets| {
            if let Some(((first, _), (last, _))) = buckets.first().zip(buckets.last()) {
                // The buckets of a level are added up first, without a branch for each.
                let mut by_level = [0u64; LEVELS_MS.len()];
                for (bucket, units) in buckets {
                    by_level[levels[*bucket]] = by_level[levels[*bucket]].wrapping_add(*units);
                }
                let of_step = || series.calls[step] / units_of(buckets) as f64;
                let calls_per_unit = calls_per_unit.unwrap_or_else(of_step);
                for level in (levels[*first]..=levels[*last]).filter(|level| by_level[*level] > 0) {
                    history.by_level.add(step, level, calls_per_unit * by_level[level] as f64);
                }
                if let Some(total) = &mut total {
                    total.add_step(series, buckets);
                }
            }
            step += 1;
        });
    }
}

fn units_of(buckets: &[(usize, u64)]) -> u64 {
    buckets.iter().map(|(_, units)| *units).fold(0, u64::wrapping_add)
}

/// The share of the requests whose spans a sampler has dropped.
fn unseen_share(seen: f64, requests: f64) -> f64 {
    if requests > seen { 1.0 - seen / requests } else { 0.0 }
}
