//! What the heartbeats say about the health of a core, for the status and the metrics.

use tributary_proto::link::{Latencies, SlowCause};
use tributary_time::Millis;

use crate::node::raft_node::RaftNode;

#[derive(Clone, Copy, Debug)]
pub struct CoreCondition {
    /// How far the core's clock is ahead of the cluster time.
    pub clock_offset: Millis,
    /// The core's recent disk, CPU and network latencies. A core of release 0.1.0 reports none, and
    /// neither does a core that is alone.
    pub latencies: Option<Latencies>,
    pub slow_cause: SlowCause,
    /// Whether the core's data folder has gone back in time, and its replicas are not yet copied
    /// again.
    pub is_reverted: bool,
}

impl RaftNode {
    /// The health of a core according to the heartbeats. It is `None` unless the core is this one,
    /// or responds to heartbeats.
    pub(crate) fn condition_of(&self, core: u64) -> Option<CoreCondition> {
        let clock_offset = self.clock_offset(core)?;
        if core == self.id {
            let slowness = self.slowness.lock();
            return Some(CoreCondition {
                clock_offset,
                latencies: (!self.is_alone()).then(|| slowness.latencies()),
                slow_cause: slowness.cause(),
                is_reverted: self.progress.is_reverted(),
            });
        }
        let report = self.peer_report(core)?;
        Some(CoreCondition {
            clock_offset,
            latencies: report.latencies,
            slow_cause: report.slow_cause,
            is_reverted: report.is_reverted,
        })
    }
}
