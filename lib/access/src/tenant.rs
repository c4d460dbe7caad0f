//! The configuration of a tenant. A field that is `None` has the cluster's default.

use serde::{Deserialize, Serialize};
use tributary_model::{
    AttributeSum, Cutover, HaLabels, Limit, LimitExceeded, METRIC_NAME, MetricNames,
    NativeHistogram, OtlpMetrics, PriceList, SampleExemplar, Sampling, SpanProcessing,
    TailSampling, Tenant,
};

use crate::cardinality::TemplateMode;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TenantSpec {
    /// The version of the tenant registry in which the tenant changed last. It is zero for a tenant
    /// that was never applied.
    pub revision: u64,
    pub retention: Retention,
    pub limits: Limits,
    pub metrics: MetricRules,
    /// The tail sampling configuration. Without it, all traces are kept.
    pub tail_sampling: Option<TailSampling>,
    pub otlp_metrics: Option<OtlpMetrics>,
    pub ha_pairs: Option<HaLabels>,
    /// Whether the label `job` and the cutover from stored span metrics are on by default, unless
    /// `metrics` says otherwise. It is not in the tenant's file, and stays false for a tenant that
    /// was created before format level 2.
    pub has_collector_defaults: bool,
}

impl TenantSpec {
    /// Whether the tenant uses a setting that release 0.1.0 does not know, and so needs format
    /// level 2.
    pub fn needs_level_2(&self) -> bool {
        let MetricRules { names, job, cutover, prices, spans, .. } = &self.metrics;
        let has_views =
            names.is_some() || job.is_some() || cutover.is_some() || !prices.0.is_empty();
        has_views || spans.needs_level_2() || self.limits.rules.or(self.limits.rule_bytes).is_some()
    }

    /// Whether the tenant uses a setting that release 0.2.0 does not know, and so needs format
    /// level 3.
    pub fn needs_level_3(&self) -> bool {
        let Limits { rule_memory, rule_dependencies, alert_bytes, .. } = self.limits;
        let Limits { recorded_bytes, recorded_series, .. } = self.limits;
        [rule_memory, rule_dependencies, alert_bytes, recorded_bytes, recorded_series]
            .iter()
            .any(Option::is_some)
    }
}

/// How long each tier of the tenant's data is kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    pub raw_ms: Option<u64>,
    pub minutes_ms: Option<u64>,
    pub hours_ms: Option<u64>,
    pub exemplars_ms: Option<u64>,
    pub samples_ms: Option<u64>,
}

/// The section `limits` of a tenant's file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Limits {
    /// The rate of spans at each node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spans_per_second: Option<u64>,
    /// The rate of samples at each node, by remote write or OTLP.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub samples_per_second: Option<u64>,
    /// The number of label sets that have spans on one day, in the whole cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label_sets: Option<u64>,
    /// The number of queries that run at the same time on each core.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub concurrent_queries: Option<u64>,
    /// The number of series with a recent sample, at each node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub active_series: Option<u64>,
    /// The number of span names, or values of a dimension, in one service on one day.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label_values: Option<u64>,
    /// The length of a label name, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label_name_length: Option<u64>,
    /// The length of a label value or a metric name, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label_value_length: Option<u64>,
    /// The number of labels of a series.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub labels_per_series: Option<u64>,
    /// The number of labels of a series whose name ends with `_info`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub labels_per_info_series: Option<u64>,
    /// The number of rules that an API key with the scope `rules` may apply.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rules: Option<u64>,
    /// The size of the tenant's rule files and SLOs that such a key may apply, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_bytes: Option<u64>,
    /// The memory that the tenant's rules may take when they are parsed, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_memory: Option<u64>,
    /// The number of pairs of a selector and a rule whose results it may read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_dependencies: Option<u64>,
    /// The size of all alerts of the tenant's rules, and of their notifications that wait.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alert_bytes: Option<u64>,
    /// The size of the latest results of all recording rules, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recorded_bytes: Option<u64>,
    /// The number of series to which the tenant's rules have lately written.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recorded_series: Option<u64>,
}

/// The limits that the series of a tenant's remote write requests have to meet.
#[derive(Clone, Copy, Debug)]
pub struct SeriesLimits {
    /// The limit of active series, or `None` if the tenant has none.
    pub active_series: Option<Limit>,
    name_length: Limit,
    value_length: Limit,
    labels: Limit,
    labels_of_info: Limit,
}

impl Limits {
    /// The limits that are set, by their names in the file.
    pub fn by_name(&self) -> impl Iterator<Item = (&'static str, u64)> + use<> {
        let limits = [
            ("spans_per_second", self.spans_per_second),
            ("samples_per_second", self.samples_per_second),
            ("label_sets", self.label_sets),
            ("concurrent_queries", self.concurrent_queries),
            (Limit::ACTIVE_SERIES.name, self.active_series),
            (Limit::LABEL_VALUES.name, self.label_values),
            (Limit::LABEL_NAME_LENGTH.name, self.label_name_length),
            (Limit::LABEL_VALUE_LENGTH.name, self.label_value_length),
            (Limit::LABELS_PER_SERIES.name, self.labels_per_series),
            (Limit::LABELS_PER_INFO_SERIES.name, self.labels_per_info_series),
            (Limit::RULES.name, self.rules),
            (Limit::RULE_BYTES.name, self.rule_bytes),
            (Limit::RULE_MEMORY.name, self.rule_memory),
            (Limit::RULE_DEPENDENCIES.name, self.rule_dependencies),
            (Limit::ALERT_BYTES.name, self.alert_bytes),
            (Limit::RECORDED_BYTES.name, self.recorded_bytes),
            (Limit::RECORDED_SERIES.name, self.recorded_series),
        ];
        limits.into_iter().filter_map(|(name, limit)| Some((name, limit?)))
    }

    pub fn max_label_values(&self) -> usize {
        Limit::LABEL_VALUES.set_to(self.label_values).allowed
    }

    /// The limits for the tenant's series, with defaults filled in. Like a Prometheus, the tenant
    /// `default` has no limit of active series unless its file sets one.
    pub fn series_limits(&self, tenant: &Tenant) -> SeriesLimits {
        let is_limited = self.active_series.is_some() || !tenant.is_built_in();
        SeriesLimits {
            active_series: is_limited.then(|| Limit::ACTIVE_SERIES.set_to(self.active_series)),
            name_length: Limit::LABEL_NAME_LENGTH.set_to(self.label_name_length),
            value_length: Limit::LABEL_VALUE_LENGTH.set_to(self.label_value_length),
            labels: Limit::LABELS_PER_SERIES.set_to(self.labels_per_series),
            labels_of_info: Limit::LABELS_PER_INFO_SERIES.set_to(self.labels_per_info_series),
        }
    }
}

impl SeriesLimits {
    /// Checks the labels of a series, which take `encoded_bytes` in a batch.
    pub fn check(
        &self,
        labels: &[(&str, &str)],
        encoded_bytes: usize,
    ) -> Result<(), LimitExceeded> {
        let mut is_info = false;
        let mut count = 0;
        for (name, value) in labels {
            self.name_length.check(name.len())?;
            self.value_length.check(value.len())?;
            is_info |= *name == METRIC_NAME && value.ends_with("_info");
            // Tributary adds these two.
            count +=
                usize::from(![SampleExemplar::LABEL.0, NativeHistogram::PART_LABEL].contains(name));
        }
        if is_info { self.labels_of_info } else { self.labels }.check(count)?;
        Limit::SERIES_BYTES.check(encoded_bytes)
    }
}

/// The settings for counting the tenant's spans.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetricRules {
    pub dimensions: Option<Vec<String>>,
    /// The `le` values of the latency histogram.
    pub bounds_ns: Option<Vec<u64>>,
    pub spans: SpanProcessing,
    pub templates: TemplateMode,
    pub sampling: Sampling,
    /// Whether spans are also counted by instance. `None` means that they are.
    pub instances: Option<bool>,
    /// Whether spans are also counted by dependency. `None` means that they are.
    pub dependencies: Option<bool>,
    /// Whether the tokens of calls to language models are counted. `None` means that they are.
    pub llm_tokens: Option<bool>,
    /// The counters that the tenant has defined to add up a numeric span attribute. They replace
    /// built-in ones of the same name.
    pub sums: Vec<AttributeSum>,
    /// The names under which queries see the span metrics. It is a part of the tenant's
    /// [views](crate::TenantRegistry::metric_views), as are `job`, `cutover` and `prices`.
    pub names: Option<MetricNames>,
    pub job: Option<bool>,
    pub cutover: Option<Cutover>,
    pub prices: PriceList,
}
