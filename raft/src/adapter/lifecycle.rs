//! The settings with which openraft starts, and how to notice that it has ended.

use std::sync::Arc;
use std::time::Duration;

use openraft::{Config, SnapshotPolicy};

use crate::adapter::types::{Raft, RaftGroupId};

/// How long openraft may take to stop. It waits for the disk.
pub(crate) const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of entries after which the cluster's state is written to its file. As many more stay in the log.
const META_SNAPSHOT_ENTRIES: u64 = 1000;

/// The settings of a Raft group. A sole member (`is_alone`) needs neither heartbeats nor elections.
pub(crate) fn config(id: RaftGroupId, is_alone: bool) -> Arc<Config> {
    let mut config = Config {
        cluster_name: id.to_string(),
        enable_tick: !is_alone,
        heartbeat_interval: 250,
        // A follower waits for the maximum, and then for a random time between the two. So an election takes about two seconds.
        election_timeout_min: 500,
        election_timeout_max: 800,
        // The runner of a shard triggers each snapshot, and decides which entries it covers.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: 0,
        replication_lag_threshold: u64::MAX,
        ..Config::default()
    };
    if id == RaftGroupId::META {
        config.snapshot_policy = SnapshotPolicy::LogsSinceLast(META_SNAPSHOT_ENTRIES);
        config.max_in_snapshot_log_to_keep = if is_alone { 0 } else { META_SNAPSHOT_ENTRIES };
    }
    Arc::new(config.validate().expect("the configuration is valid"))
}

/// Waits until openraft has ended, which it does after any error of its storage.
pub(crate) async fn ended(raft: &Raft) {
    let mut metrics = raft.server_metrics();
    while metrics.changed().await.is_ok() {}
}
