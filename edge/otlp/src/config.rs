//! The configuration of the walker: besides the span itself, only this decides which group and
//! window a span is counted in.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tributary_model::{AttributeSum, DEFAULT_DIMENSIONS, Labels, Layout, Sampling, SpanProcessing};

use crate::service_names::ServiceNames;

pub(crate) const NAMESPACE_ATTRIBUTE: &str = "service.namespace";

/// The version of the span processing that a request was counted under.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConfigVersion(pub u64);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    pub version: ConfigVersion,
    pub layout: Layout,
    /// Attributes that become dimensions of a group. A span's attribute takes precedence over its
    /// resource's.
    pub dimensions: Vec<String>,
    pub rules: SpanProcessing,
    /// The span name templates and name sampling, by service. Services with neither are absent.
    pub names: Arc<BTreeMap<String, ServiceNames>>,
    pub sampling: Sampling,
    /// Whether spans are also counted by instance.
    pub instances: bool,
    /// Whether the calls between services and their dependencies are counted.
    pub dependencies: bool,
    /// Whether calls to language models are counted, with their tokens.
    pub model_calls: bool,
    /// The attributes whose values are added up. A sum that has the name of a built-in token
    /// metric, such as `input_tokens`, replaces that metric.
    pub sums: Vec<AttributeSum>,
    /// Labels that the edge adds to all of its groups, such as its region.
    pub external: Labels,
    /// The maximum age of a span when it arrives, by its end time. Older spans are dropped and
    /// counted as late.
    pub max_span_age: Duration,
    /// How far a span's end time may be ahead of its arrival. Spans further ahead are dropped and
    /// counted.
    pub max_span_ahead: Duration,
    /// Whether exemplars are collected.
    pub exemplars: bool,
    /// True if all groups carry the service's namespace for the label `job`. See
    /// [`Config::with_job`].
    pub has_job: bool,
}

impl Config {
    /// Gives all groups the service's namespace, of which queries make the label `job`.
    #[must_use]
    pub fn with_job(mut self) -> Self {
        let sum_labels = self.sums.iter_mut().map(|sum| &mut sum.labels);
        for names in sum_labels.chain([&mut self.dimensions]) {
            if !names.iter().any(|name| name == NAMESPACE_ATTRIBUTE) {
                names.push(NAMESPACE_ATTRIBUTE.into());
            }
        }
        Config { has_job: true, ..self }
    }
}

impl Default for Config {
    fn default() -> Self {
        Config {
            version: ConfigVersion(1),
            layout: Layout::default(),
            dimensions: DEFAULT_DIMENSIONS.map(Into::into).into(),
            rules: SpanProcessing::default(),
            names: Arc::default(),
            sampling: Sampling::default(),
            instances: true,
            dependencies: true,
            model_calls: true,
            sums: Vec::new(),
            external: Labels::default(),
            max_span_age: Duration::from_secs(30 * 24 * 3600),
            max_span_ahead: Duration::from_secs(600),
            exemplars: true,
            has_job: false,
        }
    }
}
