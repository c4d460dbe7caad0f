//! [`SeriesSource`]: the interface through which PromQL and the Prometheus API read series.
//!
//! A source returns the series of a selection as columns: sorted timestamps and values. For most
//! functions, the engine does not need to know whether they were stored as samples or computed from
//! deltas; for the latter it only needs the time up to which they are complete.
//!
//! `rate` and `increase` of deltas are exact, and the source computes them itself. Prometheus's
//! formula applies only to stored samples.

use std::iter::repeat_n;
use std::sync::Arc;

use async_trait::async_trait;
use tributary_model::{Exemplar, Labels, METRIC_NAME, Point, SampleExemplar, SampleValue, Tenant};
use tributary_selection::{Listing, ListingSubject, Matcher};
use tributary_time::{Millis, Timestamp};

pub use crate::error::SourceError;
use crate::eval::KeyOf;
use crate::memory::{MemoryCheck, MemoryDenied};
use crate::native_column::NativeColumn;
pub use crate::plan::{KeptFirst, RangeFunction, SelectorText};
pub use crate::rollups::Rollups;
pub use crate::scan::{Computation, Output, ScanOptions, ScanRequest, ScanResult, Stage, TopK};
use crate::shared_histogram::SharedHistogram;
use crate::warning::Warning;

/// The data that one vector or matrix selector of a query needs.
#[derive(Clone, Debug)]
pub struct Selection {
    pub tenant: Tenant,
    /// Matchers on the labels. A series must satisfy all of them.
    pub matchers: Vec<Matcher>,
    /// The start of the time range of the samples, which is excluded: `start < timestamp <= end`.
    pub start: Timestamp,
    pub end: Timestamp,
}

/// A PromQL aggregation, such as `sum by (job)`. It combines the series that have the same values
/// of the grouping labels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Aggregation {
    pub op: AggregateOp,
    pub grouping: Grouping,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AggregateOp {
    Sum,
    Avg,
    Min,
    Max,
    Count,
}

/// The labels by which an aggregation groups. The names are sorted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Grouping {
    By(Vec<String>),
    /// All labels but these and the metric name.
    Without(Vec<String>),
}

impl Aggregation {
    /// The aggregation `sum by` of some labels, which may repeat and be in any order.
    pub fn sum_by(labels: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let mut labels: Vec<String> = labels.into_iter().map(Into::into).collect();
        labels.sort_unstable();
        labels.dedup();
        Aggregation { op: AggregateOp::Sum, grouping: Grouping::By(labels) }
    }
}

impl Grouping {
    pub fn keeps(&self, label: &str) -> bool {
        KeyOf::from(self).keeps(label)
    }

    /// The labels of the result series to which a series with these labels adds.
    pub fn output(&self, labels: &Labels) -> Labels {
        Labels::from_pairs(KeyOf::from(self).key(labels))
    }
}

/// The rows that a source has computed for a [`ScanRequest`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AggregatedSeries {
    /// The name of the metric that the values were computed from, if the request names one.
    pub metric: String,
    /// How much of the request has been applied to these rows. A sum of one span metric is always
    /// final.
    pub stage: Stage,
    /// The labels of each series, or of each histogram without `le`. No two are equal. Series that
    /// were not aggregated have the name of their metric.
    pub labels: Vec<Labels>,
    /// The `le` of all buckets if the result consists of classic histograms, and otherwise `None`.
    pub bounds: Option<Vec<String>>,
    /// The values, row by row: each series or histogram bucket has one for each evaluation time.
    /// The buckets of a histogram are in consecutive rows.
    pub values: Vec<f64>,
    pub natives: NativeColumn,
    /// For each series or histogram whether it has a value at each evaluation time.
    pub present: Vec<bool>,
    pub warnings: Vec<Warning>,
    pub infos: Vec<String>,
}

impl AggregatedSeries {
    /// Adds a series without values, and returns the index of its first cell.
    pub fn add_row(&mut self, labels: Labels, steps: usize) -> usize {
        let first = self.values.len();
        self.labels.push(labels);
        self.values.resize(first + steps, 0.0);
        self.present.resize(first + steps, false);
        first
    }

    /// Appends the series of another result, with each bucket as a series of its own. This result
    /// must have no `bounds`.
    pub fn append(&mut self, other: AggregatedSeries, steps: usize) {
        for (cell, histogram) in other.natives.iter() {
            self.natives.set(self.values.len() + cell, Some(histogram.clone()));
        }
        self.values.extend(other.values);
        self.warnings.extend(other.warnings);
        self.infos.extend(other.infos);
        let Some(bounds) = other.bounds else {
            self.labels.extend(other.labels);
            self.present.extend(other.present);
            return;
        };
        for (labels, present) in other.labels.iter().zip(other.present.chunks_exact(steps)) {
            for bound in &bounds {
                let mut labels = labels.clone();
                labels.set("le", bound);
                self.labels.push(labels);
                self.present.extend(present);
            }
        }
    }

    /// Removes the metric name from all series. They must all have the same one, so that their
    /// labels stay distinct.
    pub(crate) fn drop_name(&mut self) {
        for labels in &mut self.labels {
            labels.remove(METRIC_NAME);
        }
    }

    /// Repeats the result for one evaluation time at each of `steps` times, as the `@` modifier
    /// does.
    pub(crate) fn repeat(&mut self, steps: usize) {
        let cells = (0..self.values.len()).flat_map(|cell| repeat_n(cell, steps));
        self.natives = self.natives.select(cells);
        self.values = self.values.iter().flat_map(|value| repeat_n(*value, steps)).collect();
        self.present = self.present.iter().flat_map(|present| repeat_n(*present, steps)).collect();
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Series {
    pub labels: Labels,
    /// Timestamps, strictly ascending. Series of one group share them.
    pub times: Arc<[Timestamp]>,
    /// One value for each timestamp.
    pub values: Vec<f64>,
    pub natives: NativeColumn,
    /// The time up to which the series is complete, for span metrics. The engine evaluates such a
    /// series as of `min(t, complete_to)`, at most [`MAX_HOLD`] earlier than `t`, so that graphs
    /// do not drop at their right end while windows are still open. `None` for stored samples,
    /// which are used as they are.
    pub complete_to: Option<Timestamp>,
}

impl Series {
    /// A series of stored samples, whose times ascend.
    pub fn from_points(
        labels: Labels,
        points: &[Point],
        memory: &MemoryCheck,
    ) -> Result<Self, MemoryDenied> {
        let mut natives = NativeColumn::default();
        for (index, (_, value)) in points.iter().enumerate() {
            let histogram = match natives.get(index.wrapping_sub(1)) {
                // A histogram without new observations shares its memory with the one before.
                Some(same) if points[index - 1].1 == *value => Some(same.clone()),
                _ => value.histogram().map(|new| SharedHistogram::new(new, memory)).transpose()?,
            };
            natives.set(index, histogram);
        }
        let times = points.iter().map(|point| point.0).collect();
        let values = points.iter().map(|point| point.1.float()).collect();
        Ok(Series { labels, times, values, natives, complete_to: None })
    }

    /// The samples as they would be stored. The repetitions of a histogram share its bytes.
    pub fn points(&self) -> impl Iterator<Item = Point> {
        let mut last: Option<(&SharedHistogram, SampleValue)> = None;
        self.times.iter().enumerate().map(move |(index, time)| {
            let Some(histogram) = self.natives.get(index) else {
                return (*time, self.values[index].into());
            };
            let value = match &last {
                Some((known, value)) if known.is_same(histogram) => value.clone(),
                _ => SampleValue::from(&**histogram),
            };
            last = Some((histogram, value.clone()));
            (*time, value)
        })
    }

    /// The memory of the series' samples, counted in points. A shared histogram counts once.
    pub fn size(&self) -> usize {
        self.times.len() + self.natives.points()
    }

    /// The size of the samples, counted in floats, where a histogram that several samples share
    /// counts once for each of them.
    pub fn written_size(&self) -> usize {
        self.size() + self.natives.repeated_points()
    }
}

/// How far an evaluation time may be moved back to reach complete data.
pub const MAX_HOLD: Millis = Millis::MINUTE;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct SeriesSet {
    pub series: Vec<Series>,
    /// Warnings for the client, for example about a lagging edge.
    pub warnings: Vec<Warning>,
    /// Notes for the client, for example about a lower resolution.
    pub infos: Vec<String>,
}

impl SeriesSet {
    pub fn add(&mut self, other: SeriesSet) {
        self.series.extend(other.series);
        self.warnings.extend(other.warnings);
        self.infos.extend(other.infos);
    }
}

/// The exemplars of one series.
#[derive(Clone, Debug, PartialEq)]
pub struct SeriesExemplars {
    pub labels: Labels,
    /// The exemplars of a span metric, ascending by time.
    pub exemplars: Vec<Exemplar>,
    /// The unit of the exemplars' values, in nanoseconds.
    pub unit_ns: u64,
    /// The exemplars of a stored series, ascending by time.
    pub sample_exemplars: Vec<(Timestamp, SampleExemplar)>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ExemplarSet {
    pub series: Vec<SeriesExemplars>,
    pub warnings: Vec<Warning>,
    pub infos: Vec<String>,
}

/// A request for the distinct label names, label values or label sets of some series.
#[derive(Clone, Debug)]
pub struct LabelsRequest {
    pub selection: Selection,
    pub subject: ListingSubject,
    /// The most items that are returned: see [`Listing`].
    pub limit: usize,
}

/// The response to a [`LabelsRequest`].
#[derive(Clone, Debug, PartialEq)]
pub struct ListedLabels {
    pub listing: Listing,
    pub warnings: Vec<Warning>,
    pub infos: Vec<String>,
}

#[async_trait]
pub trait SeriesSource: Send + Sync {
    async fn select(&self, selection: &Selection) -> Result<SeriesSet, SourceError>;

    /// Announces scans that are about to be requested together, so that those of the same data can
    /// share a read.
    fn announce(&self, _scans: &[ScanRequest]) {}

    /// Computes as much of a request as the source can. A source without deltas may leave all of it
    /// to the engine.
    async fn scan(&self, request: &ScanRequest) -> Result<ScanResult, SourceError> {
        Ok(self.select(&request.selection()).await?.into())
    }

    /// The time up to which the selected deltas are complete, if the source has deltas.
    async fn complete_to(&self, _selection: &Selection) -> Result<Option<Timestamp>, SourceError> {
        Ok(None)
    }

    /// Lists the series that have a sample in the selection's time range. A source may also list
    /// those that have one on the same days (UTC).
    async fn labels(&self, request: &LabelsRequest) -> Result<ListedLabels, SourceError> {
        let selected = self.select(&request.selection).await?;
        let mut listing = Listing::new(request.subject.clone(), request.limit);
        for series in &selected.series {
            listing.add(&series.labels);
        }
        Ok(ListedLabels { listing, warnings: selected.warnings, infos: selected.infos })
    }

    /// Returns the exemplars whose spans ended in the selection's time range.
    async fn exemplars(&self, _selection: &Selection) -> Result<ExemplarSet, SourceError> {
        Ok(ExemplarSet::default())
    }
}
