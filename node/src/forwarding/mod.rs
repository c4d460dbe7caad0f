//! Connects the crate `forward` to the configuration file and to the network.

mod settings;

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use anyhow::{Context, Result};
use tracing::warn;
use tributary_config::{Config, WhenFull};
use tributary_edge::EdgeHandle;
use tributary_forward::{
    ForwardingConsumer, ForwardingHandle, ForwardingService, Options, Sampler, SamplerHandle,
    SamplerOptions, Undelivered,
};
use tributary_proto::DecisionRelay;

use crate::health::ComponentHealth;
use crate::process::Process;
use settings::Settings;

const INVALID: &str = "the configuration file, or a file that it names, has become invalid, and the destinations stay as they were: the log says why";

/// The destinations that still lacked data when the forwarder stopped, if there were any.
pub(crate) type Remainder = Arc<OnceLock<Undelivered>>;

/// Checks the secrets and certificates of the destinations, before anything has started that would
/// have to be stopped.
pub(crate) fn check(config: &Config) -> Result<()> {
    Settings::read(&config.destinations)?.destinations().map(drop)
}

/// Starts forwarding in front of an edge. It stops with the edges, after the receivers.
pub(crate) async fn start(
    process: &mut Process,
    edge: EdgeHandle,
    relay: Arc<dyn DecisionRelay>,
) -> Result<(ForwardingConsumer, Remainder)> {
    let (forwarder, handle, settings) = open_forwarder(process, false).await?;
    let (sampler, to_sampler) = open_sampler(process, handle.clone(), relay).await?;
    let remainder = Remainder::default();
    let undelivered = remainder.clone();
    process.edge_stage().spawn("the forwarder", |shutdown| async move {
        let running = forwarder.run(sampler.run(shutdown.clone()), shutdown);
        if let Err(rest) = Box::pin(running).await {
            warn!("{}", undelivered.get_or_init(|| rest));
        }
    });
    let keeping = to_sampler.clone();
    let watched_sampler = to_sampler.clone();
    let observed_sampler = to_sampler.clone();
    edge.keep_exemplar_traces(move |traces| keeping.keep_exemplars(traces));
    let watched = handle.clone();
    let is_invalid = Arc::default();
    if let Some(file) = process.options().config_file.clone().filter(|file| file.is_file()) {
        process.input_stage().spawn_endless(
            "the reader of destinations",
            settings.follow(file, handle.clone(), Arc::clone(&is_invalid)),
        );
    }
    process.health().watch("forwarding", move || {
        let mut reasons = Vec::new();
        for (name, reason) in watched.problems() {
            reasons.push(format!("data waits for the destination {name}: {reason}"));
        }
        if is_invalid.load(Ordering::Relaxed) {
            reasons.push(INVALID.to_owned());
        }
        reasons.extend(watched_sampler.problems().into_iter().map(String::from));
        if reasons.is_empty() {
            ComponentHealth::Ok
        } else {
            ComponentHealth::degraded(reasons.join("; "))
        }
    });
    let observed = handle.clone();
    process.registry().add_budgets(move || observed.budgets());
    let observed = observed_sampler.clone();
    process.registry().add_budgets(move || observed.budgets());
    let observed = handle.clone();
    let clock = process.clock();
    process.registry().add(&[], move || observed.collect(clock.now()));
    process.registry().add(&[], move || observed_sampler.collect());
    let context = edge.receiver_context();
    let next = Arc::new(edge);
    let unfinished = Default::default();
    let consumer =
        ForwardingConsumer { forwarder: handle, sampler: to_sampler, next, context, unfinished };
    Ok((consumer, remainder))
}

/// Sends what the queue of a stopped node still holds, and the waiting spans of the traces that are
/// kept by now.
pub(crate) async fn drain(process: &Process, relay: Arc<dyn DecisionRelay>) -> Result<()> {
    let (forwarder, handle, _) = open_forwarder(process, true).await?;
    let (sampler, _) = open_sampler(process, handle, relay).await?;
    let (stop, shutdown) = tributary_runtime::Shutdown::channel();
    stop.send_replace(true);
    Ok(forwarder.run(sampler.run(shutdown.clone()), shutdown).await?)
}

async fn open_sampler(
    process: &Process,
    forwarder: ForwardingHandle,
    relay: Arc<dyn DecisionRelay>,
) -> Result<(Sampler, SamplerHandle)> {
    let config = &process.config().forwarding;
    let options = SamplerOptions {
        dir: "sampling".into(),
        disk_bytes: config.tail_sampling_max_size.get(),
        memory_bytes: process.budgets().sampling_bytes as u64,
        files: process.folder().disk.clone(),
        clock: process.clock(),
        access: process.access(),
        relay,
        forwarder,
    };
    Sampler::open(options).await.context("cannot read the spans that wait for tail sampling")
}

async fn open_forwarder(
    process: &Process,
    is_draining: bool,
) -> Result<(ForwardingService, ForwardingHandle, Settings)> {
    let config = process.config();
    let settings = Settings::read(&config.destinations)?;
    let options = Options {
        dir: "forwarding".into(),
        limit_bytes: config.forwarding.max_size.get(),
        clients_wait: config.forwarding.when_full == WhenFull::Wait,
        // The counts are delivered afterwards, and a supervisor does not wait for both in full.
        shutdown_timeout: config.edge.shutdown.timeout.get() / if is_draining { 1 } else { 2 },
        needs_all_destinations: is_draining,
        access: process.access(),
    };
    let opened = Box::pin(ForwardingService::open(
        options,
        settings.destinations()?,
        process.folder().disk.clone(),
    ))
    .await;
    let (forwarder, handle) = opened.context("cannot open the forwarding queue")?;
    Ok((forwarder, handle, settings))
}
