//! What a core stops doing as its disk fills. It has to write in order to free space, so it keeps
//! a part of the disk unused, the *margin*.
//!
//! ```text
//! free space ──▶ below the margin:    shards refuse batches, if most of their replicas are here
//!                below half of it:    the built-in edge rejects requests
//!                the rest             is for retention, deletes, compaction and restarts
//! ```
//!
//! Other programs do not respect the margin. So a core whose disk is getting tight also keeps a
//! file, its *reserve*, which it deletes when nothing else is free (decision 0083).

/// The upper limit of the margin, the disk space that a core keeps free for retention, deletes and
/// compaction. The margin is otherwise a twentieth of the disk.
const MAX_MARGIN_BYTES: u64 = 2 << 30;
/// The upper limit of the reserve, a file that a core deletes when nothing else is free. The
/// reserve is otherwise a sixteenth of the disk.
const MAX_RESERVE_BYTES: u64 = 64 << 20;
/// A core creates its reserve file only once the disk has fewer free bytes than this.
const TIGHT_BYTES: u64 = 4 * MAX_MARGIN_BYTES;
/// With fewer free bytes than this, a checkpoint may fail.
const EXHAUSTED_BYTES: u64 = 32 << 20;

/// The size of a file system, and how much of it the process may still use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    pub free_bytes: u64,
    pub size_bytes: u64,
    /// The size of the file with the core's reserve.
    pub reserved_bytes: u64,
}

impl DiskSpace {
    /// Whether the free space is below the margin, so that the core asks for no more batches.
    pub fn is_nearly_full(self) -> bool {
        self.usable_bytes() < self.margin_bytes()
    }

    /// Whether the free space is below half of the margin. The built-in edge then rejects requests,
    /// so that it does not fill the disk with batches that the shards refuse.
    pub fn is_full(self) -> bool {
        self.usable_bytes() < self.margin_bytes() / 2
    }

    /// The size that the core's reserve file should have now: its full size once the disk gets
    /// tight, and zero when the disk is exhausted.
    pub fn wanted_reserve_bytes(self) -> u64 {
        if self.free_bytes < EXHAUSTED_BYTES.min(self.margin_bytes() / 4) {
            0
        } else if self.free_bytes < TIGHT_BYTES && !self.is_full() {
            self.whole_reserve_bytes()
        } else {
            self.reserved_bytes
        }
    }

    /// The free space that would be left if the reserve file had its full size. Deleting that file
    /// does not raise this figure, so it does not make the core accept batches again.
    fn usable_bytes(self) -> u64 {
        (self.free_bytes + self.reserved_bytes).saturating_sub(self.whole_reserve_bytes())
    }

    fn whole_reserve_bytes(self) -> u64 {
        MAX_RESERVE_BYTES.min(self.size_bytes / 16)
    }

    pub(super) fn margin_bytes(self) -> u64 {
        MAX_MARGIN_BYTES.min(self.size_bytes / 20)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// A disk of 100 GiB, whose margin is 2 GiB.
    fn disk(free_mib: u64, reserved_mib: u64) -> DiskSpace {
        DiskSpace {
            free_bytes: free_mib * MIB,
            size_bytes: 102_400 * MIB,
            reserved_bytes: reserved_mib * MIB,
        }
    }

    #[test]
    fn shards_stop_before_the_built_in_edge() {
        let states = [2048, 2047, 1023]
            .map(|free_mib| (disk(free_mib, 64).is_nearly_full(), disk(free_mib, 64).is_full()));
        assert_eq!(states, [(false, false), (true, false), (true, true)]);
    }

    #[test]
    fn the_reserve_is_made_on_a_tight_disk_and_given_up_on_an_exhausted_one() {
        let wanted_mib = |free, reserved| disk(free, reserved).wanted_reserve_bytes() / MIB;
        assert_eq!(wanted_mib(50_000, 0), 0);
        assert_eq!(wanted_mib(8000, 0), 64);
        assert_eq!(wanted_mib(32, 64), 64);
        assert_eq!(wanted_mib(31, 64), 0);
        assert_eq!(wanted_mib(64, 0), 0, "its space is for the writes that free more");
        assert_eq!(wanted_mib(1100, 0), 64);
    }

    #[test]
    fn a_small_disk_stays_full_after_it_has_given_up_its_reserve() {
        let released = DiskSpace { free_bytes: 10 * MIB, size_bytes: 160 * MIB, reserved_bytes: 0 };
        assert!(released.is_nearly_full() && released.is_full());
        assert_eq!(released.wanted_reserve_bytes(), 0);
    }
}
