//! Tracks which snapshots may still read deleted rows.
//!
//! If nothing is left in a key range, whole table files can be removed, without reading or writing
//! their rows. But snapshots from before the delete still need these rows.

use std::collections::BTreeMap;

use parking_lot::Mutex;

#[derive(Default)]
pub(super) struct OpenSnapshots(Mutex<Counts>);

#[derive(Default)]
struct Counts {
    /// The number of batches so far that deleted ranges.
    deletes: u64,
    /// The number of open snapshots, by the value of `deletes` when they were taken.
    snapshots: BTreeMap<u64, usize>,
}

impl OpenSnapshots {
    /// Registers a snapshot that is about to be taken. Returns the value to pass to `close`.
    pub(super) fn open(&self) -> u64 {
        let mut counts = self.0.lock();
        let deletes = counts.deletes;
        *counts.snapshots.entry(deletes).or_default() += 1;
        deletes
    }

    pub(super) fn close(&self, deletes: u64) {
        let mut counts = self.0.lock();
        if let Some(snapshots) = counts.snapshots.get_mut(&deletes) {
            *snapshots -= 1;
            if *snapshots == 0 {
                counts.snapshots.remove(&deletes);
            }
        }
    }

    /// Notes that a batch deleted ranges.
    pub(super) fn note_delete(&self) {
        self.0.lock().deletes += 1;
    }

    /// Whether an open snapshot may still read deleted rows.
    pub(super) fn may_see_deleted(&self) -> bool {
        let counts = self.0.lock();
        counts.snapshots.first_key_value().is_some_and(|(first, _)| *first < counts.deletes)
    }
}

/// A key slightly smaller than `to`.
pub(super) fn key_before(to: &[u8]) -> Vec<u8> {
    let mut key = to.to_vec();
    while key.pop_if(|last| *last == 0).is_some() {}
    if let Some(last) = key.last_mut() {
        *last -= 1;
        key.extend([0xff; 32]);
    }
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_before_returns_a_smaller_key() {
        for to in [&b"b"[..], b"a\0", b"a\0\0", b"\x01\0", b"\xff\xff", b"a\x01"] {
            assert!(key_before(to).as_slice() < to, "{to:?}");
        }
        assert!(key_before(b"b").as_slice() > &b"azzz"[..]);
    }

    #[test]
    fn deleted_rows_are_visible_until_earlier_snapshots_are_closed() {
        let snapshots = OpenSnapshots::default();
        let before = [snapshots.open(), snapshots.open()];
        assert!(!snapshots.may_see_deleted());
        snapshots.note_delete();
        let after = snapshots.open();
        for at in before {
            assert!(snapshots.may_see_deleted());
            snapshots.close(at);
        }
        assert!(!snapshots.may_see_deleted());
        snapshots.close(after);
        assert!(!snapshots.may_see_deleted());
    }
}
