//! The life of a process that runs a core.

use std::time::Duration;

use anyhow::Result;
use tracing::info;

use super::banner::banner;
use super::roles::Profile;
use super::running::CoreProcess;
use super::servers::ServerListeners;
use crate::process::ports::Ports;
use crate::process::{Options, StopSignals, announce_readiness};

/// How long a drained core still answers, so that a `tributary ctl node drain` that talks to it sees the end.
const LINGER: Duration = Duration::from_secs(3);

/// Runs until SIGINT or SIGTERM, or until the core has failed or left its cluster.
pub async fn run(profile: Profile, options: Options) -> Result<()> {
    let ports = Ports::new(&options.config.listen, options.port_offset)?;
    let otlp = ports.listen_for_otlp().await?;
    let listeners = ServerListeners::bind(&ports).await?;
    let mut signals = StopSignals::catch()?;
    // Unreachable cores, or a log that cannot be read, delay startup.
    let mut running = tokio::select! {
        opened = Box::pin(CoreProcess::open(profile, options, ports)) => opened?,
        () = signals.received() => return Ok(()),
    };
    running.start_local_edges(otlp).await?;
    running.serve(listeners).await?;
    announce_readiness(&banner(profile.command, &running.process));
    let take_part = Box::pin(async {
        running.core.run().await?;
        info!("this core is drained, and has left its cluster");
        tokio::time::sleep(LINGER).await;
        Ok(())
    });
    let ended = tokio::select! {
        () = signals.received() => Ok(()),
        failure = running.process.failed() => Err(failure),
        ended = take_part => ended,
    };
    info!("stopping");
    Box::pin(running.stop()).await.and(ended)
}
