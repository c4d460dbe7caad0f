//! Rolling upgrades: the upgrade lock, which a node must hold to restart with a new release.

use tracing::{info, warn};
use tributary_admin_proto::{NodeRelease, ReportReleaseRequest, RolloutStatus, StatusResponse};
use tributary_metadata::{LockRejection, MetadataCommand, Rejection, RolloutChange, archive_of};
use tributary_raft::{ChangeError, Cluster};
use tributary_tls::pki::PeerName;

use crate::error::ControlError;
use crate::status::ClusterStatus;

const MAX_RELEASE_BYTES: usize = 64;
/// A longer reason for a failure is truncated to this many characters.
const MAX_REASON_CHARS: usize = 300;

/// Why a node has to wait during a rolling upgrade, before it can take or release the upgrade lock.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpgradeWait {
    #[error(transparent)]
    Lock(LockRejection),
    #[error(
        "a core is unreachable or a shard is under-replicated, as 'tributary ctl status' shows"
    )]
    Unhealthy,
    #[error("the cluster has only two cores, and would lose its quorum while this one restarts")]
    TwoCores,
    #[error("the replicas of this core have not caught up")]
    CatchingUp,
}

pub struct Upgrades {
    pub(crate) cluster: Cluster,
    pub(crate) status: ClusterStatus,
}

impl Upgrades {
    pub fn status(&self) -> RolloutStatus {
        let state = self.cluster.metadata();
        let now = self.cluster.now();
        let nodes = state.registrations.nodes.keys().map(|name| {
            let known = state.rollout.nodes.get(name).cloned().unwrap_or_default();
            NodeRelease {
                name: name.to_string(),
                installing: known.lock_at(now).map(|lock| lock.release.clone()).unwrap_or_default(),
                release: known.release,
                is_automatic: known.is_automatic,
                failures: known.failures.into_iter().collect(),
            }
        });
        RolloutStatus { latest: state.rollout.latest.clone(), nodes: nodes.collect() }
    }

    /// Forgets which releases have failed, so that nodes may try them again.
    pub async fn forget_failures(&self) -> Result<(), ControlError> {
        Ok(self
            .cluster
            .change(MetadataCommand::ChangeRollout(RolloutChange::ForgetFailures))
            .await?)
    }

    /// Raises the format level to that of the new release, and returns it.
    pub async fn finish(&self) -> Result<u32, ControlError> {
        self.cluster.change(MetadataCommand::FinishUpgrade).await?;
        Ok(self.cluster.membership().level)
    }

    /// Tries to give a node the upgrade lock. Returns `None` if the node now holds it, and
    /// otherwise why it has to wait.
    ///
    /// A core gets the upgrade lock only while the cluster is healthy. The previous core released
    /// the lock only once its replicas had caught up, so the check stays valid even if that core
    /// has acquired and released the lock since.
    pub async fn acquire_lock(
        &self,
        node: PeerName,
        release: String,
    ) -> Result<Option<UpgradeWait>, ControlError> {
        check_name(&release)?;
        let state = self.cluster.metadata();
        if let Err(refusal) =
            state.rollout.check_lock(&node, &release, self.cluster.now(), &state.registrations)
        {
            return wait_or_fail(refusal);
        }
        if node.is_core() {
            let status = self.status.get().await;
            if !status.is_settled() {
                return Ok(Some(UpgradeWait::Unhealthy));
            }
            if status.cores.len() == 2 {
                return Ok(Some(UpgradeWait::TwoCores));
            }
        }
        let lock = RolloutChange::AcquireLock {
            node: node.clone(),
            release: release.clone(),
            now: self.cluster.now(),
        };
        match self.cluster.change(MetadataCommand::ChangeRollout(lock)).await {
            Ok(()) => {
                info!(%node, release, "a node has acquired the upgrade lock");
                Ok(None)
            }
            Err(ChangeError::Refused(Rejection::Lock(refusal))) => wait_or_fail(refusal),
            Err(error) => Err(error.into()),
        }
    }

    /// Records which release a node runs, or that a release has failed on it, which releases the
    /// upgrade lock. Returns `None` if the report is recorded, and otherwise why the node has to
    /// wait.
    ///
    /// Timers repeat the report every minute, so an unchanged one causes no Raft entry.
    pub async fn report(
        &self,
        node: PeerName,
        request: ReportReleaseRequest,
    ) -> Result<Option<UpgradeWait>, ControlError> {
        let ReportReleaseRequest { release, failure, is_automatic, .. } = request;
        check_name(&release)?;
        let rollout = self.cluster.metadata().rollout.clone();
        let known = rollout.nodes.get(&node).cloned().unwrap_or_default();
        let is_latest = !node.is_core() || archive_of(&rollout.latest) == archive_of(&release);
        let reported = if !failure.is_empty() {
            let reason: String =
                failure.chars().filter(|c| !c.is_control()).take(MAX_REASON_CHARS).collect();
            warn!(%node, release, reason, "a release has failed on a node");
            RolloutChange::Failed { node, release, reason }
        } else if is_latest
            && known.lock.is_none()
            && (&known.release, known.is_automatic) == (&release, is_automatic)
        {
            return Ok(None);
        } else {
            // This core may not know yet that another one has granted the upgrade lock.
            let latest = self.cluster.latest_metadata().await?;
            if node.is_core()
                && latest.rollout.nodes.get(&node).is_some_and(|known| known.lock.is_some())
                && !has_caught_up(&self.status.get().await, node.short())
            {
                return Ok(Some(UpgradeWait::CatchingUp));
            }
            RolloutChange::Installed { node, release, is_automatic }
        };
        self.cluster.change(MetadataCommand::ChangeRollout(reported)).await?;
        Ok(None)
    }
}

fn wait_or_fail(refusal: LockRejection) -> Result<Option<UpgradeWait>, ControlError> {
    match refusal {
        LockRejection::HasFailed { .. } => Err(Rejection::Lock(refusal).into()),
        _ => Ok(Some(UpgradeWait::Lock(refusal))),
    }
}

fn has_caught_up(status: &StatusResponse, name: &str) -> bool {
    status.cores.iter().filter(|core| core.name == name).any(|core| {
        let replicas = status.shards.iter().flat_map(|shard| &shard.replicas);
        let current = replicas.filter(|replica| replica.node == core.node && replica.is_current);
        core.is_up && current.count() >= core.holds as usize
    })
}

fn check_name(release: &str) -> Result<(), ControlError> {
    let is_allowed = |c: char| c.is_ascii_hexdigit() || c == '+';
    if release.is_empty() || release.len() > MAX_RELEASE_BYTES || !release.chars().all(is_allowed) {
        return Err(ControlError::invalid(format!(
            "a release is named by 1 to {MAX_RELEASE_BYTES} hexadecimal digits and +"
        )));
    }
    Ok(())
}
