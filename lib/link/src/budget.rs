//! Backpressure on the link: the memory that the requests of other nodes may take on a core. An
//! edge may be stolen, so each has only a share of it.
//!
//! The memory is divided into four equal pools: for requests as they arrive and for what they are
//! inflated to, each for all edges and for all cores.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tributary_runtime::{Budget, NamedBudget, Permit, Share};
use tributary_tls::pki::PeerName;

use crate::frame::{MAX_BULK_BYTES, MAX_REQUEST_BYTES};

const POOLS: usize = 4;
/// The size of the largest legal request. No request counts as more, whatever it claims to be
/// inflated to.
const LARGEST_FRAME_BYTES: usize = MAX_REQUEST_BYTES + MAX_BULK_BYTES;
/// The most bytes that one edge may hold of each pool. Its share is also at most the pool divided
/// by `EDGES_PER_POOL`. A larger request runs alone.
const EDGE_BYTES: usize = 32 << 20;
/// The least number of edges whose full shares fit into one pool.
const EDGES_PER_POOL: usize = 8;
/// The flow control window of a stream: a transport buffers up to about this many bytes of a
/// request that is not read yet.
pub(crate) const STREAM_WINDOW_BYTES: usize = 5 << 18;
/// The bytes that may be buffered for an edge's waiting requests. Further requests are rejected,
/// and the edge sends them again.
const WAITING_BYTES: usize = 48 << 20;
/// The flow control window of one connection of an edge, in bytes. It is larger than what waiting
/// requests may fill, so that running requests still get their data.
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 2 * WAITING_BYTES as u32;
/// The maximum number of connections of one edge. A further one closes the oldest.
const MAX_CONNECTIONS: usize = 4;
/// The pseudo peer name under which the proposals that other cores forward are charged to a memory
/// pool. No real peer can have it.
const FORWARDED: &str = "forwarded proposals";

/// The memory for the requests that a core serves.
pub struct RequestMemory {
    /// The pools for requests of cores. They are separate because proposals of edges wait for
    /// messages between cores, and must not block them.
    core_pools: Pools,
    edge_pools: Pools,
    edges: Mutex<BTreeMap<PeerKey, Weak<PeerBudget>>>,
}

/// The name of a peer, by which a memory pool accounts for that peer's share.
type PeerKey = Arc<str>;

/// The two memory pools for the requests of either all edges or all cores: for requests as they
/// arrive, and for their inflated form. A request takes from `received` first, so two requests
/// cannot deadlock.
#[derive(Clone)]
struct Pools {
    received: Budget<PeerKey>,
    inflated: Budget<PeerKey>,
}

/// The state that the connections of one peer share.
pub(crate) struct PeerBudget {
    name: PeerKey,
    pools: Pools,
    share: Share,
    waiting_bytes: Budget,
    /// The peer's open connections, oldest first. Notifying an entry closes its connection.
    connections: Mutex<VecDeque<Weak<Notify>>>,
}

impl RequestMemory {
    /// The minimum memory for requests, in bytes. With it each pool holds two of the largest
    /// requests, so one edge never has more than half of a pool.
    pub const MIN_BYTES: usize = POOLS * 2 * LARGEST_FRAME_BYTES;

    /// Divides `bytes` of memory among the pools. Less than [`MIN_BYTES`](Self::MIN_BYTES) is
    /// raised to that minimum.
    pub fn new(bytes: usize) -> Self {
        let pool = || Budget::new(bytes.max(Self::MIN_BYTES) / POOLS);
        let pools = || Pools { received: pool(), inflated: pool() };
        RequestMemory { core_pools: pools(), edge_pools: pools(), edges: Mutex::default() }
    }

    pub fn budgets(&self) -> Vec<NamedBudget> {
        vec![
            self.core_pools.received.named("link_cores_received_bytes"),
            self.core_pools.inflated.named("link_cores_inflated_bytes"),
            self.edge_pools.received.named("link_edges_received_bytes"),
            self.edge_pools.inflated.named("link_edges_inflated_bytes"),
        ]
    }

    /// Registers a new connection, and returns the peer whose share its requests use. `evicted` is
    /// notified when the connection has to make way for a newer one.
    pub(crate) fn connect(&self, name: &PeerName, evicted: &Arc<Notify>) -> Arc<PeerBudget> {
        if name.is_core() {
            return PeerBudget::new(
                name.to_string().into(),
                &self.core_pools,
                Share::All,
                usize::MAX,
            );
        }
        let peer = self.edge(name.to_string().into());
        peer.add_connection(evicted);
        peer
    }

    fn edge(&self, name: PeerKey) -> Arc<PeerBudget> {
        let mut edges = self.edges.lock();
        edges.retain(|_, peer| peer.strong_count() > 0);
        if let Some(known) = edges.get(&name).and_then(Weak::upgrade) {
            return known;
        }
        let share = EDGE_BYTES.min(self.edge_pools.received.capacity() / EDGES_PER_POOL);
        let peer =
            PeerBudget::new(name.clone(), &self.edge_pools, Share::AtMost(share), WAITING_BYTES);
        edges.insert(name, Arc::downgrade(&peer));
        peer
    }
}

impl Default for RequestMemory {
    fn default() -> Self {
        Self::new(Self::MIN_BYTES)
    }
}

impl PeerBudget {
    fn new(name: PeerKey, pools: &Pools, share: Share, waiting_bytes: usize) -> Arc<Self> {
        Arc::new(PeerBudget {
            name,
            pools: pools.clone(),
            share,
            waiting_bytes: Budget::new(waiting_bytes),
            connections: Mutex::default(),
        })
    }

    fn add_connection(&self, evicted: &Arc<Notify>) {
        let mut open = self.connections.lock();
        open.retain(|connection| connection.strong_count() > 0);
        open.push_back(Arc::downgrade(evicted));
        if open.len() > MAX_CONNECTIONS
            && let Some(oldest) = open.pop_front().and_then(|oldest| oldest.upgrade())
        {
            oldest.notify_one();
        }
    }

    /// Waits until a request of this size may be read.
    pub(crate) async fn receive(&self, bytes: usize) -> io::Result<Permit<PeerKey>> {
        let waiting = self.waiting_bytes.try_acquire(bytes.min(STREAM_WINDOW_BYTES));
        let _waiting = waiting.ok_or_else(|| io::Error::other("too many of its requests wait"))?;
        Ok(self.pools.received.acquire_for(&self.name, self.share, bytes).await)
    }

    /// Waits until a proposal that another core has forwarded may be read. It keeps its memory
    /// until it is replicated, and replication needs the same pool on the other cores. So the
    /// forwarded proposals of all cores together get only half of the pool.
    pub(crate) async fn receive_forwarded(&self, bytes: usize) -> Permit<PeerKey> {
        let pool = &self.pools.received;
        pool.acquire_for(&FORWARDED.into(), Share::AtMost(pool.capacity() / 2), bytes).await
    }

    /// Waits until a request may be inflated to this size.
    pub(crate) async fn inflate(&self, bytes: usize) -> Permit<PeerKey> {
        let bytes = bytes.min(LARGEST_FRAME_BYTES);
        self.pools.inflated.acquire_for(&self.name, self.share, bytes).await
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, poll};

    use super::*;

    #[tokio::test]
    async fn an_edge_waits_for_its_own_share_and_holds_up_no_other() {
        let memory = RequestMemory::default();
        let [stolen, honest] = ["stolen", "honest"].map(|name| memory.edge(name.into()));
        let _first = (stolen.receive(EDGE_BYTES).await.unwrap(), stolen.inflate(64 << 20).await);
        assert!(poll!(Box::pin(stolen.inflate(1))).is_pending());
        let mut waiting: Vec<_> = (0..100).map(|_| Box::pin(stolen.receive(2 << 20))).collect();
        let mut refused = 0;
        for request in &mut waiting {
            refused += usize::from(poll!(request).is_ready());
        }
        assert_eq!(refused, 100 - WAITING_BYTES / STREAM_WINDOW_BYTES);
        assert!(honest.receive(EDGE_BYTES).await.is_ok());
        drop(honest.inflate(EDGE_BYTES).await);
    }

    #[test]
    fn seven_edges_with_a_backlog_do_not_fill_the_least_memory() {
        let memory = RequestMemory::new(0);
        let edges: Vec<_> = (0..8).map(|number| memory.edge(number.to_string().into())).collect();
        let take = |edge: &Arc<PeerBudget>| edge.receive(1 << 20).now_or_never();
        let _held: Vec<_> =
            edges[1..].iter().flat_map(|edge| std::iter::from_fn(move || take(edge))).collect();
        assert!(take(&edges[0]).is_some());
    }

    #[test]
    fn forwarded_proposals_leave_memory_for_replication() {
        let memory = RequestMemory::new(0);
        let [first, second] = ["core/1", "core/2"]
            .map(|name| PeerBudget::new(name.into(), &memory.core_pools, Share::All, usize::MAX));
        let _forwarded = first.receive_forwarded(50 << 20).now_or_never().unwrap();
        let mut waiting = Box::pin(second.receive_forwarded(50 << 20));
        assert!(waiting.as_mut().now_or_never().is_none());
        assert!(second.receive(LARGEST_FRAME_BYTES).now_or_never().is_some());
    }

    #[test]
    fn the_least_memory_fits_the_largest_request_beside_that_of_a_stolen_edge() {
        let memory = RequestMemory::new(0);
        let [stolen, honest] = ["stolen", "honest"].map(|name| memory.edge(name.into()));
        let hold = |edge: &PeerBudget, claimed_bytes| {
            let received = edge.receive(LARGEST_FRAME_BYTES).now_or_never().unwrap().unwrap();
            [received, edge.inflate(claimed_bytes).now_or_never().unwrap()]
        };
        let _stolen = hold(&stolen, usize::MAX);
        let held = hold(&honest, LARGEST_FRAME_BYTES);
        assert_eq!(held.each_ref().map(Permit::amount), [LARGEST_FRAME_BYTES; 2]);
    }
}
