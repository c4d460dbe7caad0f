//! All replicas of a shard that have applied the same entries hold the same.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tributary_store::StoreHandle;

use crate::cluster::Cores;
use crate::invariants::{Violation, violated};

/// How long the replicas may take to have applied the same entries at one moment. New ones come
/// every few seconds.
const BOUND: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) async fn replicas_are_alike(cores: &[StoreHandle]) -> Result<(), Violation> {
    for shard in 0..usize::from(cores[0].shards()) {
        let began = Instant::now();
        let views = loop {
            let views: Vec<_> = cores
                .iter()
                .flat_map(StoreHandle::views)
                .filter(|view| usize::from(view.shard().0) == shard)
                .collect();
            if views.iter().all(|view| view.entries() == views[0].entries()) {
                break views;
            }
            if began.elapsed() > BOUND {
                let entries: Vec<_> = views.iter().map(tributary_store::View::entries).collect();
                return violated(
                    "replicas are alike",
                    format!("shard {shard} has {entries:?} entries"),
                );
            }
            sleep(POLL_INTERVAL).await;
        };
        if views.len() < cores.len().min(3) {
            let what = format!("shard {shard} has {} replicas", views.len());
            return violated("replicas are alike", what);
        }
        let mut digests = Vec::new();
        for view in &views {
            digests.push(view.replica_digest().await.expect("the disk is sound"));
        }
        if digests.iter().any(|digest| *digest != digests[0]) {
            return violated("replicas are alike", format!("shard {shard} has {digests:?}"));
        }
    }
    Ok(())
}

/// Checks that the cluster's own comparison of its replicas, the cluster metadata included, has
/// found no difference.
pub(crate) async fn no_divergence_is_reported(cores: &Cores) -> Result<(), Violation> {
    for core in cores.in_use() {
        let status = core.machine.call(|core| async move { core.control.status.get().await }).await;
        if let Some(group) =
            status.unwrap_or_default().raft_groups().find(|group| group.has_diverged)
        {
            return violated(
                "replicas are alike",
                format!("{} reports {group:?}", core.machine.name),
            );
        }
    }
    Ok(())
}
