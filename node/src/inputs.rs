//! Starts what brings spans to an edge: the receivers, the sources and the demo.

use std::sync::Arc;

use anyhow::Result;
use tributary_config::Config;
use tributary_edge::EdgeHandle;
use tributary_proto::DecisionRelay;
use tributary_receivers::serving::{self as receivers, Listeners, Receivers, WriteHandler};
use tributary_receivers::{Consumer, Context};

use crate::forwarding::{self, Remainder};
use crate::probe::Target;
use crate::process::ports::listen_anywhere;
use crate::process::{Process, Protection};
use crate::{demo, kafka};

/// Checks the destinations and sources, before anything has started that would have to be stopped.
pub(crate) fn check(config: &Config) -> Result<()> {
    forwarding::check(config)?;
    kafka::check_sources(config)
}

/// Starts the OTLP receivers and the Kafka sources. Their requests pass through the forwarder on
/// their way to the edge.
pub(crate) async fn start(
    process: &mut Process,
    listeners: Listeners,
    edge: EdgeHandle,
    relay: Arc<dyn DecisionRelay>,
    remote_write: WriteHandler,
) -> Result<Remainder> {
    let context = edge.receiver_context();
    let (forwarding, remainder) = Box::pin(forwarding::start(process, edge.clone(), relay)).await?;
    kafka::start_sources(process, &edge, &forwarding)?;
    let protection = process.endpoints().protection().clone();
    let receivers = receivers(process, listeners, Arc::new(forwarding), context, protection)
        .with_remote_write(remote_write);
    process.input_stage().spawn("the receivers", |shutdown| receivers.run(shutdown));
    Ok(remainder)
}

/// Sends the demo's traffic of one region to an edge, through open receivers of its own on
/// loopback. Returns the target by which they can be probed.
pub(crate) async fn start_demo(
    process: &mut Process,
    seed: u64,
    region: &str,
    edge: EdgeHandle,
) -> Result<Target> {
    let (grpc, grpc_address) = listen_anywhere().await?;
    let (http, http_address) = listen_anywhere().await?;
    let listeners = Listeners { grpc: vec![grpc], http: vec![http] };
    let context = edge.receiver_context();
    let receivers = receivers(process, listeners, Arc::new(edge), context, Protection::default());
    process.input_stage().spawn("the receivers", |shutdown| receivers.run(shutdown));
    let files = process.folder().disk.clone();
    let traffic = demo::Traffic::open(seed, region, grpc_address, process.clock(), files).await?;
    process.input_stage().spawn("the demo", |shutdown| traffic.run(shutdown));
    Ok(Target::receiver("tributary-edge", http_address).with_label("region", region))
}

fn receivers(
    process: &Process,
    listeners: Listeners,
    consumer: Arc<dyn Consumer>,
    context: Context,
    Protection { keys, tls }: Protection,
) -> Receivers {
    let options = receivers::Options {
        keys,
        hosts: process.endpoints().guard().hosts.clone(),
        tls,
        ..crate::options::receivers(&process.config().receivers, process.budgets())
    };
    Receivers::new(options, listeners, consumer, context)
}
