//! The data directory of a node. One process at a time may use it, and this build must know its
//! format.

use bytes::Bytes;
use thiserror::Error;

use crate::{Disk, DiskError, Files, Lock};

/// The format of a new data folder, which release 0.1.0 reads too.
const FIRST_FORMAT: u32 = 1;
/// The newest format that this build reads. A core raises the stored number to its cluster's
/// format level before it writes anything that an earlier release would take for damage (decision
/// 0096).
const NEWEST_FORMAT: u32 = 3;

const LOCK_FILE: &str = "LOCK";
const FORMAT_FILE: &str = "FORMAT";

#[derive(Debug, Error)]
pub enum DataDirError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(
        "the data folder has format {found:?}, and this build reads {FIRST_FORMAT} to \
         {NEWEST_FORMAT}: start the release that wrote it or a later one, or name another folder"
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
            let is_own = |name: &String| {
                name.starts_with(LOCK_FILE) || name.starts_with(FORMAT_FILE) || name == "lost+found"
            };
            if let Some(found) = disk.list("").await?.into_iter().find(|name| !is_own(name)) {
                return Err(DataDirError::NotADataDir { found });
            }
        }
        let lock = disk.lock(LOCK_FILE).await?;
        match read_format(disk).await? {
            Some(found) if found.parse().is_ok_and(is_known) => {}
            Some(found) => return Err(DataDirError::UnknownFormat { found }),
            None => write_format(disk, FIRST_FORMAT).await?,
        }
        Ok(DataDir { _lock: lock })
    }

    /// Raises the format of a data folder, so that earlier releases refuse it. Any other folder
    /// stays as it is.
    pub async fn raise_format(disk: &dyn Files, format: u32) -> Result<(), DiskError> {
        assert!(is_known(format), "each format level has a format of the data folder");
        let found = read_format(disk).await?.and_then(|found| found.parse::<u32>().ok());
        if found.is_some_and(|found| found < format) {
            write_format(disk, format).await?;
        }
        Ok(())
    }
}

fn is_known(format: u32) -> bool {
    (FIRST_FORMAT..=NEWEST_FORMAT).contains(&format)
}

async fn read_format(disk: &dyn Files) -> Result<Option<String>, DiskError> {
    let text = disk.read(FORMAT_FILE).await?;
    Ok(text.map(|text| String::from_utf8_lossy(&text).trim().to_owned()))
}

async fn write_format(disk: &dyn Files, format: u32) -> Result<(), DiskError> {
    disk.replace(FORMAT_FILE, Bytes::from(format!("{format}\n"))).await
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
    async fn a_folder_has_the_format_of_the_first_release_until_it_is_raised() {
        let disk = MemoryDisk::new();
        drop(DataDir::take(&disk).await.unwrap());
        assert_eq!(read_format(&disk).await.unwrap().as_deref(), Some("1"));
        for (format, expected) in [(2, "2"), (3, "3"), (2, "3")] {
            DataDir::raise_format(&disk, format).await.unwrap();
            drop(DataDir::take(&disk).await.unwrap());
            assert_eq!(read_format(&disk).await.unwrap().as_deref(), Some(expected));
        }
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
