//! The order in which `tributary core` and `tributary dev` start their parts.

use anyhow::Result;
use tracing::info;

use super::banner::banner;
use super::link::CoreLink;
use super::running::Core;
use super::servers::ServerListeners;
use crate::process::ports::Ports;
use crate::process::{DataFolder, Options, StopSignals};

/// Runs a core that edges and other cores can reach, until SIGINT or SIGTERM.
pub async fn run(options: Options) -> Result<()> {
    let ports = Ports::with_offset(options.port_offset)?;
    let otlp = ports.listen_for_otlp().await?;
    let listeners = ServerListeners::bind(&ports).await?;
    let link = CoreLink::listen(&options.config.link, ports.link)?;
    let mut signals = StopSignals::catch()?;
    let folder = DataFolder::open_for_core(&options).await?;
    // Cores that are away, or a log that cannot be read, hold up the start.
    let (member, link) = tokio::select! {
        joined = link.join(&folder, options.config.store.options().shards) => joined?,
        () = signals.received() => return Ok(()),
    };
    let mut core = tokio::select! {
        core = Core::open(options, ports, folder, member) => core?,
        () = signals.received() => return Ok(()),
    };
    let own_edge = core.start_local_edges(otlp).await?;
    core.start_retention();
    core.accept_links(link, own_edge.id());
    core.serve(listeners, own_edge);
    run_until_stopped("core", core, signals).await
}

/// Runs a cluster of one core without a link, until SIGINT or SIGTERM.
pub async fn run_dev(options: Options) -> Result<()> {
    let ports = Ports::with_offset(options.port_offset)?;
    let otlp = ports.listen_for_otlp().await?;
    let listeners = ServerListeners::bind(&ports).await?;
    let mut signals = StopSignals::catch()?;
    let folder = DataFolder::open_for_core(&options).await?;
    let mut core = tokio::select! {
        core = Core::open_alone(options, ports, folder) => core?,
        () = signals.received() => return Ok(()),
    };
    let own_edge = core.start_local_edges(otlp).await?;
    core.start_retention();
    core.serve(listeners, own_edge);
    run_until_stopped("dev", core, signals).await
}

async fn run_until_stopped(command: &str, mut core: Core, mut signals: StopSignals) -> Result<()> {
    println!("{}", banner(command, &core.process.ports, &core.process.options));
    let ended = tokio::select! {
        () = signals.received() => Ok(()),
        failure = core.failed() => Err(failure),
    };
    info!("stopping");
    core.stop().await.and(ended)
}
