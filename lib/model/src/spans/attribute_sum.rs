//! Sums of a numeric span attribute, such as the tokens of calls to language models.

use serde::{Deserialize, Serialize};

use crate::spans::span_processing::SpanFilter;

/// The definition of a [`Family::Sum`](crate::Family::Sum).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AttributeSum {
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

const OPERATION: &str = "gen_ai.operation.name";
const MODEL: &str = "gen_ai.request.model";

impl AttributeSum {
    /// The tokens of OpenTelemetry's GenAI conventions. Each kind is a metric of its own, since
    /// cached tokens are a part of the input, and reasoning tokens of the output.
    pub fn tokens() -> [AttributeSum; 5] {
        let filter = |attributes: &[(&str, &str)]| SpanFilter {
            attributes: attributes
                .iter()
                .map(|(name, pattern)| ((*name).into(), (*pattern).into()))
                .collect(),
            ..SpanFilter::default()
        };
        // Agents, workflows and tools repeat the tokens of their calls. Older instrumentation gives
        // them no operation and no model.
        let repeating = [
            filter(&[(OPERATION, ".*(agent|workflow|tool).*")]),
            filter(&[(OPERATION, ""), (MODEL, "")]),
        ];
        let labels = [
            "gen_ai.provider.name",
            MODEL,
            "gen_ai.response.model",
            OPERATION,
            "deployment.environment.name",
        ];
        [
            ("input_tokens", "gen_ai.usage.input_tokens"),
            ("output_tokens", "gen_ai.usage.output_tokens"),
            ("cached_tokens", "gen_ai.usage.cache_read.input_tokens"),
            ("cache_write_tokens", "gen_ai.usage.cache_creation.input_tokens"),
            ("reasoning_tokens", "gen_ai.usage.reasoning.output_tokens"),
        ]
        .map(|(name, attribute)| AttributeSum {
            name: name.into(),
            attribute: attribute.into(),
            labels: labels.map(Into::into).into(),
            keep: None,
            drop: repeating.to_vec(),
        })
    }

    /// The attributes on which the group of a span depends. They may repeat.
    pub fn grouping_attributes(&self) -> impl Iterator<Item = &str> {
        let of_filters =
            self.keep.iter().chain(&self.drop).flat_map(|filter| filter.attributes.keys());
        self.labels.iter().chain(of_filters).map(String::as_str)
    }
}
