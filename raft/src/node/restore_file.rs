//! The file `RESTORE` in a core's data folder: the state with which a restored cluster begins.

use tributary_access::stored::Stored;
use tributary_disk::{DiskError, ErrorKind, Files};
use tributary_metadata::RestoredState;

pub(crate) const RESTORE_FILE: &str = "RESTORE";

/// Reads the state with which a restored cluster begins. Returns `None` unless the data folder was
/// prepared for a restore.
pub(crate) async fn read_restore_file(
    files: &dyn Files,
) -> tributary_disk::Result<Option<RestoredState>> {
    let Some(stored) = files.read(RESTORE_FILE).await? else { return Ok(None) };
    let state = RestoredState::decode(&stored).ok_or_else(|| {
        let reason = "it is damaged: restore into an empty folder";
        DiskError::new(ErrorKind::Corrupt, RESTORE_FILE, "read", reason)
    })?;
    Ok(Some(state))
}
