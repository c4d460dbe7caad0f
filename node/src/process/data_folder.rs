//! The data folder of a process.

use std::fs::{Permissions, set_permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result};
use tracing::warn;
use tributary_config::Config;
use tributary_disk::DataDir;
use tributary_disk::real::RealDisk;
use tributary_identity::{NodeIdentity, Role};
use tributary_memory::note_crashes;
use tributary_runtime::{Crash, SystemClock};

use super::disk_space::DiskMeter;
use super::joining::Joining;
use super::options::Options;

/// The disk space that an edge sets aside, in bytes.
const EDGE_RESERVE_BYTES: u64 = 16 << 20;
/// The disk space that the built-in edge of a core sets aside, in bytes. That edge stops before it
/// fills the disk.
const BUILT_IN_EDGE_RESERVE_BYTES: u64 = 4 << 20;
/// The file in which a node notes whose rules have crashed it.
const CRASH_FILE: &str = "crash";

/// A data folder that is locked for this process.
pub(crate) struct DataFolder {
    pub(crate) disk: Arc<RealDisk>,
    /// The crash that the previous process has noted.
    pub(crate) crash: Option<Crash>,
    pub(super) reserve_bytes: u64,
    pub(super) meter: DiskMeter,
    path: PathBuf,
    _lock: DataDir,
}

impl DataFolder {
    pub(crate) async fn open_for_core(options: &Options) -> Result<Self> {
        let disk = open_disk(options)?;
        let path = options.data.clone();
        let lock = DataDir::take(&*disk).await.with_context(|| cannot_open(&path))?;
        let meter = DiskMeter::for_core(path.clone());
        Ok(DataFolder {
            disk,
            crash: previous_crash(options),
            reserve_bytes: BUILT_IN_EDGE_RESERVE_BYTES,
            meter,
            path,
            _lock: lock,
        })
    }

    pub(crate) async fn open_for_edge(options: &Options) -> Result<Self> {
        let disk = open_disk(options)?;
        let path = options.data.clone();
        let lock = DataDir::take_files(&*disk).await.with_context(|| cannot_open(&path))?;
        let meter = DiskMeter::for_edge(path.clone());
        let crash = if options.config.local_copy.is_on() { previous_crash(options) } else { None };
        Ok(DataFolder { disk, crash, reserve_bytes: EDGE_RESERVE_BYTES, meter, path, _lock: lock })
    }

    /// Reads the node's identity, or gets one at the first start. Only the owner can read the
    /// folder from then on.
    pub(crate) async fn identity(
        &self,
        role: Role,
        joining: &Joining,
        config: &Config,
    ) -> Result<Arc<NodeIdentity>> {
        set_permissions(&self.path, Permissions::from_mode(0o700)).with_context(|| {
            format!("{} contains private keys, and its permissions cannot be restricted: run the node as its owner", self.path.display())
        })?;
        Box::pin(joining.register(role, config, &*self.disk)).await?;
        Ok(NodeIdentity::open(
            crate::options::identity(role, config),
            self.disk.clone(),
            Arc::new(SystemClock),
        )
        .await?)
    }

    /// The context for errors of opening something in the folder.
    pub(crate) fn cannot_open(&self) -> String {
        cannot_open(&self.path)
    }
}

fn open_disk(options: &Options) -> Result<Arc<RealDisk>> {
    let disk = RealDisk::open(options.data.clone(), crate::options::disk(&options.budgets));
    Ok(Arc::new(disk.with_context(|| cannot_open(&options.data))?))
}

fn cannot_open(path: &Path) -> String {
    format!("cannot open the data folder {}", path.display())
}

fn previous_crash(options: &Options) -> Option<Crash> {
    let path = options.data.join(CRASH_FILE);
    note_crashes(&path, options.budgets.total_bytes).unwrap_or_else(|error| {
        warn!(%error, "{} cannot be written, so rules that crash this node will not be paused", path.display());
        None
    })
}
