//! The first step of a restore, before the core starts.

use std::sync::Arc;
use std::time::Duration;

use tracing::{info, warn};
use tributary_disk::Files;
use tributary_metadata::{
    Actor, AuditEvent, AuditOwner, AuditRecord, DataLoss, LossCause, Membership, RestoredState,
    SignOuts,
};
use tributary_model::rfc3339;
use tributary_raft::{LinkedCore, log_record};
use tributary_time::Timestamp;
use tributary_tls::pki::CertificateAuthority;

use super::pending::PendingRestore;
use super::plan::Plan;
use super::takeover::{check_abandoned, fence, last_generation, reserve_generation};
use crate::error::{BackupError, Result};
use crate::objects::bucket::Bucket;
use crate::objects::restore_record::{NextBackup, RestoreRecord};

/// How long a failing request to the bucket is retried while its URL may still be wrong.
pub(super) const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

pub struct Restore<'a> {
    pub source: &'a Bucket,
    /// The time to go back to. The default is the end of the backup.
    pub until: Option<Timestamp>,
    /// Whether the restore goes on even if the backup has a gap.
    pub accepts_loss: bool,
    pub target: RestoreTarget<'a>,
}

#[derive(Clone, Copy)]
pub enum RestoreTarget<'a> {
    /// The restore replaces the old cluster. The new one uploads to `backup`, from which the old
    /// cores are fenced. Unless `takes_over` is set, they must have stopped uploading by
    /// themselves.
    Cluster { backup: Option<&'a Bucket>, takes_over: bool },
    /// The restore makes a separate cluster with the old one's data. Nothing is written to any
    /// bucket.
    Copy,
}

impl Restore<'_> {
    /// Checks the backup, writes the old cluster metadata into an empty data folder, and returns
    /// the old CA. The core that starts from the folder restores the shards. A restore that is
    /// refused has written nothing.
    pub async fn prepare(
        &self,
        files: &dyn Files,
        now: Timestamp,
    ) -> Result<Option<CertificateAuthority>> {
        if LinkedCore::has_started(files).await? {
            return Err(BackupError::FolderInUse);
        }
        let source = &self.source.retrying_for(RETRY_TIMEOUT);
        let is_copy = matches!(self.target, RestoreTarget::Copy);
        let records = source.restore_records().await?;
        let until = if is_copy { self.until } else { self.unused_until(&records) };
        let mut plan = Box::pin(Plan::read(source, &records, until)).await?;
        if let RestoreTarget::Cluster { backup, .. } = self.target {
            let other = backup.filter(|backup| backup.url != source.url);
            let other = other.map(|backup| backup.retrying_for(RETRY_TIMEOUT));
            plan.check_successor(&records, other.as_ref(), until).await?;
        }
        plan.print(source);
        let Plan { mut metadata, ca, rule_states, gaps, .. } = plan;
        if !gaps.is_empty() && !self.accepts_loss {
            return Err(BackupError::Incomplete { gaps });
        }

        let generation = Box::pin(self.begin_generation(source, &metadata.membership, now)).await?;
        info!(generation, "this core restores a cluster from {}", source.url);
        let record = self.next_backup().map(|next_backup| RestoreRecord {
            generation,
            time: now,
            until,
            next_backup,
        });
        let url = source.url.clone();
        PendingRestore { url, accepts_loss: self.accepts_loss, record }.write(files).await?;
        metadata.backup = Arc::default();
        // A restore from another copy of the bucket may have had the same generation.
        metadata.sign_outs = Arc::new(SignOuts::for_everybody(now));
        let shards = metadata.membership.shards;
        let losses = Arc::make_mut(&mut metadata.losses);
        for loss in gaps.iter().filter_map(|gap| gap.loss(shards, now)) {
            losses.record(loss);
        }
        if let Some(until) = until
            && !is_copy
        {
            losses.record(DataLoss::after(LossCause::PointInTime, until, now, 0..shards));
        }
        metadata.add_to_audit_log(self.intent(generation, until, now));
        let state = RestoredState { metadata, rule_states, generation, until, is_copy };
        LinkedCore::prepare_restore(files, &state).await?;
        Ok(ca)
    }

    /// Logs and returns the audit record that announces this restore. Its id is the generation, by
    /// which the core finds it again.
    fn intent(&self, generation: u16, until: Option<Timestamp>, time: Timestamp) -> AuditRecord {
        let end = until.map_or("its end".into(), rfc3339::format);
        let event = AuditEvent::new("cluster.restore", format!("{} up to {end}", self.source.url));
        let section = AuditOwner::Operators;
        let actor = Actor { name: "command line".into(), address: String::new(), section };
        let intent = AuditRecord { id: generation.into(), time, actor, event, error: None };
        log_record(&intent);
        intent
    }

    /// Returns the requested point in time, or `None` if an earlier restore has already used it. A
    /// point in time applies only once, since it may still be in the configuration at the next
    /// disaster.
    fn unused_until(&self, records: &[RestoreRecord]) -> Option<Timestamp> {
        let until = self.until?;
        let Some(earlier) = records
            .iter()
            .find(|record| record.until == Some(until) && record.next_backup == NextBackup::Same)
        else {
            return Some(until);
        };
        warn!(
            "the cluster was already taken back to {} at {}, so now the end of the backup is restored: to go back once more, give a time that differs by a second",
            rfc3339::format(until),
            rfc3339::format(earlier.time)
        );
        None
    }

    fn next_backup(&self) -> Option<NextBackup> {
        let RestoreTarget::Cluster { backup, .. } = self.target else { return None };
        Some(match backup {
            None => NextBackup::None,
            Some(backup) if backup.url == self.source.url => NextBackup::Same,
            Some(backup) => NextBackup::Other { url: backup.url.clone() },
        })
    }

    /// Returns a generation that no earlier start of the cluster has had, and fences the old cores.
    async fn begin_generation(
        &self,
        source: &Bucket,
        old: &Membership,
        now: Timestamp,
    ) -> Result<u16> {
        let last = old.generation.max(last_generation(source).await?);
        let RestoreTarget::Cluster { backup, takes_over } = self.target else {
            return last.checked_add(1).ok_or(BackupError::TooManyRestores);
        };
        // A rehearsal without a backup of its own does not disturb a running cluster.
        let Some(backup) = backup else {
            let generation = reserve_generation(source, &old.cluster, last, false).await?;
            if takes_over {
                fence(source, &old.cluster, generation).await?;
            }
            return Ok(generation);
        };
        let backup = &backup.retrying_for(RETRY_TIMEOUT);
        let is_same = backup.url == source.url;
        if !takes_over {
            check_abandoned(source, now).await?;
            if !is_same {
                check_abandoned(backup, now).await?;
            }
        }
        backup.claim(&old.cluster).await?;
        let last = last.max(last_generation(backup).await?);
        let generation = reserve_generation(source, &old.cluster, last, is_same).await?;
        fence(backup, &old.cluster, generation).await?;
        if takes_over && !is_same {
            fence(source, &old.cluster, generation).await?;
        }
        Ok(generation)
    }
}
