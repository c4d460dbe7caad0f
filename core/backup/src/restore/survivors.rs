//! The backup's part when the surviving cores begin a new generation of their cluster.

use std::time::Duration;

use tracing::info;
use tributary_metadata::{DataLoss, LossCause, RestoredState};
use tributary_raft::Cluster;

use super::plan::Plan;
use super::takeover::{last_generation, reserve_generation};
use crate::error::{BackupError, Result};
use crate::objects::bucket::Bucket;

/// How long a failing request to the bucket is retried. It is short, since an operator waits for
/// the result.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

/// Reserves a new generation in the bucket for the cluster that the surviving cores begin, and sets
/// it in `state`. The lost cores may have gone on without the survivors for a while, so `state`
/// also gets the bucket's cluster metadata if that is newer. The uploads of the lost cores are
/// ended only by the rebuild of the shards, since the new cluster may still fail to begin.
pub(crate) async fn take_over(bucket: &Bucket, state: &mut RestoredState) -> Result<()> {
    let bucket = &bucket.retrying_for(RETRY_TIMEOUT);
    let cluster = state.metadata.membership.cluster.clone();
    bucket.claim(&cluster).await?;
    let uploaded = match Plan::from_metadata(bucket, &[], None).await {
        Err(BackupError::NoBackup { .. }) => None,
        plan => Some(plan?),
    };
    if let Some(Plan { metadata, end, .. }) = uploaded {
        let generation = metadata.membership.generation;
        if generation > state.generation {
            return Err(BackupError::Superseded { url: bucket.url.clone() });
        }
        let own = &state.metadata;
        if generation == state.generation
            && end > own.backup.metadata_uploaded
            && metadata.tenant_registry.version >= own.tenant_registry.version
        {
            info!("the backup has newer cluster metadata than this core, which goes on with that");
            state.metadata = metadata;
        }
    }
    let last = state.generation.max(last_generation(bucket).await?);
    state.generation = reserve_generation(bucket, &cluster, last, true).await?;
    Ok(())
}

/// Returns the data that a cluster without a backup may have lost with its quorum. Nothing shows
/// what the lost cores have acknowledged since the local replicas last heard from an edge, and not
/// all edges return to report it.
pub(crate) fn possible_loss(cluster: &Cluster) -> DataLoss {
    let heard = cluster.store().views().into_iter().map(|view| {
        view.completeness().live.iter().map(|(_, watermark)| *watermark).max().unwrap_or_default()
    });
    let shards = 0..cluster.store().shards();
    DataLoss::after(LossCause::LostMajority, heard.min().unwrap_or_default(), cluster.now(), shards)
}
