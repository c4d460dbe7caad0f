//! A core: a store whose shards are Raft groups, on a node of its own.

use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use bytes::Bytes;
use madsim::rand::seq::SliceRandom;
use madsim::rand::{Rng, thread_rng};
use madsim::runtime::Handle;
use tributary_journal::{DataDir, decode_message};
use tributary_link::pki::PeerName;
use tributary_link::{Identity, LinkServer, LinkService};
use tributary_proto::link::{AnswerKind, RequestKind};
use tributary_proto::{
    BootId, DeltaBatch, OtherNodes, ProducerId, ProducerMessage, ProposeError, Seq, ShardId,
    Shutdown,
};
use tributary_query::span_series::{self, SpanSeries};
use tributary_raft::{
    Cluster, CoreLinks, CoreService, EdgeReports, LinkedCore, Meta, RaftNode, ReplicatedStore,
    ShardReader, ShardReads, node_id,
};
use tributary_store::{Options, StoreHandle};

use super::identities::core_address;
use super::outage::{Machine, StopSlot};
use crate::clock::SteppingClock;
use crate::disk::SimDisk;
use crate::invariants::Observed;
use crate::plant::Plant;
use crate::udp;

pub(crate) struct CoreNode {
    pub(crate) machine: Machine,
    slot: CoreSlot,
}

impl CoreNode {
    /// Starts the core with this number in a cluster of `cores` cores.
    pub(crate) fn start(
        number: u8,
        cores: u8,
        shards: u16,
        identity: Identity,
        observed: Observed,
        plant: Option<Plant>,
    ) -> Self {
        let disk = SimDisk::new(plant);
        let slot = CoreSlot::default();
        let stop = StopSlot::default();
        let setting = Setting {
            disk: disk.clone(),
            slot: slot.clone(),
            stop: stop.clone(),
            identity,
            observed,
            plant,
            number,
            cores,
            shards,
        };
        let world = Handle::current();
        let ip = core_address(number).ip();
        let node = world.create_node().name(format!("core {number}")).ip(ip).init(move || {
            let disk = setting.disk.reopen();
            Setting { disk, ..setting.clone() }.live()
        });
        CoreNode { machine: Machine { node: node.build(), disk, stop }, slot }
    }

    /// `None` while it is down.
    pub(crate) fn life(&self) -> Option<CoreLife> {
        self.slot.lock().expect("nothing panics while it is held").clone()
    }

    /// `None` while it is down.
    pub(crate) fn store(&self) -> Option<StoreHandle> {
        self.life().map(|life| life.store)
    }

    /// Makes the core unreachable.
    pub(crate) fn unplug(&self) {
        *self.slot.lock().expect("nothing panics while it is held") = None;
    }
}

/// The size of a shard's head.
const HEAD_BYTES: usize = 256;

/// The core as clients find it; `None` while it is down.
type CoreSlot = Arc<Mutex<Option<CoreLife>>>;

/// One run of a core's process.
#[derive(Clone)]
pub(crate) struct CoreLife {
    pub(crate) store: StoreHandle,
    /// The way to the shards of the others, if there are any.
    pub(crate) others: Option<Arc<dyn OtherNodes>>,
}

/// Reads the core's shards for the others.
struct Reader(SpanSeries);

#[async_trait]
impl ShardReader for Reader {
    async fn read(&self, shards: Vec<ShardId>, request: Bytes) -> Result<Bytes, String> {
        self.0.answer_node(&shards, &request).await.map(Bytes::from)
    }
}

/// What a core is started with each time.
#[derive(Clone)]
struct Setting {
    disk: SimDisk,
    slot: CoreSlot,
    stop: StopSlot,
    identity: Identity,
    observed: Observed,
    plant: Option<Plant>,
    number: u8,
    cores: u8,
    shards: u16,
}

impl Setting {
    async fn live(self) {
        let Setting { disk, slot, stop, identity, observed, plant, number, cores, shards } = self;
        // A life whose disk fails beneath it is over: it never gets further than the failure.
        let _home = DataDir::take(&disk).await.expect("the disk is sound");
        let id = node_id(&disk, thread_rng().r#gen()).await.expect("the disk is sound");
        let endpoint = udp::endpoint(core_address(number), Some(identity.server_config())).await;
        let endpoint = endpoint.expect("the address is free");
        let core = LinkedCore::new(id, &number.to_string(), &format!("zone {number}"), shards);
        let links = CoreLinks::new(endpoint.clone(), identity, observed.protocol_errors.clone());
        let service = ObservedService { core: core.clone(), slot: slot.clone(), observed, plant };
        let server = LinkServer::new(endpoint, Arc::new(service));
        let (sender, stopped) = Shutdown::channel();
        *stop.lock().expect("nothing panics while it is held") = Some(sender);
        let (stop_server, server_stops) = Shutdown::channel();
        let serving = tokio::spawn(server.run(server_stops));
        let addresses: Vec<_> = (1..=cores).map(|core| core_address(core).to_string()).collect();
        let members = tokio::select! {
            members = core.first_members(&disk, &links, &addresses) => members,
            () = stopped.requested() => return,
        };
        let links = Some(links).filter(|_| cores > 1);
        let entries_kept =
            *[0, 20, RaftNode::ENTRIES_KEPT].choose(&mut thread_rng()).expect("some");
        let member =
            RaftNode { id, cores: members.expect("the disk is sound"), links, entries_kept };
        // A small head, so that a life has many checkpoints.
        let head_bytes = usize::from(shards) * HEAD_BYTES;
        let options = Options { shards, head_bytes, ..Options::default() };
        let opened = ReplicatedStore::open(&disk, options, member.clone()).await;
        let (replicated, store) = opened.expect("the disk is sound");
        let (groups, log) = (replicated.groups().clone(), replicated.log());
        let running = tokio::spawn(replicated.run(stopped.clone()));
        let meta = Meta::start(Arc::new(disk), log, &member).await.expect("the disk is sound");
        // Before that, the shards are as of their last checkpoints.
        groups.ready().await;
        let meta = Arc::new(meta);
        let clock = Arc::new(SteppingClock::new(0));
        let reader = SpanSeries::new(store.clone(), span_series::Options::default(), clock.clone());
        let reports = Arc::new(EdgeReports::new(clock));
        let cluster = Cluster { store: store.clone(), meta: meta.clone(), groups, reports };
        core.serve(CoreService::new(cluster.clone(), Arc::new(Reader(reader))));
        let others = (cores > 1).then(|| ShardReads::new(cluster) as Arc<dyn OtherNodes>);
        *slot.lock().expect("nothing panics while it is held") = Some(CoreLife { store, others });
        let cluster = format!("{:032x}", thread_rng().r#gen::<u128>());
        tokio::select! {
            () = meta.form(cluster, shards) => stopped.requested().await,
            () = stopped.requested() => {}
        }
        running.await.expect("the store does not panic");
        stop_server.send_replace(true);
        serving.await.expect("the link does not panic");
    }
}

/// The service of production, whose answers are recorded and checked.
struct ObservedService {
    core: Arc<LinkedCore>,
    slot: CoreSlot,
    observed: Observed,
    plant: Option<Plant>,
}

#[async_trait]
impl LinkService for ObservedService {
    async fn answer(&self, peer: &PeerName, request: RequestKind, bulk: Bytes) -> AnswerKind {
        if self.plant == Some(Plant::WrongAnswer)
            && matches!(request, RequestKind::Hello(_))
            && thread_rng().gen_bool(0.5)
        {
            return AnswerKind::ReadFile(Bytes::new());
        }
        let RequestKind::Propose(propose) = &request else {
            return self.core.answer(peer, request, bulk).await;
        };
        let shard = ShardId(propose.shard as u16);
        let message = decode_message(&bulk).expect("edges send valid messages");
        if self.plant == Some(Plant::DuplicateApplied) && self.observed.is_counted(&message) {
            self.count_again(shard, &message).await;
        }
        let was_closed = self.observed.is_closed(shard, &message);
        let answer = self.core.answer(peer, request, bulk).await;
        let ack = match answer.clone() {
            AnswerKind::Propose(answer) => answer.into_ack(shard),
            AnswerKind::Rejected(reason) => Err(ProposeError::Malformed { shard, reason }),
            other => Err(ProposeError::Unavailable { shard, reason: format!("{other:?}") }),
        };
        self.observed.judge(shard, &message, was_closed, &ack);
        answer
    }
}

impl ObservedService {
    /// A planted bug: the batch counts once more, under a producer that does not exist.
    async fn count_again(&self, shard: ShardId, message: &ProducerMessage) {
        let ProducerMessage::Batch(batch) = message else { return };
        let producer = ProducerId { boot: BootId(thread_rng().r#gen()), ..batch.producer };
        let again = DeltaBatch { producer, seq: Seq(1), ..batch.clone() };
        for message in [ProducerMessage::Batch(again), ProducerMessage::Close { producer }] {
            let store = self.slot.lock().expect("nothing panics while it is held").clone();
            let _ = store.expect("the core runs").store.propose(shard, message).await;
        }
    }
}
