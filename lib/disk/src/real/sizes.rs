//! The disk space of each family.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{RealDisk, run_blocking};
use crate::{DiskError, ErrorKind, Result};

impl RealDisk {
    /// The size of the table files in bytes, by family, over all open databases. Files that only a
    /// snapshot still needs do not count, and families without files are left out.
    pub async fn table_bytes(&self) -> Result<BTreeMap<String, u64>> {
        let engine = Arc::clone(&self.engine);
        run_blocking(move || {
            let mut bytes = BTreeMap::new();
            for db in engine.databases() {
                let files = db
                    .live_files()
                    .map_err(|error| DiskError::new(ErrorKind::Io, "tables", "list", error))?;
                for file in files {
                    *bytes.entry(file.column_family_name).or_default() += file.size as u64;
                }
            }
            Ok(bytes)
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::super::Options;
    use super::*;
    use crate::{Batch, Disk};

    const NAMES: [&str; 2] = ["full", "empty"];

    #[tokio::test]
    async fn flushed_tables_count_under_their_family_while_they_are_open() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::open(dir.path().to_owned(), Options::default()).unwrap();
        let mut databases = Vec::new();
        for folder in ["a", "b"] {
            let families = disk.families(folder, &NAMES).await.unwrap();
            let mut batch = Batch::default();
            batch.put(0, "key", "value");
            families.write(batch).await.unwrap();
            assert_eq!(disk.table_bytes().await.unwrap().get("empty"), None);
            families.flush().await.unwrap();
            databases.push(families);
        }
        let both = disk.table_bytes().await.unwrap()["full"];
        databases.pop();
        let remaining = disk.table_bytes().await.unwrap();
        assert_eq!(remaining.into_iter().collect::<Vec<_>>(), [("full".to_owned(), both / 2)]);
    }
}
