//! Disk space that an edge sets aside, because it has to write in order to free space.
//!
//! The journal is trimmed only after its windows are in the outbox, and the outbox only after a
//! record has purged its messages. So an edge keeps a file of meaningless bytes, the *reserve*.
//!
//! ```text
//!            a write finds no space
//!   normal ──────────────────────────▶ full: requests are rejected, and every other write borrows
//!          ◀──────────────────────────       from the reserve
//!            the reserve is complete, and a quarter as much is free besides
//! ```
//!
//! The file is shortened for one write, and then takes back all free space that it lacks, so that
//! other writers do not get it. Its length is its only state, and it is never synced: the bytes
//! that a crash takes from it are free, and the next start writes them again (decision 0078).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use tokio::sync::Mutex;
use tracing::{info, warn};
use tributary_disk::{DiskError, ErrorKind, File, Files};
use tributary_wal::LogError;
use tributary_wal::streams::StreamError;
use xxhash_rust::xxh3::xxh3_64;

use crate::metrics::EdgeMetrics;

/// A file that holds disk space back, and lends it to the writes that free space on a full disk.
/// The default value has no file, so that writes fail while the disk is full.
#[derive(Default)]
pub(crate) struct DiskReserve {
    /// The reserve file, or `None` if there is no reserve. It is locked during a write that borrows
    /// from it.
    file: Option<Mutex<Arc<dyn File>>>,
    path: String,
    size_bytes: u64,
    /// The incompressible bytes that the file repeats. A write borrows their length in addition to
    /// its own size, for headers and partly used blocks.
    filler: Bytes,
    /// True while the core that hosts this edge keeps the remaining disk space for its shards.
    is_declared_full: Arc<AtomicBool>,
    metrics: Arc<EdgeMetrics>,
}

/// The purpose of a write, which decides how much of the reserve it may borrow. Each variant leaves
/// a part of the reserve to the variants after it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Purpose {
    /// Appends of messages to the outbox. They may borrow the least, since they take space for as
    /// long as the cores are down.
    Messages,
    /// Writes of the outbox's cursors and purges, and of the fingerprint log. Many of them may be
    /// needed before any space is freed.
    Progress,
    /// The few small records without which an edge cannot start or free space.
    Recovery,
}

/// The error of a write to one of the edge's logs.
pub(crate) trait WriteError: From<DiskError> {
    fn is_disk_full(&self) -> bool;
}

impl DiskReserve {
    /// Opens the reserve file in `dir`. It has its full size only after [`Self::restore`].
    pub(crate) async fn open(
        files: &dyn Files,
        dir: &str,
        size_bytes: u64,
        is_declared_full: Arc<AtomicBool>,
        metrics: Arc<EdgeMetrics>,
    ) -> tributary_disk::Result<Self> {
        if size_bytes == 0 {
            return Ok(DiskReserve::default());
        }
        let path = format!("{dir}/reserve");
        let file = Some(Mutex::new(files.open(&path).await?));
        let words = (size_bytes / 64).div_ceil(8);
        let filler = (0..words).flat_map(|word| xxh3_64(&word.to_le_bytes()).to_le_bytes());
        Ok(DiskReserve {
            file,
            path,
            size_bytes,
            filler: filler.collect(),
            is_declared_full,
            metrics,
        })
    }

    pub(crate) fn is_disk_full(&self) -> bool {
        self.metrics.disk_full.get() > 0
    }

    /// Whether [`Self::restore`] should be called now, because the disk is full or was declared
    /// full.
    pub(crate) fn needs_check(&self) -> bool {
        self.is_disk_full() || self.is_declared_full.load(Ordering::Relaxed)
    }

    /// Runs a write of about `bytes`, with space from the reserve if the disk is known to be full.
    /// The write that discovers this fails, and its caller tries again.
    pub(crate) async fn write<T, E: WriteError>(
        &self,
        purpose: Purpose,
        bytes: usize,
        write: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let file = match &self.file {
            Some(file) if self.is_disk_full() => file.lock().await,
            _ => return write.await.inspect_err(|error| self.note_failure(error)),
        };
        self.lend(&**file, purpose, bytes as u64).await?;
        let written = write.await;
        // The file keeps as many bytes as fit.
        let _ = self.grow(&**file, self.size_bytes).await;
        written
    }

    /// Takes note of a failed write, which may show that the disk is full.
    pub(crate) fn note_failure(&self, error: &impl WriteError) {
        if error.is_disk_full() && self.file.is_some() {
            self.set_disk_full(true);
        }
    }

    /// Grows the reserve file back to its full size, and decides whether the disk is full. It
    /// counts as full unless a quarter of the reserve's size is free besides, or if a core has
    /// declared it full.
    pub(crate) async fn restore(&self) {
        let Some(file) = &self.file else { return };
        let file = file.lock().await;
        let grown = self.grow(&**file, self.size_bytes + self.size_bytes / 4).await;
        let shortened = file.truncate(file.len().min(self.size_bytes)).await;
        let is_declared_full = self.is_declared_full.load(Ordering::Relaxed);
        self.set_disk_full(is_declared_full || grown.and(shortened).is_err());
    }

    async fn lend(
        &self,
        file: &dyn File,
        purpose: Purpose,
        bytes: u64,
    ) -> tributary_disk::Result<()> {
        let grown = self.grow(file, self.size_bytes).await;
        let kept_bytes = match purpose {
            Purpose::Messages => self.size_bytes / 8,
            Purpose::Progress => self.size_bytes / 16,
            Purpose::Recovery => 0,
        };
        let spare_bytes = file.len().saturating_sub(kept_bytes);
        // Beside a complete reserve, the disk may have space for a write of any size.
        if grown.is_err() && spare_bytes < bytes {
            let reason = "the disk is full, and the rest of the reserve is needed to free space";
            return Err(DiskError::new(ErrorKind::Full, &self.path, "borrow", reason));
        }
        let lent_bytes = spare_bytes.min(bytes + self.filler.len() as u64);
        file.truncate(file.len() - lent_bytes).await
    }

    async fn grow(&self, file: &dyn File, to_bytes: u64) -> tributary_disk::Result<()> {
        while file.len() < to_bytes {
            let bytes = (to_bytes - file.len()).min(self.filler.len() as u64);
            file.append(self.filler.slice(..bytes as usize)).await?;
        }
        Ok(())
    }

    fn set_disk_full(&self, is_full: bool) {
        match (self.is_disk_full(), is_full) {
            (false, true) => warn!(
                "the disk is full: the edge rejects requests, and sends what it has in order to free space"
            ),
            (true, false) => info!("the disk has free space again, and the edge accepts requests"),
            _ => {}
        }
        self.metrics.disk_full.set(is_full.into());
    }
}

impl WriteError for LogError {
    fn is_disk_full(&self) -> bool {
        LogError::is_disk_full(self)
    }
}

impl WriteError for StreamError {
    fn is_disk_full(&self) -> bool {
        matches!(self, StreamError::Log(error) if error.is_disk_full())
    }
}
