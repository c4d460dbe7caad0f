//! The result of a query.

use tributary_model::{Labels, Point, SampleValue};
use tributary_time::Timestamp;

use crate::shared_histogram::SharedHistogram;
use crate::warning::Warning;

#[derive(Clone, Debug, PartialEq)]
pub struct QueryResult {
    pub value: Value,
    /// Problems because of which the result may be wrong or incomplete; sorted.
    pub warnings: Vec<Warning>,
    /// Hints about the query or its data, for example that a rate is taken of something that is no
    /// counter; sorted.
    pub infos: Vec<String>,
    pub samples: SampleCounts,
}

/// The numbers of samples that a query needed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SampleCounts {
    /// The samples that the source returned. Where the store computes rates and sums by itself, it
    /// returns only results.
    pub read: usize,
    /// The number of samples that were read or computed. The query's sample limit applies to it.
    pub all: usize,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Scalar(Timestamp, f64),
    String(Timestamp, String),
    /// An instant vector. It is sorted by labels, or by value after `sort`, `topk` and the like.
    Vector(Vec<Sample>),
    /// A range vector, sorted by labels. Each series has at least one point.
    Matrix(Vec<RangeSeries>),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    pub labels: Labels,
    /// The sample's timestamp. In the result of a query it is the evaluation time, even if the
    /// value is that of an earlier sample.
    pub time: Timestamp,
    /// The value, which is NaN if there is a histogram.
    pub value: f64,
    pub histogram: Option<SharedHistogram>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct RangeSeries {
    pub labels: Labels,
    pub points: Vec<(Timestamp, f64)>,
    /// The samples that are native histograms.
    pub histograms: Vec<(Timestamp, SharedHistogram)>,
}

impl Sample {
    pub fn float(labels: Labels, time: Timestamp, value: f64) -> Self {
        Sample { labels, time, value, histogram: None }
    }

    /// The float or the histogram, as it would be stored.
    pub fn stored_value(&self) -> SampleValue {
        self.histogram.as_deref().map_or(self.value.into(), SampleValue::from)
    }
}

impl RangeSeries {
    /// The floats and the histograms as they would be stored, in the order of their times.
    pub fn stored_points(&self) -> Vec<Point> {
        let floats = self.points.iter().map(|(time, value)| (*time, (*value).into()));
        let mut points: Vec<Point> = floats
            .chain(self.histograms.iter().map(|(time, histogram)| (*time, (&**histogram).into())))
            .collect();
        points.sort_by_key(|(time, _)| *time);
        points
    }

    #[inline]
    pub(crate) fn push(
        &mut self,
        time: Timestamp,
        value: f64,
        histogram: Option<&SharedHistogram>,
    ) {
        match histogram {
            Some(histogram) => self.histograms.push((time, histogram.clone())),
            None => self.points.push((time, value)),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.points.is_empty() && self.histograms.is_empty()
    }
}
