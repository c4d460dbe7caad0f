//! What an operator does to check a backup, and after a loss. Each step is repeated until it works.

use std::time::Duration;

use tokio::time::sleep;
use tributary_admin_proto::{BackupStatus, StatusResponse};
use tributary_core::CoreHandle;
use tributary_metadata::DataLoss;

use super::core::CoreNode;
use super::cores::Cores;
use crate::clock::now;

const RETRY_BACKOFF: Duration = Duration::from_millis(500);

impl Cores {
    /// Runs a future on random cores until it succeeds.
    pub(crate) async fn retry<T, E, F>(&self, work: impl Fn(CoreHandle) -> F) -> T
    where
        T: Send + 'static,
        E: Send + 'static,
        F: Future<Output = Result<T, E>> + Send + 'static,
    {
        loop {
            if let Some(Ok(result)) = self.call(&work).await {
                return result;
            }
            sleep(RETRY_BACKOFF).await;
        }
    }

    /// Waits until the bucket has all that the shards have now.
    pub(crate) async fn await_backup(&self) {
        let now_ms = now().as_ms();
        self.backup_status(|backup| {
            backup.complete_ms > Some(now_ms) && backup.pending_shards == 0
        })
        .await;
    }

    /// Verifies the backup, and returns the problems that were found. The cores then upload new
    /// tables.
    pub(crate) async fn verify_backup(&self) -> Vec<String> {
        let round = self.retry(|core| async move { core.backups.verify().await }).await;
        let is_over = |backup: &BackupStatus| {
            backup.verification.as_ref().is_some_and(|last| last.round >= round && last.is_finished)
        };
        self.backup_status(is_over).await.verification.unwrap_or_default().problems
    }

    pub(crate) fn lose_for_good(&self, lost: &[&CoreNode]) {
        for core in lost {
            core.setup.config.lock().is_in_use = false;
            core.machine.lose_power();
        }
    }

    /// Makes a cluster of the cores that are in use, and waits until it has its new generation.
    pub(crate) async fn force_new_cluster(&self) {
        let survivors: Vec<_> = self.in_use().map(|core| core.machine.name.clone()).collect();
        self.retry(|core| {
            let members = core.cluster.membership();
            let names = members.cores.values().map(|member| member.name.clone());
            let lost: Vec<_> = names.filter(|name| !survivors.contains(name)).collect();
            async move {
                if lost.is_empty() { Ok(()) } else { Err(core.force_new_cluster(&lost).await) }
            }
        })
        .await;
    }

    /// Acknowledges all data losses, waits until every core knows that, and returns all losses.
    pub(crate) async fn acknowledge_losses(&self) -> Vec<DataLoss> {
        let latest = self.retry(|core| async move { core.cluster.latest_metadata().await }).await;
        for &DataLoss { id, .. } in latest.losses.unacknowledged() {
            self.retry(|core| async move { core.control.repairs.acknowledge_loss(id).await }).await;
        }
        let has_open_losses = |core: &CoreNode| {
            core.handle().cluster.metadata().losses.unacknowledged().next().is_some()
        };
        while self.in_use().any(has_open_losses) {
            sleep(RETRY_BACKOFF).await;
        }
        latest.losses.all().to_vec()
    }

    /// Waits until all shards have leaders, and accepts the loss if a rebuild stops at a gap.
    pub(crate) async fn finish_rebuilds(&self) {
        let is_stuck = |status: &StatusResponse| {
            status.cores.iter().any(|core| core.backup_problem.contains("add --force"))
        };
        loop {
            match self.status().await {
                Some(status) if status.shards.iter().all(|shard| !shard.leader.is_empty()) => break,
                Some(status) if is_stuck(&status) => {
                    self.surroundings.trace.fault("the loss of a rebuild is accepted");
                    self.call(|core| async move { core.control.repairs.rebuild(&[], true).await })
                        .await;
                    sleep(Duration::from_secs(15)).await;
                }
                _ => sleep(RETRY_BACKOFF).await,
            }
        }
    }

    async fn backup_status(&self, is_met: impl Fn(&BackupStatus) -> bool) -> BackupStatus {
        loop {
            let status = self.call(|core| async move { core.control.status.backup() }).await;
            if let Some(status) = status.flatten().filter(&is_met) {
                return status;
            }
            sleep(RETRY_BACKOFF).await;
        }
    }
}
