//! The volume with its power supply. The threads that serve the kernel share it with the test that
//! cuts the power.
//!
//! ```text
//!  on ──hold, or a trap──▶ held ──release──▶ off ──restore──▶ on
//! ```
//!
//! While held, every call that would change or sync anything waits. So the process that wrote is
//! killed at that very step and never sees an error. Afterwards its last calls end with EIO.

use std::path::{Path, PathBuf};

use parking_lot::{Condvar, Mutex, MutexGuard};
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::sync::Notify;

use super::faults::Faults;
use super::names::Ino;
use super::volume::Volume;

#[derive(Debug)]
pub(crate) struct Power {
    state: Mutex<State>,
    changed: Condvar,
    sprung: Notify,
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) volume: Volume,
    pub(super) faults: Faults,
    pub(super) rng: StdRng,
    pub(super) seen: Seen,
    supply: Supply,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Supply {
    On,
    Held,
    Off,
}

/// Counters of the disk's operations.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Seen {
    pub(crate) writes: u64,
    pub(crate) syncs: u64,
    pub(crate) folder_syncs: u64,
    pub(crate) failed_syncs: u64,
    pub(crate) refused_writes: u64,
    pub(crate) cuts: u64,
    /// The number of power cuts that a trap triggered.
    pub(crate) sprung: u64,
}

/// The power is off.
pub(super) struct PowerOff;

impl Power {
    pub(crate) fn new(seed: u64) -> Self {
        let rng = StdRng::seed_from_u64(seed);
        let state = State {
            volume: Volume::default(),
            faults: Faults::default(),
            rng,
            seen: Seen::default(),
            supply: Supply::On,
        };
        Power { state: Mutex::new(state), changed: Condvar::new(), sprung: Notify::new() }
    }

    /// Locks the state for reading, which also works while the power is off.
    pub(super) fn look(&self) -> MutexGuard<'_, State> {
        // A thread that panicked was serving one call; the volume has no half-done state.
        self.state.lock()
    }

    /// Locks the state for a change to `path`. Waits while the power is held.
    pub(super) fn step(
        &self,
        path: impl Fn(&Volume) -> PathBuf,
    ) -> Result<MutexGuard<'_, State>, PowerOff> {
        let mut state = self.look();
        if state.supply == Supply::On && state.faults.trap.is_some() {
            let path = path(&state.volume);
            if state.faults.springs(&path) {
                state.supply = Supply::Held;
                state.seen.sprung += 1;
                self.sprung.notify_one();
            }
        }
        while state.supply == Supply::Held {
            self.changed.wait(&mut state);
        }
        if state.supply == Supply::On { Ok(state) } else { Err(PowerOff) }
    }

    /// Waits until the disk reaches the step at which the power is to be cut.
    pub(crate) async fn sprung(&self) {
        // The notification of an earlier trap may still be pending.
        while self.look().supply != Supply::Held {
            self.sprung.notified().await;
        }
    }

    pub(crate) fn faults<T>(&self, change: impl FnOnce(&mut Faults) -> T) -> T {
        change(&mut self.look().faults)
    }

    pub(crate) fn seen(&self) -> Seen {
        self.look().seen
    }

    /// Blocks all further changes.
    pub(crate) fn hold(&self) {
        self.look().supply = Supply::Held;
    }

    /// Ends the waiting calls with an error. The process that made them must be dead.
    pub(crate) fn release(&self) {
        self.look().supply = Supply::Off;
        self.changed.notify_all();
    }

    /// Cuts the power, which loses unsynced changes.
    pub(crate) fn cut(&self, seed: u64) {
        let mut state = self.look();
        state.seen.cuts += 1;
        let State { volume, faults, .. } = &mut *state;
        volume.cut(|path| faults.tearing(path), &mut StdRng::seed_from_u64(seed));
    }

    pub(crate) fn restore(&self) {
        let mut state = self.look();
        state.supply = Supply::On;
        state.faults.trap = None;
    }

    /// Copies all files to the folder `to`, for later inspection.
    pub(crate) fn copy_out(&self, to: &Path) -> std::io::Result<()> {
        for (path, bytes) in self.look().volume.tree() {
            match bytes {
                None => std::fs::create_dir_all(to.join(path))?,
                Some(bytes) => std::fs::write(to.join(path), bytes)?,
            }
        }
        Ok(())
    }
}

impl State {
    /// A file's sync, after its latency.
    pub(super) fn sync(&mut self, ino: Ino) -> Result<(), SyncFailed> {
        let State { volume, faults, rng, seen, .. } = self;
        seen.syncs += 1;
        let path = volume.path(ino);
        let Ok(body) = volume.body_mut(ino) else { return Ok(()) };
        if faults.take_sync_failure(&path) {
            seen.failed_syncs += 1;
            body.fail_sync(rng);
            return Err(SyncFailed);
        }
        if !faults.ignores_sync(&path) {
            body.sync();
        }
        Ok(())
    }

    pub(super) fn sync_folder(&mut self, ino: Ino) {
        self.seen.folder_syncs += 1;
        if !self.faults.ignore_folder_sync {
            self.volume.sync_folder(ino);
        }
    }
}

/// A sync has failed with EIO.
pub(super) struct SyncFailed;
