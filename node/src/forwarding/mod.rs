//! Connects the crate `forward` to the configuration file and to the network.

mod exporter;
mod settings;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use anyhow::{Context, Result};
use tracing::warn;
use tributary_config::{Config, WhenFull};
use tributary_forward::{Forwarder, ForwarderHandle, Options};

use crate::health::ComponentHealth;
use crate::process::Process;
use settings::Settings;

const INVALID: &str = "the configuration file, or a file that it names, has become invalid, and the destinations stay as they were: the log says why";

/// Checks the secrets and certificates of the destinations, before anything has started that would have to be stopped.
pub(crate) fn check(config: &Config) -> Result<()> {
    Settings::read(&config.destinations)?.destinations().map(drop)
}

impl Process {
    /// Starts forwarding. It stops with the edges, after the receivers.
    pub(crate) async fn start_forwarder(&mut self) -> Result<ForwarderHandle> {
        let (forwarder, handle, settings) = self.open_forwarder(false).await?;
        self.edge_stage.spawn("the forwarder", |shutdown| async {
            Box::pin(forwarder.run(shutdown)).await.unwrap_or_else(|error| warn!("{error}"));
        });
        let (watched, is_invalid) = (handle.clone(), Arc::default());
        if let Some(file) = self.options.config_file.clone().filter(|file| file.is_file()) {
            self.input_stage.spawn_endless(
                "the reader of destinations",
                settings.follow(file, handle.clone(), Arc::clone(&is_invalid)),
            );
        }
        self.health.watch("forwarding", move || {
            let waiting = watched
                .problems()
                .into_iter()
                .map(|(name, reason)| format!("data waits for the destination {name}: {reason}"));
            let invalid = is_invalid.load(Ordering::Relaxed).then(|| INVALID.to_owned());
            let reasons = Vec::from_iter(waiting.chain(invalid));
            if reasons.is_empty() {
                ComponentHealth::Ok
            } else {
                ComponentHealth::degraded(reasons.join("; "))
            }
        });
        let (observed, clock) = (handle.clone(), self.clock.clone());
        self.registry.add(&[], move || observed.collect(clock.now_ms()));
        Ok(handle)
    }

    /// Sends what the queue of a stopped node still holds.
    pub(crate) async fn drain_forwarder(&self) -> Result<()> {
        let ((forwarder, ..), (stop, shutdown)) =
            (self.open_forwarder(true).await?, tributary_proto::Shutdown::channel());
        stop.send_replace(true);
        Ok(Box::pin(forwarder.run(shutdown)).await?)
    }

    async fn open_forwarder(
        &self,
        is_draining: bool,
    ) -> Result<(Forwarder, ForwarderHandle, Settings)> {
        let config = &self.options.config;
        let settings = Settings::read(&config.destinations)?;
        let options = Options {
            dir: "forwarding".into(),
            limit_bytes: config.forwarding.limit.get(),
            clients_wait: config.forwarding.when_full == WhenFull::Wait,
            // The counts are delivered afterwards, and a supervisor does not wait for both in full.
            shutdown_timeout: config.edge.shutdown.timeout.get() / if is_draining { 1 } else { 2 },
            needs_all_destinations: is_draining,
        };
        let opened =
            Box::pin(Forwarder::open(options, settings.destinations()?, self.folder.disk.clone()))
                .await;
        let (forwarder, handle) = opened.context("cannot open the forwarding queue")?;
        Ok((forwarder, handle, settings))
    }
}
