//! The destinations of the configuration file, with the secrets that they name. They are read again
//! when any of it changes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tracing::{info, warn};
use tributary_config::{Config, Destination, Protocol};
use tributary_exporter::{self as otlp, OtlpExporter};
use tributary_forward::{Compression, Exporter, ForwardingHandle};
use tributary_http_client::fill_in;
use tributary_model::Tenant;
use tributary_tls::ClientTls;

use crate::kafka;

const READ_EVERY: Duration = Duration::from_secs(1);

/// The configured destinations by name, in a form that can be compared to find changes. Those for
/// Kafka have their placeholders filled in, and the contents of their files for TLS. The others
/// follow their files themselves.
#[derive(Clone, PartialEq)]
pub(super) struct Settings(BTreeMap<String, (Destination, [Vec<u8>; 3])>);

impl Settings {
    pub(super) fn read(destinations: &BTreeMap<String, Destination>) -> Result<Self> {
        let mut settings = BTreeMap::new();
        for (name, destination) in destinations {
            let mut destination = destination.clone();
            let Some(kafka) = &mut destination.kafka else {
                settings.insert(name.clone(), (destination, Default::default()));
                continue;
            };
            for text in destination.headers.values_mut().chain(kafka.secrets()) {
                *text = fill_in(text).with_context(|| format!("the destination {name}"))?;
            }
            let ClientTls { ca_file, cert_file, key_file } = kafka.tls.clone().unwrap_or_default();
            let files =
                [ca_file, cert_file, key_file].map(|file| std::fs::read(file).unwrap_or_default());
            settings.insert(name.clone(), (destination, files));
        }
        Ok(Settings(settings))
    }

    pub(super) fn destinations(&self) -> Result<Vec<tributary_forward::Destination>> {
        let mut destinations = Vec::new();
        for (name, (config, _)) in &self.0 {
            destinations.push(tributary_forward::Destination {
                name: name.clone(),
                signals: config.signals.clone(),
                tenants: config
                    .tenants
                    .iter()
                    .flatten()
                    .map(|name| Tenant::new(name))
                    .collect::<Result<_, _>>()?,
                is_sampled: config.sampled,
                edits: config.edits(),
                // Kafka compresses batches of messages itself.
                compression: if config.kafka.is_some() {
                    Compression::None
                } else {
                    config.compression
                },
                message_bytes: config.max_request_size().in_memory(),
                concurrency: config.concurrency as usize,
                exporter: exporter(config).with_context(|| format!("the destination {name}"))?,
            });
        }
        Ok(destinations)
    }

    /// Reads the configuration file every second, for ever, and gives changed destinations to the
    /// forwarder. While the file is invalid, the destinations stay as they are, and `is_invalid` is
    /// set.
    pub(super) async fn follow(
        mut self,
        file: PathBuf,
        forwarder: ForwardingHandle,
        is_invalid: Arc<AtomicBool>,
    ) {
        let mut earlier = None;
        let mut logged = None;
        loop {
            tokio::time::sleep(READ_EVERY).await;
            let followed = self.reload(&file, &forwarder, &mut earlier);
            let error = followed.err().map(|error| format!("{error:#}"));
            is_invalid.store(error.is_some(), Ordering::Relaxed);
            if error != logged
                && let Some(error) = &error
            {
                warn!("the destinations stay as they were: {error}");
            }
            logged = error;
        }
    }

    /// Reads the file once, and applies its destinations if they have changed and are the same as
    /// in `earlier`, the previous reading.
    fn reload(
        &mut self,
        file: &Path,
        forwarder: &ForwardingHandle,
        earlier: &mut Option<Settings>,
    ) -> Result<()> {
        ensure!(std::fs::metadata(file)?.len() > 0 || self.0.is_empty(), "the file is empty");
        let latest = Settings::read(&Config::load(file)?.destinations)?;
        if latest != *self {
            let destinations = latest.destinations()?;
            // A file that is being written may be valid, and lack its end.
            if earlier.as_ref() == Some(&latest) {
                forwarder.set_destinations(destinations, &latest.unchanged_since(self));
                info!(names = ?latest.0.keys(), "the destinations have changed");
                *self = latest.clone();
            }
        }
        *earlier = Some(latest);
        Ok(())
    }

    /// The names of the destinations that have the same settings and secrets in `earlier`.
    fn unchanged_since(&self, earlier: &Settings) -> Vec<&str> {
        let same = self.0.iter().filter(|(name, settings)| earlier.0.get(*name) == Some(*settings));
        same.map(|(name, _)| name.as_str()).collect()
    }
}

fn exporter(config: &Destination) -> Result<Arc<dyn Exporter>> {
    if let Some(cluster) = &config.kafka {
        return kafka::exporter(config, cluster);
    }
    let protocol = match config.protocol {
        Protocol::Grpc => otlp::Protocol::Grpc,
        Protocol::Http => otlp::Protocol::Http,
    };
    Ok(Arc::new(OtlpExporter::new(&config.endpoint, protocol, config.endpoint_settings())?))
}
