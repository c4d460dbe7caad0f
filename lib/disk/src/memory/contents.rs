//! The bytes of one file, and what a crash may do to them.
//!
//! ```text
//!   bytes       ├────── synced ──────┤── unsynced: a crash keeps a prefix, perhaps with a corrupted end ──┤
//!   truncated                        ├── synced, then truncated: a crash may bring these back ──┤
//!   unwritten         ├── a sync failed to write these, and later syncs skip them ──┤
//! ```
//!
//! `unwritten` imitates Linux: after a failed sync the kernel marks the pages as clean, so the next
//! sync succeeds without writing them. The range ends where the file is truncated or written again.

use std::ops::Range;

use super::rng::SeededRng;

#[derive(Default)]
pub(super) struct FileContents {
    bytes: Vec<u8>,
    /// Number of synced bytes at the start of the file.
    synced: usize,
    truncated: Vec<u8>,
    unwritten: Range<usize>,
    /// The offset from which on all bytes were written again since the last sync.
    rewritten_from: Option<usize>,
}

impl FileContents {
    /// Creates a file whose bytes are all synced.
    pub(super) fn durable(bytes: &[u8]) -> Self {
        FileContents { bytes: bytes.to_vec(), synced: bytes.len(), ..FileContents::default() }
    }

    pub(super) fn len(&self) -> u64 {
        self.bytes.len() as u64
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(super) fn read(&self, offset: u64, len: usize) -> &[u8] {
        let from = usize::try_from(offset).unwrap_or(usize::MAX).min(self.bytes.len());
        &self.bytes[from..from.saturating_add(len).min(self.bytes.len())]
    }

    pub(super) fn append(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    pub(super) fn truncate(&mut self, len: u64) {
        let len = usize::try_from(len).unwrap_or(usize::MAX);
        if len < self.synced {
            let mut truncated = self.bytes[len..self.synced].to_vec();
            truncated.append(&mut self.truncated);
            self.truncated = truncated;
            self.synced = len;
        }
        self.bytes.truncate(len);
        self.unwritten = clip(&self.unwritten, len);
    }

    /// Notes that the bytes from `offset` on were written again, unchanged.
    pub(super) fn rewrite(&mut self, offset: u64) {
        let offset = usize::try_from(offset).unwrap_or(usize::MAX);
        self.rewritten_from = Some(self.rewritten_from.map_or(offset, |at| at.min(offset)));
    }

    pub(super) fn sync(&mut self) {
        self.synced = self.bytes.len();
        self.truncated.clear();
        if let Some(from) = self.rewritten_from.take() {
            self.unwritten = clip(&self.unwritten, from);
        }
    }

    pub(super) fn sync_failed(&mut self) {
        self.rewritten_from = None;
        if self.synced < self.bytes.len() {
            let from = if self.unwritten.is_empty() {
                self.synced
            } else {
                self.unwritten.start.min(self.synced)
            };
            self.unwritten = from..self.bytes.len();
        }
    }

    /// Simulates a power failure: some of the unsynced bytes are lost, and the others become
    /// durable.
    pub(super) fn crash(&mut self, rng: &mut SeededRng) {
        let lost = clip(&self.unwritten, self.synced);
        if !lost.is_empty() && rng.coin() {
            let from = lost.start + rng.up_to(lost.len() - 1);
            self.bytes[from..lost.end].fill(0);
        }
        let mut tail = self.bytes.split_off(self.synced);
        tail.truncate(rng.up_to(tail.len()));
        corrupt_end(&mut tail, rng);
        if !self.truncated.is_empty() && rng.coin() {
            // The truncation itself was not durable. The truncated bytes are back, except for those
            // that were overwritten after it.
            let restored = self.truncated.split_off(tail.len().min(self.truncated.len()));
            tail.extend_from_slice(&restored);
        }
        self.bytes.append(&mut tail);
        *self = FileContents::durable(&self.bytes);
    }
}

/// The part of the range that lies before `end`.
fn clip(range: &Range<usize>, end: usize) -> Range<usize> {
    range.start.min(end)..range.end.min(end)
}

/// With a probability of one third, replaces the end of the bytes with zeros or random bytes.
fn corrupt_end(tail: &mut [u8], rng: &mut SeededRng) {
    if tail.is_empty() || !rng.next().is_multiple_of(3) {
        return;
    }
    let from = rng.up_to(tail.len() - 1);
    if rng.coin() {
        tail[from..].fill(0);
    } else {
        for byte in &mut tail[from..] {
            *byte ^= rng.next() as u8;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_crash(seed: u64, write: impl Fn(&mut FileContents)) -> Vec<u8> {
        let mut contents = FileContents::default();
        write(&mut contents);
        contents.crash(&mut SeededRng::new(seed));
        contents.bytes
    }

    #[test]
    fn synced_bytes_survive_and_others_may_be_lost() {
        let mut lengths = std::collections::BTreeSet::new();
        for seed in 0..200 {
            let bytes = after_crash(seed, |c| {
                c.append(b"synced");
                c.sync();
                c.append(b"tail");
            });
            assert!(bytes.starts_with(b"synced"));
            lengths.insert(bytes.len());
        }
        assert_eq!(lengths, (6..=10).collect());
    }

    #[test]
    fn an_unsynced_truncation_may_be_undone() {
        let mut seen = std::collections::BTreeSet::new();
        for seed in 0..200 {
            seen.insert(after_crash(seed, |c| {
                c.append(b"abcdef");
                c.sync();
                c.truncate(2);
            }));
        }
        assert_eq!(seen, [b"ab".to_vec(), b"abcdef".to_vec()].into());
    }

    #[test]
    fn a_sync_after_a_failed_one_does_not_make_bytes_durable() {
        let is_lost = |repair: fn(&mut FileContents)| {
            (0..200).any(|seed| {
                after_crash(seed, |c| {
                    c.append(b"bytes");
                    c.sync_failed();
                    repair(c);
                    c.sync();
                }) != b"bytes"
            })
        };
        assert!(is_lost(|_| {}));
        assert!(!is_lost(|c| c.rewrite(0)));
        assert!(!is_lost(|c| {
            c.truncate(0);
            c.append(b"bytes");
        }));
    }
}
