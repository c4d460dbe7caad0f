//! The departure of an edge from its cluster, after it has stopped accepting requests.
//!
//! ```text
//! flush all windows ─▶ send the outbox ─▶ close the producers ─▶ wait for the backup ─▶ finish forwarding ─▶ sign off
//! ```
//!
//! The first three steps are those of the recovery after a crash. So the edge can be killed at any
//! moment, and its next start, or another call of [`leave`], does the rest.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};
use tributary_disk::Files;
use tributary_runtime::{Clock, Shutdown};

use crate::delivery::remote_shards::{RemoteShards, Removed};
use crate::edge::Edge;
use crate::error::EdgeError;
use crate::options::Options;

/// How long the edge waits for the cores to confirm its sign-off, in addition to the time for
/// delivering its data.
const SIGN_OFF_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Error)]
pub enum LeaveError {
    #[error(transparent)]
    Open(#[from] EdgeError),
    #[error(transparent)]
    Removed(#[from] Removed),
    #[error(
        "the cores have not taken all of this edge's counts within {} s. The rest stays in its data folder: start the edge again, or deliver it with 'tributary edge --drain'",
        .0.as_secs()
    )]
    Unsent(Duration),
    #[error(
        "the cores have all of this edge's counts, but their backup lacks the last ones. Keep the data folder until 'tributary edge --drain' succeeds"
    )]
    NotBackedUp,
    #[error(
        "the cores have all of this edge's counts, but it has not signed off: {0}. Start the edge again, or deliver the rest with 'tributary edge --drain'"
    )]
    NotForwarded(String),
}

/// Delivers all data in an edge's folder within the timeout `patience`, and signs the edge off. If
/// that succeeds, the folder may be deleted.
///
/// `forwarding` runs after the counts are sent, and says why the folder still has data for a
/// destination.
pub async fn leave(
    options: Options,
    files: Arc<dyn Files>,
    clock: Arc<dyn Clock>,
    shards: Arc<RemoteShards>,
    patience: Duration,
    forwarding: impl Future<Output = Result<(), String>>,
) -> Result<(), LeaveError> {
    let mut edge = Edge::open_to_drain(options, files, clock, shards.clone()).await?;
    let id = edge.id();
    let mut all_sent = edge.run_until_backed_up();
    let metrics = edge.metrics().clone();
    let (stop, shutdown) = Shutdown::channel();
    let mut running = pin!(edge.run(shutdown));
    let is_backed_up = tokio::select! {
        () = &mut running => Ok(true),
        removed = shards.clone().keep_in_touch(id, metrics) => Err(removed),
        () = sleep(patience) => Ok(false),
    };
    let is_sent = all_sent.try_recv().is_ok();
    if !matches!(is_backed_up, Ok(true)) {
        stop.send_replace(true);
        running.await;
    }
    let is_backed_up = is_backed_up?;
    if !is_sent {
        return Err(LeaveError::Unsent(patience));
    }
    forwarding.await.map_err(LeaveError::NotForwarded)?;
    // The cluster must not list an edge as finished whose folder a restore would still need.
    if !is_backed_up {
        return Err(LeaveError::NotBackedUp);
    }
    if let Ok(Ok(())) = timeout(SIGN_OFF_TIMEOUT, shards.sign_off(id)).await {
        info!("the cores have all of this edge's counts, and it has signed off");
    } else {
        warn!("the cores have all of this edge's counts, but will list it as unreachable");
    }
    Ok(())
}
