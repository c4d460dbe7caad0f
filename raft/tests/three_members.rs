//! Raft groups with three members over real links: they agree, and go on without one of them.

mod support;

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use time::OffsetDateTime;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tributary_journal::disk::memory::MemoryDisk;
use tributary_link::pki::{KeyedCertificate, PeerName, create_authority, issue};
use tributary_link::quinn::Endpoint;
use tributary_link::{Identity, LinkServer, LinkService, ProtocolErrors};
use tributary_proto::link::{AnswerKind, CoreMember, Cores, RequestKind};
use tributary_proto::testing::TokioClock;
use tributary_proto::{Ack, OtherNodes, ShardId, Shutdown};
use tributary_raft::{
    Cluster, CoreLinks, CoreService, EdgeReports, Meta, MetaCommand, RaftGroups, RaftNode,
    ReplicatedStore, ShardReader, ShardReads,
};
use tributary_store::{Options, StoreHandle};

use support::batch;

const SHARDS: u16 = 4;
/// Elections take seconds on a busy machine.
const LONG: Duration = Duration::from_secs(60);

struct TestCluster {
    authority: KeyedCertificate,
    cores: Cores,
    entries_kept: u64,
    loss: watch::Sender<Loss>,
    protocol_errors: ProtocolErrors,
}

/// Answers every query with nothing: these tests only look at which core is asked for which shard.
struct EmptyReader;

#[async_trait]
impl ShardReader for EmptyReader {
    async fn read(&self, _: Vec<ShardId>, _: Bytes) -> Result<Bytes, String> {
        Ok(Bytes::new())
    }
}

/// Says whether a request gets lost, given the ids of the cores at both of its ends.
type Loss = fn([u64; 2], &RequestKind) -> bool;

/// The service of a core, behind a network that loses some requests.
struct LossyService {
    id: u64,
    service: CoreService,
    loss: watch::Receiver<Loss>,
}

#[async_trait]
impl LinkService for LossyService {
    async fn answer(&self, peer: &PeerName, request: RequestKind, bulk: Bytes) -> AnswerKind {
        let PeerName::Core(name) = peer else { panic!("there are no edges") };
        let is_lost = *self.loss.borrow();
        if is_lost([name.parse().expect("names are ids"), self.id], &request) {
            return AnswerKind::Unavailable("the request was lost".into());
        }
        self.service.answer(peer, request, bulk).await
    }
}

struct Node {
    disk: MemoryDisk,
    store: StoreHandle,
    groups: Arc<RaftGroups>,
    meta: Arc<Meta>,
    reads: Arc<ShardReads>,
    stop: watch::Sender<bool>,
    running: Vec<JoinHandle<()>>,
}

impl TestCluster {
    fn new() -> Self {
        let authority = create_authority(OffsetDateTime::now_utc(), 10).expect("makes keys");
        // The ports are free again when the nodes bind them.
        let sockets = [1, 2, 3]
            .map(|id| (id, UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port is free")));
        let address = |socket: &UdpSocket| socket.local_addr().expect("it is bound").to_string();
        let cores = sockets.map(|(id, socket)| {
            let core = CoreMember {
                address: address(&socket),
                name: id.to_string(),
                ..CoreMember::default()
            };
            (id, core)
        });
        TestCluster {
            authority,
            cores: cores.into(),
            entries_kept: RaftNode::ENTRIES_KEPT,
            loss: watch::Sender::new(|_, _| false),
            protocol_errors: ProtocolErrors::default(),
        }
    }

    async fn start_all(&self) -> [Node; 3] {
        let start = |id| self.start(id, MemoryDisk::new());
        tokio::join!(start(1), start(2), start(3)).into()
    }

    async fn start(&self, id: u64, disk: MemoryDisk) -> Node {
        let name = format!("core/{id}").parse().expect("a valid name");
        let own = issue(&self.authority, &name, OffsetDateTime::now_utc(), 10).expect("makes keys");
        let identity = Identity::new(&self.authority.certificate, &own).expect("valid");
        let address: SocketAddr = self.cores[&id].address.parse().expect("an address");
        let began = Instant::now();
        let endpoint = loop {
            match Endpoint::server(identity.server_config(), address) {
                Ok(endpoint) => break endpoint,
                // The tasks of a crashed node are still ending.
                Err(error) => assert!(began.elapsed() < LONG, "{error}"),
            }
            sleep(Duration::from_millis(20)).await;
        };
        let links = Some(CoreLinks::new(endpoint.clone(), identity, self.protocol_errors.clone()));
        let (cores, entries_kept) = (self.cores.clone(), self.entries_kept);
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
        let reports = Arc::new(EdgeReports::new(clock));
        let cluster =
            Cluster { store: store.clone(), meta: meta.clone(), groups: groups.clone(), reports };
        let reads = ShardReads::new(cluster.clone());
        let service = CoreService::new(cluster, Arc::new(EmptyReader));
        let service = LossyService { id, service, loss: self.loss.subscribe() };
        let server = LinkServer::new(endpoint, Arc::new(service));
        let running = vec![running, tokio::spawn(server.run(stopped))];
        Node { disk, store, groups, meta, reads, stop, running }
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

    fn metric(&self, name: &str) -> f64 {
        let metric = self.groups.collect().into_iter().find(|metric| metric.name == name);
        metric.expect("the metric exists").samples()[0].value
    }

    fn watermark(&self, shard: u16) -> Option<i64> {
        self.store.views()[usize::from(shard)].completeness().complete_to_ms
    }
}

async fn until(what: &str, is_reached: impl Fn() -> bool) {
    let began = Instant::now();
    while !is_reached() {
        assert!(began.elapsed() < LONG, "waited in vain for {what}");
        sleep(Duration::from_millis(20)).await;
    }
}

/// Sends the batches with these numbers to all shards.
async fn send(nodes: &[&Node], seqs: std::ops::RangeInclusive<u64>) {
    for seq in seqs {
        for shard in 0..SHARDS {
            propose(nodes, shard, seq).await;
        }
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
    let cluster = TestCluster { entries_kept: 0, ..TestCluster::new() };
    let [first, second, third] = cluster.start_all().await;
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
    until("the purge", || is_purged(&first) && is_purged(&third)).await;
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
    let cluster = TestCluster::new();
    let [first, second, third] = cluster.start_all().await;
    send(&[&first, &second, &third], 1..=3).await;
    for node in [&first, &second, &third] {
        reach(node, 3).await;
    }
    let form = MetaCommand::Form { cluster: format!("{:032x}", 5), shards: SHARDS };
    for node in [&first, &second, &third] {
        node.meta.propose(&form).await.expect("followers forward the entry");
    }

    let disk = second.crash().await;
    send(&[&first, &third], 4..=6).await;
    assert!((0..SHARDS).all(|shard| first.groups.leader(ShardId(shard)) != Some(2)));
    // What the second one lacks survives a stop of the others, although their checkpoints contain it.
    let (first, third) = (first.stop().await, third.stop().await);
    let (first, second, third) =
        tokio::join!(cluster.start(1, first), cluster.start(2, disk), cluster.start(3, third));
    reach(&second, 6).await;
    assert_alike([&first, &second, &third]).await;
    until("the cluster's state", || second.meta.state().shards == SHARDS).await;
    assert_eq!(cluster.protocol_errors.first(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_shard_is_copied_without_beginning_again() {
    let cluster = TestCluster { entries_kept: 0, ..TestCluster::new() };
    let [first, second, third] = cluster.start_all().await;
    send(&[&first], 1..=2).await;
    reach(&second, 2).await;
    let disk = second.crash().await;
    // Each checkpoint would let the leader purge its whole log.
    let mut seq = 2;
    let mut write_and_checkpoint = async || {
        seq += 1;
        send(&[&first, &third], seq..=seq).await;
        for node in [&first, &third] {
            reach(node, seq).await;
            node.store.checkpoint().await.expect("a sound disk");
        }
    };
    for _ in 0..3 {
        write_and_checkpoint().await;
    }
    // The first copy hangs for longer than the request for its export alone holds the log, and the other shards wait for it.
    cluster.loss.send_replace(|_, request| matches!(request, RequestKind::ReadFile(_)));
    let second = cluster.start(2, disk).await;
    until("the first copy", || second.metric("tributary_raft_bytes_to_copy") > 0.0).await;
    let began = Instant::now();
    while !(0..SHARDS).all(|shard| second.groups.is_current(ShardId(shard))) {
        assert!(began.elapsed() < LONG, "the copies do not end");
        if began.elapsed() > Duration::from_secs(7) {
            cluster.loss.send_replace(|_, _| false);
        }
        write_and_checkpoint().await;
    }
    reach(&second, seq).await;
    assert_eq!(second.metric("tributary_raft_copies_total"), f64::from(SHARDS));
    assert_alike([&first, &second, &third]).await;
    assert_eq!(cluster.protocol_errors.first(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_core_that_lags_in_one_shard_answers_queries_for_its_other_shards() {
    let cluster = TestCluster::new();
    // The third core is cut off in shard 0 and the second in shard 1, so neither can answer for all shards.
    cluster.loss.send_replace(|cores, request| {
        let shard = match request {
            RequestKind::AppendEntries(request) => request.raft_group,
            RequestKind::RequestVote(request) => request.raft_group,
            _ => return false,
        };
        (shard == 0 && cores.contains(&3)) || (shard == 1 && cores.contains(&2))
    });
    let [first, second, third] = cluster.start_all().await;
    send(&[&first], 1..=1).await;
    until("the third core", || third.reads.elsewhere() == [ShardId(0)]).await;
    until("the second core", || second.reads.elsewhere() == [ShardId(1)]).await;
    let found = first.reads.find((0..SHARDS).map(ShardId).collect(), Bytes::new()).await;
    let parts: Vec<_> = found.parts.iter().map(|part| (part.node, &part.shards[..])).collect();
    assert_eq!(parts, [(3, &[1, 2, 3].map(ShardId)[..]), (2, &[ShardId(0)])], "{}", found.reason);
    assert_eq!(cluster.protocol_errors.first(), None);
}
