//! The interface through which the engine reads series.
//!
//! A source returns the series of a selection as columns: sorted timestamps and values. For most
//! functions, the engine does not need to know whether they were stored as samples or computed from
//! deltas; for the latter it only needs the time up to which they are complete.
//!
//! `rate` and `increase` of deltas are exact, and the source computes them itself, together with
//! the aggregation that follows. Prometheus's formula applies only to stored samples. A source may
//! compute their functions and aggregations too, where the samples are.
//!
//! ```text
//! Engine ── Selection{tenant, matchers, times} ──▶ SeriesSource
//!        ◀─ SeriesSet{series: labels + columns, warnings} ─
//!        ── AggregateRequest{tenant, matchers, steps, function, aggregation} ──▶
//!        ── SamplesRequest, the same for stored samples ──▶
//!        ◀─ AggregatedSeries{labels + rows} ─
//! ```

use std::iter::repeat_n;
use std::sync::Arc;

use async_trait::async_trait;
use tributary_model::{Exemplar, Labels, Point, SampleExemplar, SampleValue, Tenant};
use tributary_store::{Listing, ListingSubject, Matcher};

pub use crate::error::SourceError;
use crate::fine::{FineHistograms, Statistic};
use crate::memory::{MemoryCheck, MemoryDenied};
use crate::native_column::NativeColumn;
use crate::plan::KeptFirst;
pub use crate::samples_request::SamplesRequest;
use crate::shared_histogram::SharedHistogram;
use crate::steps::Steps;
pub use crate::steps::TimeMs;

/// The data that one vector or matrix selector of a query needs.
#[derive(Clone, Debug)]
pub struct Selection {
    pub tenant: Tenant,
    /// Matchers on the labels. A series must satisfy all of them.
    pub matchers: Vec<Matcher>,
    /// The time range of the samples: `start < timestamp <= end`.
    pub start: TimeMs,
    pub end: TimeMs,
}

/// A request for what a query computes from the series of one selector: a function of the samples
/// in a time range before each evaluation time, and an aggregation over the series.
#[derive(Clone, Debug)]
pub struct AggregateRequest {
    pub tenant: Tenant,
    pub matchers: Vec<Matcher>,
    pub steps: Steps,
    /// How far the evaluation times are moved back.
    pub offset: TimeMs,
    pub function: SampleFunction,
    /// `None` returns the result for each series.
    pub aggregation: Option<Aggregation>,
    /// Whether evaluation times are moved back to complete data: see [`Series::complete_to`].
    pub only_complete: bool,
}

impl AggregateRequest {
    /// The data that the request reads.
    pub fn selection(&self) -> Selection {
        let hold = if self.only_complete { MAX_HOLD_MS } else { 0 };
        Selection {
            tenant: self.tenant.clone(),
            matchers: self.matchers.clone(),
            start: self.steps.start - self.offset - self.function.range_ms() - hold,
            end: self.steps.last() - self.offset,
        }
    }
}

/// The series that `topk` or `bottomk` keeps at each evaluation time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopK {
    pub(crate) count: usize,
    pub(crate) kept_first: KeptFirst,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SampleFunction {
    /// The latest sample.
    Latest { lookback_ms: TimeMs },
    /// The sum of the deltas whose windows lie in the range.
    Increase { range_ms: TimeMs },
    /// The increase per second.
    Rate { range_ms: TimeMs },
}

impl SampleFunction {
    pub(crate) fn range_ms(self) -> TimeMs {
        match self {
            SampleFunction::Latest { lookback_ms } => lookback_ms,
            SampleFunction::Increase { range_ms } | SampleFunction::Rate { range_ms } => range_ms,
        }
    }

    pub(crate) fn is_latest(self) -> bool {
        matches!(self, SampleFunction::Latest { .. })
    }
}

/// Combines the series that have the same values of some labels.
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

/// The answer to an [`AggregateRequest`] or a [`SamplesRequest`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AggregatedSeries {
    /// The name of the metric that the values were computed from, if the request names one.
    pub metric: String,
    /// Whether the request's aggregation was left to the caller, as it is for several metrics at
    /// once. A sum of one span metric never needs it.
    pub needs_aggregation: bool,
    /// The labels of each series, or of each histogram without `le`. No two are equal. Series that
    /// were not aggregated have the name of their metric.
    pub labels: Vec<Labels>,
    /// The `le` of all buckets, if the answer consists of histograms.
    pub bounds: Option<Vec<String>>,
    /// For each series or bucket one value for each evaluation time. The buckets of a histogram
    /// follow each other.
    pub values: Vec<f64>,
    pub natives: NativeColumn,
    /// For each series or histogram whether it has a value at each evaluation time.
    pub present: Vec<bool>,
    pub warnings: Vec<String>,
    pub infos: Vec<String>,
}

impl AggregatedSeries {
    /// Adds a series without values, and returns the index of its first cell.
    pub(crate) fn add_row(&mut self, labels: Labels, steps: usize) -> usize {
        let first = self.values.len();
        self.labels.push(labels);
        self.values.resize(first + steps, 0.0);
        self.present.resize(first + steps, false);
        first
    }

    /// Adds the series of another answer, each bucket as a series of its own. This answer must have
    /// no `bounds`.
    pub(crate) fn append(&mut self, other: AggregatedSeries, steps: usize) {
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

    /// Turns the answer for one evaluation time into that for several, as the `@` modifier does.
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
    pub times: Arc<[TimeMs]>,
    /// One value for each timestamp.
    pub values: Vec<f64>,
    pub natives: NativeColumn,
    /// The time up to which the series is complete, for span metrics. The engine evaluates such a
    /// series as of `min(t, complete_to)`, at most [`MAX_HOLD_MS`] earlier than `t`, so that graphs
    /// do not drop at their right end while windows are still open. `None` for stored samples,
    /// which are used as they are.
    pub complete_to: Option<TimeMs>,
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

    /// The number of floats that would take as much memory as its samples.
    pub(crate) fn size(&self) -> usize {
        self.times.len() + self.natives.points()
    }

    /// The size of the samples in floats if each repetition of a histogram is written out.
    pub fn written_size(&self) -> usize {
        self.size() + self.natives.repeated_points()
    }
}

/// How far an evaluation time may be moved back to reach complete data, in milliseconds.
pub const MAX_HOLD_MS: TimeMs = 60_000;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct SeriesSet {
    pub series: Vec<Series>,
    /// Warnings for the client, for example about a lagging edge.
    pub warnings: Vec<String>,
    /// Notes for the client, for example about a lower resolution.
    pub infos: Vec<String>,
}

/// The exemplars of one series.
#[derive(Clone, Debug, PartialEq)]
pub struct SeriesExemplars {
    pub labels: Labels,
    /// Exemplars, ascending by time.
    pub exemplars: Vec<Exemplar>,
    /// The unit of the exemplars' values, in nanoseconds.
    pub unit_ns: u64,
    /// The exemplars of a stored series, ascending by time.
    pub sample_exemplars: Vec<(TimeMs, SampleExemplar)>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ExemplarSet {
    pub series: Vec<SeriesExemplars>,
    pub warnings: Vec<String>,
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

/// The answer to a [`LabelsRequest`].
#[derive(Clone, Debug, PartialEq)]
pub struct ListedLabels {
    pub listing: Listing,
    pub warnings: Vec<String>,
}

#[async_trait]
pub trait SeriesSource: Send + Sync {
    async fn select(&self, selection: &Selection) -> Result<SeriesSet, SourceError>;

    /// Computes a request whose selector matches only stored samples. The series of the answer have
    /// their final labels. With `None`, the engine uses the other methods.
    async fn aggregate_samples(
        &self,
        _request: &SamplesRequest,
    ) -> Result<Option<AggregatedSeries>, SourceError> {
        Ok(None)
    }

    /// Whether [`aggregate`](Self::aggregate) computes this request for the data that is stored as
    /// deltas. If not, the engine selects all series and computes it.
    fn computes(&self, _request: &AggregateRequest) -> bool {
        false
    }

    /// Selects the series that [`aggregate`](Self::aggregate) leaves out: those of stored samples.
    async fn select_stored(&self, selection: &Selection) -> Result<SeriesSet, SourceError> {
        self.select(selection).await
    }

    /// Computes a request from the data that is stored as deltas.
    async fn aggregate(
        &self,
        _request: &AggregateRequest,
    ) -> Result<AggregatedSeries, SourceError> {
        Ok(AggregatedSeries::default())
    }

    /// Top-k pushdown: computes a request as [`Self::aggregate`] does, but may drop the series that
    /// are not among the top k at any step.
    async fn aggregate_top_k(
        &self,
        request: &AggregateRequest,
        _top_k: TopK,
    ) -> Result<AggregatedSeries, SourceError> {
        self.aggregate(request).await
    }

    /// Computes a request if the selector also matches stored series with these labels. The caller
    /// applies the request's aggregation to both, so the result has each series, or else partial
    /// sums of series that all differ from the stored ones.
    async fn aggregate_beside_stored(
        &self,
        request: &AggregateRequest,
        _stored: &[&Labels],
    ) -> Result<AggregatedSeries, SourceError> {
        self.aggregate(&AggregateRequest { aggregation: None, ..request.clone() }).await
    }

    /// Adds up the fine buckets, the calls and the durations of the spans that the request selects,
    /// in one pass. The request has to select all `_bucket` series of one span metric. Its
    /// aggregation is taken for a sum, and its function may not be `Latest`. Series without spans
    /// in any step may be missing.
    async fn fine_histograms(
        &self,
        _request: &AggregateRequest,
    ) -> Result<FineHistograms, SourceError> {
        Ok(FineHistograms::default())
    }

    /// Adds up fine histograms for a caller that needs the buckets only for all steps together,
    /// which takes less time than [`Self::fine_histograms`]. The histogram of any step may then
    /// have those of others.
    async fn fine_totals(&self, request: &AggregateRequest) -> Result<FineHistograms, SourceError> {
        self.fine_histograms(request).await
    }

    /// Computes a statistic of the same histograms, without holding all of them in memory. Returns
    /// `None` if the request selects any other deltas.
    async fn statistic(
        &self,
        _request: &AggregateRequest,
        _statistic: Statistic,
    ) -> Result<Option<AggregatedSeries>, SourceError> {
        Ok(None)
    }

    /// Lists the series that have a sample in the selection's time range. A source may also list
    /// those that have one on the same days (UTC).
    async fn labels(&self, request: &LabelsRequest) -> Result<ListedLabels, SourceError> {
        let answer = self.select(&request.selection).await?;
        let mut listing = Listing::new(request.subject.clone(), request.limit);
        answer.series.iter().for_each(|series| listing.add(&series.labels));
        Ok(ListedLabels { listing, warnings: answer.warnings })
    }

    /// Returns the exemplars whose spans ended in the selection's time range.
    async fn exemplars(&self, _selection: &Selection) -> Result<ExemplarSet, SourceError> {
        Ok(ExemplarSet::default())
    }

    /// Returns the exemplars of both ends of calls, for a time range of up to two hours. There is a
    /// series with the label of the service for the inbound calls of each service, even without
    /// exemplars. The series of calls to addresses also have `peer`, which is the only label that
    /// the matchers may name. An info says why some exemplars are missing.
    async fn call_exemplars(&self, _selection: &Selection) -> Result<ExemplarSet, SourceError> {
        Ok(ExemplarSet::default())
    }
}
