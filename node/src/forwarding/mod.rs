//! Connects the crate `forward` to the configuration file and to the network.

mod settings;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use anyhow::{Context, Result};
use tracing::warn;
use tributary_config::{Config, WhenFull};
use tributary_edge::EdgeHandle;
use tributary_forward::{
    Forwarder, ForwarderHandle, Forwarding, Options, Sampler, SamplerHandle, SamplerOptions,
};
use tributary_proto::DecisionRelay;

use crate::health::ComponentHealth;
use crate::process::Process;
use settings::Settings;

const INVALID: &str = "the configuration file, or a file that it names, has become invalid, and the destinations stay as they were: the log says why";

/// Checks the secrets and certificates of the destinations, before anything has started that would have to be stopped.
pub(crate) fn check(config: &Config) -> Result<()> {
    Settings::read(&config.destinations)?.destinations().map(drop)
}

impl Process {
    /// Starts forwarding in front of an edge. It stops with the edges, after the receivers.
    pub(crate) async fn start_forwarding(
        &mut self,
        edge: EdgeHandle,
        relay: Arc<dyn DecisionRelay>,
    ) -> Result<Forwarding> {
        let (forwarder, handle, settings) = self.open_forwarder(false).await?;
        let (sampler, to_sampler) = self.open_sampler(handle.clone(), relay).await?;
        let undelivered = self.undelivered.clone();
        self.edge_stage.spawn("the forwarder", |shutdown| async move {
            let running = forwarder.run(sampler.run(shutdown.clone()), shutdown);
            if let Err(rest) = Box::pin(running).await {
                warn!("{}", undelivered.get_or_init(|| rest));
            }
        });
        let [keeping, watched_sampler, observed_sampler] = [(); 3].map(|()| to_sampler.clone());
        edge.keep_exemplar_traces(move |traces| keeping.keep_exemplars(traces));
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
            let sampling = watched_sampler.problems().into_iter().map(String::from);
            let reasons = Vec::from_iter(waiting.chain(invalid).chain(sampling));
            if reasons.is_empty() {
                ComponentHealth::Ok
            } else {
                ComponentHealth::degraded(reasons.join("; "))
            }
        });
        let (observed, clock) = (handle.clone(), self.clock.clone());
        self.registry.add(&[], move || observed.collect(clock.now_ms()));
        self.registry.add(&[], move || observed_sampler.collect());
        let context = edge.receiver_context();
        Ok(Forwarding { forwarder: handle, sampler: to_sampler, next: Arc::new(edge), context })
    }

    /// Sends what the queue of a stopped node still holds, and the waiting spans of the traces that are kept by now.
    pub(crate) async fn drain_forwarder(&self, relay: Arc<dyn DecisionRelay>) -> Result<()> {
        let (forwarder, handle, _) = self.open_forwarder(true).await?;
        let (sampler, _) = self.open_sampler(handle, relay).await?;
        let (stop, shutdown) = tributary_proto::Shutdown::channel();
        stop.send_replace(true);
        Ok(Box::pin(forwarder.run(sampler.run(shutdown.clone()), shutdown)).await?)
    }

    async fn open_sampler(
        &self,
        forwarder: ForwarderHandle,
        relay: Arc<dyn DecisionRelay>,
    ) -> Result<(Sampler, SamplerHandle)> {
        let config = &self.options.config.forwarding;
        let options = SamplerOptions {
            dir: "sampling".into(),
            disk_bytes: config.sampling_limit.get(),
            memory_bytes: config.sampling_memory.get(),
            files: self.folder.disk.clone(),
            clock: self.clock.clone(),
            access: self.guard.access.clone(),
            relay,
            forwarder,
        };
        Sampler::open(options).await.context("cannot read the spans that wait for tail sampling")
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
