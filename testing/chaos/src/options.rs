//! The options of a trial: the test of one mode.

use std::path::PathBuf;
use std::time::Duration;

use clap::ValueEnum;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Mode {
    /// kill -9 at a random moment
    Kill,
    /// kill -9, and the disk loses what was not synced
    Power,
    /// A disk that fills and empties
    Full,
    /// Syncs that fail, of the journal or of the shards
    Eio,
    /// The first write or sync that fails, then the second, and so on: of the journal, the shards
    /// and their log
    Step,
}

impl Mode {
    pub const ALL: [Mode; 5] = [Mode::Kill, Mode::Power, Mode::Full, Mode::Eio, Mode::Step];

    pub fn name(self) -> &'static str {
        match self {
            Mode::Kill => "kill",
            Mode::Power => "power",
            Mode::Full => "full",
            Mode::Eio => "eio",
            Mode::Step => "step",
        }
    }
}

/// Which files' unsynced writes a power cut tears one by one, down to sectors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Tear {
    /// All: what POSIX allows, on a disk whose pages are not atomic
    All,
    /// The journal's; others keep a prefix of what was not synced, as with ext4 and `data=ordered`
    Journal,
}

/// An injected bug, which the oracle has to find.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InjectedBug {
    /// The disk ignores syncs of the journal.
    SyncSkipped,
    /// The disk ignores syncs of folders.
    FolderNotSynced,
    /// A bug in the product, which needs a build with injected bugs.
    InProduct(&'static str),
}

#[derive(Clone, Debug)]
pub struct Options {
    pub binary: PathBuf,
    pub mode: Mode,
    pub rounds: u64,
    /// The time limit. The first round that begins after it is a comparison, and ends the trial.
    pub limit: Option<Duration>,
    pub seed: u64,
    /// Rounds between two comparisons.
    pub check_every: u64,
    pub clients: usize,
    pub tearing: Tear,
    pub bug: Option<InjectedBug>,
}
