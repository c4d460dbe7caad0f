//! `tributary restore`: makes a data folder with a copy of a cluster's data, to look at on one
//! machine.
//!
//! The copy is a cluster of its own, without the old CA and the old nodes, so it cannot disturb the
//! original.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use tributary_backup::{Restore, RestoreTarget};
use tributary_config::{Config, Role};
use tributary_core::{Core, Options};
use tributary_disk::DataDir;
use tributary_disk::real::RealDisk;
use tributary_runtime::{Clock, SystemClock};

use crate::process::{self, RestoreSource};
use crate::{backup, options};

/// Restores a copy of a cluster's data from its backup into the folder `data`, which must not
/// exist, or be empty.
pub async fn restore(from: &RestoreSource, config: &Config, data: &Path) -> Result<()> {
    let is_empty = !data.exists() || std::fs::read_dir(data)?.next().is_none();
    ensure!(is_empty, "{} is not empty: restore into a new folder", data.display());
    let source = backup::open(&from.url, &config.backup)?;
    let budgets = process::budgets(config, Role::Core);
    let disk = RealDisk::open(data.to_owned(), options::disk(&budgets))?;
    let _lock = DataDir::take(&disk).await?;
    let restored = async {
        let RestoreSource { until, accepts_loss, .. } = *from;
        Restore { source: &source, until, accepts_loss, target: RestoreTarget::Copy }
            .prepare(&disk, SystemClock.now())
            .await?;
        let options =
            Options { store: options::store(&config.store, &budgets), ..Options::default() };
        anyhow::Ok(
            Core::restore_copy(Arc::new(disk), Arc::new(SystemClock), &source, options).await?,
        )
    };
    let restored = restored.await;
    if restored.is_err() {
        // The folder was empty, so the command can simply be repeated.
        let _ = std::fs::remove_dir_all(data);
    }
    restored.with_context(|| format!("cannot restore {}", from.url))
}
