//! The memory that the requests of other nodes may take on a core. An edge may be stolen, so each
//! has only a share of it.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use quinn::Connection;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::pki::PeerName;

/// The memory for requests as they arrive, and as much again for what they are inflated to: for all
/// edges, and for all cores.
const POOL_BYTES: usize = 256 << 20;
/// The part of each pool that one edge may hold. A larger request runs alone.
const EDGE_BYTES: usize = 32 << 20;
/// QUIC buffers up to about this much of a request that is not read yet.
const STREAM_WINDOW_BYTES: usize = 5 << 18;
/// The bytes that QUIC may buffer for an edge's waiting requests. Further requests are rejected,
/// and the edge sends them again.
const WAITING_BYTES: usize = 48 << 20;
/// The bytes that QUIC buffers for one connection of an edge. Waiting requests cannot fill them, so
/// those that run get their data.
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 2 * WAITING_BYTES as u32;
/// The maximum number of connections of one edge. A further one closes the oldest.
const MAX_CONNECTIONS: usize = 4;

pub(crate) struct Budget {
    /// The pools for requests of cores. They are separate because proposals of edges wait for
    /// messages between cores, and must not block them.
    of_cores: Arc<Pools>,
    of_edges: Arc<Pools>,
    edges: Mutex<BTreeMap<String, Weak<PeerBudget>>>,
}

/// One permit for each byte. A request takes from `received` first, so no two requests wait for
/// each other.
struct Pools {
    received: Semaphore,
    inflated: Semaphore,
    bytes: usize,
}

/// The budget that the connections of one peer share.
pub(crate) struct PeerBudget {
    own: Pools,
    shared: Arc<Pools>,
    waiting: Semaphore,
    connections: Mutex<VecDeque<Connection>>,
}

pub(crate) type Reserved<'a> = [SemaphorePermit<'a>; 2];

impl Pools {
    fn new(bytes: usize) -> Self {
        Pools { received: Semaphore::new(bytes), inflated: Semaphore::new(bytes), bytes }
    }
}

impl Budget {
    pub(crate) fn new() -> Self {
        let [of_cores, of_edges] = [(); 2].map(|()| Arc::new(Pools::new(POOL_BYTES)));
        Budget { of_cores, of_edges, edges: Mutex::default() }
    }

    /// The budget for a new connection.
    pub(crate) fn of(&self, peer: &PeerName, connection: &Connection) -> Arc<PeerBudget> {
        if peer.is_core() {
            connection.set_receive_window(u32::MAX.into());
            return PeerBudget::new(POOL_BYTES, Semaphore::MAX_PERMITS, self.of_cores.clone());
        }
        let mut edges = self.edges.lock();
        edges.retain(|_, budget| budget.strong_count() > 0);
        let known = edges.get(&peer.to_string()).and_then(Weak::upgrade);
        let budget = known
            .unwrap_or_else(|| PeerBudget::new(EDGE_BYTES, WAITING_BYTES, self.of_edges.clone()));
        edges.insert(peer.to_string(), Arc::downgrade(&budget));
        budget.add_connection(connection);
        budget
    }
}

impl PeerBudget {
    fn new(bytes: usize, waiting_bytes: usize, shared: Arc<Pools>) -> Arc<Self> {
        let own = Pools::new(bytes);
        let waiting = Semaphore::new(waiting_bytes);
        Arc::new(PeerBudget { own, shared, waiting, connections: Mutex::default() })
    }

    fn add_connection(&self, new: &Connection) {
        let mut open = self.connections.lock();
        open.retain(|connection| connection.close_reason().is_none());
        open.push_back(new.clone());
        if open.len() > MAX_CONNECTIONS
            && let Some(oldest) = open.pop_front()
        {
            oldest.close(1u8.into(), b"this edge has too many connections");
        }
    }

    /// Waits until a request of this size may be read.
    pub(crate) async fn receive(&self, bytes: usize) -> io::Result<Reserved<'_>> {
        let waiting = self.waiting.try_acquire_many(bytes.min(STREAM_WINDOW_BYTES) as u32);
        let _waiting = waiting.map_err(|_| io::Error::other("too many of its requests wait"))?;
        Ok(self.reserve(|pools| &pools.received, bytes).await)
    }

    /// Waits until a request may be inflated to this size.
    pub(crate) async fn inflate(&self, bytes: usize) -> Reserved<'_> {
        self.reserve(|pools| &pools.inflated, bytes).await
    }

    async fn reserve(&self, pool: fn(&Pools) -> &Semaphore, bytes: usize) -> Reserved<'_> {
        let [own, shared] = [&self.own, &*self.shared]
            .map(|pools| pool(pools).acquire_many(bytes.min(self.own.bytes) as u32));
        [own.await, shared.await].map(|permits| permits.expect("never closed"))
    }
}

#[cfg(test)]
mod tests {
    use futures::poll;

    use super::*;

    #[tokio::test]
    async fn an_edge_waits_for_its_own_share_and_holds_up_no_other() {
        let shared = Arc::new(Pools::new(POOL_BYTES));
        let [stolen, honest] =
            [(); 2].map(|()| PeerBudget::new(EDGE_BYTES, WAITING_BYTES, shared.clone()));
        let _first = (stolen.receive(EDGE_BYTES).await.unwrap(), stolen.inflate(64 << 20).await);
        assert!(poll!(Box::pin(stolen.inflate(1))).is_pending());
        let mut waiting = Vec::from_iter((0..100).map(|_| Box::pin(stolen.receive(2 << 20))));
        let mut refused = 0;
        for request in &mut waiting {
            refused += usize::from(poll!(request).is_ready());
        }
        assert_eq!(refused, 100 - WAITING_BYTES / STREAM_WINDOW_BYTES);
        assert!(honest.receive(EDGE_BYTES).await.is_ok());
        drop(honest.inflate(EDGE_BYTES).await);
    }
}
