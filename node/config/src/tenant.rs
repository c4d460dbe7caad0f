//! The file of a tenant, as `tributary ctl tenant` reads and prints it. `docs/guides/tenants.md`
//! describes its fields.

use std::collections::BTreeSet;
use std::path::Path;

use serde::{Deserialize, Serialize};
use tributary_access::{Limits, MetricRules, TemplateMode, TenantSpec};
use tributary_model::{
    AttributeSum, CostMetric, Cutover, Duration, Family, HaLabels, METRIC_NAME, Metric,
    MetricNames, ModelPrice, Naming, OtlpMetrics, PriceList, Rename, Replacement, Sampling,
    SpanFilter, SpanKind, SpanProcessing, TailSampling, Tenant, Weight,
};

use crate::checks::{Checks, InvalidValue};
use crate::dimension::{self, Dimension};
use crate::sections::edge::{check_attribute, check_attributes};
use crate::yaml::quoted;
use crate::{Error, Histogram, Retention, TenantRetention, parse_checked, tail_sampling};

/// The most entries in each list of a tenant's span processing, such as `rename` or `drop`.
const MAX_RULES: usize = 100;
/// The most different attributes that the filters of a tenant look at.
const MAX_FILTER_ATTRIBUTES: usize = 6;
/// The most sums that a tenant may define.
const MAX_SUMS: usize = 16;
/// The most different attributes that the sums of a tenant read.
const MAX_SUM_ATTRIBUTES: usize = 32;
/// The most namespaces of a tenant, and the most views that it lists.
const MAX_VIEWS: usize = 8;
/// The longest name of a model in the price list, in bytes.
const MAX_MODEL_BYTES: usize = 200;
/// The most services with a sampling rate of their own.
const MAX_SAMPLED_SERVICES: usize = 1000;

/// The file of a tenant. `docs/guides/tenants.md` describes the fields.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(extend("required" = ["name"])))]
#[serde(default, deny_unknown_fields)]
pub struct TenantFile {
    /// The tenant's name: 1 to 64 characters from a-z, 0-9, - and _.
    #[cfg_attr(test, schemars(skip_serializing_if = "String::is_empty"))]
    name: String,
    /// The revision that the tenant had when it was read. Without it, the file replaces whatever
    /// the tenant is now.
    #[serde(skip_serializing_if = "is_default")]
    revision: Option<u64>,
    #[serde(skip_serializing_if = "is_default")]
    pub retention: TenantRetention,
    /// The tenant's rate limits, and its limits on cardinality, queries and rules.
    #[serde(skip_serializing_if = "is_default")]
    limits: Limits,
    /// How the tenant's spans are counted.
    #[serde(skip_serializing_if = "is_default")]
    metrics: Metrics,
    /// Chooses the traces that are forwarded. See docs/guides/tail-sampling.md.
    #[serde(skip_serializing_if = "is_default")]
    tail_sampling: Option<TailSampling>,
    /// What is stored of OTLP metrics. See docs/guides/otlp-metrics.md.
    #[serde(skip_serializing_if = "is_default")]
    otlp_metrics: Option<OtlpMetrics>,
    /// The labels of HA pairs of Prometheus servers. See docs/guides/import.md.
    #[serde(skip_serializing_if = "is_default")]
    ha_pairs: Option<HaLabels>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
struct Metrics {
    /// The metric names that queries can use, and those that lists show.
    #[serde(skip_serializing_if = "is_default")]
    names: Option<MetricNames>,
    /// Whether span metrics have the label `job`, as behind a Collector.
    #[serde(skip_serializing_if = "is_default")]
    job: Option<bool>,
    /// When stored span metrics give way to spans: `first_span`, a time in RFC 3339, or `disabled`.
    #[serde(skip_serializing_if = "is_default")]
    cutover: Option<Cutover>,
    /// The attributes that become labels. The list replaces `edge.dimensions`.
    #[serde(skip_serializing_if = "is_default")]
    dimensions: Option<Vec<Dimension>>,
    /// Any of `span.name`, `span.kind` and `status.code`, by which spans are then not told apart.
    #[serde(skip_serializing_if = "is_default")]
    exclude_dimensions: Vec<String>,
    #[serde(skip_serializing_if = "is_default")]
    histogram: Option<Buckets>,
    /// Whether the name of a server or client span is derived from its attributes.
    #[serde(skip_serializing_if = "is_default")]
    #[cfg_attr(test, schemars(!skip_serializing_if))]
    name_by_conventions: bool,
    /// Replacements of parts of span names, which apply in this order.
    #[serde(skip_serializing_if = "is_default")]
    replace: Vec<Replacement>,
    /// New names for spans. The first entry that matches applies.
    #[serde(skip_serializing_if = "is_default")]
    rename: Vec<Rename>,
    /// Spans that match any of these filters are not counted.
    #[serde(skip_serializing_if = "is_default")]
    drop: Vec<SpanFilter>,
    /// Whether templates for span names with ids are learned, and whether they apply.
    #[serde(skip_serializing_if = "is_default")]
    #[cfg_attr(test, schemars(!skip_serializing_if))]
    templates: TemplateMode,
    /// The rates at which spans were sampled before they arrived. See docs/guides/sampling.md.
    #[serde(skip_serializing_if = "is_default")]
    sampling: Sampling,
    /// Whether calls are also counted by pod or host. By default they are.
    #[serde(skip_serializing_if = "is_default")]
    instances: Option<bool>,
    /// Whether the calls between services are counted. By default they are.
    #[serde(skip_serializing_if = "is_default")]
    dependencies: Option<bool>,
    /// Whether the calls and tokens of language models are counted. By default they are.
    #[serde(skip_serializing_if = "is_default")]
    llm_tokens: Option<bool>,
    /// Counters that add up a numeric span attribute.
    #[serde(skip_serializing_if = "is_default")]
    sums: Vec<AttributeSum>,
    /// The prices of language models. See docs/guides/language-models.md.
    #[serde(skip_serializing_if = "is_default")]
    prices: Vec<ModelPrice>,
}

/// Takes the place of `edge.histogram`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct Buckets {
    /// The `le` values of the `_bucket` series, ascending.
    bounds: Vec<Duration>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl TenantFile {
    /// Parses and checks the file of a tenant. `file` is its name in errors, and `usual` is the
    /// cluster's default retention.
    pub fn parse(file: &Path, text: &str, usual: &Retention) -> Result<Self, Error> {
        parse_checked(file, text, |tenant: &TenantFile| tenant.invalid_values(usual))
    }

    pub fn new(name: &Tenant, spec: TenantSpec) -> Self {
        let MetricRules {
            dimensions,
            bounds_ns,
            spans,
            templates,
            sampling,
            instances,
            dependencies,
            llm_tokens,
            sums,
            names,
            job,
            cutover,
            prices,
        } = spec.metrics;
        let dimensions = dimensions.map(|names| dimension::join(names, &spans));
        let SpanProcessing {
            name_by_conventions, replace, rename, drop, exclude_dimensions, ..
        } = spans;
        let histogram = bounds_ns
            .map(|bounds| Buckets { bounds: bounds.into_iter().map(Duration::ns).collect() });
        TenantFile {
            name: name.to_string(),
            revision: Some(spec.revision),
            retention: spec.retention.into(),
            limits: spec.limits,
            tail_sampling: spec.tail_sampling,
            otlp_metrics: spec.otlp_metrics,
            ha_pairs: spec.ha_pairs,
            metrics: Metrics {
                names,
                job,
                cutover,
                dimensions,
                exclude_dimensions,
                histogram,
                name_by_conventions,
                replace,
                rename,
                drop,
                templates,
                sampling,
                instances,
                dependencies,
                llm_tokens,
                sums,
                prices: prices.0.to_vec(),
            },
        }
    }

    pub fn name(&self) -> Tenant {
        Tenant::new(&self.name).expect("checked: a name")
    }

    pub fn prices_mut(&mut self) -> &mut Vec<ModelPrice> {
        &mut self.metrics.prices
    }

    /// Converts the file to the tenant's entry in the tenant registry. `current_revision` is used
    /// if the file has no revision.
    pub fn into_spec(self, current_revision: u64) -> TenantSpec {
        let Metrics {
            names,
            job,
            cutover,
            dimensions,
            exclude_dimensions,
            histogram,
            name_by_conventions,
            replace,
            rename,
            drop,
            templates,
            sampling,
            instances,
            dependencies,
            llm_tokens,
            sums,
            prices,
        } = self.metrics;
        let bounds_ns = histogram.map(|Buckets { bounds }| Histogram { bounds }.bounds_ns());
        let mut spans = SpanProcessing {
            name_by_conventions,
            replace,
            rename,
            drop,
            exclude_dimensions,
            ..Default::default()
        };
        let dimensions = dimensions.map(|dimensions| dimension::split(dimensions, &mut spans));
        TenantSpec {
            has_collector_defaults: false,
            revision: self.revision.unwrap_or(current_revision),
            retention: self.retention.into(),
            limits: self.limits,
            tail_sampling: self.tail_sampling,
            otlp_metrics: self.otlp_metrics,
            ha_pairs: self.ha_pairs,
            metrics: MetricRules {
                dimensions,
                bounds_ns,
                templates,
                sampling,
                instances,
                dependencies,
                llm_tokens,
                sums,
                spans,
                names,
                job,
                cutover,
                prices: PriceList(prices.into()),
            },
        }
    }

    pub fn to_yaml(&self) -> String {
        serde_saphyr::to_string(self).expect("text and numbers can be encoded")
    }

    fn invalid_values(&self, usual: &Retention) -> Vec<InvalidValue> {
        let mut checks = Checks::default();
        if Tenant::new(&self.name).is_err() {
            let wanted =
                format!("a tenant's name: 1 to {} of a-z, 0-9, - and _", Tenant::MAX_BYTES);
            checks.invalid("name", quoted(&self.name), wanted);
        }
        usual.with(&self.retention).check("retention", &mut checks);
        for (name, limit) in self.limits.by_name() {
            checks.within(&format!("limits.{name}"), limit, 1..=1_000_000_000);
        }
        checks.section("metrics", |checks| self.metrics.check(checks));
        if let Some(sampling) = &self.tail_sampling {
            checks.section("tail_sampling", |checks| tail_sampling::check(sampling, checks));
        }
        if let Some(metrics) = &self.otlp_metrics {
            checks.section("otlp_metrics", |checks| check_otlp_metrics(metrics, checks));
        }
        if let Some(HaLabels { cluster_label, replica_label }) = &self.ha_pairs
            && [cluster_label, METRIC_NAME].contains(&replica_label.as_str())
        {
            checks.invalid(
                "ha_pairs.replica_label",
                quoted(replica_label),
                "another label than cluster_label and __name__",
            );
        }
        checks.into_invalid_values()
    }
}

impl Metrics {
    fn check(&self, checks: &mut Checks) {
        if let Some(names) = &self.names {
            checks.section("names", |checks| check_names(names, checks));
        }
        dimension::check(self.dimensions.as_deref().unwrap_or_default(), checks);
        for name in &self.exclude_dimensions {
            if !SpanProcessing::EXCLUDABLE.contains(&name.as_str()) {
                checks.invalid(
                    "exclude_dimensions",
                    quoted(name),
                    "span.name, span.kind or status.code",
                );
            }
        }
        checks.count("replace", self.replace.len(), 0..=MAX_RULES);
        for (at, Replacement { pattern, with }) in self.replace.iter().enumerate() {
            checks.pattern(&format!("replace[{at}].pattern"), pattern);
            checks.within(&format!("replace[{at}].with"), with.len(), 0..=255);
        }
        if let Some(Buckets { bounds }) = self.histogram.clone() {
            checks.section("histogram", |checks| Histogram { bounds }.check(checks));
        }
        checks.count("rename", self.rename.len(), 0..=MAX_RULES);
        for (at, Rename { from, to }) in self.rename.iter().enumerate() {
            checks.pattern(&format!("rename[{at}].from"), from);
            if to.is_empty() {
                checks.invalid(&format!("rename[{at}].to"), quoted(to), "the new name");
            }
        }
        check_filters(&self.drop, checks);
        checks.section("sampling", |checks| check_sampling(&self.sampling, checks));
        check_sums(&self.sums, checks);
        check_prices(&self.prices, checks);
        let attributes: BTreeSet<_> =
            self.drop.iter().flat_map(|filter| filter.attributes.keys()).collect();
        if attributes.len() > MAX_FILTER_ATTRIBUTES {
            let found = format!("a list with {} different attributes", attributes.len());
            checks.invalid("drop", found, format!("at most {MAX_FILTER_ATTRIBUTES}"));
        }
    }
}

fn check_names(names: &MetricNames, checks: &mut Checks) {
    let is_word = |name: &str| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '_';
        name.starts_with(|c: char| c.is_ascii_alphabetic())
            && name.len() <= 64
            && name.chars().all(is_allowed)
    };
    checks.count("namespaces", names.namespaces.len(), 0..=MAX_VIEWS);
    for namespace in names.namespaces.iter().filter(|name| !is_word(name) || name.ends_with('_')) {
        let wanted = "the start of metric names without its last underscore, such as span_metrics. For names without a namespace, set bare: true";
        checks.invalid("namespaces", quoted(namespace), wanted);
    }
    let taken = ["le", "job", "service_name", "span_kind", "status_code"];
    if let Some(label) =
        names.span_name_label.as_deref().filter(|label| !is_word(label) || taken.contains(label))
    {
        checks.invalid(
            "span_name_label",
            quoted(label),
            "a label that has no other meaning, such as operation",
        );
    }
    checks.count("listed", names.listed.len(), 0..=MAX_VIEWS);
    for entry in
        names.listed.iter().take(MAX_VIEWS).filter(|entry| names.listed_naming(entry).is_none())
    {
        let wanted = "tributary, otel, tempo, or the name of a histogram that answers, such as traces_span_metrics_duration_seconds";
        checks.invalid("listed", quoted(entry), wanted);
    }
}

fn check_otlp_metrics(metrics: &OtlpMetrics, checks: &mut Checks) {
    let OtlpMetrics { promote_resource_attributes, drop_metrics, drop_labels } = metrics;
    checks.count("promote_resource_attributes", promote_resource_attributes.len(), 0..=MAX_RULES);
    checks.count("drop_metrics", drop_metrics.len(), 0..=MAX_RULES);
    checks.count("drop_labels", drop_labels.len(), 0..=MAX_RULES);
    for pattern in drop_metrics.iter().take(MAX_RULES) {
        checks.pattern("drop_metrics", pattern);
    }
    for label in drop_labels {
        let is_name = label.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        if !is_name || [METRIC_NAME, "le", "quantile"].contains(&label.as_str()) {
            checks.invalid(
                "drop_labels",
                quoted(label),
                "names as queries show them, such as http_route, but not __name__, le or quantile",
            );
        }
    }
}

fn check_sampling(sampling: &Sampling, checks: &mut Checks) {
    if let Some(name) = &sampling.attribute {
        check_attribute("attribute", name, checks);
    }
    checks.count("services", sampling.services.len(), 0..=MAX_SAMPLED_SERVICES);
    let services =
        sampling.services.iter().map(|(service, rate)| (format!("services.{service}"), *rate));
    for (field, rate) in
        services.chain(sampling.min_probability.map(|rate| ("min_probability".into(), rate)))
    {
        if rate > 1.0 || Weight::from_rate(rate).is_err() {
            checks.invalid(&field, rate, "a probability from 0.000001 to 1, such as 0.1 for 10 %");
        }
    }
}

fn check_sums(sums: &[AttributeSum], checks: &mut Checks) {
    checks.count("sums", sums.len(), 0..=MAX_SUMS);
    for (at, sum) in sums.iter().enumerate() {
        checks.section(&format!("sums[{at}]"), |checks| {
            if !Family::sum(&sum.name).is_some_and(|family| has_own_name(&family))
                || sums[..at].iter().any(|other| other.name == sum.name)
            {
                let wanted = format!(
                    "a name that no other metric has, of 1 to {} of a-z, 0-9 and _",
                    Family::MAX_NAME_BYTES
                );
                checks.invalid("name", quoted(&sum.name), wanted);
            }
            if sum.name.ends_with("_total") {
                checks.invalid(
                    "name",
                    quoted(&sum.name),
                    "a name without _total, which is added to the metric's name",
                );
            }
            check_attribute("attribute", &sum.attribute, checks);
            check_attributes("labels", &sum.labels, checks);
            if let Some(filter) = &sum.keep {
                check_filter("keep", filter, checks);
            }
            check_filters(&sum.drop, checks);
            // An edge of release 0.1.0 would ignore the condition.
            if let Some(kind) =
                sum.keep.iter().chain(&sum.drop).find_map(|filter| filter.span_kind.as_ref())
            {
                checks.invalid("span_kind", quoted(kind), "this condition only in metrics.drop");
            }
        });
    }
    let attributes: BTreeSet<_> =
        sums.iter().flat_map(|sum| sum.grouping_attributes().chain([&*sum.attribute])).collect();
    if attributes.len() > MAX_SUM_ATTRIBUTES {
        let found = format!("a list with {} different attributes", attributes.len());
        checks.invalid("sums", found, format!("at most {MAX_SUM_ATTRIBUTES}"));
    }
}

/// Whether no built-in metric would hide this sum.
fn has_own_name(sum: &Family) -> bool {
    let naming = Naming::default();
    let named = naming.parse(&naming.metric(sum, Metric::Total));
    named.is_some_and(|(family, _)| family == *sum)
        && CostMetric::ALL.iter().all(|cost| cost.family() != *sum)
}

fn check_prices(prices: &[ModelPrice], checks: &mut Checks) {
    checks.count("prices", prices.len(), 0..=PriceList::MAX_ENTRIES);
    let mut seen = BTreeSet::new();
    for (at, price) in prices.iter().enumerate().take(PriceList::MAX_ENTRIES) {
        checks.section(&format!("prices[{at}]"), |checks| {
            let ModelPrice { model, from, input, cache_read, cache_write, output } = price;
            if !(1..=MAX_MODEL_BYTES).contains(&model.len()) {
                let wanted = format!("a model's name of 1 to {MAX_MODEL_BYTES} bytes");
                checks.invalid("model", quoted(model), wanted);
            } else if !seen.insert((model, from)) {
                checks.invalid("model", quoted(model), "only one entry for a model and a date");
            }
            for (field, dollars) in [
                ("input", Some(*input)),
                ("cache_read", *cache_read),
                ("cache_write", *cache_write),
                ("output", *output),
            ] {
                if let Some(dollars) = dollars.filter(|dollars| !(0.0..=1e6).contains(dollars)) {
                    checks.invalid(field, dollars, "the dollars for a million tokens, such as 2.5");
                }
            }
        });
    }
    let dates: BTreeSet<_> = prices.iter().filter_map(|price| price.from).collect();
    if dates.len() > PriceList::MAX_DATES {
        let found = format!("a list with {} different dates", dates.len());
        checks.invalid("prices", found, format!("at most {}", PriceList::MAX_DATES));
    }
}

fn check_filters(filters: &[SpanFilter], checks: &mut Checks) {
    checks.count("drop", filters.len(), 0..=MAX_RULES);
    for (at, filter) in filters.iter().enumerate() {
        check_filter(&format!("drop[{at}]"), filter, checks);
    }
}

fn check_filter(path: &str, filter: &SpanFilter, checks: &mut Checks) {
    if is_default(filter) {
        checks.invalid(
            path,
            "a filter for all spans",
            "service, span_name, span_kind or attributes",
        );
    }
    for (field, pattern) in [
        ("service", &filter.service),
        ("span_name", &filter.span_name),
        ("span_kind", &filter.span_kind),
    ] {
        checks.pattern(&format!("{path}.{field}"), pattern.as_deref().unwrap_or_default());
    }
    if let Some(Ok(pattern)) = filter.span_kind.as_deref().map(SpanProcessing::compile)
        && !(0..).map_while(SpanKind::from_number).any(|kind| pattern.is_match(kind.name()))
    {
        let found = quoted(filter.span_kind.as_deref().unwrap_or_default());
        checks.invalid(
            &format!("{path}.span_kind"),
            found,
            "a pattern that matches a kind, such as SPAN_KIND_CLIENT",
        );
    }
    for (name, pattern) in &filter.attributes {
        checks.pattern(&format!("{path}.attributes.{name}"), pattern);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<TenantFile, String> {
        TenantFile::parse("t.yaml".as_ref(), text, &Retention::default())
            .map_err(|error| error.to_string())
    }

    #[test]
    fn the_documented_example_survives_the_way_through_the_cluster() {
        let page = include_str!("../../../docs/guides/tenants.md");
        let example = page.split("```yaml\n").nth(1).and_then(|rest| rest.split("```").next());
        let file = parse(example.expect("the page has an example")).unwrap();
        assert!(!file.metrics.rename.is_empty() && !file.metrics.drop.is_empty());
        let printed = TenantFile::new(&file.name(), file.clone().into_spec(7)).to_yaml();
        assert_eq!(parse(&printed), Ok(TenantFile { revision: Some(7), ..file }), "{printed}");
    }

    #[test]
    fn all_mistakes_are_named_by_line_and_field() {
        let text = "name: Shop\nretention: {raw: 1h}\nlimits: {label_sets: 0}\nmetrics:\n  histogram: {bounds: []}\n  rename:\n    - {from: '(', to: x}\n  \
                    drop:\n    - {}\n";
        let error = parse(text).unwrap_err();
        for expected in [
            "line 1: name",
            "line 2: retention.raw",
            "line 3: limits.label_sets",
            "line 5: metrics.histogram",
            "line 7: metrics.rename[0].from: \"(\" is not accepted; give a regular expression (unclosed group)",
            "line 9: metrics.drop[0]",
        ] {
            assert!(error.contains(expected), "{expected}: {error}");
        }
        assert!(
            parse("name: a\nlimit: {}")
                .unwrap_err()
                .contains("line 2: limit: there is no such field")
        );
    }

    #[test]
    fn settings_of_a_collector_survive_the_way_through_the_cluster() {
        let text = "name: shop\nmetrics:\n  names: { bare: true, listed: [latency] }\n  cutover: 2026-01-02T15:00:00Z\n  \
                    dimensions: [a, { name: b, default: none }, { glob: 'http.*' }]\n  drop: [{ span_kind: SPAN_KIND_CLIENT }]\n";
        let file = parse(text).unwrap();
        let printed = TenantFile::new(&file.name(), file.clone().into_spec(7)).to_yaml();
        assert_eq!(parse(&printed), Ok(TenantFile { revision: Some(7), ..file }), "{printed}");
        for (metrics, mistake) in [
            ("{ names: { listed: [latency] } }", "metrics.names.listed"),
            ("{ names: { namespaces: [span.metrics] } }", "metrics.names.namespaces"),
            ("{ cutover: soon }", "give first_span"),
            ("{ dimensions: [{ nam: a }] }", "the name of an attribute, a mapping"),
            ("{ drop: [{ span_kind: client }] }", "metrics.drop[0].span_kind"),
            ("{ exclude_dimensions: [service.name] }", "metrics.exclude_dimensions"),
        ] {
            let error = parse(&format!("name: shop\nmetrics: {metrics}")).unwrap_err();
            assert!(error.contains(mistake), "{error}");
        }
    }

    #[test]
    fn mistakes_in_sampling_and_sums_are_named() {
        let text = "name: shop\nmetrics:\n  sampling: {services: {cart: 10}}\n  sums:\n    - {name: calls, attribute: a}\n    \
                    - {name: bytes, attribute: '', keep: {service: '('}}\n";
        let error = parse(text).unwrap_err();
        for expected in [
            "line 3: metrics.sampling.services.cart: 10 is not accepted; give a probability",
            "line 5: metrics.sums[0].name",
            "line 6: metrics.sums[1].attribute",
            "line 6: metrics.sums[1].keep.service",
        ] {
            assert!(error.contains(expected), "{expected}: {error}");
        }
    }

    #[test]
    fn names_of_sums_and_attributes_are_checked() {
        let long = "a".repeat(256);
        let text = format!(
            "name: shop\nmetrics:\n  sampling: {{attribute: {long}}}\n  sums:\n    - {{name: bytes_total, attribute: {long}}}\n"
        );
        let error = parse(&text).unwrap_err();
        for expected in [
            "line 3: metrics.sampling.attribute",
            "line 5: metrics.sums[0].name",
            "line 5: metrics.sums[0].attribute",
        ] {
            assert!(error.contains(expected), "{expected}: {error}");
        }
    }
}
