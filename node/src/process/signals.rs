//! The signals that stop a process.

use std::io;
use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::timeout;
use tracing::info;

use crate::health::Health;

/// SIGINT and SIGTERM. A process catches them before it opens any data, so that they lead to an
/// orderly shutdown.
pub(crate) struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
}

impl StopSignals {
    pub(crate) fn catch() -> io::Result<Self> {
        Ok(StopSignals {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
        })
    }

    /// Waits for a signal. After SIGTERM, it reports the node as stopping, and waits for `delay` or
    /// for another signal.
    pub(crate) async fn received_with_delay(&mut self, health: Health, delay: Duration) {
        tokio::select! {
            _ = self.interrupt.recv() => return,
            _ = self.terminate.recv() => health.stop(),
        }
        if !delay.is_zero() {
            info!("the node is no longer ready, and serves for {} s more", delay.as_secs());
            let _ = timeout(delay, self.received()).await;
        }
    }

    pub(crate) async fn received(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}
