//! The settings of the span metrics connector, and the names that its metrics get on their way out.

use serde_json::{Value, json};
use tributary_config::YamlNode;
use tributary_model::{MetricNames, SpanProcessing};

use super::pipelines::{Component, Pipelines};
use super::{Conversion, Effect, component_kind};

const USUAL_NAMESPACE: &str = "traces_span_metrics";
/// Settings for the Collector's own memory and timing, which Tributary does not need.
const UNNEEDED: [&str; 10] = [
    "aggregation_temporality",
    "dimensions_cache_size",
    "exemplars",
    "metric_timestamp_cache_size",
    "metrics_expiration",
    "metrics_flush_interval",
    "namespace",
    "resource_metrics_cache_size",
    "resource_metrics_key_attributes",
    "series_expiration",
];

impl Conversion {
    pub(super) fn span_metrics(
        &mut self,
        pipelines: &Pipelines<'_>,
        name: &str,
        connector: &YamlNode,
        has_old_names: bool,
    ) {
        // Learned templates would give spans other names than they have had.
        self.tenant["metrics"] = json!({ "dimensions": [], "templates": "propose" });
        for (key, setting) in connector.fields() {
            match key {
                "dimensions" => self.dimensions(setting),
                "calls_dimensions" => self.dimensions_of_one_metric(setting),
                "exclude_dimensions" => {
                    for entry in setting.entries() {
                        self.exclude(entry);
                    }
                }
                "histogram" => self.histogram(setting),
                "aggregation_cardinality_limit" => self.note(setting, "aggregation_cardinality_limit: set limits.label_sets in the tenant's file, which counts the label sets of a day"),
                "add_resource_attributes" => self.resource_attributes(key, setting),
                "events" => self.differs(setting, "events: they are not counted. The dimension error.type has the exception of a failed span"),
                _ if UNNEEDED.contains(&key) => {}
                _ => self.differs(setting, format!("{key}: Tributary has no such setting")),
            }
        }
        let mut feeding: Vec<_> =
            pipelines.all().filter(|pipeline| pipeline.has("exporters", name)).collect();
        let mut fed: Vec<_> =
            pipelines.all().filter(|pipeline| pipeline.has("receivers", name)).collect();
        if feeding.is_empty() {
            self.note(
                connector,
                format!(
                    "no pipeline has {name}, so the first ones for traces and metrics were taken"
                ),
            );
            feeding.extend(pipelines.all().find(|pipeline| pipeline.signal == "traces"));
            fed.extend(pipelines.all().find(|pipeline| pipeline.signal == "metrics"));
        }
        for other in feeding.iter().skip(1).chain(fed.iter().skip(1)) {
            self.differs(
                other.node,
                format!("only the first pipeline on each side of {name} was converted"),
            );
        }
        for (name, processor) in feeding
            .first()
            .map(|pipeline| pipelines.processors_up_to(*pipeline))
            .unwrap_or_default()
        {
            self.span_processor(name, processor);
        }
        let [processors, exporters] = ["processors", "exporters"].map(|role| {
            fed.first().map(|pipeline| pipelines.components(*pipeline, role)).unwrap_or_default()
        });
        let usual = if has_old_names { "" } else { USUAL_NAMESPACE };
        let namespace =
            connector.get("namespace").and_then(|node| self.literal(node, Effect::OnSpanMetrics));
        let names =
            self.names(connector, namespace.as_deref().unwrap_or(usual), &processors, &exporters);
        self.tenant["metrics"]["names"] = json!(names);
    }

    fn dimensions(&mut self, list: &YamlNode) {
        for entry in list.entries() {
            let mut dimension = json!({});
            for (key, value) in entry.fields() {
                if let Some(text) =
                    self.literal(value, Effect::OnSpanMetrics).filter(|text| !text.is_empty())
                {
                    dimension[key] = text.into();
                }
            }
            let is_known = self.tenant["metrics"]["dimensions"]
                .as_array()
                .is_some_and(|known| known.contains(&dimension));
            if dimension != json!({}) && !is_known {
                self.push("dimensions", dimension);
            }
        }
    }

    fn dimensions_of_one_metric(&mut self, list: &YamlNode) {
        self.differs(
            list,
            "the counter and the histogram have the same labels, so both have got these dimensions",
        );
        self.dimensions(list);
    }

    fn exclude(&mut self, entry: &YamlNode) {
        match entry.text().unwrap_or_default() {
            field if SpanProcessing::EXCLUDABLE.contains(&field) => self.push("exclude_dimensions", field.into()),
            "service.name" => self.differs(entry, "service.name cannot be excluded: leave it out in your queries, with sum without (service_name)"),
            // The Collector can exclude only its default dimensions.
            _ => {}
        }
    }

    fn histogram(&mut self, histogram: &YamlNode) {
        for (key, setting) in histogram.fields() {
            match key {
                "explicit" => {
                    let buckets = setting.get("buckets").into_iter().flat_map(YamlNode::entries);
                    let bounds: Vec<_> = buckets.filter_map(YamlNode::text).map(bound).collect();
                    if !bounds.is_empty() {
                        self.tenant["metrics"]["histogram"] = json!({ "bounds": bounds });
                    }
                }
                "exponential" => self.differs(setting, "exponential: the native histogram is always in seconds, and its name ends with duration_seconds. See docs/guides/native-histograms.md"),
                "dimensions" => self.dimensions_of_one_metric(setting),
                "disable" | "unit" => {}
                _ => self.differs(setting, format!("{key}: Tributary has no such setting")),
            }
        }
    }

    fn resource_attributes(&mut self, key: &str, setting: &YamlNode) {
        if setting.get("enabled").unwrap_or(setting).text() == Some("true") {
            self.differs(setting, format!("{key}: add those attributes of the resource that your queries use to metrics.dimensions"));
        }
    }

    fn names(
        &mut self,
        connector: &YamlNode,
        namespace: &str,
        processors: &[Component<'_>],
        exporters: &[Component<'_>],
    ) -> MetricNames {
        let mut names = MetricNames::default();
        for (name, processor) in processors {
            match component_kind(name) {
                "batch" | "memory_limiter" | "deltatocumulative" | "cumulativetodelta" | "resourcedetection" => {}
                "metricstransform" => {
                    for transform in processor.get("transforms").into_iter().flat_map(YamlNode::entries) {
                        self.metric_transform(transform, &mut names);
                    }
                }
                _ => self.differs(processor, format!("the processor {name} gets the span metrics: if it changes them, do that in your queries or in a recording rule")),
            }
        }
        let mut parts = Vec::new();
        if let Some((_, exporter)) =
            exporters.iter().find(|(name, _)| name.starts_with("prometheus"))
        {
            parts.extend(
                exporter
                    .get("namespace")
                    .and_then(|node| self.literal(node, Effect::OnSpanMetrics)),
            );
            let key = "resource_to_telemetry_conversion";
            if let Some(setting) = exporter.get(key) {
                self.resource_attributes(key, setting);
            }
        }
        parts.push(namespace.into());
        parts.retain(|part| !part.is_empty());
        let namespace = parts.join("_").replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        names.bare = namespace.is_empty();
        if !names.bare && (namespace != USUAL_NAMESPACE || names.span_name_label.is_some()) {
            names.namespaces.push(namespace.clone());
        }
        let unit = connector.get("histogram").and_then(|histogram| histogram.get("unit")?.text());
        let has_no_suffix = |(_, exporter): &Component<'_>| {
            let setting = |key| exporter.get(key).and_then(YamlNode::text).unwrap_or_default();
            let strategy = setting("translation_strategy");
            setting("add_metric_suffixes") == "false"
                || strategy.ends_with("WithoutSuffixes")
                || strategy == "NoTranslation"
        };
        let is_renamed =
            processors.iter().any(|(name, _)| component_kind(name) == "metricstransform");
        if unit == Some("s") && (is_renamed || exporters.iter().any(has_no_suffix)) {
            self.differs(connector, "the histogram is in seconds, but Tributary takes one whose name does not end with _seconds for milliseconds: use duration_seconds in your queries, and do not bring those old series");
        }
        let unit = if unit == Some("s") { "seconds" } else { "milliseconds" };
        names.listed.push(format!("{namespace}_duration_{unit}").trim_start_matches('_').into());
        names
    }

    fn metric_transform(&mut self, transform: &YamlNode, names: &mut MetricNames) {
        if let Some(new_name) = transform.get("new_name") {
            self.note(new_name, "a metric is renamed: within its namespace, calls, calls_total, duration and latency answer anyway. Any other name needs a recording rule");
        }
        for operation in transform.get("operations").into_iter().flat_map(YamlNode::entries) {
            let field = |key| operation.get(key).and_then(YamlNode::text);
            match (field("action"), field("label"), field("new_label")) {
                (Some("update_label"), Some("span.name"), Some(label)) => names.span_name_label = Some(label.replace('.', "_")),
                _ => self.differs(operation, "of all labels, only that of the span's name can be renamed: use label_replace in your queries"),
            }
        }
    }
}

/// Converts a bucket bound from Go's notation for durations to Tributary's, which has no fractions:
/// `2.5ms` becomes `2500us`.
fn bound(text: &str) -> Value {
    let units = [
        ("ns", 1.0),
        ("us", 1e3),
        ("µs", 1e3),
        ("ms", 1e6),
        ("s", 1e9),
        ("m", 6e10),
        ("h", 3.6e12),
    ];
    let in_ns = units.into_iter().find_map(|(unit, ns): (&str, f64)| {
        Some(text.strip_suffix(unit)?.parse::<f64>().ok()? * ns)
    });
    match in_ns {
        Some(ns) => json!(tributary_model::Duration::ns(ns.round() as u64)),
        None => text.into(),
    }
}
