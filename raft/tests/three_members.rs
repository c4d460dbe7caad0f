//! Groups with three members over real links: they agree, and go on without one of them.

mod support;

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use support::batch;
use time::OffsetDateTime;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tributary_journal::disk::memory::MemoryDisk;
use tributary_link::pki::{KeyedCertificate, create_authority, issue};
use tributary_link::quinn::Endpoint;
use tributary_link::{Identity, LinkServer};
use tributary_proto::testing::TokioClock;
use tributary_proto::{Ack, ShardId, Shutdown};
use tributary_raft::{
    Cluster, CoreLinks, CoreService, EdgeReports, Meta, MetaCommand, Peer, Peers, RaftGroups,
    RaftNode, ReplicatedStore, ShardReader,
};
use tributary_store::{Options, StoreHandle};

const SHARDS: u16 = 4;
/// Elections take seconds on a busy machine.
const LONG: Duration = Duration::from_secs(60);

struct Certified {
    authority: KeyedCertificate,
    peers: Peers,
    entries_kept: u64,
}

/// These tests ask no queries.
struct NoReader;

#[async_trait]
impl ShardReader for NoReader {
    async fn read(&self, _: Vec<ShardId>, _: Bytes) -> Result<Bytes, String> {
        Err("nothing is read here".into())
    }
}

struct Node {
    disk: MemoryDisk,
    store: StoreHandle,
    groups: Arc<RaftGroups>,
    meta: Arc<Meta>,
    stop: watch::Sender<bool>,
    running: Vec<JoinHandle<()>>,
}

impl Certified {
    fn new() -> Self {
        let authority = create_authority(OffsetDateTime::now_utc(), 10).expect("makes keys");
        // The ports are free again when the nodes bind them.
        let sockets = [1, 2, 3]
            .map(|id| (id, UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port is free")));
        let address = |socket: &UdpSocket| socket.local_addr().expect("it is bound").to_string();
        let peers = sockets.map(|(id, socket)| {
            let peer = Peer { address: address(&socket), name: id.to_string(), ..Peer::default() };
            (id, peer)
        });
        Certified { authority, peers: peers.into(), entries_kept: RaftNode::ENTRIES_KEPT }
    }

    async fn start(&self, id: u64, disk: MemoryDisk) -> Node {
        let name = format!("core/{id}").parse().expect("a valid name");
        let own = issue(&self.authority, &name, OffsetDateTime::now_utc(), 10).expect("makes keys");
        let identity = Identity::new(&self.authority.certificate, &own).expect("valid");
        let address: SocketAddr = self.peers[&id].address.parse().expect("an address");
        let began = Instant::now();
        let endpoint = loop {
            match Endpoint::server(identity.server_config(), address) {
                Ok(endpoint) => break endpoint,
                // The tasks of a crashed node are still ending.
                Err(error) => assert!(began.elapsed() < LONG, "{error}"),
            }
            sleep(Duration::from_millis(20)).await;
        };
        let links = Some(CoreLinks::new(endpoint.clone(), identity));
        let (cores, entries_kept) = (self.peers.clone(), self.entries_kept);
        let member = RaftNode { id, cores, links, entries_kept };
        let options = Options { shards: SHARDS, ..Options::default() };
        let opened = ReplicatedStore::open(&disk, options, member.clone()).await;
        let (replicated, store) = opened.expect("opens");
        let (groups, log) = (replicated.groups().clone(), replicated.log());
        let (stop, stopped) = Shutdown::channel();
        let running = tokio::spawn(replicated.run(stopped.clone()));
        let files = Arc::new(disk.clone());
        let meta = Arc::new(Meta::start(files, log, &member).await.expect("starts"));
        groups.ready().await;
        let clock = Arc::new(TokioClock::starting_at_ns(1_700_000_000_000_000_000));
        let service = CoreService {
            cluster: Cluster {
                store: store.clone(),
                meta: meta.clone(),
                groups: groups.clone(),
                reports: Arc::new(EdgeReports::new(clock)),
            },
            reader: Arc::new(NoReader),
        };
        let server = LinkServer::new(endpoint, Arc::new(service));
        let running = vec![running, tokio::spawn(server.run(stopped))];
        Node { disk, store, groups, meta, stop, running }
    }
}

impl Node {
    /// Ends at once. What was not synced is lost.
    async fn crash(self) -> MemoryDisk {
        self.disk.crash(7);
        self.stop.send_replace(true);
        for task in self.running {
            task.abort();
            let _ = task.await;
        }
        self.meta.stop().await;
        self.disk.reopen()
    }

    /// Stops in order.
    async fn stop(self) -> MemoryDisk {
        self.stop.send_replace(true);
        self.meta.stop().await;
        for task in self.running {
            task.await.expect("it does not panic");
        }
        self.disk.reopen()
    }

    fn watermark(&self, shard: u16) -> Option<i64> {
        self.store.views()[usize::from(shard)].completeness().complete_to_ms
    }
}

/// Proposes to whichever node leads the shard.
async fn propose(nodes: &[&Node], shard: u16, seq: u64) {
    let began = Instant::now();
    while began.elapsed() < LONG {
        for node in nodes {
            let answer = node.store.propose(ShardId(shard), batch(shard, seq)).await;
            if matches!(answer, Ok(Ack::Applied | Ack::Duplicate)) {
                return;
            }
        }
        sleep(Duration::from_millis(50)).await;
    }
    panic!("shard {shard} takes no batch {seq}");
}

async fn reach(node: &Node, seq: u64) {
    let began = Instant::now();
    let expected = Some(seq as i64 * 1000);
    while (0..SHARDS).any(|shard| node.watermark(shard) != expected) {
        let found: Vec<_> = (0..SHARDS).map(|shard| node.watermark(shard)).collect();
        assert!(began.elapsed() < LONG, "{found:?} instead of {expected:?}");
        sleep(Duration::from_millis(20)).await;
    }
}

async fn assert_alike(nodes: [&Node; 3]) {
    for shard in 0..SHARDS {
        let mut digests = Vec::new();
        for node in nodes {
            let view = &node.store.views()[usize::from(shard)];
            digests.push(view.replica_digest().await.expect("a sound disk"));
        }
        assert!(digests.windows(2).all(|pair| pair[0] == pair[1]), "shard {shard}: {digests:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_lacks_purged_entries_gets_a_copy() {
    let cluster = Certified { entries_kept: 0, ..Certified::new() };
    let start = |id| cluster.start(id, MemoryDisk::new());
    let (first, second, third) = tokio::join!(start(1), start(2), start(3));
    let send = async |nodes: &[&Node], seqs: std::ops::RangeInclusive<u64>| {
        for seq in seqs {
            for shard in 0..SHARDS {
                propose(nodes, shard, seq).await;
            }
        }
    };
    send(&[&first, &second, &third], 1..=2).await;
    reach(&second, 2).await;
    let disk = second.crash().await;
    send(&[&first, &third], 3..=5).await;
    for node in [&first, &third] {
        reach(node, 5).await;
        node.store.checkpoint().await.expect("a sound disk");
    }
    // The entries are gone, so that only a copy helps.
    let is_purged =
        |node: &Node| (0..SHARDS).all(|shard| node.groups.first_entry(ShardId(shard)) > 3);
    let began = Instant::now();
    while ![&first, &third].into_iter().all(is_purged) {
        assert!(began.elapsed() < LONG);
        sleep(Duration::from_millis(20)).await;
    }
    let second = cluster.start(2, disk).await;
    reach(&second, 5).await;
    // The group goes on behind the copy, also after a crash.
    send(&[&first, &third], 6..=6).await;
    reach(&second, 6).await;
    let second = cluster.start(2, second.crash().await).await;
    send(&[&second, &first, &third], 7..=7).await;
    for node in [&first, &second, &third] {
        reach(node, 7).await;
    }
    assert_alike([&first, &second, &third]).await;
    assert!(first.store.exports().await.expect("a sound disk").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn three_members_agree_and_two_go_on_without_the_third() {
    let cluster = Certified::new();
    let start = |id| cluster.start(id, MemoryDisk::new());
    let [first, second, third] = futures::future::join_all([1, 2, 3].map(start))
        .await
        .try_into()
        .unwrap_or_else(|_| unreachable!("three were started"));
    for seq in 1..=3 {
        for shard in 0..SHARDS {
            propose(&[&first, &second, &third], shard, seq).await;
        }
    }
    for node in [&first, &second, &third] {
        reach(node, 3).await;
    }
    let form = MetaCommand::Form { cluster: format!("{:032x}", 5), shards: SHARDS };
    for node in [&first, &second, &third] {
        // Only the leader can.
        let _ = node.meta.propose(&form).await;
    }

    let disk = second.crash().await;
    for seq in 4..=6 {
        for shard in 0..SHARDS {
            propose(&[&first, &third], shard, seq).await;
        }
    }
    assert!((0..SHARDS).all(|shard| first.groups.leader(ShardId(shard)) != Some(2)));
    // What the second one lacks survives a stop of the others, although their checkpoints contain it.
    let (first, third) = (first.stop().await, third.stop().await);
    let (first, second, third) =
        tokio::join!(cluster.start(1, first), cluster.start(2, disk), cluster.start(3, third));
    reach(&second, 6).await;
    assert_alike([&first, &second, &third]).await;
    let began = Instant::now();
    while second.meta.state().shards != SHARDS {
        assert!(began.elapsed() < LONG, "{:?}", second.meta.state());
        sleep(Duration::from_millis(20)).await;
    }
}
