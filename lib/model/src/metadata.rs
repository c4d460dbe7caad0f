//! A metric's metadata: its type, help text and unit.
//!
//! Metadata is stored as a series whose labels hold it, so it is retained, found, deleted and
//! expired like any other series. A metric may have several such series if nodes run different
//! versions.

use crate::labels::{Labels, METRIC_NAME};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Metadata {
    pub metric: String,
    /// Prometheus's metric type: `counter`, `gauge` or `histogram`.
    pub kind: String,
    pub help: String,
    pub unit: String,
}

impl Metadata {
    /// The metric name (`__name__`) of all metadata series.
    pub const SERIES: &str = "__metadata__";
    /// The label that holds the described metric's name.
    pub const METRIC: &str = "metric";
    const KIND: &str = "type";
    const HELP: &str = "help";
    const UNIT: &str = "unit";

    pub fn labels(&self) -> Labels {
        Labels::from_pairs([
            (METRIC_NAME, Self::SERIES),
            (Self::METRIC, &self.metric),
            (Self::KIND, &self.kind),
            (Self::HELP, &self.help),
            (Self::UNIT, &self.unit),
        ])
    }

    /// Reads the metadata from a series' labels. `None` if it is not a metadata series.
    pub fn from_labels(labels: &Labels) -> Option<Self> {
        if labels.get(METRIC_NAME) != Some(Self::SERIES) {
            return None;
        }
        let value = |name| labels.get(name).unwrap_or_default().to_owned();
        Some(Metadata {
            metric: value(Self::METRIC),
            kind: value(Self::KIND),
            help: value(Self::HELP),
            unit: value(Self::UNIT),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_round_trip() {
        let with_unit = |unit: &str| Metadata {
            metric: "calls_total".into(),
            kind: "counter".into(),
            help: "Calls.".into(),
            unit: unit.into(),
        };
        for metadata in [with_unit(""), with_unit("seconds")] {
            assert_eq!(Metadata::from_labels(&metadata.labels()), Some(metadata));
        }
        assert_eq!(Metadata::from_labels(&Labels::from_pairs([(METRIC_NAME, "up")])), None);
    }
}
