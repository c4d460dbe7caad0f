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
    /// What the backup is told at the end. A copy tells it nothing.
    pub(crate) record: Option<RestoreRecord>,
}

impl PendingRestore {
    pub async fn read(files: &dyn Files) -> Result<Option<Self>> {
        let Some(text) = files.read(FILE).await? else { return Ok(None) };
        serde_json::from_slice(&text).map(Some).map_err(|_| BackupError::UnknownSource)
    }

    /// Lets a restore go on that has stopped at damaged data.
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
