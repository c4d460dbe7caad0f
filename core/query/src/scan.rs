//! What a scan of a plan asks of a source, and what the source returns.
//!
//! A request describes a whole computation: a function of each series, an aggregation, and perhaps
//! a quantile. The source does as much of it as it can, and returns a union of partial results. The
//! engine finishes each part from the [`Stage`] at which it is.

use tributary_model::{Labels, Tenant};
use tributary_selection::Matcher;
use tributary_time::{Millis, Timestamp};

use crate::fine::{HistogramSeries, Statistic};
use crate::plan::{KeptFirst, RangeFunction};
use crate::rollups::Rollups;
use crate::source::{
    AggregateOp, AggregatedSeries, Aggregation, Grouping, MAX_HOLD, Selection, Series, SeriesSet,
};
use crate::steps::Steps;

#[derive(Clone, Debug)]
pub struct ScanRequest {
    pub tenant: Tenant,
    pub matchers: Vec<Matcher>,
    pub computation: Computation,
}

/// What a scan computes from the series of its selector.
#[derive(Clone, Debug, PartialEq)]
pub struct Computation {
    pub steps: Steps,
    /// The selector's `offset` modifier: how far the evaluation times are moved back.
    pub offset: Millis,
    /// The length of the selector's range, or the lookback of an instant selector.
    pub range: Millis,
    /// The function to apply to the samples of each range. `None` stands for the latest sample, or
    /// for the samples themselves.
    pub function: Option<RangeFunction>,
    /// The aggregation over the series. With `None`, the result has a row for each series.
    pub aggregation: Option<Aggregation>,
    pub options: ScanOptions,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ScanOptions {
    /// Whether the source may apply the request's function to stored samples (pushdown), instead of
    /// returning the samples.
    pub computes_samples: bool,
    /// Whether the source applies the request's function to deltas (pushdown). The function is then
    /// `rate`, `increase`, or none for an instant selector.
    pub computes_deltas: bool,
    pub output: Output,
    /// Whether the rate of a series of deltas stays 0 for a week after its last span. Otherwise the
    /// series ends after an hour.
    pub keeps_silent_series: bool,
    /// The other times, with their offset applied, at which the query reads these counters in order
    /// to subtract the values, as in `x - x offset 1h`. The source warns if series begin or end in
    /// between.
    pub compared_with: Option<Steps>,
    /// Whether evaluation times are moved back to complete data: see [`Series::complete_to`].
    pub only_complete: bool,
    /// The latest time up to which deltas count as complete, so that all scans of a query move back
    /// alike. `None` sets no such limit.
    pub held_at: Option<Timestamp>,
}

/// The form in which a scan needs the results that are computed from deltas.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Output {
    #[default]
    Values,
    /// The values of the result's series. The source may omit those that `topk` or `bottomk` keeps
    /// at no step.
    TopK(TopK),
    /// The fine histograms, if the request selects the latency of spans. Otherwise the values.
    Histograms,
    /// A quantile or fraction of each fine histogram, if the request selects the latency of spans.
    /// Otherwise the values.
    Statistic(Statistic),
}

/// The parameters of a `topk` or `bottomk`: how many series it keeps at each evaluation time, and
/// whether the highest or the lowest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopK {
    pub count: usize,
    pub kept_first: KeptFirst,
}

/// How much of a request has been applied to some rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// The function has been applied, but not the aggregation. The rows may still have the name of
    /// their metric.
    Series,
    /// The function and the aggregation have been applied, but the rows may have more labels than
    /// the aggregation keeps.
    Partial,
    /// The whole request has been applied. The rows are the scan's result, unless they have to be
    /// merged with other partial results.
    #[default]
    Final,
}

/// The union of the partial results of a [`ScanRequest`].
#[derive(Debug, Default)]
pub struct ScanResult {
    /// The series whose samples the source returns unprocessed, with the warnings and infos of all
    /// parts.
    pub samples: SeriesSet,
    pub rows: Vec<AggregatedSeries>,
    /// The fine histograms that were returned for [`Output::Histograms`]. They may have more labels
    /// than the aggregation keeps.
    pub histograms: Vec<HistogramSeries>,
    /// The quantiles or fractions that were returned for [`Output::Statistic`], in parts. No two
    /// parts have a row with the same labels.
    pub statistics: Vec<AggregatedSeries>,
    /// The times up to which the deltas among `samples` are rolled up to minutes and hours.
    pub rollups: Rollups,
    /// Whether any of the rows are computed from deltas.
    pub has_rows_of_deltas: bool,
}

impl ScanRequest {
    /// The samples that the request reads.
    pub fn selection(&self) -> Selection {
        let Computation { steps, offset, .. } = self.computation;
        Selection {
            tenant: self.tenant.clone(),
            matchers: self.matchers.clone(),
            start: self.computation.start(),
            end: steps.last() - offset,
        }
    }
}

impl Computation {
    /// The time after which the samples are needed.
    pub fn start(&self) -> Timestamp {
        let hold = if self.options.only_complete { MAX_HOLD } else { Millis::ZERO };
        self.steps.start - self.offset - self.range - hold
    }

    /// The labels of the aggregation, if it is a `sum by`.
    pub fn summed_by(&self) -> Option<&[String]> {
        match &self.aggregation {
            Some(Aggregation { op: AggregateOp::Sum, grouping: Grouping::By(labels) }) => {
                Some(labels)
            }
            _ => None,
        }
    }

    /// Returns a variant of this computation without aggregation, whose result has each series, and
    /// stored samples as they are. The caller can add samples to that result.
    #[must_use]
    pub fn for_each_series(&self) -> Self {
        let partial = self.partial();
        let options = ScanOptions { computes_samples: false, ..partial.options };
        Computation { aggregation: None, options, ..partial }
    }

    /// Returns the computation for one of several sources whose results are aggregated together
    /// afterwards. It omits the operations whose results cannot be merged: averages, top-k,
    /// quantiles and fractions.
    #[must_use]
    pub fn partial(&self) -> Self {
        let mut partial = self.clone();
        partial.aggregation.take_if(|aggregation| aggregation.op == AggregateOp::Avg);
        partial.options.output = match self.options.output {
            Output::Values | Output::TopK(_) => Output::Values,
            Output::Histograms | Output::Statistic(_) => Output::Histograms,
        };
        partial
    }

    /// Whether the function removes the metric name.
    pub fn drops_name(&self) -> bool {
        self.function.is_some_and(|function| !function.keeps_name())
    }
}

impl ScanResult {
    /// Merges another result into this one as a partial result. `computation` is the one that
    /// produced `other`, which may lack the aggregation.
    pub fn add(&mut self, mut other: ScanResult, computation: &Computation) {
        let stage = if computation.aggregation.is_some() { Stage::Partial } else { Stage::Series };
        for rows in &mut other.rows {
            rows.stage = rows.stage.min(stage);
        }
        self.samples.add(other.samples);
        self.rows.extend(other.rows);
        self.histograms.extend(other.histograms);
        self.statistics.extend(other.statistics);
        self.rollups.raw = self.rollups.raw.max(other.rollups.raw);
        self.rollups.minutes = self.rollups.minutes.max(other.rollups.minutes);
        self.has_rows_of_deltas |= other.has_rows_of_deltas;
    }

    pub(crate) fn has_deltas(&self) -> bool {
        self.has_rows_of_deltas
            || !self.histograms.is_empty()
            || self.statistics.iter().any(|rows| !rows.labels.is_empty())
            || self.samples.series.iter().any(|series| series.complete_to.is_some())
    }

    /// The labels of all series, rows and histograms.
    pub(crate) fn labels_mut(&mut self) -> impl Iterator<Item = &mut Labels> {
        let sample_labels = self.samples.series.iter_mut().map(|Series { labels, .. }| labels);
        let rows = self.rows.iter_mut().chain(&mut self.statistics);
        let histogram_labels = self.histograms.iter_mut().map(|histogram| &mut histogram.labels);
        sample_labels.chain(rows.flat_map(|rows| &mut rows.labels)).chain(histogram_labels)
    }
}

impl From<SeriesSet> for ScanResult {
    fn from(samples: SeriesSet) -> Self {
        ScanResult { samples, ..ScanResult::default() }
    }
}
