//! The table by which repeated requests are recognized. It has no lock and no clock: callers pass
//! the time.
//!
//! The fingerprint of a request is **in flight** from its registration until the request has been
//! counted or has failed. If it was counted, its response is kept for the dedup window. A look-up
//! compares the uptime at which the request arrived with the current one, so it never returns an
//! expired entry. Expired entries are removed from memory a few at a time, with each call.
//!
//! **Memory limit**: if `bytes()` would exceed the limit, the oldest entries are removed, and
//! counted as evicted if they had not expired. Fingerprints in flight are never evicted, since a
//! repeat would then count twice. The queue of requests limits their number. They count against the
//! limit too, so they leave less memory for the entries.
//!
//! Memory is allocated in pages of 16 KiB. It may exceed the limit by one page each for entries,
//! hash buckets and large responses, and by the fingerprints in flight.

use std::ops::Range;
use std::time::Duration;

use hashbrown::HashTable;

use super::history::{ENTRY_BYTES, History, MAX_BYTES};
use super::{CompletedRequest, Fingerprint, HistoryIndex, Uptime};
use crate::input::answer::TraceResponse;

/// The maximum number of expired entries that one look-up or insertion removes from the dedup
/// table. Each adds at most one entry, so expired ones do not accumulate.
const EXPIRED_PER_CALL: usize = 8;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Options {
    /// The dedup window: how long a response is kept, measured by the edge's uptime.
    pub(crate) window: Duration,
    /// Maximum memory of the responses, in bytes. Beyond it the oldest are evicted.
    pub(crate) limit_bytes: usize,
}

impl Default for Options {
    fn default() -> Self {
        Options { window: Duration::from_secs(600), limit_bytes: 64 << 20 }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LookupResult {
    /// The fingerprint was unknown and is now registered. The caller must call `complete` or
    /// `unregister`.
    New,
    /// An identical request was registered before, and is not finished yet.
    InFlight,
    /// An identical request was counted before, with this response.
    Known(TraceResponse),
}

/// The occupancy of the table, in entries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Occupancy {
    /// The number of entries that were ever added.
    pub(crate) end: u64,
    pub(crate) length: u64,
    pub(crate) capacity: u64,
}

#[derive(Debug)]
pub(crate) struct DedupTable {
    options: Options,
    /// The secret key of the hash functions.
    key: u64,
    history: History,
    in_flight: HashTable<Fingerprint>,
    /// The highest uptime seen so far. It never decreases, so an expired entry stays expired.
    latest: Uptime,
    evicted: u64,
}

impl DedupTable {
    /// Creates an empty table. `key` seeds its hash function, and must be random and unknown to
    /// clients.
    pub(crate) fn new(options: Options, key: u64) -> Self {
        let limit_bytes = options.limit_bytes.min(MAX_BYTES);
        DedupTable {
            options: Options { limit_bytes, ..options },
            key,
            history: History::new(key),
            in_flight: HashTable::new(),
            latest: Uptime::default(),
            evicted: 0,
        }
    }

    pub(crate) fn lookup(
        &mut self,
        fingerprint: Fingerprint,
        now: Uptime,
    ) -> Option<TraceResponse> {
        self.advance_clock(now);
        self.history
            .find(fingerprint)
            .filter(|known| !self.has_expired(known.uptime))
            .map(|known| known.answer)
    }

    pub(crate) fn lookup_or_register(
        &mut self,
        fingerprint: Fingerprint,
        now: Uptime,
    ) -> LookupResult {
        if let Some(answer) = self.lookup(fingerprint, now) {
            return LookupResult::Known(answer);
        }
        let key = self.key;
        let hash = fingerprint.hash_with(self.key);
        if self.in_flight.find(hash, |other| *other == fingerprint).is_some() {
            return LookupResult::InFlight;
        }
        self.in_flight.insert_unique(hash, fingerprint, |other| other.hash_with(key));
        self.evict_for(0);
        LookupResult::New
    }

    /// Ends the registration of a request that was counted, and keeps its response.
    pub(crate) fn complete(&mut self, request: CompletedRequest) {
        self.unregister(request.fingerprint);
        self.remember(request);
    }

    /// Ends a registration without keeping a response, so that the request can be tried again.
    pub(crate) fn unregister(&mut self, fingerprint: Fingerprint) {
        let hash = fingerprint.hash_with(self.key);
        if let Ok(registered) = self.in_flight.find_entry(hash, |other| *other == fingerprint) {
            registered.remove();
        }
    }

    /// Adds hash buckets for this many further entries, so that adding these entries is faster.
    pub(crate) fn reserve(&mut self, entries: u64) {
        let max_entries = (self.options.limit_bytes / ENTRY_BYTES) as u64;
        let buckets = (self.len() + entries).min(max_entries);
        while self.history.buckets() < buckets
            && self.has_capacity_for(self.history.bytes_to_add_bucket())
        {
            self.history.add_bucket();
        }
    }

    /// Adds a request that was counted. It is ignored if it has expired or its fingerprint has a
    /// newer entry.
    pub(crate) fn remember(&mut self, request: CompletedRequest) {
        self.advance_clock(request.uptime);
        let known = self.history.find(request.fingerprint);
        if self.has_expired(request.uptime)
            || known.is_some_and(|known| known.uptime >= request.uptime)
        {
            return;
        }
        self.evict_for(self.history.bytes_to_push(request.answer));
        self.history.push(request);
        // Without capacity for another bucket, look-ups get slower, but still work.
        let needs_bucket = self.history.len() > self.history.buckets();
        if needs_bucket && self.has_capacity_for(self.history.bytes_to_add_bucket()) {
            self.history.add_bucket();
        }
    }

    pub(crate) fn occupancy(&mut self, now: Uptime) -> Occupancy {
        self.advance_clock(now);
        let capacity = (self.options.limit_bytes / ENTRY_BYTES) as u64;
        Occupancy { end: self.end().0, length: self.len(), capacity }
    }

    /// Number of entries, including expired ones that are not removed yet.
    pub(crate) fn len(&self) -> u64 {
        self.history.len()
    }

    #[cfg(test)]
    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// The heap memory of the table, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.history.bytes() + self.in_flight.allocation_size()
    }

    /// Number of entries that were evicted before they expired.
    pub(crate) fn evicted(&self) -> u64 {
        self.evicted
    }

    /// The highest uptime of the edge that was passed to the table so far. Expiry is measured
    /// against it.
    pub(crate) fn latest(&self) -> Uptime {
        self.latest
    }

    /// The edge's uptime when the oldest remembered request arrived. The fingerprint log can delete
    /// older entries.
    pub(crate) fn oldest(&self) -> Uptime {
        self.history.oldest().unwrap_or(self.latest)
    }

    /// The history index that the next added entry will get.
    pub(crate) fn end(&self) -> HistoryIndex {
        self.history.end()
    }

    /// The entries of this range that still exist, in order.
    pub(crate) fn entries(
        &self,
        range: Range<HistoryIndex>,
    ) -> impl Iterator<Item = CompletedRequest> {
        self.history.entries(range)
    }

    /// Sets the time, and removes some expired entries.
    fn advance_clock(&mut self, now: Uptime) {
        self.latest = self.latest.max(now);
        for _ in 0..EXPIRED_PER_CALL {
            if !self.history.oldest().is_some_and(|oldest| self.has_expired(oldest)) {
                break;
            }
            self.history.pop();
        }
    }

    /// Evicts the oldest entries until there is capacity for `bytes` more, or no entry is left.
    fn evict_for(&mut self, bytes: usize) {
        while !self.has_capacity_for(bytes)
            && let Some(uptime) = self.history.pop()
        {
            self.evicted += u64::from(!self.has_expired(uptime));
        }
    }

    fn has_capacity_for(&self, bytes: usize) -> bool {
        self.bytes() + bytes <= self.options.limit_bytes
    }

    /// Whether an entry with this uptime has expired.
    fn has_expired(&self, uptime: Uptime) -> bool {
        self.latest.since(uptime) >= self.options.window
    }
}

#[cfg(test)]
#[path = "table_test.rs"]
mod tests;
