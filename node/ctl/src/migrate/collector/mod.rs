//! Converts the configuration of a Collector. One span metrics connector, with the processors
//! before and after it, becomes the tenant's file. The OTLP receiver and exporters become the
//! edge's.

mod connector;
mod edge;
mod ottl;
mod pipelines;
mod processors;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use serde_json::{Value, json};
use tributary_config::{Config, Retention, TenantFile, YamlNode};

use self::pipelines::Pipelines;
use crate::table::printable;

#[derive(Args)]
pub struct CollectorArgs {
    /// The Collector's YAML file, an OpenTelemetryCollector resource, or the values of a Helm chart
    file: PathBuf,
    /// The name of the tenant
    #[arg(long, default_value = "default")]
    tenant: String,
    /// The span metrics connector that is converted [default: the first one]
    #[arg(long, value_name = "NAME")]
    connector: Option<String>,
    /// The folder into which tenant.yaml and edge.yaml are written. They must not exist yet
    #[arg(long, value_name = "DIR", default_value = ".")]
    out: PathBuf,
}

/// The tenant's file and the edge's file while they are built, with the notes for the user.
struct Conversion {
    tenant: Value,
    edge: Value,
    /// The notes for the user on settings that could not be converted. The key is the line in the
    /// Collector's file and the note's text.
    notes: BTreeMap<(u64, String), Effect>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    Other,
    /// The span metrics may have other names, labels or counts than the Collector's.
    OnSpanMetrics,
}

pub(super) fn run(args: &CollectorArgs) -> Result<()> {
    let source = args.file.display();
    let text =
        std::fs::read_to_string(&args.file).with_context(|| format!("cannot read {source}"))?;
    let conversion = convert(&text, args).with_context(|| format!("cannot convert {source}"))?;
    let paths = ["tenant.yaml", "edge.yaml"].map(|name| args.out.join(name));
    for path in &paths {
        ensure!(!path.exists(), "{} exists: delete it, or choose another --out", path.display());
    }
    let texts = conversion.files()?;
    std::fs::create_dir_all(&args.out)?;
    for (path, text) in paths.iter().zip(texts) {
        let written = File::create_new(path).and_then(|mut file| file.write_all(text.as_bytes()));
        written.with_context(|| format!("cannot write {}", path.display()))?;
    }
    println!("Wrote {} and {}.", paths[0].display(), paths[1].display());
    for (effect, title) in [
        (Effect::OnSpanMetrics, "Not carried over, so the span metrics may differ:"),
        (Effect::Other, "Not carried over, without an effect on the span metrics:"),
    ] {
        let mut notes = conversion.notes.iter().filter(|(_, noted)| **noted == effect).peekable();
        if notes.peek().is_some() {
            println!("\n{title}");
        }
        for ((line, text), _) in notes {
            println!("  {source}:{line}: {}", printable(text));
        }
    }
    Ok(())
}

fn convert(text: &str, args: &CollectorArgs) -> Result<Conversion> {
    let root = YamlNode::parse(text).map_err(anyhow::Error::msg)?;
    // The Operator's resource can have the configuration as a text.
    let embedded = root.get("spec").and_then(|spec| spec.get("config"));
    let root = match embedded.and_then(YamlNode::parse_text) {
        Some(inner) => inner.map_err(anyhow::Error::msg)?,
        None => root,
    };
    let Some(config) = find_config(&root) else {
        bail!("it has no span metrics connector in a section connectors");
    };
    let pipelines = Pipelines::new(config);
    let mut conversion = Conversion {
        tenant: json!({ "name": args.tenant }),
        edge: json!({}),
        notes: BTreeMap::new(),
    };
    let names: Vec<_> = span_metrics_connectors(config).map(|(name, _)| name).collect();
    let chosen = args.connector.as_deref().unwrap_or(names[0]);
    ensure!(names.contains(&chosen), "--connector has to be one of {}", names.join(", "));
    for (name, connector) in config.get("connectors").into_iter().flat_map(YamlNode::fields) {
        match component_kind(name) {
            _ if name == chosen => {
                // This feature gate is among the arguments of the process, as in a Helm chart.
                let has_old_names = text.contains("connector.spanmetrics.legacyMetricNames");
                conversion.span_metrics(&pipelines, name, connector, has_old_names);
            }
            "spanmetrics" => conversion.differs(connector, format!(
                "the connector {name}: a tenant has one set of span metrics. Query the sums of {chosen} that you need, or convert this one with --connector for another tenant"
            )),
            "servicegraph" => conversion.note(connector, format!(
                "the connector {name}: Tributary derives the service graph from client spans, without these settings"
            )),
            "forward" => {}
            _ => conversion.note(connector, format!("the connector {name}: keep it in a Collector")),
        }
    }
    conversion.edge(&pipelines);
    Ok(conversion)
}

/// Finds the first node that has a span metrics connector. In the values of a Helm chart, the
/// Collector's configuration is nested under some key.
fn find_config(node: &YamlNode) -> Option<&YamlNode> {
    if span_metrics_connectors(node).next().is_some() {
        return Some(node);
    }
    node.fields().find_map(|(_, below)| find_config(below))
}

fn span_metrics_connectors(config: &YamlNode) -> impl Iterator<Item = (&str, &YamlNode)> {
    let connectors = config.get("connectors").into_iter().flat_map(YamlNode::fields);
    connectors.filter(|(name, _)| component_kind(name) == "spanmetrics")
}

/// The type of a component, in its original spelling: `span_metrics/db` gives `spanmetrics`.
fn component_kind(name: &str) -> &str {
    match name.split('/').next().unwrap_or(name) {
        "span_metrics" => "spanmetrics",
        "service_graph" => "servicegraph",
        "otlp_grpc" => "otlp",
        "otlp_http" => "otlphttp",
        "k8s_attributes" => "k8sattributes",
        "resource_detection" => "resourcedetection",
        "metrics_transform" => "metricstransform",
        kind => kind,
    }
}

impl Conversion {
    fn note(&mut self, at: &YamlNode, text: impl Into<String>) {
        self.notes.entry((at.line, text.into())).or_insert(Effect::Other);
    }

    fn differs(&mut self, at: &YamlNode, text: impl Into<String>) {
        self.notes.insert((at.line, text.into()), Effect::OnSpanMetrics);
    }

    /// Appends to a list in the tenant's section `metrics`.
    fn push(&mut self, list: &str, entry: Value) {
        match &mut self.tenant["metrics"][list] {
            Value::Array(entries) => entries.push(entry),
            absent => *absent = json!([entry]),
        }
    }

    /// The text of a YAML node. If it refers to the Collector's environment with `${…}`, this adds
    /// a note for the user and returns `None`.
    fn literal(&mut self, node: &YamlNode, effect: Effect) -> Option<String> {
        let text = node.text()?;
        if !text.replace("$$", "").contains("${") {
            return Some(text.replace("$$", "$"));
        }
        let advice =
            format!("{text} depends on the environment: write its value here, and convert again");
        self.notes.insert((node.line, advice), effect);
        None
    }

    /// Returns the texts of the tenant's file and the edge's file. Fails if a cluster would not
    /// accept them.
    fn files(&self) -> Result<[String; 2]> {
        let [tenant, edge] = [&self.tenant, &self.edge].map(serde_saphyr::to_string);
        let tenant = TenantFile::parse(Path::new("tenant.yaml"), &tenant?, &Retention::default());
        let tenant =
            tenant.context("the result would not be valid: change the Collector's file")?;
        let edge = edge?;
        Config::parse(Path::new("edge.yaml"), &edge)
            .context("the result would not be valid: change the Collector's file")?;
        Ok([tenant.to_yaml(), edge])
    }
}

#[cfg(test)]
#[path = "collector_test.rs"]
mod tests;
