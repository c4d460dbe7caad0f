//! Remembers that the journal was damaged, until the cluster has recorded the loss. The damaged
//! records themselves may be trimmed long before a core is reached.

use std::sync::Arc;

use bytes::Bytes;
use tracing::warn;
use tributary_journal::disk::{self, Files};
use tributary_proto::link::ReportLoss;
use tributary_proto::{EdgeId, ShardId, Shards};

const FILE: &str = "unreported-loss";

pub(crate) struct DamageReport {
    files: Arc<dyn Files>,
    path: String,
}

impl DamageReport {
    /// Returns the report that this start or an earlier one still has to make.
    pub(crate) async fn open(
        files: Arc<dyn Files>,
        dir: &str,
        is_damaged: bool,
    ) -> disk::Result<Option<Self>> {
        let path = format!("{dir}/{FILE}");
        if is_damaged {
            files.replace(&path, Bytes::new()).await.or_else(|error| {
                // An edge has to start on a full disk, in order to send what it has.
                if error.kind == disk::ErrorKind::Full { Ok(()) } else { Err(error) }
            })?;
        }
        let is_due = is_damaged || files.read(&path).await?.is_some();
        Ok(is_due.then_some(DamageReport { files, path }))
    }

    /// Reports the period since the edge's watermark in a shard, to which this process must not
    /// have sent anything yet. Earlier windows had left the journal.
    pub(crate) async fn send(
        &self,
        shards: &dyn Shards,
        shard: ShardId,
        edge: EdgeId,
    ) -> Result<(), String> {
        let from_ms = shards.producers(shard, edge).await?.complete_to_ms();
        let report = ReportLoss { from_ms, to_ms: i64::MAX, ..ReportLoss::default() };
        shards.report_loss(edge, report).await?;
        if let Err(error) = self.files.remove(&self.path).await {
            warn!(%error, "the next start reports the damage of the journal once more");
        }
        Ok(())
    }
}
