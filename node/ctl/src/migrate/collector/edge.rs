//! The receivers and the exporters, and the tail sampling between them.

use serde_json::{Value, json};
use tributary_config::YamlNode;

use super::pipelines::{Component, Pipeline, Pipelines};
use super::processors::is_dispensable;
use super::{Conversion, Effect, component_kind};

impl Conversion {
    pub(super) fn edge(&mut self, pipelines: &Pipelines<'_>) {
        for pipeline in pipelines.all() {
            for (name, receiver) in pipelines.components(pipeline, "receivers") {
                self.receiver(name, receiver);
            }
            let processors = pipelines.processors_up_to(pipeline);
            for (name, exporter) in pipelines.components(pipeline, "exporters") {
                self.exporter(pipeline, &processors, name, exporter);
            }
        }
    }

    fn receiver(&mut self, name: &str, receiver: &YamlNode) {
        if component_kind(name) != "otlp" {
            return self.note(
                receiver,
                format!("the receiver {name}: keep it in a Collector that sends OTLP to the edge"),
            );
        }
        for (protocol, settings) in receiver.get("protocols").into_iter().flat_map(YamlNode::fields)
        {
            for (key, setting) in settings.fields() {
                let advice = match key {
                    "endpoint" => {
                        if let Some(address) = self.literal(setting, Effect::Other) {
                            let host = if address.starts_with(':') { "0.0.0.0" } else { "" };
                            self.edge["listen"][format!("otlp_{protocol}")] =
                                format!("{host}{address}").into();
                        }
                        continue;
                    }
                    "tls" => "see docs/guides/tls.md",
                    "auth" => "give the clients API keys. See docs/guides/tenants.md",
                    _ => "see the section receivers in docs/reference/configuration.md",
                };
                self.note(setting, format!("{key} of the receiver {name}: {advice}"));
            }
        }
    }

    fn exporter(
        &mut self,
        pipeline: Pipeline<'_>,
        processors: &[Component<'_>],
        name: &str,
        exporter: &YamlNode,
    ) {
        let advice = match (component_kind(name), pipeline.signal) {
            ("debug" | "logging" | "nop", _) if sampler(processors).is_none() => return,
            (_, "metrics") => "Tributary stores the metrics itself. To pass them on, see docs/guides/remote-write.md".into(),
            ("otlp" | "otlphttp", _) => match processors.iter().find(|(name, settings)| !is_dispensable(name, settings)) {
                None => return self.destination(pipeline.signal, processors, name, exporter),
                Some((processor, _)) => format!(
                    "without {processor} it could get data that you remove today. Add it as a destination with those filters and edits: see docs/guides/forwarding.md"
                ),
            },
            _ if sampler(processors).is_some() => "an edge sends OTLP, so its tail sampling is left out too. Add a destination with policies: see docs/guides/tail-sampling.md".into(),
            _ => "an edge sends OTLP. Add a destination for that protocol, or for a Collector that has this exporter".into(),
        };
        self.note(exporter, format!("the exporter {name}, for {}: {advice}", pipeline.signal));
    }

    fn destination(
        &mut self,
        signal: &str,
        processors: &[Component<'_>],
        name: &str,
        exporter: &YamlNode,
    ) {
        let endpoint = exporter.get("endpoint").and_then(|node| self.literal(node, Effect::Other));
        let Some(mut endpoint) = endpoint else {
            return self.note(
                exporter,
                format!(
                    "the exporter {name} has no endpoint that can be read: add it as a destination"
                ),
            );
        };
        let tls = exporter.get("tls");
        if !endpoint.contains("://") {
            let is_plain = tls.and_then(|tls| tls.get("insecure")?.text()) == Some("true");
            endpoint.insert_str(0, if is_plain { "http://" } else { "https://" });
        }
        let key = name.replace(|c: char| !c.is_ascii_alphanumeric(), "-").to_lowercase();
        let mut destination = self.edge["destinations"][&key].take();
        let mut signals = destination["signals"].as_array().cloned().unwrap_or_default();
        let signal = Value::from(signal);
        if !signals.contains(&signal) {
            signals.push(signal);
        }
        destination["signals"] = signals.into();
        destination["endpoint"] = endpoint.into();
        if component_kind(name) == "otlphttp" {
            destination["protocol"] = "http".into();
        }
        for (header, value) in exporter.get("headers").into_iter().flat_map(YamlNode::fields) {
            let value =
                value.text().unwrap_or_default().replace("${env:", "${").replace("${", "${env:");
            destination["headers"][header] = value.replace("${env:file:", "${file:").into();
        }
        let known = [
            "endpoint",
            "headers",
            "tls",
            "insecure",
            "compression",
            "retry_on_failure",
            "sending_queue",
            "timeout",
        ];
        for (key, setting) in exporter.fields().chain(tls.into_iter().flat_map(YamlNode::fields)) {
            if !known.contains(&key) {
                self.note(
                    setting,
                    format!("{key} of the exporter {name}: see docs/guides/outgoing-http.md"),
                );
            }
        }
        if let Some(sampler) = sampler(processors) {
            destination["sampled"] = true.into();
            self.tail_sampling(sampler);
        }
        self.edge["destinations"][&key] = destination;
    }

    /// Converts the policies of a tail sampling processor to the tenant's `tail_sampling`. Without
    /// one of them, traces would be lost, so they are converted as a whole or not at all.
    fn tail_sampling(&mut self, sampler: &YamlNode) {
        let mut policies = Vec::new();
        let mut usual = None::<f64>;
        for entry in sampler.get("policies").into_iter().flat_map(YamlNode::entries) {
            match policy(entry) {
                Some((conditions, percent)) if conditions == json!({}) => {
                    usual = Some(percent.max(usual.unwrap_or(0.0)));
                }
                Some((conditions, percent)) => policies.push((conditions, percent)),
                None => {
                    return self.note(entry, "this policy cannot be converted, so all traces are kept: write tail_sampling in the tenant's file. See docs/guides/tail-sampling.md");
                }
            }
        }
        policies.extend(usual.map(|percent| (json!({}), percent)));
        let policies: Vec<_> = policies
            .into_iter()
            .map(|(mut policy, percent)| {
                policy["keep"] = format!("{percent}%").into();
                policy
            })
            .collect();
        let sampling = json!({ "policies": policies });
        if self.tenant["tail_sampling"].is_null() {
            self.tenant["tail_sampling"] = sampling;
        } else if self.tenant["tail_sampling"] != sampling {
            self.note(sampler, "a tenant has one set of policies for tail sampling, and has got those of another processor");
        }
    }
}

/// Converts one of the Collector's tail sampling policies to its conditions and the percentage of
/// matching traces that it keeps. Returns `None` if it cannot be converted.
fn policy(entry: &YamlNode) -> Option<(Value, f64)> {
    let kind = entry.get("type")?.text()?;
    if kind == "always_sample" {
        return Some((json!({}), 100.0));
    }
    let settings = entry.get(kind)?;
    let keys: Vec<_> = settings.fields().map(|(key, _)| key).collect();
    let texts = |key| {
        settings
            .get(key)
            .into_iter()
            .flat_map(YamlNode::entries)
            .filter_map(YamlNode::text)
            .collect::<Vec<_>>()
    };
    let number = |key| settings.get(key)?.text()?.parse::<f64>().ok();
    let conditions = match (kind, &keys[..]) {
        ("probabilistic", _) => return Some((json!({}), number("sampling_percentage")?)),
        ("latency", ["threshold_ms"]) => {
            json!({ "slower_than": format!("{}ms", number("threshold_ms")?) })
        }
        ("status_code", _) if texts("status_codes") == ["ERROR"] => json!({ "errors": true }),
        ("string_attribute", ["key", "values"] | ["values", "key"]) => {
            let values: Vec<_> = texts("values").into_iter().map(regex::escape).collect();
            json!({ "attributes": { settings.get("key")?.text()?: values.join("|") } })
        }
        _ => return None,
    };
    Some((conditions, 100.0))
}

/// The settings of the tail sampling among these processors.
fn sampler<'a>(processors: &[Component<'a>]) -> Option<&'a YamlNode> {
    processors
        .iter()
        .find(|(name, _)| component_kind(name) == "tail_sampling")
        .map(|(_, node)| *node)
}
