//! Remembers that the journal was damaged, until the cluster has recorded the loss. The damaged
//! records themselves may be trimmed long before a core is reached.

use std::sync::Arc;

use bytes::Bytes;
use tracing::warn;
use tributary_disk::Files;

const FILE: &str = "unreported-loss";

pub(crate) struct DamageReport {
    files: Arc<dyn Files>,
    path: String,
}

impl DamageReport {
    /// Returns the report of journal damage that is still to be sent, or `None` if there is none.
    /// `is_damaged` says whether this start has found damage; an earlier start may have too.
    pub(crate) async fn open(
        files: Arc<dyn Files>,
        dir: &str,
        is_damaged: bool,
    ) -> tributary_disk::Result<Option<Self>> {
        let path = format!("{dir}/{FILE}");
        if is_damaged {
            files.replace(&path, Bytes::new()).await.or_else(|error| {
                // An edge has to start on a full disk, in order to send what it has.
                if error.kind == tributary_disk::ErrorKind::Full { Ok(()) } else { Err(error) }
            })?;
        }
        if !is_damaged && files.read(&path).await?.is_none() {
            return Ok(None);
        }
        Ok(Some(DamageReport { files, path }))
    }

    pub(crate) async fn mark_as_sent(self) {
        if let Err(error) = self.files.remove(&self.path).await {
            warn!(%error, "the next start reports the damage of the journal once more");
        }
    }
}
