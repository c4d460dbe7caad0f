//! Takes the place of this folder's other files in a build without the feature `kafka`.

use std::sync::Arc;

use anyhow::{Result, bail, ensure};
use tributary_config::{Config, Destination, Kafka};
use tributary_edge::EdgeHandle;
use tributary_forward::{Exporter, Forwarding};

use crate::process::Process;

const ABSENT: &str = "this build cannot use Kafka: take a release, or the binary of 'make build'";

pub(crate) fn exporter(_: &Destination, _: &Kafka) -> Result<Arc<dyn Exporter>> {
    bail!(ABSENT)
}

pub(crate) fn check_sources(config: &Config) -> Result<()> {
    ensure!(config.sources.is_empty(), ABSENT);
    Ok(())
}

impl Process {
    pub(crate) fn start_sources(&mut self, _: &EdgeHandle, _: &Forwarding) -> Result<()> {
        check_sources(&self.options.config)
    }
}
