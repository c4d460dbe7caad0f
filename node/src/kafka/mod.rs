//! Kafka as a destination and as a source. Each message is one OTLP request, as the Collector's Kafka exporter writes it.

mod client;
mod exporter;
mod source;
mod source_status;

use anyhow::{Context, Result};
pub(crate) use exporter::exporter;
use source::{SourceReader, consumer_settings};
use tributary_config::Config;
use tributary_edge::EdgeHandle;
use tributary_forward::Forwarding;

use crate::health::ComponentHealth;
use crate::process::Process;

/// Checks the secrets and properties of the sources, before anything has started that would have to be stopped.
pub(crate) fn check_sources(config: &Config) -> Result<()> {
    config.sources.iter().try_for_each(|(name, source)| {
        consumer_settings(source).map(drop).with_context(|| format!("the source {name}"))
    })
}

impl Process {
    /// Starts to read the sources. They stop with the receivers.
    pub(crate) fn start_sources(
        &mut self,
        edge: &EdgeHandle,
        forwarding: &Forwarding,
    ) -> Result<()> {
        for (name, source) in self.options.config.sources.clone() {
            let reader = SourceReader::new(&name, source, edge, forwarding.clone());
            let reader = reader.with_context(|| format!("the source {name}"))?;
            let (watched, observed) = (reader.status(), reader.status());
            self.health.watch(&format!("source:{name}"), move || {
                watched.problem().map_or(ComponentHealth::Ok, ComponentHealth::degraded)
            });
            self.registry.add(&[("source", &name)], move || observed.collect());
            self.input_stage.spawn("a source", |shutdown| reader.run(shutdown));
        }
        Ok(())
    }
}
