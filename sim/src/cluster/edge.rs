//! An edge, on a node of its own, with a region of its own, a clock that steps and a disk that fails.

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use madsim::rand::{Rng, thread_rng};
use madsim::runtime::Handle;
use tokio::time::{Instant, sleep};
use tributary_access::Access;
use tributary_edge::{BootIdentity, Edge, EdgeHandle, Options, RemoteShards};
use tributary_journal::DataDir;
use tributary_link::{Identity, Link};
use tributary_model::Labels;
use tributary_otlp::Config;
use tributary_proto::link::Levels;
use tributary_proto::{BootId, Clock, EdgeId, ProducerId, Shutdown};

use super::identities::edge_ip;
use super::outage::{Machine, StopSlot};
use crate::bug::InjectedBug;
use crate::clock::{self, SteppingClock};
use crate::disk::SimDisk;
use crate::invariants::{self, Observed};
use crate::oracle::{FUTURE_S, LATENESS_S};
use crate::udp;

pub(crate) const GRACE: Duration = Duration::from_secs(3);
/// Small, so that a disk that stalls has requests refused.
const QUEUE_BYTES: usize = 32 << 10;
/// Short, so that groups are retired while requests name them.
const GROUP_IDLE: Duration = Duration::from_secs(30);
/// How long an edge waits for an answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// How soon a process is started again whose disk failed it at its start.
const RESTART_PAUSE: Duration = Duration::from_millis(500);

pub(crate) struct EdgeNode {
    pub(crate) machine: Machine,
    pub(crate) region: &'static str,
    pub(crate) clock: SteppingClock,
    slot: LifeSlot,
}

/// What clients of one life hold.
#[derive(Clone)]
pub(crate) struct Life {
    pub(crate) handle: EdgeHandle,
    pub(crate) access: Arc<Access>,
    pub(crate) producer: ProducerId,
    /// In the world's time. Its producer has sent no watermark before.
    pub(crate) began_ms: i64,
}

type LifeSlot = Arc<Mutex<Option<Life>>>;

/// What an edge is started with each time.
#[derive(Clone)]
struct Setting {
    disk: SimDisk,
    slot: LifeSlot,
    stop: StopSlot,
    identity: Identity,
    observed: Observed,
    ip: Ipv4Addr,
    clock: SteppingClock,
    region: &'static str,
    id: EdgeId,
    dedup_window: Duration,
    /// The addresses of the cores.
    cores: Vec<String>,
}

impl EdgeNode {
    pub(crate) fn start(
        region: &'static str,
        dedup_window: Duration,
        number: u8,
        cores: Vec<String>,
        identity: Identity,
        observed: Observed,
        bug: Option<InjectedBug>,
    ) -> Self {
        let clock = SteppingClock::new(thread_rng().gen_range(-2_000..=2_000));
        let setting = Setting {
            disk: SimDisk::new(bug),
            slot: LifeSlot::default(),
            stop: StopSlot::default(),
            identity,
            observed,
            ip: edge_ip(number),
            clock: clock.clone(),
            region,
            id: EdgeId(thread_rng().r#gen()),
            dedup_window,
            cores,
        };
        let Setting { disk, slot, stop, .. } = setting.clone();
        let world = Handle::current();
        let ip = setting.ip.into();
        let node = world.create_node().name(region).ip(ip).init(move || {
            let disk = setting.disk.reopen();
            Setting { disk, ..setting.clone() }.live()
        });
        EdgeNode { machine: Machine { node: node.build(), disk, stop }, region, clock, slot }
    }

    /// `None` while it is down.
    pub(crate) fn life(&self) -> Option<Life> {
        self.slot.lock().expect("nothing panics while it is held").clone()
    }

    /// Makes the edge unreachable.
    pub(crate) fn unplug(&self) {
        *self.slot.lock().expect("nothing panics while it is held") = None;
    }
}

impl Setting {
    async fn live(self) {
        loop {
            let began = Instant::now();
            match self.run().await {
                Ok(()) => break,
                // As a supervisor would, again and again until the disk is well.
                Err(_) if self.disk.was_troubled_since(began) => sleep(RESTART_PAUSE).await,
                Err(error) => {
                    break self.observed.report(invariants::cannot_start(self.region, &error));
                }
            }
        }
    }

    /// One process; fails only at its start.
    async fn run(&self) -> anyhow::Result<()> {
        let began_ms = clock::now_ms();
        let _home = DataDir::take(&self.disk).await?;
        self.disk.lie_at_start().await?;
        let config = Config {
            external: Labels::from_pairs([("region", self.region)]),
            max_span_age: Duration::from_secs(LATENESS_S),
            max_span_ahead: Duration::from_secs(FUTURE_S),
            ..Config::default()
        };
        let access = Arc::new(Access::default());
        let options = Options {
            config,
            access: access.clone(),
            grace: GRACE,
            segment_bytes: invariants::SEGMENT_BYTES,
            queue_bytes: QUEUE_BYTES,
            group_idle: GROUP_IDLE,
            dedup_window: self.dedup_window,
            ..Options::default()
        };
        let (boot, seed) = (BootId(thread_rng().r#gen()), thread_rng().r#gen());
        let fresh = BootIdentity { edge: self.id, boot, seed };
        let clock: Arc<dyn Clock> = Arc::new(self.clock.clone());
        let files = Arc::new(self.disk.clone());
        let endpoint = udp::endpoint((self.ip, 0).into(), None).await?;
        let cores = self.cores.clone();
        let link = Link::new(
            endpoint,
            self.identity.clone(),
            cores,
            ANSWER_TIMEOUT,
            self.observed.protocol_errors.clone(),
        );
        let shards = RemoteShards::load(
            Arc::new(link),
            self.region.into(),
            Levels::SUPPORTED,
            files.clone(),
            access.clone(),
        )
        .await?;
        let shards = Arc::new(shards);
        let (edge, handle) = Edge::open(options, fresh, files, clock, shards.clone()).await?;
        let reports = tokio::spawn(shards.keep_in_touch(handle.id(), handle.metrics().clone()));
        if handle.metrics().journal_records_damaged.get() > 0 {
            self.observed.tell_damage();
        }
        let (sender, stopped) = Shutdown::channel();
        let producer = ProducerId { edge: self.id, boot };
        let life = Life { handle, access, producer, began_ms };
        *self.slot.lock().expect("nothing panics while it is held") = Some(life);
        *self.stop.lock().expect("nothing panics while it is held") = Some(sender);
        edge.run(stopped).await;
        reports.abort();
        Ok(())
    }
}
