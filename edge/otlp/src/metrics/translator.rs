//! A tenant's settings for the names and labels of its metrics.

use regex::Regex;
use tributary_model::{Labels, OtlpMetrics, SpanProcessing};

use super::names::{LabelMap, label_name};

/// The settings of one tenant on one edge.
pub struct Translator {
    rules: OtlpMetrics,
    dropped: Vec<Regex>,
    external: Labels,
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
        Translator { rules, dropped, external }
    }

    /// The attributes of a resource that become labels of all its series.
    pub(super) fn promoted(&self) -> &[String] {
        &self.rules.promote_resource_attributes
    }

    pub(super) fn drops(&self, metric: &str) -> bool {
        self.dropped.iter().any(|pattern| pattern.is_match(metric))
    }

    /// Adds the edge's external labels. A label that has the name of one is renamed.
    pub(super) fn add_external(&self, labels: &mut LabelMap) {
        for (name, value) in self.external.iter() {
            let mut name = name.to_owned();
            let mut value = value.to_owned();
            while let Some(own) = labels.insert(name.clone(), value) {
                name = format!("exported_{name}");
                value = own;
            }
        }
    }

    pub(super) fn keeps_label(&self, name: &str, value: &str) -> bool {
        !name.is_empty()
            && !value.is_empty()
            && self.rules.drop_labels.iter().all(|dropped| dropped != name)
    }
}
