//! Temporary faults of a disk: failing syncs, partial writes and lack of space. They hit one folder
//! of a node, or all of them.

use madsim::rand::seq::SliceRandom;
use madsim::rand::{Rng, thread_rng};
use tributary_disk::ErrorKind;
use tributary_disk::memory::{Fault, MemoryDisk, Operation};

use crate::random::{one_in, one_of};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Trouble {
    kind: Kind,
    /// The prefix of the affected paths.
    under: &'static str,
    /// The number of operations of this kind that still succeed.
    after: u64,
    /// The number of operations that then fail, unless the fault ends earlier.
    times: u64,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    /// Syncs fail with EIO. Their data may or may not be durable.
    SyncsFail,
    /// Writes fail with EIO after half of their bytes are written.
    WritesTear,
    /// Files and folders cannot be created or removed, and folders cannot be synced.
    NamesFail,
    /// Writes or flushes of the key-value store fail, and with them checkpoints and merges.
    TablesFail { on: Operation, kind: ErrorKind },
    /// Writes fail with ENOSPC once they have used `free_bytes` more.
    Full { free_bytes: u64 },
}

impl Trouble {
    pub(crate) fn random(folders: &[&'static str]) -> Self {
        let mut rng = thread_rng();
        let under = *folders.choose(&mut rng).expect("some");
        let kind = match rng.gen_range(0..8) {
            _ if under == SHARDS && !one_in(4) => Kind::TablesFail {
                on: one_of([Operation::Write, Operation::Flush]),
                kind: one_of([ErrorKind::Full, ErrorKind::Full, ErrorKind::Io]),
            },
            0..3 => Kind::SyncsFail,
            3..5 => Kind::WritesTear,
            5 => Kind::NamesFail,
            _ => Kind::Full { free_bytes: rng.gen_range(0..3_000) },
        };
        let times = if rng.gen_ratio(1, 3) { rng.gen_range(1..4) } else { u64::MAX };
        Trouble { kind, under, after: rng.gen_range(0..6), times }
    }

    pub(super) fn begin(self, disk: &MemoryDisk) {
        let Trouble { kind, under, after, times } = self;
        let fail = |on| {
            disk.fail(Fault { on, under: under.into(), after, times, kind: ErrorKind::Io });
        };
        match kind {
            Kind::SyncsFail => fail(Operation::Sync),
            Kind::WritesTear => fail(Operation::Append),
            Kind::NamesFail => {
                fail(Operation::Name);
                fail(Operation::SyncDir);
            }
            Kind::TablesFail { on, kind } => {
                disk.fail(Fault { on, under: under.into(), after: 0, times, kind });
            }
            Kind::Full { free_bytes } => disk.set_capacity(Some(disk.used_bytes() + free_bytes)),
        }
    }

    pub(super) fn end(disk: &MemoryDisk) {
        disk.clear_faults();
        disk.set_capacity(None);
    }
}

/// The folder in which an edge keeps the fingerprints of requests after its journal is trimmed.
pub(crate) const FINGERPRINTS: &str = "edge/fingerprints";
/// The folder with the tables of a core.
pub(crate) const SHARDS: &str = "shards";
