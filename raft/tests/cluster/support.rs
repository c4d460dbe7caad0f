//! A cluster for tests, and the batches that they send to it.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tributary_journal::disk::memory::MemoryDisk;
use tributary_link::pki::{CertificateAuthority, NodeKey, PeerName};
use tributary_link::quinn::Endpoint;
use tributary_link::{Identity, LinkServer, LinkService, PeerIdentity, ProtocolErrors};
use tributary_model::{Delta, DeltaSet, Group, GroupContent, Layout, Tenant, WindowEnd};
use tributary_proto::admin::StatusAnswer;
use tributary_proto::link::{AnswerKind, Levels, RequestKind};
use tributary_proto::testing::ManualClock;
use tributary_proto::{
    Ack, BootId, DeltaBatch, Digest, EdgeId, ProducerId, ProducerMessage, Seq, ShardId, Shutdown,
};
use tributary_raft::{
    Cluster, CoreLinks, CoreOptions, CoreService, EdgeMember, LinkedCore, MembershipError,
    MetadataCommand, RaftGroups, ReplicatedStore, Settings, ShardReader,
};
use tributary_store::{Options, StoreHandle, View};

pub(crate) const SHARDS: u16 = 4;
/// Elections take seconds on a busy machine.
pub(crate) const LONG: Duration = Duration::from_secs(60);

/// The configuration of cores, which have numbers as their names. Core 1 bootstraps the cluster.
pub(crate) struct TestCluster {
    ca: CertificateAuthority,
    /// The private key of each core, by its number. Number 0 is that of an edge.
    keys: [NodeKey; 8],
    is_bootstrapped: AtomicBool,
    /// The address of each core, by its number.
    pub(crate) addresses: [SocketAddr; 8],
    pub(crate) options: CoreOptions,
    pub(crate) head_bytes: usize,
    pub(crate) loss: watch::Sender<Loss>,
    /// The number of heartbeats that the first core has not received.
    pub(crate) lost_heartbeats: watch::Sender<usize>,
    pub(crate) protocol_errors: ProtocolErrors,
}

/// Answers every query with nothing: these tests only look at which core is asked for which shard.
struct EmptyReader;

#[async_trait]
impl ShardReader for EmptyReader {
    async fn read(&self, _: Vec<ShardId>, _: Bytes) -> Result<Bytes, String> {
        Ok(Bytes::new())
    }
}

/// Says whether a request gets lost, given the numbers of the cores at both of its ends.
type Loss = fn([usize; 2], &RequestKind) -> bool;

/// The Raft group in which a request replicates or elects.
pub(crate) fn raft_group_of(request: &RequestKind) -> Option<u32> {
    match request {
        RequestKind::AppendEntries(request) => Some(request.raft_group),
        RequestKind::RequestVote(request) => Some(request.raft_group),
        _ => None,
    }
}

/// The service of a core, behind a network that loses some requests.
struct LossyService {
    number: usize,
    service: Arc<LinkedCore>,
    loss: watch::Receiver<Loss>,
    lost_heartbeats: watch::Sender<usize>,
}

#[async_trait]
impl LinkService for LossyService {
    fn core_id(&self) -> u64 {
        self.service.core_id()
    }

    async fn answer(&self, peer: &PeerIdentity, request: RequestKind, bulk: Bytes) -> AnswerKind {
        let is_lost = *self.loss.borrow();
        if let PeerName::Core(name) = &peer.name
            && is_lost([name.parse().expect("names are numbers"), self.number], &request)
        {
            if self.number == 1 && matches!(request, RequestKind::Heartbeat(_)) {
                self.lost_heartbeats.send_modify(|lost| *lost += 1);
            }
            return AnswerKind::Unavailable("the request was lost".into());
        }
        self.service.answer(peer, request, bulk).await
    }
}

pub(crate) struct Node {
    pub(crate) disk: MemoryDisk,
    pub(crate) store: StoreHandle,
    pub(crate) groups: Arc<RaftGroups>,
    pub(crate) cluster: Cluster,
    pub(crate) clock: Arc<ManualClock>,
    /// Ends when the core is no longer in its cluster.
    pub(crate) upkeep: JoinHandle<MembershipError>,
    /// The store and the link's server, in the order in which they stop.
    running: [(watch::Sender<bool>, JoinHandle<()>); 2],
}

impl TestCluster {
    pub(crate) fn new(entries_kept: u64) -> Self {
        // Each cluster has an IP address of its own, so that no other test takes a port while its core is down.
        static NEXT_HOST: AtomicU8 = AtomicU8::new(2);
        let ip = Ipv4Addr::new(127, 0, 0, NEXT_HOST.fetch_add(1, Ordering::Relaxed));
        let sockets = [(); 8].map(|()| UdpSocket::bind((ip, 0)).expect("a port is free"));
        let addresses = sockets.map(|socket| socket.local_addr().expect("it is bound"));
        let peers = addresses[1..=3].iter().map(ToString::to_string).collect();
        let settings = Settings([(Settings::MAX_ROUND_TRIP.into(), 100)].into());
        TestCluster {
            ca: CertificateAuthority::create(now_ms()).expect("makes keys"),
            keys: [(); 8].map(|()| NodeKey::generate()),
            is_bootstrapped: AtomicBool::new(false),
            addresses,
            options: CoreOptions {
                shards: SHARDS,
                entries_kept,
                peers,
                settings,
                ..CoreOptions::default()
            },
            head_bytes: Options::default().head_bytes,
            loss: watch::Sender::new(|_, _| false),
            lost_heartbeats: watch::Sender::new(0),
            protocol_errors: ProtocolErrors::default(),
        }
    }

    pub(crate) fn links(&self, name: &str) -> CoreLinks {
        let name: PeerName = name.parse().expect("a valid name");
        let (key, lifetime) =
            (&self.keys[name.short().parse().unwrap_or(0)], Duration::from_secs(3600));
        let own = self.ca.link_certificate(&name, &key.public(), now_ms(), lifetime);
        CoreLinks {
            endpoint: Endpoint::client((Ipv4Addr::LOCALHOST, 0).into()).expect("a port is free"),
            identity: Identity::new(&self.ca.certificate, &own.expect("signs"), key)
                .expect("valid"),
            protocol_errors: self.protocol_errors.clone(),
        }
    }

    /// Bootstraps a cluster, and waits until three cores have all shards.
    pub(crate) async fn start_all(&self) -> [Node; 3] {
        let nodes = self.start_on([(); 3].map(|()| MemoryDisk::new())).await;
        let began = Instant::now();
        loop {
            let status = nodes[0].cluster.status().await;
            if is_complete(&status, 3) {
                return nodes;
            }
            assert!(began.elapsed() < LONG, "the cluster does not form: {status:?}");
            sleep(Duration::from_millis(50)).await;
        }
    }

    pub(crate) async fn start_on(&self, [first, second, third]: [MemoryDisk; 3]) -> [Node; 3] {
        tokio::join!(self.start(1, first), self.start(2, second), self.start(3, third)).into()
    }

    pub(crate) async fn start(&self, number: usize, disk: MemoryDisk) -> Node {
        Box::pin(self.try_start(number, disk)).await.expect("the core starts")
    }

    /// Returns the reason why a core does not start.
    pub(crate) async fn refusal(&self, number: usize, disk: MemoryDisk) -> String {
        Box::pin(self.try_start(number, disk)).await.err().expect("the core is refused").to_string()
    }

    async fn try_start(&self, number: usize, disk: MemoryDisk) -> Result<Node, MembershipError> {
        let (links, address) = (self.links(&format!("core/{number}")), self.addresses[number]);
        until("the end of an earlier life", || UdpSocket::bind(address).is_ok()).await;
        let endpoint =
            Endpoint::server(links.identity.server_config(), address).expect("the port is free");
        let options = CoreOptions {
            name: number.to_string(),
            address: address.to_string(),
            key: links.identity.key().to_string(),
            bootstraps: number == 1 && !self.is_bootstrapped.swap(true, Ordering::Relaxed),
            ..self.options.clone()
        };
        let core = LinkedCore::open(Arc::new(disk.clone()), options, Some(links)).await?;
        let service = LossyService {
            number,
            service: core.clone(),
            loss: self.loss.subscribe(),
            lost_heartbeats: self.lost_heartbeats.clone(),
        };
        let ((stop_store, store_stops), (stop_server, server_stops)) =
            (Shutdown::channel(), Shutdown::channel());
        let server = tokio::spawn(LinkServer::new(endpoint, Arc::new(service)).run(server_stops));
        let clock = Arc::new(ManualClock::at_ms(0));
        let options = Options { head_bytes: self.head_bytes, ..Options::default() };
        let (replicated, store) =
            ReplicatedStore::open(&disk, options, core.join(clock.clone()).await?).await?;
        let groups = replicated.groups().clone();
        let running =
            [(stop_store, tokio::spawn(replicated.run(store_stops))), (stop_server, server)];
        groups.ready().await;
        let cluster = Cluster::new(store.clone(), groups.clone());
        core.serve(CoreService::new(cluster.clone(), Arc::new(EmptyReader)));
        let kept_up = cluster.clone();
        let upkeep = tokio::spawn(async move { kept_up.keep_up().await });
        Ok(Node { disk, store, groups, cluster, clock, upkeep, running })
    }
}

impl Node {
    /// Ends at once. What was not synced is lost.
    pub(crate) fn crash(self) -> MemoryDisk {
        self.disk.crash(7);
        self.upkeep.abort();
        self.running.iter().for_each(|(_, task)| task.abort());
        self.disk.reopen()
    }

    /// Stops in order.
    pub(crate) async fn stop(self) -> MemoryDisk {
        self.upkeep.abort();
        for (stop, task) in self.running {
            stop.send_replace(true);
            task.await.expect("it does not panic");
        }
        self.disk.reopen()
    }

    pub(crate) fn id(&self) -> u64 {
        self.groups.node.id
    }

    pub(crate) fn leaders(&self) -> Vec<Option<u64>> {
        (0..SHARDS).map(|shard| self.groups.leader(ShardId(shard))).collect()
    }

    pub(crate) fn metric(&self, name: &str) -> f64 {
        let metric = self.groups.collect().into_iter().find(|metric| metric.name == name);
        metric.expect("the metric exists").samples()[0].value
    }
}

pub(crate) async fn until(what: &str, is_reached: impl Fn() -> bool) {
    let began = Instant::now();
    while !is_reached() {
        assert!(began.elapsed() < LONG, "waited in vain for {what}");
        sleep(Duration::from_millis(20)).await;
    }
}

/// Sends the batches with these numbers to all shards.
pub(crate) async fn send(nodes: &[&Node], seqs: RangeInclusive<u64>) {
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

/// Waits until a core has all shards up to the batch `seq`.
pub(crate) async fn reach(node: &Node, seq: u64) {
    until("the batches", || {
        node.store.views().iter().filter(|view| has(view, seq)).count() == usize::from(SHARDS)
    })
    .await;
}

fn has(view: &View, seq: u64) -> bool {
    view.completeness().complete_to_ms == Some(seq as i64 * 1000)
}

fn now_ms() -> i64 {
    UNIX_EPOCH.elapsed().expect("the clock is set").as_millis() as i64
}

fn is_complete(status: &StatusAnswer, cores: usize) -> bool {
    let mut groups = status.shards.iter().chain(&status.state);
    status.cores.len() == cores
        && groups
            .all(|group| group.shortage.is_empty() && !group.is_moving && !group.leader.is_empty())
}

/// Waits until the cluster consists of these cores, and each shard has exactly three equal replicas that end with the batch `seq`.
pub(crate) async fn settle(nodes: &[&Node], seq: u64) {
    let began = Instant::now();
    loop {
        let status = nodes[0].cluster.status().await;
        let mut replicas = Vec::new();
        for view in nodes.iter().flat_map(|node| node.store.views()) {
            // A replica cannot be read while it opens its tables again after an error.
            let Ok(digest) = view.replica_digest().await else { continue };
            replicas.push((view.shard(), has(&view, seq), digest));
        }
        replicas.sort();
        if is_complete(&status, nodes.len())
            && replicas.len() == 3 * usize::from(SHARDS)
            && replicas.chunk_by(PartialEq::eq).all(|equal| equal.len() == 3 && equal[0].1)
        {
            return;
        }
        assert!(began.elapsed() < LONG, "the cluster does not settle: {replicas:?} {status:?}");
        sleep(Duration::from_millis(100)).await;
    }
}

pub(crate) fn join_edge(id: usize, name: &str) -> MetadataCommand {
    let member = EdgeMember { name: name.into(), region: String::new(), levels: Levels::SUPPORTED };
    MetadataCommand::JoinEdge { id: id.to_string(), member }
}

/// A batch with one span, whose watermark is its number in seconds.
pub(crate) fn batch(shard: u16, seq: u64) -> ProducerMessage {
    batch_of(Tenant::default(), shard, seq)
}

pub(crate) fn batch_of(tenant: Tenant, shard: u16, seq: u64) -> ProducerMessage {
    let (layout, mut content) = (Layout::default(), DeltaSet::default());
    let mut delta = Delta::default();
    delta.observe(&layout, seq);
    let mut groups = (0..).map(|number| Group {
        service: format!("service-{number}").as_str().into(),
        ..Group::default()
    });
    let group = groups
        .find(|group| group.id(&tenant).shard(SHARDS) == shard)
        .expect("there is one for each shard");
    let windows = [(WindowEnd(10_000), delta)].into();
    content
        .tenant(&tenant)
        .layout(layout.id(), &layout)
        .groups
        .insert(group.id(&tenant), GroupContent { group, windows });
    ProducerMessage::Batch(DeltaBatch {
        producer: ProducerId { edge: EdgeId([1; 16]), boot: BootId([1; 8]) },
        shard: ShardId(shard),
        seq: Seq(seq),
        digest: Digest(content.digest()),
        watermark_ms: seq as i64 * 1000,
        payload: Bytes::from(content.encode()),
    })
}
