//! The open connections of a server, and which one is evicted when there is no slot for a new one.
//!
//! It costs a client little to open a connection and send next to nothing. If new connections only
//! waited for such ones to end, a few thousand of them could block all others until they time out.
//!
//! The tenant with the most connections loses the one that has been idle for the longest.
//! Connections that have not presented a valid API key are strangers, and count together as one
//! tenant. So strangers cannot block a port, and neither can a tenant with idle connections.
//!
//! A server may spare the connections that are protected. A connection is protected while a request
//! is in progress, for [`AFTER_RESPONSE`] after each response to a tenant, and for [`AFTER_ACCEPT`]
//! after it was opened. The last one is short, because new connections have to wait for it when all
//! others are new as well.
//!
//! A request takes no lock: it only changes atomics of its own connection.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use http::HeaderMap;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use tributary_model::Tenant;
use tributary_time::Timestamp;

use crate::authorize::Denied;
use crate::credentials::key_in;
use crate::key::Principal;

const AFTER_RESPONSE: Duration = Duration::from_secs(1);
const AFTER_ACCEPT: Duration = Duration::from_millis(100);
/// When a connection is chosen for eviction, one that has not presented a valid API key counts as
/// this many connections of a tenant.
const STRANGER_WEIGHT: usize = 4;
/// The value of `responded_us` before the first response.
const NEVER: u64 = u64::MAX;

/// The open connections of a server.
pub struct ConnectionSlots(Mutex<SlotTable>);

/// The connections that a server is willing to evict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evictable {
    /// A connection may be evicted only if it is not protected by a running or recent request, or
    /// by being new. This suits requests that end quickly, and whose clients would send them again.
    Unprotected,
    /// Any connection may be evicted, even during a request. This suits requests that may take
    /// long, with which a tenant could otherwise protect all connections.
    All,
}

/// The slot of one connection. Released when it is dropped.
pub struct ConnectionSlot {
    slots: Arc<ConnectionSlots>,
    number: u64,
    activity: Arc<ConnectionActivity>,
}

/// Who uses a connection, and when.
pub struct ConnectionActivity {
    /// The tenant of the first request that was authorized.
    tenant: OnceLock<Tenant>,
    certificate: OnceLock<Option<Principal>>,
    opened: Instant,
    /// The time of the last response, in microseconds since the connection was opened.
    responded_us: AtomicU64,
    /// The number of requests that protect the connection.
    in_progress: AtomicU32,
    is_evicted: AtomicBool,
    evicted: Notify,
}

/// Protects the slot of a request's connection from eviction, from [`SlotGuard::protect`] until it
/// is dropped.
pub struct SlotGuard {
    activity: Arc<ConnectionActivity>,
    is_protecting: bool,
}

#[derive(Default)]
struct SlotTable {
    next: u64,
    by_number: BTreeMap<u64, Arc<ConnectionActivity>>,
}

impl ConnectionSlots {
    pub fn new() -> Arc<Self> {
        Arc::new(ConnectionSlots(Mutex::default()))
    }

    pub fn add(self: &Arc<Self>) -> ConnectionSlot {
        let activity = Arc::new(ConnectionActivity {
            tenant: OnceLock::new(),
            certificate: OnceLock::new(),
            opened: Instant::now(),
            responded_us: AtomicU64::new(NEVER),
            in_progress: AtomicU32::new(0),
            is_evicted: AtomicBool::new(false),
            evicted: Notify::new(),
        });
        let mut table = self.0.lock();
        let number = table.next;
        table.next += 1;
        table.by_number.insert(number, activity.clone());
        ConnectionSlot { slots: self.clone(), number, activity }
    }

    /// Tells one connection to close. Returns false if none is evictable.
    pub fn evict(&self, evictable: Evictable) -> bool {
        let table = self.0.lock();
        let staying = table.by_number.values().filter(|connection| !connection.is_evicted());
        // For each tenant: its weight, and its connection with the lowest rank.
        let mut tenants = BTreeMap::<_, (usize, Option<_>)>::new();
        for connection in staying {
            let tenant = connection.tenant.get();
            let (weight, candidate) = tenants.entry(tenant).or_default();
            *weight += if tenant.is_some() { 1 } else { STRANGER_WEIGHT };
            let rank = (connection.is_busy(), connection.idle_since());
            if candidate.is_none_or(|(first, _)| rank < first)
                && (evictable == Evictable::All || !connection.is_protected())
            {
                *candidate = Some((rank, connection));
            }
        }
        let candidates =
            tenants.into_values().filter_map(|(weight, candidate)| Some((weight, candidate?)));
        let first = candidates.min_by_key(|(weight, (rank, _))| (Reverse(*weight), *rank));
        let Some((_, (_, chosen))) = first else { return false };
        chosen.is_evicted.store(true, Relaxed);
        chosen.evicted.notify_one();
        true
    }
}

impl ConnectionSlot {
    /// The activity of the connection, for requests that may outlive its slot.
    pub fn activity(&self) -> Arc<ConnectionActivity> {
        self.activity.clone()
    }
}

impl Deref for ConnectionSlot {
    type Target = Arc<ConnectionActivity>;

    fn deref(&self) -> &Self::Target {
        &self.activity
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.slots.0.lock().by_number.remove(&self.number);
    }
}

impl ConnectionActivity {
    pub fn is_evicted(&self) -> bool {
        self.is_evicted.load(Relaxed)
    }

    /// Records that a request of this tenant was authorized. Only the first call has an effect.
    pub fn set_tenant(&self, tenant: &Tenant) {
        self.tenant.get_or_init(|| tenant.clone());
    }

    /// Records the client certificate of the TLS handshake.
    pub fn set_certificate(&self, certificate: Option<Principal>) {
        self.certificate.get_or_init(|| certificate);
    }

    /// Returns the connection's client certificate, or `None` if the request has an API key: a
    /// Collector may send for several tenants over one connection. An expired certificate is an
    /// error, and closes the connection.
    pub fn certificate_for(
        &self,
        headers: &HeaderMap,
        now: Timestamp,
    ) -> Result<Option<&Principal>, Denied> {
        let Some(Some(certificate)) = self.certificate.get() else { return Ok(None) };
        if key_in(headers).is_some() {
            return Ok(None);
        }
        // The client may have renewed it, and presents the new one only on a new connection.
        if certificate.expires <= now {
            self.evicted.notify_one();
            return Err(Denied::CertificateExpired);
        }
        Ok(Some(certificate))
    }

    /// Creates a guard for one request, which can protect the connection.
    pub fn guard(self: &Arc<Self>) -> SlotGuard {
        SlotGuard { activity: self.clone(), is_protecting: false }
    }

    /// Records that a response was sent.
    pub fn responded(&self) {
        self.responded_us.store(self.opened.elapsed().as_micros() as u64, Relaxed);
    }

    /// The time of the last response, or else the time at which the connection was opened.
    pub fn idle_since(&self) -> Instant {
        self.last_response().unwrap_or(self.opened)
    }

    /// Whether the connection is protected from eviction: it has a request in progress, is new, or
    /// has had a response recently. Responses do not protect a client without a valid API key,
    /// which could ask for a rejection every second.
    pub fn is_protected(&self) -> bool {
        let until = match (self.tenant.get(), self.last_response()) {
            (Some(_), Some(responded)) => responded + AFTER_RESPONSE,
            _ => self.opened + AFTER_ACCEPT,
        };
        self.is_busy() || Instant::now() < until
    }

    /// Waits until the connection is evicted.
    pub fn evicted(self: &Arc<Self>) -> impl Future<Output = ()> + Send + use<> {
        let activity = self.clone();
        async move { activity.evicted.notified().await }
    }

    fn is_busy(&self) -> bool {
        self.in_progress.load(Relaxed) > 0
    }

    fn last_response(&self) -> Option<Instant> {
        let after_us = self.responded_us.load(Relaxed);
        (after_us != NEVER).then(|| self.opened + Duration::from_micros(after_us))
    }
}

impl SlotGuard {
    /// Protects the connection from eviction until this guard is dropped.
    pub fn protect(&mut self) {
        if !self.is_protecting {
            self.is_protecting = true;
            self.activity.in_progress.fetch_add(1, Relaxed);
        }
    }
}

impl Drop for SlotGuard {
    fn drop(&mut self) {
        if self.is_protecting {
            self.activity.in_progress.fetch_sub(1, Relaxed);
        }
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
        let [busy, silent] = [add_for(&slots, "a"), slots.add()];
        busy.responded();
        tokio::time::advance(AFTER_ACCEPT).await;
        let late = slots.add();
        assert!(slots.evict(Evictable::Unprotected));
        assert!(is_evicted(&silent) && !is_evicted(&busy) && !is_evicted(&late));
        assert!(!slots.evict(Evictable::Unprotected), "the others are in use, or new");
        tokio::time::advance(AFTER_ACCEPT).await;
        assert!(slots.evict(Evictable::Unprotected));
        assert!(is_evicted(&late) && !is_evicted(&busy));
        assert!(!slots.evict(Evictable::Unprotected));
        tokio::time::advance(AFTER_RESPONSE).await;
        assert!(slots.evict(Evictable::Unprotected) && is_evicted(&busy));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stranger_that_keeps_getting_responses_is_evicted_before_an_idle_tenant() {
        let slots = ConnectionSlots::new();
        let [idle, stranger] = [add_for(&slots, "a"), slots.add()];
        tokio::time::advance(AFTER_RESPONSE).await;
        stranger.responded();
        assert!(slots.evict(Evictable::Unprotected));
        assert!(is_evicted(&stranger) && !is_evicted(&idle));
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_with_a_complete_request_is_protected_until_the_response() {
        let slots = ConnectionSlots::new();
        let slot = slots.add();
        let [mut whole, coming] = [slot.guard(), slot.guard()];
        whole.protect();
        tokio::time::advance(60 * AFTER_RESPONSE).await;
        assert!(!slots.evict(Evictable::Unprotected) && slot.is_protected());
        drop(whole);
        assert!(!slot.is_protected());
        assert!(slots.evict(Evictable::Unprotected) && is_evicted(&slot));
        drop(coming);
    }

    #[tokio::test(start_paused = true)]
    async fn a_closed_connection_is_not_evicted_in_place_of_an_open_one() {
        let slots = ConnectionSlots::new();
        let [gone, here] = [slots.add(), slots.add()];
        drop(gone);
        tokio::time::advance(AFTER_ACCEPT).await;
        assert!(slots.evict(Evictable::Unprotected) && is_evicted(&here));
        drop(here);
        assert!(!slots.evict(Evictable::Unprotected));
    }

    fn add_for(slots: &Arc<ConnectionSlots>, tenant: &str) -> ConnectionSlot {
        let slot = slots.add();
        slot.set_tenant(&Tenant::new(tenant).unwrap());
        slot
    }

    #[tokio::test(start_paused = true)]
    async fn the_tenant_with_most_connections_loses_one() {
        let slots = ConnectionSlots::new();
        let quiet = add_for(&slots, "quiet");
        tokio::time::advance(AFTER_ACCEPT).await;
        let noisy = ["noisy"; 3].map(|tenant| add_for(&slots, tenant));
        tokio::time::advance(AFTER_ACCEPT).await;
        assert!(slots.evict(Evictable::Unprotected) && slots.evict(Evictable::Unprotected));
        assert_eq!(noisy.iter().filter(|slot| is_evicted(slot)).count(), 2);
        assert!(!is_evicted(&quiet));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stranger_counts_as_several_connections_of_a_tenant() {
        let slots = ConnectionSlots::new();
        let _known = ["known"; STRANGER_WEIGHT - 1].map(|tenant| add_for(&slots, tenant));
        tokio::time::advance(AFTER_ACCEPT).await;
        let stranger = slots.add();
        assert!(slots.evict(Evictable::All) && is_evicted(&stranger));
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_connection_is_evicted_last_and_only_if_the_port_allows_it() {
        let slots = ConnectionSlots::new();
        let busy = slots.add();
        let mut request = busy.guard();
        request.protect();
        tokio::time::advance(AFTER_ACCEPT).await;
        let new = slots.add();
        assert!(!slots.evict(Evictable::Unprotected));
        assert!(slots.evict(Evictable::All) && is_evicted(&new) && !is_evicted(&busy));
        assert!(slots.evict(Evictable::All) && is_evicted(&busy));
    }
}
