//! Connection slots. If there is none for a new connection, the one that has been idle for the longest is evicted.
//!
//! It costs a client little to open a connection and send next to nothing. If new connections only waited for such
//! ones to end, a few thousand of them could block all others until they time out.
//!
//! A connection is protected from eviction while a complete request is in progress, for [`AFTER_RESPONSE`] after each
//! response, and for [`AFTER_ACCEPT`] after it was opened. The last one is short, because new connections have to wait
//! for it when all others are new as well.

use std::collections::HashMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

const AFTER_RESPONSE: Duration = Duration::from_secs(1);
const AFTER_ACCEPT: Duration = Duration::from_millis(100);

pub(crate) struct ConnectionSlots {
    began: Instant,
    table: Mutex<SlotTable>,
}

#[derive(Default)]
struct SlotTable {
    next: u64,
    by_number: HashMap<u64, Arc<ConnectionUse>>,
}

/// How a connection is being used.
struct ConnectionUse {
    /// The connection is protected from eviction until this time, in milliseconds since the slots
    /// were created.
    protected_until_ms: AtomicU64,
    /// The number of requests that have arrived completely and have no response yet.
    in_progress: AtomicU32,
    is_evicted: AtomicBool,
    evicted: Notify,
}

/// The slot of one connection. Released when it is dropped.
pub(crate) struct ConnectionSlot {
    slots: Arc<ConnectionSlots>,
    number: u64,
    usage: Arc<ConnectionUse>,
}

impl ConnectionSlots {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(ConnectionSlots { began: Instant::now(), table: Mutex::default() })
    }

    pub(crate) fn add(self: &Arc<Self>) -> ConnectionSlot {
        let usage = Arc::new(ConnectionUse {
            protected_until_ms: AtomicU64::new(self.ms_after(AFTER_ACCEPT)),
            in_progress: AtomicU32::new(0),
            is_evicted: AtomicBool::new(false),
            evicted: Notify::new(),
        });
        let mut table = self.lock();
        let number = table.next;
        table.next += 1;
        table.by_number.insert(number, usage.clone());
        ConnectionSlot { slots: self.clone(), number, usage }
    }

    /// Evicts the connection that has been idle for the longest. Returns false if all are
    /// protected.
    pub(crate) fn evict_idle(&self) -> bool {
        let table = self.lock();
        let now_ms = self.ms_after(Duration::ZERO);
        let idle = table
            .by_number
            .values()
            .filter(|one| !one.is_evicted.load(Relaxed) && !one.is_protected(now_ms));
        let Some(idlest) = idle.min_by_key(|one| one.protected_until_ms.load(Relaxed)) else {
            return false;
        };
        idlest.is_evicted.store(true, Relaxed);
        idlest.evicted.notify_one();
        true
    }

    fn ms_after(&self, now: Duration) -> u64 {
        (self.began.elapsed() + now).as_millis() as u64
    }

    fn lock(&self) -> MutexGuard<'_, SlotTable> {
        // A panic cannot leave the table inconsistent: each change is a single insertion or
        // removal.
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ConnectionUse {
    fn is_protected(&self, now_ms: u64) -> bool {
        self.in_progress.load(Relaxed) > 0 || now_ms < self.protected_until_ms.load(Relaxed)
    }
}

impl ConnectionSlot {
    /// Creates a guard for one request, which can protect this slot.
    pub(crate) fn guard(&self) -> SlotGuard {
        SlotGuard { usage: self.usage.clone(), is_protecting: false }
    }

    /// Whether the connection is protected from eviction: a request is in progress, or a response
    /// was sent recently.
    pub(crate) fn is_protected(&self) -> bool {
        self.usage.is_protected(self.slots.ms_after(Duration::ZERO))
    }

    /// Records that a response was sent.
    pub(crate) fn responded(&self) {
        self.usage.protected_until_ms.store(self.slots.ms_after(AFTER_RESPONSE), Relaxed);
    }

    /// Waits until the connection is evicted.
    pub(crate) fn evicted(&self) -> impl Future<Output = ()> + Send + use<> {
        let usage = self.usage.clone();
        async move { usage.evicted.notified().await }
    }
}

/// Protects the slot of a request's connection from eviction, from [`SlotGuard::protect`] until it
/// is dropped.
pub(crate) struct SlotGuard {
    usage: Arc<ConnectionUse>,
    is_protecting: bool,
}

impl SlotGuard {
    /// Starts the protection, because the request has arrived completely.
    pub(crate) fn protect(&mut self) {
        if !self.is_protecting {
            self.is_protecting = true;
            self.usage.in_progress.fetch_add(1, Relaxed);
        }
    }
}

impl Drop for SlotGuard {
    fn drop(&mut self) {
        if self.is_protecting {
            self.usage.in_progress.fetch_sub(1, Relaxed);
        }
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.slots.lock().by_number.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn is_evicted(slot: &ConnectionSlot) -> bool {
        slot.evicted().now_or_never().is_some()
    }

    #[tokio::test(start_paused = true)]
    async fn the_connection_idle_for_the_longest_is_evicted_first() {
        let slots = ConnectionSlots::new();
        let [busy, silent] = [slots.add(), slots.add()];
        busy.responded();
        tokio::time::advance(AFTER_ACCEPT).await;
        let late = slots.add();
        assert!(slots.evict_idle());
        assert!(is_evicted(&silent) && !is_evicted(&busy) && !is_evicted(&late));
        assert!(!slots.evict_idle(), "the others are in use, or new");
        tokio::time::advance(AFTER_ACCEPT).await;
        assert!(slots.evict_idle());
        assert!(is_evicted(&late) && !is_evicted(&busy));
        assert!(!slots.evict_idle());
        tokio::time::advance(AFTER_RESPONSE).await;
        assert!(slots.evict_idle() && is_evicted(&busy));
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_with_a_complete_request_is_protected_until_the_response() {
        let slots = ConnectionSlots::new();
        let slot = slots.add();
        let [mut whole, coming] = [slot.guard(), slot.guard()];
        whole.protect();
        tokio::time::advance(60 * AFTER_RESPONSE).await;
        assert!(!slots.evict_idle() && slot.is_protected());
        drop(whole);
        assert!(!slot.is_protected());
        assert!(slots.evict_idle() && is_evicted(&slot));
        drop(coming);
    }

    #[tokio::test(start_paused = true)]
    async fn a_closed_connection_is_not_evicted_in_place_of_an_open_one() {
        let slots = ConnectionSlots::new();
        let [gone, here] = [slots.add(), slots.add()];
        drop(gone);
        tokio::time::advance(AFTER_ACCEPT).await;
        assert!(slots.evict_idle() && is_evicted(&here));
        drop(here);
        assert!(!slots.evict_idle());
    }
}
