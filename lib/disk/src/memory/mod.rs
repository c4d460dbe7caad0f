//! A disk in memory, for tests and the simulator.
//!
//! A [`MemoryDisk`] is a handle to a state that survives restarts of its node. It distinguishes
//! synced from unsynced data: bytes (`contents`), names (`tree`) and rows (`tables`). A node can
//! end in two ways:
//!
//! - [`MemoryDisk::crash`] is a power failure. Unsynced bytes and names are lost, torn or kept.
//! - [`MemoryDisk::kill`] ends the process but not the machine. Bytes and names stay as they are,
//!   synced or not. Rows that were not flushed are lost, because they were in the memory of the
//!   process.
//!
//! Both fence off the old handles: every file, lock and family that was opened before returns
//! errors from then on, so a task that survives its node cannot write. [`MemoryDisk::reopen`]
//! returns a handle for the restarted node.
//!
//! There are no threads and no clock, and the only randomness comes from the seed of a crash. Each
//! operation yields to other tasks before it acts and before it returns, so that other operations,
//! or a crash, may happen in between.

use std::collections::BTreeSet;
use std::future::Future;
use std::sync::{Arc, Weak};

use async_trait::async_trait;
use faults::Faults;
use parking_lot::Mutex;
use rng::SeededRng;
use tables::Tables;
use tokio::task::yield_now;
use tree::Tree;

use super::{ColumnFamilies, Disk, DiskError, ErrorKind, Result};

mod contents;
mod damage;
mod exported;
mod families;
mod faults;
mod files;
mod rng;
mod tables;
mod tree;

pub use faults::{Fault, Operation};

#[derive(Clone)]
pub struct MemoryDisk {
    state: Arc<Mutex<DiskState>>,
    incarnation: u64,
}

#[derive(Default)]
struct DiskState {
    incarnation: u64,
    tree: Tree,
    tables: Vec<Weak<Mutex<Tables>>>,
    locks: BTreeSet<String>,
    faults: Faults,
    capacity: Option<u64>,
}

impl MemoryDisk {
    #[allow(clippy::new_without_default, reason = "each call creates a separate disk")]
    pub fn new() -> Self {
        MemoryDisk { state: Arc::default(), incarnation: 0 }
    }

    /// Simulates a power failure. The seed decides which unsynced data is left.
    pub fn crash(&self, seed: u64) {
        let mut state = self.state.lock();
        let mut rng = SeededRng::new(seed);
        state.tree.crash(&mut rng);
        state.end_incarnation(&mut rng);
    }

    /// Simulates the end of the process, while the machine keeps running.
    pub fn kill(&self, seed: u64) {
        self.state.lock().end_incarnation(&mut SeededRng::new(seed));
    }

    /// Replaces the content by a copy of another disk's, as the revert to a disk snapshot does. No
    /// node may run on either disk.
    pub fn copy_from(&self, other: &MemoryDisk) {
        let mut tables = Vec::new();
        let tree = other.state.lock().tree.copy(&mut tables);
        let mut state = self.state.lock();
        state.tree = tree;
        state.tables = tables;
    }

    /// Returns a new handle to the disk, for a node that restarts after a simulated crash. The
    /// handles from before the crash no longer work.
    #[must_use]
    pub fn reopen(&self) -> Self {
        let incarnation = self.state.lock().incarnation;
        MemoryDisk { state: Arc::clone(&self.state), incarnation }
    }

    pub fn incarnation(&self) -> u64 {
        self.incarnation
    }

    /// Injects an error. It stays injected after a crash.
    pub fn fail(&self, fault: Fault) {
        self.state.lock().faults.inject(fault);
    }

    pub fn clear_faults(&self) {
        self.state.lock().faults.clear();
    }

    /// Sets the size of the disk in bytes; `Some(0)` is a full disk. An append that does not fit
    /// writes as much as fits, and fails.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.state.lock().capacity = bytes;
    }

    pub fn used_bytes(&self) -> u64 {
        self.state.lock().tree.used()
    }

    /// Runs one operation: yields, acts under the lock unless the handle is fenced off, and yields
    /// again.
    fn act<'a, T: Send + 'a>(
        &'a self,
        on: Operation,
        path: &'a str,
        act: impl FnOnce(&mut DiskState) -> Result<T> + Send + 'a,
    ) -> impl Future<Output = Result<T>> + Send + 'a {
        self.act_or_fail(on, path, |state, refused| match refused {
            Some(error) => Err(error),
            None => act(state),
        })
    }

    /// Runs one operation like `act`, but passes an injected error to it, for operations that have
    /// an effect even if they fail.
    async fn act_or_fail<T>(
        &self,
        on: Operation,
        path: &str,
        act: impl FnOnce(&mut DiskState, Option<DiskError>) -> Result<T> + Send,
    ) -> Result<T> {
        yield_now().await;
        let answer = {
            let mut state = self.state.lock();
            if state.incarnation != self.incarnation {
                return Err(gone(path));
            }
            let refused = state.faults.trigger(on, path).map(|kind| refusal(kind, on, path));
            act(&mut state, refused)
        };
        yield_now().await;
        answer
    }

    /// Runs `act` on the disk's state without yielding, unless this handle is from before a
    /// simulated crash. Guards call this when they are dropped.
    fn release(&self, act: impl FnOnce(&mut DiskState)) {
        let mut state = self.state.lock();
        if state.incarnation == self.incarnation {
            act(&mut state);
        }
    }
}

impl DiskState {
    fn end_incarnation(&mut self, rng: &mut SeededRng) {
        self.tables.retain(|tables| match tables.upgrade() {
            Some(tables) => {
                tables.lock().crash(rng);
                true
            }
            None => false,
        });
        self.locks.clear();
        self.incarnation += 1;
    }

    fn is_within_capacity(&self) -> bool {
        self.capacity.is_none_or(|capacity| self.tree.used() <= capacity)
    }

    /// The number of free bytes.
    fn free_bytes(&self) -> u64 {
        self.capacity.map_or(u64::MAX, |capacity| capacity.saturating_sub(self.tree.used()))
    }
}

#[async_trait]
impl Disk for MemoryDisk {
    async fn families(
        &self,
        dir: &str,
        names: &'static [&'static str],
    ) -> Result<Arc<dyn ColumnFamilies>> {
        Ok(Arc::new(families::MemoryColumnFamilies::open(self, dir, names).await?))
    }
}

fn gone(path: &str) -> DiskError {
    DiskError::new(ErrorKind::Io, path, "use", "the disk's earlier incarnation is gone")
}

fn refusal(kind: ErrorKind, on: Operation, path: &str) -> DiskError {
    let doing = match on {
        Operation::Open => "open",
        Operation::Read => "read",
        Operation::Append => "append",
        Operation::Sync => "sync",
        Operation::Truncate => "truncate",
        Operation::Name => "change name",
        Operation::SyncDir => "sync folder",
        Operation::Replace => "replace",
        Operation::Write => "write batch",
        Operation::Flush => "flush",
    };
    let reason = match kind {
        ErrorKind::Full => "no space left on device (injected)",
        _ => "input/output error (injected)",
    };
    DiskError::new(kind, path, doing, reason)
}
