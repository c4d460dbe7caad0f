//! Liveness: when faults end, every shard becomes complete up to the last window in bounded time,
//! and no producer of an earlier process is left.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tributary_core::CoreHandle;
use tributary_proto::ProducerId;
use tributary_time::{Millis, Timestamp};

use crate::clock::now;
use crate::invariants::{Observed, Violation, violated};

/// How long healing may take after the last batch: twice the sum of the network's longest delay and
/// a sender's maximum backoff.
const BOUND: Duration = Duration::from_secs(45);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The state that the cluster has to reach.
pub(crate) struct Healed {
    /// The time up to which every shard must be complete.
    pub(crate) complete_to: Timestamp,
    /// The only producers that may still be open.
    pub(crate) live: BTreeSet<ProducerId>,
    /// When all accepted spans are flushed, in the world's time. A clock that was ahead does not
    /// delay it.
    pub(crate) flushed_at: Timestamp,
}

pub(crate) async fn heals(
    core: &CoreHandle,
    healed: &Healed,
    observed: &Observed,
) -> Result<Duration, Violation> {
    let began = Instant::now();
    loop {
        let Some(missing) = missing(core, healed) else { return Ok(began.elapsed()) };
        // A shard takes one batch of an edge at a time, so a distant edge's backlog takes minutes.
        let since = healed.flushed_at.max(observed.last_progress());
        if began.elapsed() > BOUND && now() > since + Millis::from_duration(BOUND) {
            return violated("all heals", format!("after {:?} {missing}", began.elapsed()));
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn missing(core: &CoreHandle, healed: &Healed) -> Option<String> {
    if now() < healed.flushed_at {
        return Some("an edge may have windows to flush".into());
    }
    let membership = core.cluster.membership();
    let is_awaited = |edge| edge != core.edge.id() && membership.is_awaited(edge);
    for view in core.cluster.store().views() {
        let shard = view.shard();
        let completeness = view.completeness();
        let live: BTreeSet<_> = completeness
            .live
            .iter()
            .map(|(producer, _)| *producer)
            .filter(|producer| is_awaited(producer.edge))
            .collect();
        if live != healed.live {
            return Some(format!(
                "shard {shard} has the live producers {live:?}, not {:?}",
                healed.live
            ));
        }
        let wanted = healed.complete_to;
        if completeness.for_awaited_edges(is_awaited).is_none_or(|complete| complete < wanted) {
            return Some(format!(
                "shard {shard} is complete to {:?}, not {wanted:?}",
                completeness.for_awaited_edges(is_awaited)
            ));
        }
    }
    None
}
