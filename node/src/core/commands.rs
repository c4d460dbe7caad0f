//! The lifecycle of a process that runs a core.

use std::time::Duration;

use anyhow::Result;
use tracing::{info, warn};
use tributary_core::CoreError;
use tributary_raft::MembershipError;

use super::banner::banner;
use super::roles::Profile;
use super::running::CoreProcess;
use super::servers::ServerListeners;
use crate::process::ports::Ports;
use crate::process::{HealthPort, Options, StopSignals, announce_readiness};

/// How long a drained core still responds, so that a `tributary ctl core drain` that talks to it
/// sees the end.
const LINGER: Duration = Duration::from_secs(3);

/// Runs until SIGINT or SIGTERM, or until the core has failed or left its cluster.
pub async fn run(profile: Profile, options: Options) -> Result<()> {
    let ports = Ports::new(&options.config.listen, options.port_offset)?;
    let mut signals = StopSignals::catch()?;
    let port = HealthPort::open(&ports).await?;
    let is_in_pod = !options.config.kubernetes.name.is_empty();
    let ended = Box::pin(serve(profile, options, ports, &port, &mut signals)).await;
    let was_drained = |error: &anyhow::Error| {
        matches!(error.downcast_ref(), Some(CoreError::Membership(MembershipError::Drained)))
    };
    if is_in_pod && ended.as_ref().map_or_else(was_drained, |end| *end == End::Drained) {
        // Kubernetes would start a process that ends again and again.
        port.health.stop();
        warn!(
            "this core was drained, and waits for its pod to be deleted: lower the number of replicas, and then delete its volume claim"
        );
        signals.received().await;
        return Ok(());
    }
    ended.map(drop)
}

#[derive(PartialEq)]
enum End {
    Stopped,
    Drained,
}

async fn serve(
    profile: Profile,
    options: Options,
    ports: Ports,
    port: &HealthPort,
    signals: &mut StopSignals,
) -> Result<End> {
    let health = port.health.clone();
    let otlp = ports.listen_for_otlp().await?;
    let listeners = ServerListeners::bind(&ports).await?;
    // Unreachable cores, or a log that cannot be read, delay startup.
    let mut running = tokio::select! {
        opened = Box::pin(CoreProcess::open(profile, options, ports, health.clone())) => opened?,
        () = signals.received() => return Ok(End::Stopped),
    };
    let started = async {
        running.start_local_edges(otlp).await?;
        running.serve(listeners).await
    };
    if let Err(error) = Box::pin(started).await {
        // Otherwise the writes under way fail, and their warnings hide the reason.
        let _ = Box::pin(running.stop()).await;
        return Err(error);
    }
    health.set_starting(false);
    let delay = running.process.stop_delay();
    announce_readiness(&banner(profile.command, &running.process));
    let take_part = Box::pin(async {
        running.core.run().await?;
        info!("this core is drained, and has left its cluster");
        tokio::time::sleep(LINGER).await;
        Ok(End::Drained)
    });
    let ended = tokio::select! {
        () = signals.received_with_delay(health, delay) => Ok(End::Stopped),
        failure = running.process.failed() => Err(failure),
        failure = running.draining_stage.failed() => Err(failure.into()),
        failure = port.failed() => Err(failure),
        ended = take_part => ended,
    };
    info!("stopping");
    port.health.stop();
    let stopped = Box::pin(running.stop()).await;
    ended.and_then(|end| stopped.map(|()| end))
}
