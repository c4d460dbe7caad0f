//! The file in which a data folder remembers its restore, until that has finished.

use serde::{Deserialize, Serialize};
use tributary_disk::Files;

use crate::error::{BackupError, Result};
use crate::objects::restore_record::RestoreRecord;

const FILE: &str = "RESTORE_SOURCE";

#[derive(Debug, Serialize, Deserialize)]
pub struct PendingRestore {
    /// The URL of the backup that is being restored.
    pub url: String,
    pub(crate) accepts_loss: bool,
    /// The record that is written to the source backup when the restore has finished. `None` for a
    /// copy, which writes nothing.
    pub(crate) record: Option<RestoreRecord>,
}

impl PendingRestore {
    pub async fn read(files: &dyn Files) -> Result<Option<Self>> {
        let Some(text) = files.read(FILE).await? else { return Ok(None) };
        serde_json::from_slice(&text).map(Some).map_err(|_| BackupError::UnknownSource)
    }

    /// Records that the operator accepts data loss, so that a restore that has stopped at damaged
    /// data can go on.
    pub async fn accept_loss(self, files: &dyn Files) -> Result<()> {
        PendingRestore { accepts_loss: true, ..self }.write(files).await
    }

    pub(crate) async fn write(&self, files: &dyn Files) -> Result<()> {
        let text = serde_json::to_vec_pretty(self).expect("text can be encoded");
        Ok(files.replace(FILE, text.into()).await?)
    }

    pub(crate) async fn remove(files: &dyn Files) -> Result<()> {
        Ok(files.remove(FILE).await?)
    }
}
