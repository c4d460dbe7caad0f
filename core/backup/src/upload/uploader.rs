//! The state that the upload tasks of a core share.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use tracing::warn;
use tributary_identity::NodeIdentity;
use tributary_metadata::{BackupChange, MetadataCommand};
use tributary_proto::ShardId;
use tributary_raft::Cluster;
use tributary_time::Timestamp;

use crate::error::{BackupError, Result};
use crate::objects::bucket::Bucket;
use crate::objects::retention::Retention;
use crate::options::Options;

pub(crate) struct Uploader {
    pub(crate) cluster: Cluster,
    pub(crate) bucket: Bucket,
    pub(crate) options: Options,
    pub(crate) identity: Option<Arc<NodeIdentity>>,
    /// The shards that this core leads, and whose next entries no core uploads. They need new
    /// tables.
    pub(crate) stranded: Mutex<BTreeSet<ShardId>>,
}

impl Uploader {
    /// Checks that this cluster may upload to the bucket, and returns the id of the backup there.
    pub(crate) async fn connect(&self) -> Result<u64> {
        let cluster = &self.cluster;
        let membership = cluster.membership();
        // Otherwise each core would reset the progress of the other.
        let is_other_url = |url: &str| !url.is_empty() && url != self.bucket.url;
        if let Some((_, core)) = membership.staying().find(|(id, core)| {
            *id != cluster.id() && cluster.is_up(*id) && is_other_url(&core.backup_url)
        }) {
            return Err(BackupError::OtherUrl { core: core.name.clone() });
        }
        let id = self.bucket.claim(&membership.cluster).await?;
        self.bucket.check_generation(membership.generation).await?;
        if cluster.metadata().backup.id != id {
            self.begin(id).await?;
        }
        Ok(id)
    }

    /// Starts a new backup with this id in the cluster metadata, which forgets the progress of an
    /// earlier one. Only the leader of the metadata replaces a backup, since each core may see
    /// another folder at the same URL.
    async fn begin(&self, id: u64) -> Result<()> {
        let url = self.bucket.url.clone();
        match self.cluster.latest_metadata().await?.backup.id {
            known if known == id => return Ok(()),
            0 => {}
            _ if self.cluster.leads_metadata() => {
                warn!(
                    "{url} does not hold the backup that this cluster has made so far, so all is uploaded anew"
                );
            }
            _ => return Err(BackupError::NotShared { url }),
        }
        self.record(id, BackupChange::BeginBackup { now: self.now() }).await
    }

    /// The current time, for the names of new objects. A later object must never have an earlier
    /// time, so this time does not follow a wrong clock that jumps far ahead.
    pub(crate) fn now(&self) -> Timestamp {
        self.cluster.steady_now()
    }

    /// Records a finished upload in the cluster metadata. `id` is the backup's id that `connect`
    /// returned before the upload began. Edges rely on the record, so it first checks again that
    /// this cluster may upload to the bucket.
    pub(crate) async fn confirm(&self, id: u64, change: BackupChange) -> Result<()> {
        self.connect().await?;
        self.record(id, change).await
    }

    pub(crate) async fn record(&self, id: u64, change: BackupChange) -> Result<()> {
        Ok(Box::pin(self.cluster.change(MetadataCommand::ChangeBackup { id, change })).await?)
    }

    /// Returns the current retention cutoffs, or `None` while the clocks of the cores do not agree.
    pub(crate) fn retention(&self) -> Option<Retention> {
        Some(Retention::new(&self.options, self.cluster.deletion_time()?))
    }

    pub(crate) fn shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..self.cluster.store().shards()).map(ShardId)
    }
}
