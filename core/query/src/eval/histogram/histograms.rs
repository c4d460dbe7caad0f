//! Classic histograms whose buckets have not become series of their own.

use tributary_model::Labels;

use crate::error::Error;
use crate::eval::frame::{Columns, Frame};
use crate::eval::meter::Meter;

/// The label with a bucket's upper bound.
pub(crate) const BOUND: &str = "le";
/// How many samples take as much memory as the labels of one series.
const SAMPLES_OF_LABELS: usize = 30;

/// Histograms that all have the same buckets.
#[derive(Clone, Debug)]
pub(crate) struct Histograms {
    /// The labels of each histogram, without `le`.
    pub(crate) labels: Vec<Labels>,
    /// The `le` of each bucket.
    pub(crate) bounds: Vec<String>,
    /// A row for each bucket. Those of one histogram follow each other.
    pub(crate) columns: Columns,
}

impl Histograms {
    pub(crate) fn into_frame(self, meter: &Meter) -> Result<Frame, Error> {
        let Histograms { labels, bounds, columns } = self;
        meter.take(labels.len() * bounds.len() * SAMPLES_OF_LABELS)?;
        let mut bucket_labels = Vec::with_capacity(labels.len() * bounds.len());
        for histogram_labels in &labels {
            for bound in &bounds {
                let mut labels = histogram_labels.clone();
                labels.set(BOUND, bound.as_str());
                bucket_labels.push(labels);
            }
        }
        Ok(Frame { labels: bucket_labels, columns })
    }
}
