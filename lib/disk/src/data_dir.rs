//! The data directory of a node. One process at a time may use it, and its format version must be
//! the one of this build.

use bytes::Bytes;
use thiserror::Error;

use crate::{Disk, DiskError, Files, Lock};

/// The format of data folders and backups. A later release raises the stored number before it
/// writes anything that this build would take for damage (decision 0096).
pub const FORMAT: u32 = 1;

const LOCK_FILE: &str = "LOCK";
const FORMAT_FILE: &str = "FORMAT";

#[derive(Debug, Error)]
pub enum DataDirError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(
        "the data folder has format {found:?}, and this build needs {FORMAT}: start the release that \
         wrote it or a later one, or name another folder"
    )]
    UnknownFormat { found: String },
    #[error(
        "the folder contains {found:?} but no {FORMAT_FILE}, so it is not a data directory: name an \
         empty folder, or one that does not exist yet"
    )]
    NotADataDir { found: String },
}

/// The lock on the data directory, released on drop.
#[derive(Debug)]
pub struct DataDir {
    _lock: Box<dyn Lock>,
}

impl DataDir {
    /// Locks the directory for this process, and initialises it if it is empty.
    pub async fn take(disk: &dyn Disk) -> Result<DataDir, DataDirError> {
        Self::take_files(disk).await
    }

    /// Locks the directory of a node that has no shards, and initialises it if it is empty.
    pub async fn take_files(disk: &dyn Files) -> Result<DataDir, DataDirError> {
        // Leave a directory that is not a data directory untouched: do not even create the lock
        // file.
        if disk.read(FORMAT_FILE).await?.is_none() {
            // The root of a new ext4 file system has `lost+found`.
            let own = |name: &String| {
                name.starts_with(LOCK_FILE) || name.starts_with(FORMAT_FILE) || name == "lost+found"
            };
            if let Some(found) = disk.list("").await?.into_iter().find(|name| !own(name)) {
                return Err(DataDirError::NotADataDir { found });
            }
        }
        let lock = disk.lock(LOCK_FILE).await?;
        match disk.read(FORMAT_FILE).await? {
            Some(text) => {
                let found = String::from_utf8_lossy(&text).trim().to_owned();
                if found != FORMAT.to_string() {
                    return Err(DataDirError::UnknownFormat { found });
                }
            }
            None => disk.replace(FORMAT_FILE, Bytes::from(format!("{FORMAT}\n"))).await?,
        }
        Ok(DataDir { _lock: lock })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Files;
    use crate::memory::MemoryDisk;

    #[tokio::test]
    async fn an_empty_folder_is_initialised_and_can_be_opened_again() {
        let disk = MemoryDisk::new();
        let data_dir = DataDir::take(&disk).await.unwrap();
        let second = DataDir::take(&disk).await.unwrap_err();
        assert!(second.to_string().contains("LOCK"), "{second}");
        drop(data_dir);
        DataDir::take(&disk).await.unwrap();
    }

    #[tokio::test]
    async fn an_unknown_format_is_rejected() {
        let disk = MemoryDisk::new();
        disk.replace(FORMAT_FILE, Bytes::from_static(b"0\n")).await.unwrap();
        let refused = DataDir::take(&disk).await.unwrap_err().to_string();
        assert!(refused.contains("has format \"0\"") && refused.contains("name another folder"));
    }

    #[tokio::test]
    async fn a_folder_with_other_files_is_left_untouched() {
        let disk = MemoryDisk::new();
        disk.replace("note.txt", Bytes::from_static(b"mine")).await.unwrap();
        let refused = DataDir::take(&disk).await.unwrap_err().to_string();
        assert!(refused.contains("note.txt"), "{refused}");
        assert_eq!(disk.list("").await.unwrap(), ["note.txt"]);
    }
}
