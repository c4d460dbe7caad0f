//! The responses of earlier requests, oldest first, with a hash index.
//!
//! The index is a hash table with chaining: each bucket has a link to its newest entry, and each
//! entry has a link to the next older one in its bucket. So the oldest entry is always the last one
//! of its chain, and can be removed without moving others. The table has as many buckets as
//! entries. It grows by one bucket at a time and splits one chain for each ("Linear Hashing",
//! Litwin, 1980). So no insertion waits until a whole table is rebuilt, and memory grows page by
//! page.
//!
//! An entry takes 36 bytes and its bucket 4. A response that is too large to be packed takes
//! another 24.
//!
//! [`DedupTable`](super::table::DedupTable) decides when entries expire, and enforces the memory
//! limit.

use std::ops::Range;

use super::pages::PagedQueue;
use super::{CompletedRequest, Fingerprint, Uptime};
use crate::input::answer::TraceResponse;

/// The sequence number of an entry in the history. Numbers are never reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HistoryIndex(pub(crate) u64);

#[derive(Debug)]
pub(super) struct History {
    key: u64,
    entries: PagedQueue<HistoryEntry>,
    heads: PagedQueue<Link>,
    large: PagedQueue<TraceResponse>,
}

// Packed to 36 bytes. Without this, the u128 would require an alignment of 16.
#[derive(Clone, Copy, Debug)]
#[repr(C, packed(4))]
struct HistoryEntry {
    fingerprint: u128,
    uptime: u64,
    answer: PackedResponse,
    older: Link,
}

/// A link in a hash chain: the low 31 bits of the number of the entry that it points to, or `NONE`
/// at the end of the chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Link(u32);

/// A `TraceResponse` packed into 64 bits: its three span counts with 21 bits each. If a count does
/// not fit, the highest bit is set, and the rest is the response's number in `History::large`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PackedResponse(u64);

impl History {
    pub(super) fn new(key: u64) -> Self {
        let mut heads = PagedQueue::new();
        heads.push(Link::NONE);
        History { key, entries: PagedQueue::new(), heads, large: PagedQueue::new() }
    }

    pub(super) fn len(&self) -> u64 {
        self.entries.len()
    }

    /// The index that the next added entry will get.
    pub(super) fn end(&self) -> HistoryIndex {
        HistoryIndex(self.entries.kept().end)
    }

    /// The edge's uptime when the oldest remembered request arrived, or `None` if the history is
    /// empty.
    pub(super) fn oldest(&self) -> Option<Uptime> {
        self.entries.kept().next().map(|number| Uptime(self.entries.get(number).uptime))
    }

    /// The entry with this fingerprint; the newest one if there are several.
    pub(super) fn find(&self, fingerprint: Fingerprint) -> Option<CompletedRequest> {
        let mut link = self.heads.get(self.bucket(fingerprint));
        while let Some(number) = self.number(link) {
            let entry = self.entries.get(number);
            if entry.fingerprint == fingerprint.0 {
                return Some(self.unpack(&entry));
            }
            link = entry.older;
        }
        None
    }

    /// The entries of this range that still exist.
    pub(super) fn entries(
        &self,
        range: Range<HistoryIndex>,
    ) -> impl Iterator<Item = CompletedRequest> {
        let kept = self.entries.kept();
        let numbers = range.start.0.max(kept.start)..range.end.0.min(kept.end);
        numbers.map(|number| self.unpack(&self.entries.get(number)))
    }

    /// Adds an entry, even if there is one with the same fingerprint.
    pub(super) fn push(&mut self, new: CompletedRequest) {
        let CompletedRequest { fingerprint, uptime, answer } = new;
        let bucket = self.bucket(fingerprint);
        let answer = PackedResponse::counts(answer)
            .unwrap_or_else(|| PackedResponse::large(self.large.push(answer)));
        let older = self.heads.get(bucket);
        let entry = HistoryEntry { fingerprint: fingerprint.0, uptime: uptime.0, answer, older };
        *self.heads.get_mut(bucket) = Link::to(self.entries.push(entry));
    }

    /// Removes the oldest entry and returns its uptime.
    pub(super) fn pop(&mut self) -> Option<Uptime> {
        let number = self.entries.kept().next()?;
        self.unlink_last(number);
        let entry = self.entries.pop()?;
        if entry.answer.as_large().is_some() {
            self.large.pop();
        }
        Some(Uptime(entry.uptime))
    }

    /// The heap memory of the entries and the hash index, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.entries.bytes() + self.heads.bytes() + self.large.bytes()
    }

    /// Returns the number of bytes that a `push` with this response will allocate.
    pub(super) fn bytes_to_push(&self, answer: TraceResponse) -> usize {
        let large =
            if PackedResponse::counts(answer).is_none() { self.large.bytes_to_push() } else { 0 };
        self.entries.bytes_to_push() + large
    }

    /// The number of hash buckets. With fewer buckets than entries, chains get long.
    pub(super) fn buckets(&self) -> u64 {
        self.heads.len()
    }

    /// Returns the number of bytes that `add_bucket` will allocate.
    pub(super) fn bytes_to_add_bucket(&self) -> usize {
        self.heads.bytes_to_push()
    }

    /// Adds a hash bucket by splitting the chain of an existing bucket between the two.
    pub(super) fn add_bucket(&mut self) {
        let new = self.heads.push(Link::NONE);
        let half = (new + 1).next_power_of_two() / 2;
        let buckets = [new - half, new];
        let mut at = std::mem::replace(self.heads.get_mut(buckets[0]), Link::NONE);
        let mut last = [None; 2];
        while let Some(number) = self.number(at) {
            let entry = self.entries.get(number);
            at = entry.older;
            let side = usize::from(self.hash(entry.fingerprint) & half != 0);
            *self.link_behind(buckets[side], last[side]) = Link::to(number);
            last[side] = Some(number);
        }
        for (bucket, last) in buckets.into_iter().zip(last) {
            *self.link_behind(bucket, last) = Link::NONE;
        }
    }

    /// Removes the oldest entry from its hash chain, in which it is the last.
    fn unlink_last(&mut self, oldest: u64) {
        let bucket = self.bucket(Fingerprint(self.entries.get(oldest).fingerprint));
        let mut before = None;
        let mut at = self.heads.get(bucket);
        while let Some(number) = self.number(at).filter(|number| *number != oldest) {
            before = Some(number);
            at = self.entries.get(number).older;
        }
        *self.link_behind(bucket, before) = Link::NONE;
    }

    /// The link that follows `entry` in a bucket's chain, or the head of the chain if `entry` is
    /// `None`.
    fn link_behind(&mut self, bucket: u64, entry: Option<u64>) -> &mut Link {
        match entry {
            Some(number) => &mut self.entries.get_mut(number).older,
            None => self.heads.get_mut(bucket),
        }
    }

    fn bucket(&self, fingerprint: Fingerprint) -> u64 {
        let hash = self.hash(fingerprint.0);
        let buckets = self.heads.len();
        let mask = buckets.next_power_of_two() - 1;
        // The entries of buckets that do not exist yet are in the lower half.
        if hash & mask < buckets { hash & mask } else { hash & (mask >> 1) }
    }

    fn hash(&self, fingerprint: u128) -> u64 {
        Fingerprint(fingerprint).hash_with(self.key)
    }

    /// The full sequence number of the entry that a link points to, or `None` at the end of a
    /// chain.
    fn number(&self, link: Link) -> Option<u64> {
        let first = self.entries.kept().start;
        let ahead = link.0.wrapping_sub(first as u32) & Link::BITS;
        (link != Link::NONE).then(|| first + u64::from(ahead))
    }

    fn unpack(&self, entry: &HistoryEntry) -> CompletedRequest {
        let answer = match entry.answer.as_large() {
            Some(number) => self.large.get(number),
            None => entry.answer.as_counts(),
        };
        let fingerprint = Fingerprint(entry.fingerprint);
        let uptime = Uptime(entry.uptime);
        CompletedRequest { fingerprint, uptime, answer }
    }
}

impl Link {
    const BITS: u32 = u32::MAX >> 1;
    const NONE: Link = Link(u32::MAX);

    fn to(number: u64) -> Self {
        Link(number as u32 & Self::BITS)
    }
}

/// The size of one history entry and its hash bucket, in bytes.
pub(super) const ENTRY_BYTES: usize = size_of::<HistoryEntry>() + size_of::<Link>();

/// The highest memory limit that a history supports, in bytes. Its 31-bit links cannot address more
/// entries.
pub(super) const MAX_BYTES: usize = Link::BITS as usize * size_of::<HistoryEntry>();

impl PackedResponse {
    const BITS: u32 = 21;
    const MASK: u64 = (1 << Self::BITS) - 1;
    const LARGE: u64 = 1 << 63;

    fn counts(answer: TraceResponse) -> Option<Self> {
        let TraceResponse { accepted, late, future } = answer;
        let fit = [accepted, late, future].iter().all(|count| *count <= Self::MASK);
        fit.then_some(PackedResponse(accepted | late << Self::BITS | future << (2 * Self::BITS)))
    }

    fn large(number: u64) -> Self {
        PackedResponse(Self::LARGE | number)
    }

    fn as_large(self) -> Option<u64> {
        (self.0 & Self::LARGE != 0).then_some(self.0 & !Self::LARGE)
    }

    fn as_counts(self) -> TraceResponse {
        TraceResponse {
            accepted: self.0 & Self::MASK,
            late: self.0 >> Self::BITS & Self::MASK,
            future: self.0 >> (2 * Self::BITS) & Self::MASK,
        }
    }
}

#[cfg(test)]
#[path = "history_test.rs"]
mod tests;
