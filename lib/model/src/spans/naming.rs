//! The metric names and labels of a group's series. The defaults are the names that the
//! getting-started queries use. The names of all families begin as that of the calls does, such as
//! with `traces_span_metrics_`.
//!
//! If a span's label has the name of an external label, the external label keeps it and the span's
//! becomes `exported_<name>`. Only the service always keeps its label, so a matcher on that label
//! tells in which shards the groups are. The label [`JOB`] is kept in the same way where it is
//! derived.

use crate::codec::{DecodeError, Reader, Writer};
use crate::labels::{Labels, METRIC_NAME};
use crate::metadata::Metadata;
use crate::spans::delta::SPAN_WEIGHT;
use crate::spans::family::{Family, Metric, ModelTime};
use crate::spans::field::Field;
use crate::spans::group::Group;
use crate::spans::model_calls::{CostMetric, TokenKind};

/// The label that a Collector's exporters make of the service's namespace and name.
pub const JOB: &str = "job";
/// The label of the attribute `service.namespace`.
pub const SERVICE_NAMESPACE: &str = "service_namespace";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Naming {
    pub calls: String,
    /// The histogram's name, without `_bucket`, `_sum` or `_count`.
    pub latency: String,
    /// The unit of `le` and `_sum`, in nanoseconds.
    pub unit_ns: u64,
    pub service: String,
    pub span_name: String,
    pub kind: String,
    pub status: String,
    /// Whether groups have the label [`JOB`], which no field holds: see [`Naming::write_job`].
    pub has_job: bool,
}

impl Default for Naming {
    fn default() -> Self {
        Naming {
            calls: "llm_traces_span_metrics_calls_total".into(),
            latency: "llm_traces_span_metrics_latency".into(),
            unit_ns: 1_000_000,
            service: "service_name".into(),
            span_name: "span_name".into(),
            kind: "span_kind".into(),
            status: "status_code".into(),
            has_job: false,
        }
    }
}

impl Naming {
    /// Encodes the naming in the format of release 0.1.0, which lacks `has_job`.
    pub fn encode(&self, w: &mut Writer) {
        let Naming { calls, latency, unit_ns, service, span_name, kind, status, has_job: _ } = self;
        for name in [calls, latency, service, span_name, kind, status] {
            w.str(name);
        }
        w.varint(*unit_ns);
    }

    pub fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut name = || Ok::<_, DecodeError>(r.str()?.to_owned());
        let naming = Naming {
            calls: name()?,
            latency: name()?,
            service: name()?,
            span_name: name()?,
            kind: name()?,
            status: name()?,
            unit_ns: r.varint()?,
            has_job: false,
        };
        if naming.unit_ns == 0 {
            return Err(DecodeError::Bad("unit"));
        }
        Ok(naming)
    }

    /// The labels that all series of a group share, without the metric name.
    pub fn labels(&self, group: &Group) -> Labels {
        let mut labels = self.arrange(group.fields());
        if self.has_job && group.family != Family::Otlp {
            let mut job = String::new();
            let namespace = labels.get(SERVICE_NAMESPACE).unwrap_or_default();
            Naming::write_job(namespace, &group.service, &mut job);
            labels.set(JOB, job);
        }
        labels
    }

    /// Replaces `job` by the value of that label: `shop/cart`, or `cart` without a namespace.
    pub fn write_job(namespace: &str, service: &str, job: &mut String) {
        job.clear();
        job.extend([namespace, if namespace.is_empty() { "" } else { "/" }, service]);
    }

    /// Whether this is the label [`JOB`], and is derived from other labels.
    pub fn is_job(&self, label: &str) -> bool {
        self.has_job && label == JOB
    }

    /// Returns the group's labels except the derived [`JOB`], each with the index in
    /// [`Group::fields`] of the field that it holds. They are the same for all groups that have
    /// values for the same fields.
    pub fn label_fields(&self, group: &Group) -> Vec<(String, usize)> {
        let indexes: Vec<_> = (0..group.fields().count()).map(|index| index.to_string()).collect();
        let fields = group.fields().zip(&indexes);
        // The index of a field takes the place of its value.
        let fields = fields.map(|((field, value), index)| {
            (field, if value.is_empty() { "" } else { index.as_str() })
        });
        let labels = self.arrange(fields);
        labels
            .iter()
            .map(|(label, index)| (label.to_owned(), index.parse().expect("it was made above")))
            .collect()
    }

    fn arrange<'a>(&self, fields: impl Iterator<Item = (Field<'a>, &'a str)>) -> Labels {
        let mut labels = Labels::default();
        for (field, value) in fields {
            let name = self.label(field);
            match field {
                Field::Family => {}
                Field::Service | Field::SpanName | Field::Kind | Field::Status => {
                    labels.set(name, value);
                }
                Field::Dimension(_) | Field::Label(_) => add(&mut labels, name, value),
                Field::External(_) => {
                    if let Some(span_value) = labels.remove(&name) {
                        add(&mut labels, format!("{EXPORTED_PREFIX}{name}"), &span_value);
                    }
                    labels.set(name, value);
                }
            }
        }
        labels
    }

    /// The type and help text of the built-in metrics.
    pub fn metadata(&self) -> Vec<Metadata> {
        let describe = |metric: String, kind: &str, help: String| Metadata {
            metric,
            kind: kind.into(),
            help,
            unit: String::new(),
        };
        let unit = match self.unit_ns {
            1_000_000_000 => "seconds".into(),
            1_000_000 => "milliseconds".into(),
            ns => format!("units of {ns} ns"),
        };
        let mut entries = Vec::new();
        let latency = |family| self.metric(family, Metric::Sum).trim_end_matches("_sum").to_owned();
        for (family, by) in &[
            (Family::Spans, ""),
            (Family::Instances, " by instance"),
            (Family::Dependencies, " by dependency"),
            (Family::Model(ModelTime::Call), " to language models"),
        ] {
            entries.push(describe(
                self.metric(family, Metric::Calls),
                "counter",
                format!("Number of calls{by}, counted by their spans."),
            ));
            entries.push(describe(
                latency(family),
                "histogram",
                format!("Duration of calls{by} in {unit}."),
            ));
        }
        for (family, what) in &[
            (Family::Model(ModelTime::FirstToken), "Time to the first token"),
            (Family::Model(ModelTime::OutputToken), "Time per output token"),
        ] {
            entries.push(describe(
                latency(family),
                "histogram",
                format!("{what} of model calls in {unit}."),
            ));
        }
        entries.push(describe(
            self.metric(&Family::Inbound, Metric::Calls),
            "counter",
            "Number of server spans that have a parent.".into(),
        ));
        let tokens = TokenKind::ALL.map(|kind| (kind.family(), kind.help()));
        let costs = CostMetric::ALL.map(|metric| (metric.family(), metric.help()));
        for (family, help) in tokens.into_iter().chain(costs) {
            entries.push(describe(self.metric(&family, Metric::Total), "counter", help.into()));
        }
        entries
    }

    /// Whether the label may have been renamed because of a conflict. Which field it then holds
    /// depends on the group's other labels.
    pub fn is_exported_label(label: &str) -> bool {
        label.starts_with(EXPORTED_PREFIX)
    }

    /// Strips from a label the `exported_` prefixes that name conflicts add. Two fields can only
    /// conflict if their labels are equal in this form.
    pub fn unexported_label(label: &str) -> &str {
        label.trim_start_matches(EXPORTED_PREFIX)
    }

    /// The name of a field's label, if no other label conflicts with it.
    pub fn label(&self, field: Field<'_>) -> String {
        match field {
            Field::Family => METRIC_NAME.into(),
            Field::Service => self.service.clone(),
            Field::SpanName => self.span_name.clone(),
            Field::Kind => self.kind.clone(),
            Field::Status => self.status.clone(),
            Field::Dimension(name) | Field::External(name) => {
                let name = label_name(name);
                if name == self.service || self.is_job(&name) {
                    format!("{EXPORTED_PREFIX}{name}")
                } else {
                    name
                }
            }
            Field::Label(name) => name.into(),
        }
    }

    /// Whether the label may hold the field's value, under the field's own name or renamed because
    /// of a conflict. If exactly one field of a group may be held by a label that
    /// [was not renamed](Naming::is_exported_label), it is that field.
    pub fn carries(&self, label: &str, field: Field<'_>) -> bool {
        // A search tests every field of every index part, so this does not allocate for most.
        let prefix = match field {
            Field::Family => label.strip_suffix(METRIC_NAME),
            Field::Service => label.strip_suffix(&self.service),
            Field::SpanName => label.strip_suffix(&self.span_name),
            Field::Kind => label.strip_suffix(&self.kind),
            Field::Status => label.strip_suffix(&self.status),
            Field::Label(name) => label.strip_suffix(name),
            Field::Dimension(name) | Field::External(name) => {
                let mut ends = name.chars().rev().zip(label.chars().rev());
                let may_fit = ends.all(|(in_name, in_label)| label_char(in_name) == in_label);
                if may_fit { label.strip_suffix(&self.label(field)) } else { None }
            }
        };
        prefix.is_some_and(|prefix| prefix.split(EXPORTED_PREFIX).all(str::is_empty))
    }

    /// Returns the prefix of the metric names of all families.
    pub fn prefix(&self) -> &str {
        self.calls.strip_suffix("calls_total").unwrap_or_default()
    }

    /// The name of one of a family's metrics.
    pub fn metric(&self, family: &Family, metric: Metric) -> String {
        self.name_parts(family, metric).concat()
    }

    /// Whether this is the name of one of a family's metrics. It allocates nothing, since every
    /// selector asks that for all metrics.
    pub fn is_name_of(&self, name: &str, family: &Family, metric: Metric) -> bool {
        let parts = self.name_parts(family, metric);
        parts.iter().try_fold(name, |rest, part| rest.strip_prefix(part)) == Some("")
    }

    fn name_parts<'a>(&'a self, family: &'a Family, metric: Metric) -> [&'a str; 4] {
        let prefix = self.prefix();
        let (stem, suffix) = match (family, metric) {
            (Family::Sum(name), _) => return [prefix, "", name, "_total"],
            (_, Metric::Calls | Metric::Total) => (&*self.calls, ""),
            (_, Metric::Count) => (&*self.latency, "_count"),
            (_, Metric::Sum) => (&*self.latency, "_sum"),
            (_, Metric::Buckets) => (&*self.latency, "_bucket"),
            (_, Metric::Native) if self.unit_ns == 1_000_000_000 => (&*self.latency, ""),
            (_, Metric::Native) => (self.latency.trim_end_matches("_milliseconds"), "_seconds"),
            (_, Metric::Seen) => (prefix, "seen_spans_total"),
        };
        if *family == Family::Spans {
            return ["", "", stem, suffix];
        }
        [prefix, family.infix(), stem.strip_prefix(prefix).unwrap_or(stem), suffix]
    }

    /// The family and the metric that have this name.
    pub fn parse(&self, name: &str) -> Option<(Family, Metric)> {
        if !self.may_be_name(name) {
            return None;
        }
        for family in Family::BUILT_IN {
            let mut metrics = family.metrics().iter().chain(family.unlisted_metrics());
            if let Some(metric) = metrics.find(|metric| self.is_name_of(name, &family, **metric)) {
                return Some((family, *metric));
            }
        }
        let sum = name.strip_prefix(self.prefix())?.strip_suffix("_total")?;
        Some((Family::sum(sum)?, Metric::Total))
    }

    /// Whether a metric name has the prefix of span metrics. This quickly rules out most names of
    /// stored series.
    pub fn may_be_name(&self, name: &str) -> bool {
        name.starts_with(self.prefix())
            || name.starts_with(self.latency.trim_end_matches("_milliseconds"))
    }

    /// Formats a bucket's upper bound as the value of the label `le`. `None` gives `+Inf`.
    pub fn le(&self, bound_ns: Option<u64>) -> String {
        match bound_ns {
            Some(ns) => (ns as f64 / self.unit_ns as f64).to_string(),
            None => "+Inf".into(),
        }
    }

    /// Returns the divisor that converts a result of [`Metric::to_float`] to the metric's unit.
    pub fn units(&self, metric: Metric) -> f64 {
        match metric {
            Metric::Calls | Metric::Count | Metric::Buckets | Metric::Native => SPAN_WEIGHT as f64,
            Metric::Sum => SPAN_WEIGHT as f64 * self.unit_ns as f64 / 1000.0,
            Metric::Seen | Metric::Total => 1.0,
        }
    }
}

/// The prefix of a label that was renamed because of a conflict.
const EXPORTED_PREFIX: &str = "exported_";

/// Adds a label. If its name is taken, it is renamed with the prefix [`EXPORTED_PREFIX`].
fn add(labels: &mut Labels, mut name: String, value: &str) {
    while labels.get(&name).is_some() {
        name = format!("{EXPORTED_PREFIX}{name}");
    }
    labels.set(name, value);
}

/// Turns an attribute's name into a Prometheus label name: dots and other special characters become
/// underscores.
fn label_name(attribute: &str) -> String {
    let mut name: String = attribute.chars().map(label_char).collect();
    if name.starts_with(|c: char| c.is_ascii_digit()) {
        name.insert(0, '_');
    }
    // Names with two leading underscores are reserved, and `le` is the buckets' bound.
    if name.starts_with("__") || name == "le" {
        name.insert_str(0, EXPORTED_PREFIX);
    }
    name
}

/// Maps a character of an attribute's name to that of its label name: anything but an ASCII letter
/// or digit becomes `_`.
pub(crate) fn label_char(c: char) -> char {
    if c.is_ascii_alphanumeric() { c } else { '_' }
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_map;
    use proptest::prelude::*;

    use super::*;
    use crate::spans::group::{SpanKind, StatusCode};

    fn group() -> Group {
        Group {
            service: "cart".into(),
            span_name: "GET /".into(),
            kind: SpanKind::Client,
            status: StatusCode::Unset,
            dimensions: Labels::default(),
            ..Group::default()
        }
    }

    #[test]
    fn default_names() {
        let naming = Naming::default();
        assert_eq!(
            naming.labels(&group()).to_string(),
            r#"{service_name="cart",span_kind="SPAN_KIND_CLIENT",span_name="GET /",status_code="STATUS_CODE_UNSET"}"#
        );
        assert_eq!(
            [Some(1_400_000_000), Some(500_000), None].map(|bound| naming.le(bound)),
            ["1400", "0.5", "+Inf"]
        );
        assert_eq!(f64::from(1500 * 1024) / naming.units(Metric::Sum), 1.5);
    }

    #[test]
    fn external_label_wins_over_all_labels_of_a_span_but_its_service() {
        let mut group = group();
        group.dimensions = Labels::from_pairs([("region", "span's"), ("http.route", "/")]);
        group.external = Labels::from_pairs([("region", "eu"), ("service_name", "edge")]);
        let labels = Naming::default().labels(&group);
        assert_eq!(labels.get("region"), Some("eu"));
        assert_eq!(labels.get("exported_region"), Some("span's"));
        assert_eq!(labels.get("service_name"), Some("cart"));
        assert_eq!(labels.get("exported_service_name"), Some("edge"));
        assert_eq!(labels.get("http_route"), Some("/"));
    }

    #[test]
    fn job_is_made_of_the_namespace_and_the_service() {
        let naming = Naming { has_job: true, ..Naming::default() };
        let mut group = group();
        assert_eq!(naming.labels(&group).get(JOB), Some("cart"));
        group.dimensions = Labels::from_pairs([("service.namespace", "shop")]);
        group.external = Labels::from_pairs([(JOB, "edge")]);
        let labels = naming.labels(&group);
        assert_eq!(
            [JOB, "exported_job"].map(|name| labels.get(name)),
            [Some("shop/cart"), Some("edge")]
        );
    }

    #[test]
    fn field_is_matched_by_every_name_that_its_label_may_have() {
        let naming = Naming::default();
        let carried = |field| {
            let labels = ["service_name", "http_route", "exported_http_route", "exported_le"];
            labels.map(|label| naming.carries(label, field))
        };
        assert_eq!(carried(Field::Service), [true, false, false, false]);
        assert_eq!(carried(Field::Dimension("http.route")), [false, true, true, false]);
        assert_eq!(carried(Field::External("le")), [false, false, false, true]);
        assert!(!naming.carries("my_http_route", Field::Dimension("http.route")));
        assert!(naming.carries("exported_exported_a", Field::Dimension("a")));
    }

    proptest! {
        #[test]
        fn every_label_holds_a_fields_value(
            dimensions in btree_map("(exported_)?(a[._]b|le|span.name|region)", "[xy]", 0..4),
            external in btree_map("(exported_)?(a_b|region|service_name)", "[xyz]", 0..3),
        ) {
            let dimensions = Labels::from_pairs(dimensions);
            let external = Labels::from_pairs(external);
            let group = Group { dimensions, external, ..group() };
            let naming = Naming::default();
            for (label, value) in naming.labels(&group).iter() {
                let carried: Vec<_> = group
                    .fields()
                    .filter(|(field, _)| naming.carries(label, *field))
                    .map(|(_, value)| value)
                    .collect();
                prop_assert!(carried.contains(&value), "{label}={value}: {carried:?}");
                prop_assert!(Naming::is_exported_label(label) || carried.len() != 1 || carried == [value]);
            }
            let values: Vec<_> = group.fields().map(|(_, value)| value).collect();
            let held = naming.label_fields(&group).into_iter().map(|(label, field)| (label, values[field]));
            prop_assert_eq!(Labels::from_pairs(held), naming.labels(&group));
            for (field, value) in group.fields().filter(|(_, value)| !value.is_empty()) {
                let labels = naming.labels(&group);
                let is_held = labels.iter().any(|(label, held)| held == value && naming.carries(label, field));
                prop_assert!(is_held, "{field:?}={value}");
            }
        }
    }

    #[test]
    fn attributes_with_the_same_label_name_are_both_kept() {
        let mut group = group();
        group.dimensions =
            Labels::from_pairs([("a.b", "1"), ("a_b", "2"), ("le", "3"), ("span.name", "4")]);
        let labels = Naming::default().labels(&group);
        assert_eq!((labels.get("a_b"), labels.get("exported_a_b")), (Some("1"), Some("2")));
        assert_eq!(
            (labels.get("exported_le"), labels.get("exported_span_name")),
            (Some("3"), Some("4"))
        );
    }

    #[test]
    fn metric_names_say_their_family() {
        let naming = Naming::default();
        for (name, family, metric) in [
            ("latency_bucket", Family::Spans, Metric::Buckets),
            ("seen_spans_total", Family::Spans, Metric::Seen),
            ("instance_calls_total", Family::Instances, Metric::Calls),
            ("instance_latency_sum", Family::Instances, Metric::Sum),
            ("dependency_latency_bucket", Family::Dependencies, Metric::Buckets),
            ("inbound_calls_total", Family::Inbound, Metric::Calls),
            ("model_calls_total", Family::Model(ModelTime::Call), Metric::Calls),
            ("model_first_token_latency_sum", Family::Model(ModelTime::FirstToken), Metric::Sum),
            ("input_tokens_total", Family::Sum("input_tokens".into()), Metric::Total),
        ] {
            let name = format!("llm_traces_span_metrics_{name}");
            assert_eq!(
                (naming.metric(&family, metric), naming.parse(&name)),
                (name, Some((family, metric)))
            );
        }
        assert_eq!(
            ["input_tokens_total", "llm_traces_span_metrics__total"].map(|name| naming.parse(name)),
            [None, None]
        );
    }
}
