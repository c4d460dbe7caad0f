//! Rolling upgrades: the upgrade lock, which a node must hold to restart with a new release.

use tonic::Status;
use tracing::{info, warn};
use tributary_proto::admin::json::is_healthy;
use tributary_proto::admin::{
    NodeRelease, ReportReleaseRequest, RolloutAnswer, RolloutStatus, StatusAnswer,
};
use tributary_proto::{Clock, SystemClock};
use tributary_raft::{
    ChangeError, Cluster, LockRefusal, MetadataCommand, RolloutChange, archive_of,
};

use super::changes::{change, refusal};

const MAX_RELEASE_BYTES: usize = 64;
/// A longer reason for a failure is truncated to this many characters.
const MAX_REASON_CHARS: usize = 300;

pub(super) fn status(cluster: &Cluster) -> RolloutStatus {
    let (state, now_ms) = (cluster.node.state(), SystemClock.now_ms());
    let node = |name: &String| {
        let known = state.rollout.nodes.get(name).cloned().unwrap_or_default();
        NodeRelease {
            name: name.clone(),
            installing: known.lock_at(now_ms).map(|lock| lock.release.clone()).unwrap_or_default(),
            release: known.release,
            is_automatic: known.is_automatic,
            failures: known.failures.into_iter().collect(),
        }
    };
    RolloutStatus {
        latest: state.rollout.latest.clone(),
        nodes: state.registrations.nodes.keys().map(node).collect(),
    }
}

/// A core gets the upgrade lock only while the cluster is healthy. The previous core released the lock only once its replicas had
/// caught up, so the check stays valid even if that core has acquired and released the lock since.
pub(super) async fn acquire_lock(
    cluster: &Cluster,
    node: String,
    release: String,
) -> Result<RolloutAnswer, Status> {
    check_name(&release)?;
    match cluster.node.state().rollout.check_lock(&node, &release, SystemClock.now_ms()) {
        Ok(()) => {}
        Err(failed @ LockRefusal::HasFailed { .. }) => {
            return Err(Status::permission_denied(failed.to_string()));
        }
        Err(other) => return Ok(wait(other.to_string())),
    }
    if node.starts_with("core/") {
        let status = cluster.status().await;
        if !is_healthy(&status) {
            return Ok(wait(
                "a core is unreachable or a shard is under-replicated, as 'tributary ctl status' shows",
            ));
        }
        if status.cores.len() == 2 {
            return Ok(wait(
                "the cluster has only two cores, and would lose its quorum while this one restarts",
            ));
        }
    }
    let lock = RolloutChange::AcquireLock {
        node: node.clone(),
        release: release.clone(),
        now_ms: SystemClock.now_ms(),
    };
    match cluster.groups.change_state(&MetadataCommand::ChangeRollout(lock)).await {
        Ok(()) => {
            info!(node, release, "a node has acquired the upgrade lock");
            Ok(RolloutAnswer::default())
        }
        Err(ChangeError::Refused(reason)) => Ok(wait(reason)),
        Err(error) => Err(refusal(error)),
    }
}

/// Timers repeat their report every minute, so one that says nothing new causes no entry.
pub(super) async fn report(
    cluster: &Cluster,
    node: String,
    request: ReportReleaseRequest,
) -> Result<RolloutAnswer, Status> {
    let ReportReleaseRequest { release, failure, is_automatic, .. } = request;
    check_name(&release)?;
    let rollout = cluster.node.state().rollout.clone();
    let known = rollout.nodes.get(&node).cloned().unwrap_or_default();
    let is_latest =
        !node.starts_with("core/") || archive_of(&rollout.latest) == archive_of(&release);
    let reported = if !failure.is_empty() {
        let reason: String =
            failure.chars().filter(|c| !c.is_control()).take(MAX_REASON_CHARS).collect();
        warn!(node, release, reason, "a release has failed on a node");
        RolloutChange::Failed { node, release, reason }
    } else if is_latest
        && known.lock.is_none()
        && (&known.release, known.is_automatic) == (&release, is_automatic)
    {
        return Ok(RolloutAnswer::default());
    } else {
        if let Some(name) = node.strip_prefix("core/").filter(|_| known.lock.is_some())
            && !has_caught_up(&cluster.status().await, name)
        {
            return Ok(wait("the replicas of this core have not caught up"));
        }
        RolloutChange::Installed { node, release, is_automatic }
    };
    change(cluster, MetadataCommand::ChangeRollout(reported)).await?;
    Ok(RolloutAnswer::default())
}

fn has_caught_up(status: &StatusAnswer, name: &str) -> bool {
    status.cores.iter().filter(|core| core.name == name).any(|core| {
        let replicas = status.shards.iter().flat_map(|shard| &shard.replicas);
        let current = replicas.filter(|replica| replica.node == core.node && replica.is_current);
        core.problem.is_empty() && current.count() >= core.holds as usize
    })
}

fn check_name(release: &str) -> Result<(), Status> {
    let is_allowed = |c: char| c.is_ascii_hexdigit() || c == '+';
    if release.is_empty() || release.len() > MAX_RELEASE_BYTES || !release.chars().all(is_allowed) {
        return Err(Status::invalid_argument(format!(
            "a release is named by 1 to {MAX_RELEASE_BYTES} hexadecimal digits and +"
        )));
    }
    Ok(())
}

fn wait(reason: impl Into<String>) -> RolloutAnswer {
    RolloutAnswer { waiting_for: reason.into() }
}
