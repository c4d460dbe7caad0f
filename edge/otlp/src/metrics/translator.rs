//! A tenant's settings for the names and labels of its metrics.

use regex::Regex;
use tributary_model::{Labels, OtlpMetrics, SpanProcessing};

use super::names::label_name;
use crate::external_labels::ExternalLabels;

/// What an edge needs to translate one tenant's OTLP metrics into Prometheus series: the tenant's
/// compiled settings, and the edge's external labels.
pub struct Translator {
    rules: OtlpMetrics,
    dropped: Vec<Regex>,
    pub(super) external: ExternalLabels,
}

impl Translator {
    pub fn new(rules: OtlpMetrics, external: &Labels) -> Self {
        let dropped = rules
            .drop_metrics
            .iter()
            .filter_map(|pattern| SpanProcessing::compile(pattern).ok())
            .collect();
        let external =
            Labels::from_pairs(external.iter().map(|(name, value)| (label_name(name), value)));
        Translator { rules, dropped, external: ExternalLabels::new(&external) }
    }

    /// The attributes of a resource that become labels of all its series.
    pub(super) fn promoted(&self) -> &[String] {
        &self.rules.promote_resource_attributes
    }

    pub(super) fn drops(&self, metric: &str) -> bool {
        self.dropped.iter().any(|pattern| pattern.is_match(metric))
    }

    pub(super) fn keeps_label(&self, name: &str, value: &str) -> bool {
        !name.is_empty()
            && !value.is_empty()
            && self.rules.drop_labels.iter().all(|dropped| dropped != name)
    }
}
