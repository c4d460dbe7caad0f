//! Views: the names under which a tenant's span metrics answer. All views read the same groups, and
//! differ only in their [`Naming`] (decision 0119).

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use tributary_time::Timestamp;

use crate::spans::family::{Family, Metric};
use crate::spans::naming::Naming;
use crate::spans::prices::PriceList;
use crate::text::rfc3339;

const MILLISECONDS: u64 = 1_000_000;
const SECONDS: u64 = 1_000_000_000;

/// The metric name prefixes under which every tenant can query its span metrics. No application has
/// metrics of its own under them.
const NAMESPACES: [&str; 3] = ["traces_span_metrics", TEMPO, "llm_traces_span_metrics"];
const TEMPO: &str = "traces_spanmetrics";
/// The names under which the counter of calls can be queried after a namespace: with the suffix
/// `_total` added once, never or twice.
const COUNTERS: [&str; 3] = ["calls_total", "calls", "calls_total_total"];
/// The names under which the latency histogram can be queried after a namespace, each with its unit
/// in nanoseconds.
const HISTOGRAMS: [(&str, u64); 7] = [
    ("duration_milliseconds", MILLISECONDS),
    ("duration_seconds", SECONDS),
    ("duration", MILLISECONDS),
    ("latency", MILLISECONDS),
    ("latency_ms", MILLISECONDS),
    ("latency_milliseconds", MILLISECONDS),
    ("latency_seconds", SECONDS),
];
/// The values of the setting `span_metric_names`, each with the name that it gives the latency
/// histogram.
const SCHEMES: [(&str, &str); 3] = [
    ("tributary", "llm_traces_span_metrics_latency"),
    ("otel", "traces_span_metrics_duration_milliseconds"),
    ("tempo", "traces_spanmetrics_latency"),
];

/// How queries see the span metrics of one tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetricViews {
    pub names: MetricNames,
    /// True if the span metrics have the label `job`. See [`Naming::has_job`].
    pub has_job: bool,
    pub cutover: Cutover,
    pub prices: PriceList,
}

/// The section `metrics.names` of a tenant's file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct MetricNames {
    /// The tenant's own namespaces, such as `requests` for `requests_calls_total`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub namespaces: Vec<String>,
    /// Whether the names without a namespace answer, such as `calls_total`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub bare: bool,
    /// The label of the span's name, in the tenant's own namespaces and under the bare names.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub span_name_label: Option<String>,
    /// The views that lists of metric names show, each as a value of `span_metric_names` or as the
    /// name of its histogram. A selector without an exact name prefers the first one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub listed: Vec<String>,
}

/// The time before which span metrics come from the series of an old system, and after which they
/// come from spans.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(try_from = "String", into = "String")]
pub enum Cutover {
    /// Stored series are never taken for span metrics.
    #[default]
    Disabled,
    /// Each service cuts over when its spans have taken over from its old series. That is at its
    /// first span if it sends all of them from then on.
    FirstSpan,
    /// Each service cuts over at this time, or at its first span if that is later.
    At(#[cfg_attr(feature = "schema", schemars(with = "i64"))] Timestamp),
}

impl MetricNames {
    /// Returns the naming of the view that has a metric with this name. The tenant's own namespaces
    /// have only the family of spans, since any counter could be taken for a sum there.
    pub fn naming_of(&self, name: &str) -> Option<Naming> {
        let mut views = self.views_in(|prefix| name.starts_with(prefix));
        let (naming, _) = views.find(|(naming, is_own)| {
            naming.parse(name).is_some_and(|(family, _)| !is_own || family == Family::Spans)
        })?;
        Some(naming)
    }

    /// Returns the namings of all views. Those of the tenant's own namespaces come first.
    pub fn namings(&self) -> impl Iterator<Item = Naming> {
        self.views_in(|_| true).map(|(naming, _)| naming)
    }

    /// Returns the naming for an entry of `listed`: a value of `span_metric_names`, such as `otel`,
    /// or the name of a latency histogram. `None` if it is neither.
    pub fn listed_naming(&self, entry: &str) -> Option<Naming> {
        let scheme = SCHEMES.into_iter().find(|(scheme, _)| *scheme == entry);
        let buckets = format!("{}_bucket", scheme.map_or(entry, |(_, histogram)| histogram));
        let naming = self.naming_of(&buckets)?;
        (naming.metric(&Family::Spans, Metric::Buckets) == buckets).then_some(naming)
    }

    /// Returns the views whose metric name prefix passes `is_wanted`, each with whether its
    /// namespace is the tenant's own.
    pub fn views_in(
        &self,
        is_wanted: impl Fn(&str) -> bool,
    ) -> impl Iterator<Item = (Naming, bool)> {
        let own = self.namespaces.iter().map(|namespace| format!("{namespace}_"));
        let own = own.chain(self.bare.then(String::new)).map(|prefix| (prefix, true));
        let usual = NAMESPACES.map(|namespace| (format!("{namespace}_"), false));
        let prefixes = own.chain(usual).filter(move |(prefix, _)| is_wanted(prefix));
        prefixes.flat_map(move |(prefix, is_own)| {
            let histograms = HISTOGRAMS.map(|histogram| (COUNTERS[0], histogram));
            let counters = COUNTERS[1..].iter().map(|counter| (*counter, HISTOGRAMS[0]));
            histograms.into_iter().chain(counters).map(move |(counter, (histogram, unit_ns))| {
                let mut naming = Naming {
                    calls: format!("{prefix}{counter}"),
                    latency: format!("{prefix}{histogram}"),
                    unit_ns,
                    ..Naming::default()
                };
                if is_own && let Some(label) = &self.span_name_label {
                    naming.span_name.clone_from(label);
                }
                if !is_own && prefix.starts_with(TEMPO) {
                    naming.service = "service".into();
                    naming.unit_ns = if histogram == "latency" { SECONDS } else { unit_ns };
                }
                (naming, is_own)
            })
        })
    }
}

impl FromStr for Cutover {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "disabled" => Ok(Cutover::Disabled),
            "first_span" => Ok(Cutover::FirstSpan),
            time => rfc3339::parse(time)
                .map(Cutover::At)
                .ok_or("give first_span, disabled, or a time such as 2026-01-02T15:00:00Z"),
        }
    }
}

impl fmt::Display for Cutover {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Cutover::Disabled => f.write_str("disabled"),
            Cutover::FirstSpan => f.write_str("first_span"),
            Cutover::At(time) => f.write_str(&rfc3339::format(*time)),
        }
    }
}

impl TryFrom<String> for Cutover {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<Cutover> for String {
    fn from(cutover: Cutover) -> String {
        cutover.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The unit and the labels of the service and the span name.
    fn view(names: &MetricNames, name: &str) -> Option<String> {
        let Naming { unit_ns, service, span_name, .. } = names.naming_of(name)?;
        Some(format!("{} {service} {span_name}", if unit_ns == SECONDS { "s" } else { "ms" }))
    }

    #[test]
    fn usual_names_answer_without_a_setting() {
        for (name, expected) in [
            ("traces_span_metrics_calls_total", Some("ms service_name span_name")),
            ("traces_span_metrics_duration_seconds_sum", Some("s service_name span_name")),
            ("llm_traces_span_metrics_duration_bucket", Some("ms service_name span_name")),
            ("traces_span_metrics_input_tokens_total", Some("ms service_name span_name")),
            ("traces_spanmetrics_latency_bucket", Some("s service span_name")),
            ("traces_span_metrics_size", None),
            ("calls_total", None),
        ] {
            assert_eq!(view(&MetricNames::default(), name).as_deref(), expected, "{name}");
        }
    }

    #[test]
    fn own_namespaces_leave_other_counters_to_the_applications() {
        let names = MetricNames {
            namespaces: vec![TEMPO.into()],
            bare: true,
            span_name_label: Some("operation".into()),
            listed: Vec::new(),
        };
        for (name, expected) in [
            ("calls_total_total", Some("ms service_name operation")),
            ("latency_ms_bucket", Some("ms service_name operation")),
            ("traces_spanmetrics_calls_total", Some("ms service_name operation")),
            ("traces_span_metrics_calls_total", Some("ms service_name span_name")),
            ("http_requests_total", None),
            ("instance_calls_total", None),
        ] {
            assert_eq!(view(&names, name).as_deref(), expected, "{name}");
        }
    }

    #[test]
    fn a_listed_view_is_named_by_its_scheme_or_its_histogram() {
        let calls = |entry| MetricNames::default().listed_naming(entry).map(|naming| naming.calls);
        assert_eq!(calls("tempo").as_deref(), Some("traces_spanmetrics_calls_total"));
        assert_eq!(calls("traces_span_metrics_duration_seconds"), calls("otel"));
        assert_eq!(["latency", "traces_span_metrics_instance_latency"].map(calls), [None, None]);
    }
}
