//! The processors that spans pass before they are counted.

use serde_json::json;
use tributary_config::YamlNode;

use super::ottl::{self, Statement};
use super::{Conversion, Effect, component_kind};

const KEEP_IN_COLLECTOR: &str = "keep it in a Collector that sends to the edge";

impl Conversion {
    pub(super) fn span_processor(&mut self, name: &str, processor: &YamlNode) {
        match component_kind(name) {
            "batch" | "memory_limiter" | "groupbytrace" => {}
            "transform" => {
                for (statement, is_plain) in statements(processor) {
                    self.statement(statement, is_plain);
                }
            }
            "filter" => self.filter(name, processor),
            "tail_sampling" | "probabilistic_sampler" => self.differs(processor, format!(
                "{name} comes before the connector: an edge counts all spans, so the counts will be higher"
            )),
            "k8sattributes" => self.note(processor, format!(
                "{name}: an edge in Kubernetes adds the attributes of pods itself. See docs/guides/kubernetes.md"
            )),
            "resourcedetection" => self.note(processor, format!(
                "{name}: set edge.external_labels for the attributes that your dimensions need"
            )),
            _ => self.differs(processor, format!(
                "the processor {name}: if it changes a span's name, kind, status or dimensions, {KEEP_IN_COLLECTOR}"
            )),
        }
    }

    fn statement(&mut self, node: &YamlNode, is_plain: bool) {
        let Some(text) = &self.literal(node, Effect::OnSpanMetrics) else { return };
        let statement = if is_plain { ottl::statement(text) } else { None };
        let mut filters = self.tenant["metrics"]["drop"].as_array().into_iter().flatten();
        if statement.is_some() && filters.any(|filter| filter.get("span_name").is_some()) {
            self.differs(node, "an edge renames spans before it filters them: change the span_name in metrics.drop to the new names");
        }
        match statement {
            Some(Statement::Replace(replacement)) => self.push("replace", json!(replacement)),
            Some(Statement::NameByConventions) => {
                self.tenant["metrics"]["name_by_conventions"] = true.into();
                self.differs(node, "set_semconv_span_name has become name_by_conventions, which leaves the names of messaging spans as they are, and also renames client spans by http.route and server spans by database attributes");
            }
            None => {
                let advice = format!("general OTTL: {KEEP_IN_COLLECTOR}");
                if self.may_change_labels(text) {
                    self.differs(node, advice);
                } else {
                    self.note(node, advice);
                }
            }
        }
    }

    /// Whether a statement may change the labels of span metrics. It cannot if it changes only one
    /// attribute, which is not a dimension.
    fn may_change_labels(&self, statement: &str) -> bool {
        let Some(attribute) = ottl::changed_attribute(statement) else { return true };
        let dimensions = self.tenant["metrics"]["dimensions"].as_array().into_iter().flatten();
        let mut dimensions = dimensions.map(|dimension| dimension["name"].as_str());
        attribute.starts_with("service.")
            || dimensions.any(|name| name.is_none_or(|name| name == attribute))
    }

    fn filter(&mut self, name: &str, processor: &YamlNode) {
        if let Some(old_form) = processor.get("spans") {
            self.differs(old_form, format!("{name} has include or exclude: write them as metrics.drop. See docs/guides/tenants.md"));
        }
        let span_conditions = processor.get("traces").and_then(|traces| traces.get("span"));
        let lists = span_conditions.into_iter().chain(processor.get("trace_conditions"));
        for condition in lists.flat_map(YamlNode::entries) {
            if condition.text().is_some()
                && self.literal(condition, Effect::OnSpanMetrics).is_none()
            {
                continue;
            }
            match condition.text().and_then(|text| ottl::filters(&text.replace("$$", "$"))) {
                Some(filters) => {
                    for filter in &filters {
                        self.push("drop", json!(filter));
                    }
                }
                None => self.differs(
                    condition,
                    format!("this condition is no filter of metrics.drop: {KEEP_IN_COLLECTOR}"),
                ),
            }
        }
    }
}

/// The statements of a transform processor for traces, each with whether it applies to all spans.
fn statements(processor: &YamlNode) -> Vec<(&YamlNode, bool)> {
    let mut found = Vec::new();
    for entry in processor.get("trace_statements").into_iter().flat_map(YamlNode::entries) {
        let context = entry.get("context").and_then(YamlNode::text);
        let is_plain =
            context.is_none_or(|context| context == "span") && entry.get("conditions").is_none();
        match entry.get("statements") {
            Some(list) => found.extend(list.entries().map(|statement| (statement, is_plain))),
            None => found.push((entry, true)),
        }
    }
    found
}

/// Whether a destination may get data without this processor: it removes or hides nothing.
pub(super) fn is_dispensable(name: &str, processor: &YamlNode) -> bool {
    let only_names = |(node, _): &(&YamlNode, bool)| {
        matches!(node.text().and_then(ottl::statement), Some(Statement::NameByConventions))
    };
    match component_kind(name) {
        "batch" | "memory_limiter" | "groupbytrace" | "k8sattributes" | "resourcedetection"
        | "tail_sampling" => true,
        "transform" => {
            let is_for_traces =
                |(key, _): (&str, _)| ["error_mode", "trace_statements"].contains(&key);
            processor.fields().all(is_for_traces) && statements(processor).iter().all(only_names)
        }
        _ => false,
    }
}
