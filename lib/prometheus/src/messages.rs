//! The series of version 1.0, which remote write and remote read share.

use prost::Message;
use tributary_model::{Labels, Point, keep_first_values};
use tributary_time::Timestamp;

use crate::histogram::Histogram;

/// A series with its samples, whose times ascend.
pub type SeriesPoints = (Labels, Vec<Point>);

/// The body of a remote write request, and the result of one query of remote read.
#[derive(Message)]
pub(crate) struct SeriesList {
    #[prost(message, repeated, tag = "1")]
    pub(crate) series: Vec<TimeSeries>,
}

#[derive(Message)]
pub(crate) struct TimeSeries {
    #[prost(message, repeated, tag = "1")]
    labels: Vec<Label>,
    #[prost(message, repeated, tag = "2")]
    samples: Vec<Sample>,
    #[prost(message, repeated, tag = "4")]
    histograms: Vec<Histogram>,
}

#[derive(Message)]
struct Label {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    value: String,
}

#[derive(Message)]
pub(crate) struct Sample {
    /// The sample's value as the bits of a double. With the type `double`, prost would omit minus
    /// zero, as if it were zero.
    #[prost(fixed64, tag = "1")]
    value: u64,
    #[prost(int64, tag = "2")]
    time_ms: i64,
}

impl TimeSeries {
    pub(crate) fn new(labels: &Labels, points: &[Point]) -> Self {
        let labels = labels
            .iter()
            .map(|(name, value)| Label { name: name.into(), value: value.into() })
            .collect();
        let (samples, histograms) = by_kind(points);
        TimeSeries { labels, samples, histograms }
    }

    pub(crate) fn into_points(self) -> Result<SeriesPoints, String> {
        let labels =
            Labels::from_pairs(self.labels.iter().map(|label| (&label.name, &label.value)));
        let mut points: Vec<_> = self
            .samples
            .iter()
            .map(|sample| (Timestamp::from_ms(sample.time_ms), f64::from_bits(sample.value).into()))
            .collect();
        for histogram in self.histograms {
            points.push(histogram.into_point().map_err(|error| format!("{labels}: {error}"))?);
        }
        keep_first_values(&mut points);
        Ok((labels, points))
    }
}

pub(crate) fn by_kind(points: &[Point]) -> (Vec<Sample>, Vec<Histogram>) {
    let mut samples = Vec::new();
    let mut histograms = Vec::new();
    for (time, value) in points {
        match value.histogram() {
            Some(histogram) => histograms.push(Histogram::new(*time, &histogram)),
            None => samples.push(Sample { value: value.float().to_bits(), time_ms: time.as_ms() }),
        }
    }
    (samples, histograms)
}
