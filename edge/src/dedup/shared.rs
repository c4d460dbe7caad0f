//! The dedup table that all connections share, and the repeated requests that wait for the first
//! one's sync.
//!
//! A request that registered a fingerprint holds a guard. The guard is completed after the sync, or
//! dismissed if there is nothing to sync. If it is dropped in any other way (the request was
//! rejected, or its task panicked), the registration is removed, and the waiting requests try
//! again. So no fingerprint stays in flight without a request.
//!
//! The lock is held for a look-up or an insertion, but never across an await, and no task is woken
//! while it is held.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tributary_receivers::IngestError;
use tributary_runtime::injected_bugs::{self, InjectedBug};

use super::table::{DedupTable, LookupResult, Occupancy, Options};
use super::{CompletedRequest, Fingerprint, HistoryIndex, Uptime};
use crate::input::answer::TraceResponse;

/// Maximum number of requests that wait for another one with the same content. Further ones must
/// try again.
const MAX_WAITERS: usize = 16 << 10;
/// Approximate memory of a waiting request in bytes: its channel and its entry in the list.
const WAITER_BYTES: usize = 256;

pub(crate) type Outcome = Result<TraceResponse, IngestError>;

#[derive(Clone)]
pub(crate) struct Dedup {
    shared: Arc<Mutex<DedupState>>,
}

#[derive(Debug)]
pub(crate) enum Registration {
    /// No request with this fingerprint is known, so this one has to be counted. Identical requests
    /// wait until the guard is completed or dropped.
    New(RegistrationGuard),
    /// An identical request is being written to disk. The receiver gets its outcome, or a retryable
    /// error.
    InFlight(oneshot::Receiver<Outcome>),
    Known(TraceResponse),
}

/// The registration of a request's fingerprint, which the request holds until it is on disk.
/// Dropping it cancels the registration.
#[must_use = "dropping it cancels the registration"]
pub(crate) struct RegistrationGuard {
    dedup: Dedup,
    fingerprint: Fingerprint,
    is_open: bool,
}

struct DedupState {
    table: DedupTable,
    /// The waiting requests, by fingerprint.
    waiters: HashMap<Fingerprint, Vec<oneshot::Sender<Outcome>>>,
    waiting: usize,
}

impl Dedup {
    /// Creates an empty dedup table. `key` seeds its hash function, and must be random and unknown
    /// to clients.
    pub(crate) fn new(options: Options, key: u64) -> Self {
        let table = DedupTable::new(options, key);
        let shared = DedupState { table, waiters: HashMap::new(), waiting: 0 };
        Dedup { shared: Arc::new(Mutex::new(shared)) }
    }

    /// Looks up a fingerprint, and registers it if it is new.
    pub(crate) fn register(&self, fingerprint: Fingerprint, now: Uptime) -> Registration {
        let mut shared = self.shared.lock();
        match shared.table.lookup_or_register(fingerprint, now) {
            LookupResult::New => {
                let dedup = self.clone();
                Registration::New(RegistrationGuard { dedup, fingerprint, is_open: true })
            }
            LookupResult::InFlight => Registration::InFlight(shared.wait(fingerprint)),
            LookupResult::Known(answer) => Registration::Known(answer),
        }
    }

    /// Reserves capacity in the index for this many further entries, to save time when they are
    /// added.
    pub(crate) fn reserve(&self, entries: u64) {
        self.shared.lock().table.reserve(entries);
    }

    /// Adds requests that an earlier process has counted to the dedup table, in the recorded order,
    /// so that their retries are still recognized.
    pub(crate) fn remember(&self, recorded: &[CompletedRequest]) {
        if injected_bugs::is(InjectedBug::FingerprintsForgotten) {
            return;
        }
        let mut shared = self.shared.lock();
        for entry in recorded {
            shared.table.remember(*entry);
        }
    }

    /// The highest uptime of the edge that the dedup table has seen. After a replay, the edge's
    /// uptime continues from it.
    pub(crate) fn latest(&self) -> Uptime {
        self.shared.lock().table.latest()
    }

    /// The uptime of the oldest remembered request. The fingerprint log need not keep older
    /// entries.
    pub(crate) fn oldest(&self) -> Uptime {
        self.shared.lock().table.oldest()
    }

    /// The history index that the next completed request will get. If it is read when a journal
    /// record is written, all requests before that record have a lower index.
    pub(crate) fn end(&self) -> HistoryIndex {
        self.shared.lock().table.end()
    }

    /// Returns copies of the remembered requests in this range of the history, skipping those that
    /// were removed. Callers must keep the range small, since the table is locked meanwhile.
    pub(crate) fn entries(&self, range: Range<HistoryIndex>) -> Vec<CompletedRequest> {
        self.shared.lock().table.entries(range).collect()
    }

    /// Returns how full the dedup table is. The call also removes expired entries, so that capacity
    /// is freed even while all requests are rejected for lack of it.
    pub(crate) fn occupancy(&self, now: Uptime) -> Occupancy {
        self.shared.lock().table.occupancy(now)
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> u64 {
        self.shared.lock().table.len()
    }

    #[cfg(test)]
    pub(crate) fn in_flight(&self) -> usize {
        self.shared.lock().table.in_flight()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.shared.lock().table.bytes()
    }

    /// The number of responses that were evicted before they expired.
    pub(crate) fn evicted(&self) -> u64 {
        self.shared.lock().table.evicted()
    }

    fn finish(&self, outcome: Outcome, change: impl FnOnce(&mut DedupTable) -> Fingerprint) {
        let woken = {
            let mut shared = self.shared.lock();
            let fingerprint = change(&mut shared.table);
            let woken = shared.waiters.remove(&fingerprint).unwrap_or_default();
            shared.waiting -= woken.len();
            woken
        };
        for waiter in woken {
            // The client may have hung up.
            let _ = waiter.send(outcome.clone());
        }
    }
}

impl RegistrationGuard {
    pub(crate) fn fingerprint(&self) -> Fingerprint {
        self.fingerprint
    }

    /// Ends the registration of a request whose journal record is durable. The dedup table
    /// remembers it with its arrival `uptime`, and identical requests get `answer`.
    pub(crate) fn complete(mut self, uptime: Uptime, answer: TraceResponse) {
        self.is_open = false;
        let fingerprint = self.fingerprint;
        self.dedup.finish(Ok(answer), |table| {
            table.complete(CompletedRequest { fingerprint, uptime, answer });
            fingerprint
        });
    }

    /// Ends the registration of a request that needs no record. Waiting requests get its response.
    pub(crate) fn dismiss(mut self, answer: TraceResponse) {
        self.unregister(Ok(answer));
    }

    /// Ends the registration of a rejected request. Waiting requests get the same error if it is
    /// retryable. Otherwise they try again, and get an error of their own.
    pub(crate) fn refuse(mut self, error: IngestError) {
        self.unregister(Err(if error.is_retryable() { error } else { IngestError::Unfinished }));
    }

    fn unregister(&mut self, outcome: Outcome) {
        self.is_open = false;
        let fingerprint = self.fingerprint;
        self.dedup.finish(outcome, |table| {
            table.unregister(fingerprint);
            fingerprint
        });
    }
}

impl Drop for RegistrationGuard {
    fn drop(&mut self) {
        if self.is_open {
            self.unregister(Err(IngestError::Unfinished));
        }
    }
}

impl std::fmt::Debug for RegistrationGuard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("RegistrationGuard").field(&self.fingerprint).finish()
    }
}

impl DedupState {
    fn wait(&mut self, fingerprint: Fingerprint) -> oneshot::Receiver<Outcome> {
        let (waiter, outcome) = oneshot::channel();
        if self.waiting < MAX_WAITERS {
            self.waiting += 1;
            self.waiters.entry(fingerprint).or_default().push(waiter);
        } else {
            let waiting_bytes = self.waiting * WAITER_BYTES;
            let _ = waiter.send(Err(IngestError::Overload { waiting_bytes }));
        }
        outcome
    }
}

#[cfg(test)]
#[path = "shared_test.rs"]
mod tests;
