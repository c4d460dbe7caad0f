//! Liveness: without an operator, every shard gets three caught-up replicas on the right cores in bounded time.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tributary_proto::admin::StatusAnswer;

use super::{Violation, violated};
use crate::cluster::CoreNode;

/// Network partitions of up to 20 s may go on meanwhile.
const BOUND: Duration = Duration::from_secs(300);
const GLANCE: Duration = Duration::from_secs(1);

/// Waits until the status of a running core meets a condition.
pub(crate) async fn settles(
    cores: &[CoreNode],
    is_met: impl Fn(&StatusAnswer) -> bool,
) -> Result<(), Violation> {
    let (began, mut last) = (Instant::now(), None);
    while began.elapsed() < BOUND {
        if let Some((core, life)) = cores.iter().find_map(|core| Some((core, core.life()?))) {
            last = core.machine.run(async move { life.cluster.status().await }).await;
            if last.as_ref().is_some_and(&is_met) {
                return Ok(());
            }
        }
        sleep(GLANCE).await;
    }
    violated("the cluster settles", format!("after {BOUND:?} its status is {last:?}"))
}

/// Whether the cluster consists of all machines that are in use, and no replica is missing or left over.
pub(crate) fn is_settled(cores: &[CoreNode], status: &StatusAnswer) -> bool {
    let in_use = cores.iter().filter(|core| core.state().is_in_use);
    let mut groups = status.raft_groups();
    in_use.map(|core| &core.name).eq(status.cores.iter().map(|core| &core.name))
        && status.cores.iter().all(|core| core.is_up && core.phase().leaving().is_none())
        && status.shards.iter().all(|shard| shard.replicas.len() == status.cores.len().min(3))
        && groups
            .all(|group| group.shortage.is_empty() && !group.is_moving && !group.leader.is_empty())
}
