//! What a core stops doing as its disk fills. It has to write in order to free space, so it keeps
//! a part of the disk unused, the *margin*.
//!
//! ```text
//! free space ──▶ below the margin:    shards refuse batches, if most of their replicas are here
//!                below half of it:    the built-in edge rejects requests
//!                the rest             is for retention, deletes, compaction and restarts
//! ```

/// A twentieth of a disk is kept free, but no more than this many bytes.
const MAX_MARGIN_BYTES: u64 = 2 << 30;

/// The size of a file system, and how much of it the process may still use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    pub free_bytes: u64,
    pub size_bytes: u64,
}

impl DiskSpace {
    /// Whether the core asks for no more batches.
    pub fn is_nearly_full(self) -> bool {
        self.free_bytes < self.margin_bytes()
    }

    /// Whether the built-in edge has to stop buffering what the shards refuse.
    pub fn is_full(self) -> bool {
        self.free_bytes < self.margin_bytes() / 2
    }

    pub(super) fn margin_bytes(self) -> u64 {
        MAX_MARGIN_BYTES.min(self.size_bytes / 20)
    }
}
