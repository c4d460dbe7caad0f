//! The second step of a restore, while the core starts. It goes on after any interruption.

use std::time::Duration;

use tributary_disk::Files;
use tributary_metadata::AuditRecord;
use tributary_raft::Cluster;

use super::pending::PendingRestore;
use super::prepare::RETRY_TIMEOUT;
use super::rebuild::{Purpose, rebuild};
use super::takeover::warn_of_read_only_source;
use crate::error::{BackupError, Result};
use crate::objects::bucket::Bucket;
use crate::objects::restore_record::NextBackup;

/// Restores all shards, if the data folder was prepared for a restore that has not finished.
/// `source` is the bucket that [`PendingRestore`] names.
pub async fn finish_restore(
    cluster: &Cluster,
    files: &dyn Files,
    source: Option<&Bucket>,
) -> Result<()> {
    let is_being_restored = cluster.membership().is_being_restored();
    let (Some(pending), Some(source)) = (PendingRestore::read(files).await?, source) else {
        return if is_being_restored { Err(BackupError::UnknownSource) } else { Ok(()) };
    };
    // The plan has shown that the URL is right, so an outage of any length is waited for.
    let patient = source.retrying_for(Duration::MAX);
    if is_being_restored {
        let purpose = Purpose::Restore { accepts_loss: pending.accepts_loss };
        Box::pin(rebuild(cluster, Some(&patient), purpose)).await?;
    }
    // A folder may have been prepared only in part, and then used for another cluster.
    let generation = cluster.membership().generation;
    if let Some(record) = pending.record.filter(|record| record.generation == generation) {
        if record.next_backup == NextBackup::Same {
            patient.put_restore_record(&record).await?;
        } else if let Err(error) =
            source.retrying_for(RETRY_TIMEOUT).put_restore_record(&record).await
        {
            warn_of_read_only_source(source, &error);
        }
    }
    let metadata = cluster.metadata();
    let intent =
        metadata.audit.records().into_iter().find(|record| record.id == u64::from(generation));
    if let Some(intent) = intent.cloned() {
        Box::pin(cluster.record_outcome(AuditRecord { error: Some(String::new()), ..intent }))
            .await;
    }
    PendingRestore::remove(files).await
}
