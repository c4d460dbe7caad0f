//! The destinations of the configuration file, with the secrets that they name. They are read again
//! when any of it changes.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tracing::{info, warn};
use tributary_config::{Config, Destination, Protocol};
use tributary_exporter::{self as otlp, OtlpExporter};
use tributary_forward::{Compression, Exporter, ForwardingHandle};
use tributary_http_client::fill_in;
use tributary_link::ClientTls;
use tributary_model::Tenant;

use crate::kafka;

const READ_EVERY: Duration = Duration::from_secs(1);

/// The destinations. Those for Kafka have their placeholders filled in, and the contents of their
/// files for TLS. The others follow their files themselves.
#[derive(Clone, PartialEq)]
pub(super) struct Settings(BTreeMap<String, (Destination, [Vec<u8>; 3])>);

impl Settings {
    pub(super) fn read(destinations: &BTreeMap<String, Destination>) -> Result<Self> {
        let read = |(name, destination): (&String, &Destination)| {
            let mut destination = destination.clone();
            let Some(kafka) = &mut destination.kafka else {
                return Ok((name.clone(), (destination, Default::default())));
            };
            for text in destination.headers.values_mut().chain(kafka.secrets()) {
                *text = fill_in(text).with_context(|| format!("the destination {name}"))?;
            }
            let ClientTls { ca_file, cert_file, key_file } = kafka.tls.clone().unwrap_or_default();
            let files =
                [ca_file, cert_file, key_file].map(|file| std::fs::read(file).unwrap_or_default());
            Ok((name.clone(), (destination, files)))
        };
        destinations.iter().map(read).collect::<Result<_>>().map(Settings)
    }

    pub(super) fn destinations(&self) -> Result<Vec<tributary_forward::Destination>> {
        let build = |(name, (config, _)): (&String, &(Destination, _))| {
            Ok(tributary_forward::Destination {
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
            })
        };
        self.0.iter().map(build).collect()
    }

    /// Never returns. While the file is invalid, the destinations stay as they are, and
    /// `is_invalid` is set.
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
            let followed = (|| {
                ensure!(
                    std::fs::metadata(&file)?.len() > 0 || self.0.is_empty(),
                    "the file is empty"
                );
                let latest = Settings::read(&Config::load(&file)?.destinations)?;
                if latest != self {
                    let destinations = latest.destinations()?;
                    // A file that is being written may be valid, and lack its end.
                    if earlier.as_ref() == Some(&latest) {
                        forwarder.set_destinations(destinations, &latest.unchanged_since(&self));
                        info!(names = ?latest.0.keys(), "the destinations have changed");
                        self = latest.clone();
                    }
                }
                earlier = Some(latest);
                anyhow::Ok(())
            })();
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
