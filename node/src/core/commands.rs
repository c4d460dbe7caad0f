//! The order in which `tributary core` and `tributary dev` start their parts.

use std::time::Duration;

use anyhow::Result;
use tracing::info;
use tributary_client::Role;
use tributary_raft::MembershipError;

use super::banner::banner;
use super::link::CoreLink;
use super::running::Core;
use super::servers::ServerListeners;
use crate::identity::Joining;
use crate::process::ports::Ports;
use crate::process::{DataFolder, Options, Protection, StopSignals, announce_readiness};

/// How long a drained core still answers, so that a `tributary ctl node drain` that talks to it sees the end.
const LINGER: Duration = Duration::from_secs(3);

/// Runs a core that edges and other cores can reach, until SIGINT or SIGTERM.
pub async fn run(options: Options) -> Result<()> {
    let ports = Ports::new(&options.config.listen, options.port_offset)?;
    let otlp = ports.listen_for_otlp().await?;
    let listeners = ServerListeners::bind(&ports).await?;
    let mut signals = StopSignals::catch()?;
    let folder = DataFolder::open_for_core(&options).await?;
    let start = async {
        let identity = folder.identity(Role::Core, &options.joining, &options.config).await?;
        let (node, link) =
            CoreLink::listen(&options.config, &ports, &identity)?.join(&folder).await?;
        anyhow::Ok((Core::open(options, ports, folder, Some(identity), node).await?, link))
    };
    // Unreachable cores, or a log that cannot be read, delay startup.
    let (mut core, link) = tokio::select! {
        started = Box::pin(start) => started?,
        () = signals.received() => return Ok(()),
    };
    let own_edge = core.start_local_edges(otlp).await?;
    core.start_retention();
    core.accept_links(link, own_edge.id());
    core.serve(listeners, own_edge).await?;
    run_until_stopped("core", core, signals).await
}

/// Runs a cluster of one core without a link, until SIGINT or SIGTERM.
pub async fn run_dev(options: Options) -> Result<()> {
    let ports = Ports::new(&options.config.listen, options.port_offset)?;
    let otlp = ports.listen_for_otlp().await?;
    let listeners = ServerListeners::bind(&ports).await?;
    let mut signals = StopSignals::catch()?;
    let folder = DataFolder::open_for_core(&options).await?;
    let identity = if Protection::is_needed(&options.config.listen, ports.is_exposed()) {
        let founding = Joining { init: true, ..Joining::default() };
        Some(folder.identity(Role::Core, &founding, &options.config).await?)
    } else {
        None
    };
    let mut core = tokio::select! {
        core = Box::pin(Core::open_alone(options, ports, folder, identity)) => core?,
        () = signals.received() => return Ok(()),
    };
    let own_edge = core.start_local_edges(otlp).await?;
    core.start_retention();
    core.renew_certificates(None);
    core.serve(listeners, own_edge).await?;
    run_until_stopped("dev", core, signals).await
}

async fn run_until_stopped(command: &str, mut core: Core, mut signals: StopSignals) -> Result<()> {
    announce_readiness(&banner(command, &core.process));
    let ended = tokio::select! {
        () = signals.received() => Ok(()),
        ended = Box::pin(take_part(&mut core)) => ended,
    };
    info!("stopping");
    core.stop().await.and(ended)
}

/// Returns when the core has failed, or is no longer in its cluster.
async fn take_part(core: &mut Core) -> Result<()> {
    let cluster = core.cluster.clone();
    let work = async {
        tokio::select! {
            failure = core.failed() => return Err(failure),
            () = cluster.await_drain() => {}
        }
        core.drain_own_edge().await?;
        Err(core.failed().await)
    };
    let reason = tokio::select! {
        failed = work => return failed,
        reason = cluster.keep_up() => reason,
    };
    let MembershipError::Drained = reason else { return Err(reason.into()) };
    info!("this core is drained, and has left its cluster");
    tokio::time::sleep(LINGER).await;
    Ok(())
}
