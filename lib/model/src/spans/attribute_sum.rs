//! Sums of a numeric span attribute, such as the bytes of responses.

use serde::{Deserialize, Serialize};

use crate::spans::span_processing::SpanFilter;

/// The definition of a counter that adds up a numeric span attribute.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct AttributeSum {
    /// The counter's part of the metric name, without `_total`.
    pub name: String,
    /// The span attribute whose values are added.
    pub attribute: String,
    /// The attributes that become labels, beside the service.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub labels: Vec<String>,
    /// Only spans that match this filter count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep: Option<SpanFilter>,
    /// Spans that match any of these filters do not count.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub drop: Vec<SpanFilter>,
}

impl AttributeSum {
    /// The attributes on which the group of a span depends. They may repeat.
    pub fn grouping_attributes(&self) -> impl Iterator<Item = &str> {
        let filter_keys =
            self.keep.iter().chain(&self.drop).flat_map(|filter| filter.attributes.keys());
        self.labels.iter().chain(filter_keys).map(String::as_str)
    }
}
