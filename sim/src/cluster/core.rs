//! A core: a store whose shards are Raft groups, on a node of its own.

use std::sync::{Arc, Mutex, MutexGuard};

use async_trait::async_trait;
use bytes::Bytes;
use madsim::rand::seq::SliceRandom;
use madsim::rand::thread_rng;
use madsim::runtime::Handle;
use tributary_journal::DataDir;
use tributary_link::{Identity, LinkServer};
use tributary_model::Tenant;
use tributary_proto::{OtherNodes, ShardId, Shutdown};
use tributary_query::span_series::{self, SpanSeries};
use tributary_raft::{
    Cluster, CoreLinks, CoreOptions, CoreService, LinkedCore, MembershipError, MetadataCommand,
    ReplicatedStore, Settings, ShardReader, ShardReads,
};
use tributary_rules::{EvaluatorService, Rules};
use tributary_store::{Options, StoreHandle};

use super::identities::{CertificateAuthority, core_address};
use super::observed_service::ObservedService;
use super::outage::{Machine, StopSlot};
use crate::bug::Scenario;
use crate::clock::SteppingClock;
use crate::disk::SimDisk;
use crate::invariants::{self, Observed};
use crate::udp;

/// The size of a shard's head. It is small, so that a life has many checkpoints.
const HEAD_BYTES: usize = 256;
/// How soon a changing cluster replaces a silent core. The longest network partitions last longer.
const REPLACE_AFTER_MS: u64 = 15_000;

pub(crate) struct CoreNode {
    pub(crate) machine: Machine,
    pub(crate) name: String,
    ca: CertificateAuthority,
    state: Arc<Mutex<CoreState>>,
}

/// What the scenario and the lives of a core share.
pub(crate) struct CoreState {
    identity: Identity,
    /// Whether the core is started with `--init`.
    bootstraps: bool,
    /// `None` while the core is down.
    life: Option<CoreLife>,
    /// Whether the machine runs a core. Otherwise it is a spare.
    pub(crate) is_in_use: bool,
    /// Whether the core listens on its other port.
    pub(crate) has_moved: bool,
    pub(crate) peers: Vec<String>,
    /// Whether the core has learnt that it was replaced, and waits to be started again.
    pub(crate) needs_restart: bool,
}

/// One run of a core's process.
#[derive(Clone)]
pub(crate) struct CoreLife {
    pub(crate) store: StoreHandle,
    pub(crate) cluster: Cluster,
    /// The way to the shards of the others, if there are any.
    pub(crate) others: Option<Arc<dyn OtherNodes>>,
}

impl CoreNode {
    /// Starts the machine with this number. The machines up to the number `cores` form a cluster, and later ones are spares.
    pub(crate) fn start(
        number: u8,
        cores: u8,
        ca: &CertificateAuthority,
        observed: Observed,
        scenario: Scenario,
    ) -> Self {
        let peers = (1..=cores).map(|core| core_address(core, false).to_string()).collect();
        let name = format!("core-{number}");
        let state = Arc::new(Mutex::new(CoreState {
            identity: ca.issue(&format!("core/{name}")),
            bootstraps: number == 1,
            life: None,
            is_in_use: number <= cores,
            peers,
            has_moved: false,
            needs_restart: false,
        }));
        let (disk, stop) = (SimDisk::new(scenario.bug), StopSlot::default());
        let setting = Setting {
            disk: disk.clone(),
            state: state.clone(),
            stop: stop.clone(),
            observed,
            scenario,
            number,
        };
        let world = Handle::current();
        let node =
            world.create_node().name(&name).ip(core_address(number, false).ip()).init(move || {
                let disk = setting.disk.reopen();
                Setting { disk, ..setting.clone() }.live()
            });
        CoreNode {
            machine: Machine { node: node.build(), disk, stop },
            name,
            ca: ca.clone(),
            state,
        }
    }

    /// Gives the machine an empty disk and a new private key, with which it joins the others.
    pub(crate) async fn install_anew(&self) {
        self.machine.disk.erase().await;
        let mut state = self.state();
        (state.identity, state.bootstraps) = (self.ca.issue(&format!("core/{}", self.name)), false);
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, CoreState> {
        lock(&self.state)
    }

    /// `None` while it is down.
    pub(crate) fn life(&self) -> Option<CoreLife> {
        self.state().life.clone()
    }

    /// `None` while it is down.
    pub(crate) fn store(&self) -> Option<StoreHandle> {
        self.life().map(|life| life.store)
    }

    /// Makes the core unreachable.
    pub(crate) fn unplug(&self) {
        let mut state = self.state();
        (state.life, state.needs_restart) = (None, false);
    }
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
    state: Arc<Mutex<CoreState>>,
    stop: StopSlot,
    observed: Observed,
    scenario: Scenario,
    number: u8,
}

impl Setting {
    async fn live(self) {
        if !lock(&self.state).is_in_use {
            return;
        }
        let ended = Box::pin(self.run()).await;
        let mut state = lock(&self.state);
        state.life = None;
        match ended {
            Ok(()) => {}
            Err(MembershipError::Drained) => state.is_in_use = false,
            Err(MembershipError::Replaced) => state.needs_restart = true,
            Err(error) => self
                .observed
                .report(invariants::cannot_start(&format!("core-{}", self.number), &error.into())),
        }
    }

    async fn run(&self) -> Result<(), MembershipError> {
        let Setting { disk, observed, scenario, number, .. } = self.clone();
        let identity = lock(&self.state).identity.clone();
        let _home = DataDir::take(&disk).await.expect("the disk is sound");
        let address = core_address(number, lock(&self.state).has_moved);
        let endpoint = udp::endpoint(address, Some(identity.server_config()))
            .await
            .expect("the address is free");
        let links = CoreLinks {
            endpoint: endpoint.clone(),
            identity,
            protocol_errors: observed.protocol_errors.clone(),
        };
        let core = LinkedCore::open(Arc::new(disk.clone()), self.options(), Some(links)).await?;
        let service = Arc::new(ObservedService {
            core: core.clone(),
            store: Default::default(),
            observed,
            bug: scenario.bug,
        });
        let (sender, stopped) = Shutdown::channel();
        *lock(&self.stop) = Some(sender);
        let (stop_server, server_stops) = Shutdown::channel();
        let serving = tokio::spawn(LinkServer::new(endpoint, service.clone()).run(server_stops));
        let clock = Arc::new(SteppingClock::new(0));
        let node = tokio::select! {
            node = core.join(clock.clone()) => node?,
            () = stopped.requested() => return Ok(()),
        };
        let options = Options {
            head_bytes: usize::from(scenario.shards()) * HEAD_BYTES,
            ..Options::default()
        };
        let (replicated, store) = ReplicatedStore::open(&disk, options, node).await?;
        let cluster = Cluster::new(store.clone(), replicated.groups().clone());
        let running = tokio::spawn(replicated.run(stopped.clone()));
        // Before that, the shards are as of their last checkpoints.
        cluster.groups.ready().await;
        let reader = SpanSeries::new(store.clone(), span_series::Options::default(), clock.clone());
        service.store.get_or_init(|| store.clone());
        core.serve(CoreService::new(cluster.clone(), Arc::new(Reader(reader.clone()))));
        let others =
            scenario.is_replicated.then(|| ShardReads::new(cluster.clone()) as Arc<dyn OtherNodes>);
        if let Some(others) = others.clone().filter(|_| scenario.has_rules) {
            let own_alerts = Some((Tenant::system(), invariants::RULES));
            let rules = Rules::new(
                cluster.clone(),
                tributary_rules::Options { own_alerts, ..Default::default() },
                clock,
            );
            let (source, notifier) =
                (reader.with_others(others), Arc::new(self.observed.delivered.clone()));
            tokio::spawn(
                EvaluatorService { rules, source, notifier, metrics: Arc::default() }
                    .run(stopped.clone()),
            );
        }
        lock(&self.state).life = Some(CoreLife { store, cluster: cluster.clone(), others });
        // A simulated core has no edge of its own, so its journal is always empty.
        let drain = async {
            cluster.await_drain().await;
            cluster
                .groups
                .change_state_eventually(&MetadataCommand::JournalSent { id: cluster.node.id })
                .await
        };
        tokio::select! {
            reason = cluster.keep_up() => return Err(reason),
            Err(reason) = drain => return Err(MembershipError::Refused(reason)),
            () = stopped.requested() => {}
        }
        running.await.expect("the store does not panic");
        stop_server.send_replace(true);
        serving.await.expect("the link does not panic");
        Ok(())
    }

    fn options(&self) -> CoreOptions {
        let replace_after_ms = if self.scenario.is_changing { REPLACE_AFTER_MS } else { 0 };
        let settings = [
            (Settings::MAX_ROUND_TRIP.into(), 100),
            (Settings::REPLACE_AFTER.into(), replace_after_ms),
        ];
        let (usual, state) = (CoreOptions::default(), lock(&self.state));
        CoreOptions {
            name: format!("core-{}", self.number),
            zone: format!("zone {}", self.number),
            address: core_address(self.number, state.has_moved).to_string(),
            key: state.identity.key().to_string(),
            bootstraps: state.bootstraps,
            peers: state.peers.clone(),
            shards: self.scenario.shards(),
            settings: Settings(settings.into()),
            entries_kept: *[0, 20, usual.entries_kept].choose(&mut thread_rng()).expect("some"),
            ..usual
        }
    }
}

fn lock<T>(value: &Mutex<T>) -> MutexGuard<'_, T> {
    value.lock().expect("nothing panics while it is held")
}
