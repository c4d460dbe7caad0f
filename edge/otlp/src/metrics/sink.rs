//! The interface through which the series of a request leave the translation.

use std::fmt::Display;

use tributary_model::{METRIC_NAME, Metadata, SampleExemplar};
use tributary_time::{NanoTimestamp, Timestamp};

use super::points::{Measure, Temporality};

/// Receives the Prometheus series into which an OTLP metrics request is translated.
pub trait SeriesSink {
    /// Whether a request that already holds `held` bytes of memory may take `more` bytes.
    fn has_memory(&self, held: usize, more: usize) -> bool;

    /// Whether a data point with this time can be stored. `series` is the number of its series. It
    /// is called before their labels are built.
    fn accepts_time(
        &mut self,
        time: NanoTimestamp,
        temporality: Temporality,
        series: usize,
    ) -> bool;

    /// Takes the series of one data point, which need at most `bytes` of memory. Returns whether
    /// all of them are stored.
    fn add(
        &mut self,
        time: NanoTimestamp,
        temporality: Temporality,
        series: &[PointSeries<'_>],
        bytes: usize,
    ) -> bool;

    /// Takes the metadata of a metric of which a point was stored.
    fn describe(&mut self, metadata: Metadata);

    /// Notes data points that cannot be translated. `metric` is empty if it is not known.
    fn reject(&mut self, reason: &'static str, points: u64, problem: &dyn Display, metric: &str);
}

/// One of the Prometheus series into which an OTLP data point is translated, with its sample.
pub struct PointSeries<'a> {
    /// The sorted labels that all series of the point have.
    pub(super) shared: &'a [(&'a str, &'a str)],
    pub(super) name: &'a str,
    /// The name and value of the label `le` or `quantile`, if the series has one.
    pub(super) own: Option<(&'a str, &'a str)>,
    /// The value of the sample. `None` marks the end of the series.
    pub value: Option<&'a Measure>,
    /// The exemplars of the series, each with its time.
    pub exemplars: &'a [(Timestamp, SampleExemplar)],
}

impl<'a> PointSeries<'a> {
    /// Builds the labels, which are sorted and include the metric name.
    pub fn labels(&self) -> Vec<(&'a str, &'a str)> {
        let mut labels = Vec::with_capacity(self.shared.len() + 2);
        labels.extend_from_slice(self.shared);
        for label in self.own.into_iter().chain([(METRIC_NAME, self.name)]) {
            match labels.binary_search_by_key(&label.0, |(name, _)| *name) {
                Ok(at) => labels[at] = label,
                Err(at) => labels.insert(at, label),
            }
        }
        labels
    }
}
