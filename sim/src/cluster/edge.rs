//! An edge, on a node of its own, with a region of its own, a clock that steps and a disk that
//! fails.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use madsim::rand::{Rng, thread_rng};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use tributary_access::Access;
use tributary_core::{CopyStatus, LocalCopy};
use tributary_disk::DataDir;
use tributary_edge::remote_write::RemoteWrite;
use tributary_edge::{BootIdentity, Edge, EdgeHandle, Options, RemoteShards, leave};
use tributary_forward::{
    Destination, ForwardingConsumer, ForwardingHandle, ForwardingService, OpenError, Sampler,
    SamplerOptions,
};
use tributary_identity::{JoinToken, Role, follow_cores, renew_as_edge};
use tributary_link::{Addresses, Link, Transport};
use tributary_model::{Labels, Signal, Tenant};
use tributary_otlp::Config;
use tributary_proto::ProducerId;
use tributary_proto::node::CoreAddress;
use tributary_receivers::{Consumer, ExportRequest};
use tributary_runtime::{Clock, Shutdown};
use tributary_time::{Millis, Timestamp};
use xxhash_rust::xxh3::xxh3_64;

use super::admin_ports::AdminPorts;
use super::cores::Cores;
use super::destination::SimDestination;
use super::machine::Machine;
use super::site::Site;
use super::surroundings::Surroundings;
use crate::clock::{self, SteppingClock};
use crate::disk::SimDisk;
use crate::invariants;
use crate::network::EdgeNetwork;
use crate::oracle::{FUTURE_S, LATENESS_S};
use crate::plan::Fault;
use crate::random::{between, one_of, pause};

pub(crate) const GRACE: Duration = Duration::from_secs(3);
/// The size of an edge's request queue. It is small, so that a stalled disk causes rejected
/// requests.
const QUEUE_BYTES: usize = 32 << 10;
/// The limit of the forwarding and sampling queues on disk. It is small, so that their segments are
/// rolled and trimmed in every simulation.
const QUEUE_LIMIT_BYTES: u64 = 256 << 10;
/// How long a group may be idle before the edge retires it. It is short, so that groups are retired
/// while requests name them.
const GROUP_IDLE: Duration = Duration::from_secs(30);
/// The time for which an edge waits for a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct EdgeNode {
    pub(crate) machine: Arc<Machine<RunningEdge>>,
    pub(crate) region: &'static str,
    pub(crate) clock: SteppingClock,
    pub(crate) destination: Arc<SimDestination>,
    pub(crate) site: Arc<Site>,
    /// The time since which the edge's Kafka source is down, in a plan with broker outages.
    pub(crate) source_down_since: Arc<Mutex<Option<Instant>>>,
}

/// The handles that clients use while one process of an edge is running.
#[derive(Clone)]
pub(crate) struct RunningEdge {
    pub(crate) handle: EdgeHandle,
    pub(crate) remote_write: Arc<RemoteWrite>,
    /// The edge's forwarding and the server that it sends to. Only edges with even numbers forward
    /// their requests.
    pub(crate) forwarding: Option<(ForwardingConsumer, Arc<SimDestination>)>,
    pub(crate) access: Arc<Access>,
    pub(crate) copy: watch::Receiver<CopyStatus>,
    pub(crate) link: Arc<Link>,
    pub(crate) producer: ProducerId,
    /// The simulated time at which the process started. Its producer has sent no watermark before.
    pub(crate) began: Timestamp,
}

/// The setup that all processes of one edge share.
#[derive(Clone)]
struct EdgeSetup {
    surroundings: Arc<Surroundings>,
    token: JoinToken,
    clock: SteppingClock,
    region: &'static str,
    destination: Option<Arc<SimDestination>>,
    site: Arc<Site>,
    source_down_since: Arc<Mutex<Option<Instant>>>,
}

impl EdgeNode {
    pub(crate) async fn start(number: u16, region: &'static str, cores: &Cores) -> Self {
        Self::with_token(number, region, cores.token_for(region, false).await, cores)
    }

    pub(crate) fn with_token(
        number: u16,
        region: &'static str,
        token: JoinToken,
        cores: &Cores,
    ) -> Self {
        let clock = SteppingClock::new(Millis::from_ms(thread_rng().gen_range(-2_000..=2_000)));
        let surroundings = cores.surroundings.clone();
        let disk = SimDisk::new(surroundings.plan.bug);
        let destination = Arc::<SimDestination>::default();
        let forwards = number.is_multiple_of(2);
        let site = Site::new(clock.clone());
        let source_down_since = Arc::<Mutex<_>>::default();
        let setup = EdgeSetup {
            surroundings,
            token,
            clock: clock.clone(),
            region,
            destination: forwards.then(|| destination.clone()),
            site: site.clone(),
            source_down_since: source_down_since.clone(),
        };
        let [high, low] = number.to_be_bytes();
        let machine = Machine::new(
            region.into(),
            Ipv4Addr::new(10, 1, high, low).into(),
            disk,
            Box::new(move |machine, disk, shutdown| {
                Box::pin(setup.clone().run(machine, disk, shutdown))
            }),
        );
        machine.come_up();
        EdgeNode { machine, region, clock, destination, site, source_down_since }
    }

    /// The transport of the link, if that is connected.
    pub(crate) fn transport(&self) -> Option<Transport> {
        Some(self.machine.life()?.link.status().connection?.0)
    }

    /// Sends spans of the default tenant, until the edge has acknowledged them.
    pub(crate) async fn send(&self, body: Bytes) {
        loop {
            let request = ExportRequest::new(Signal::Traces, Tenant::default(), body.clone());
            let sent = self.machine.call(|life| async move { life.handle.consume(request).await });
            if let Some(Ok(_)) = sent.await {
                return;
            }
            pause(100..1_000).await;
        }
    }
}

impl EdgeSetup {
    async fn run(
        self,
        machine: Arc<Machine<RunningEdge>>,
        disk: SimDisk,
        shutdown: Shutdown,
    ) -> anyhow::Result<()> {
        let Surroundings { network, observed, .. } = &*self.surroundings;
        let _lock = DataDir::take(&disk).await?;
        disk.inject_loss_at_start().await?;
        let admin = AdminPorts { surroundings: self.surroundings.clone(), caller: machine.ip };
        let identity =
            admin.identity(Role::Edge, self.region, Some(self.token.clone()), None, &disk).await?;
        let link = Arc::new(Link::new(
            EdgeNetwork { network: network.clone(), ip: machine.ip },
            identity.link.clone(),
            self.link_addresses(&identity.credentials().cores),
            RESPONSE_TIMEOUT,
            observed.protocol_errors.clone(),
        ));
        let options = self.options();
        let files = Arc::new(disk);
        let fresh = BootIdentity::random();
        let access = options.access.clone();
        let boot = fresh.boot;
        let began = clock::now();
        let region = self.region.into();
        let clock: Arc<dyn Clock> = Arc::new(self.clock.clone());
        let shards =
            RemoteShards::load(link.clone(), region, files.clone(), access.clone(), clock.clone());
        let shards = Arc::new(shards.await?);
        let (edge, handle) =
            Edge::open(options.clone(), fresh, files.clone(), clock.clone(), shards.clone())
                .await?;
        let producer = ProducerId { edge: handle.id(), boot };
        if self.surroundings.plan.has(Fault::BrokerOutages) {
            let down_since = self.source_down_since.clone();
            let complete_at = move || Some(down_since.lock().unwrap_or_else(Instant::now));
            handle.start_sources(vec![(Tenant::default(), Box::new(complete_at))]);
        }
        let (forwarder, to_forwarder) =
            Box::pin(self.open_forwarder(files.clone(), access.clone())).await?;
        let sampling = SamplerOptions {
            dir: "sampling".into(),
            disk_bytes: QUEUE_LIMIT_BYTES,
            memory_bytes: 1 << 20,
            files: files.clone(),
            clock: clock.clone(),
            access: access.clone(),
            relay: shards.clone(),
            forwarder: to_forwarder.clone(),
        };
        let (sampler, to_sampler) = Sampler::open(sampling).await?;
        let forwarding = ForwardingConsumer {
            forwarder: to_forwarder,
            sampler: to_sampler.clone(),
            next: Arc::new(handle.clone()),
            context: handle.receiver_context(),
            unfinished: Default::default(),
        };
        handle.keep_exemplar_traces(move |traces| to_sampler.keep_exemplars(traces));
        let forwarding = self.destination.clone().map(|destination| (forwarding, destination));
        let forwarder =
            tokio::spawn(forwarder.run(sampler.run(shutdown.clone()), shutdown.clone()));
        let remote_write = Arc::new(RemoteWrite::new(handle.clone(), shards.clone()));
        let (status, copy) = watch::channel(CopyStatus::default());
        if let Some(queue) = options.copy_queue.clone() {
            let copy = LocalCopy {
                host: self.site.clone(),
                edge: handle.clone(),
                queue,
                cores: shards.clone(),
                access: access.clone(),
                files: files.clone(),
                clock: clock.clone(),
                retention_days: 3,
                max_bytes: 1 << 30,
                status,
            };
            tokio::spawn(copy.run(shutdown.clone()));
        }
        *machine.life.lock() = Some(RunningEdge {
            handle: handle.clone(),
            remote_write,
            forwarding,
            access,
            copy,
            link: link.clone(),
            producer,
            began,
        });
        let found = |cores: &[CoreAddress]| link.set_addresses(self.link_addresses(cores));
        let joined = admin.addresses();
        let ended: anyhow::Result<()> = tokio::select! {
            () = edge.run(shutdown.clone()) => Ok(()),
            removed = shards.clone().keep_in_touch(handle.id(), handle.metrics().clone()) => Err(removed.into()),
            failed = renew_as_edge(&identity, &admin, &joined, shards.problem(), shards.trusted_cas(), found) => Ok(failed?),
            () = follow_cores(&identity, shards.cores(), found) => unreachable!("`shards` has the sender"),
        };
        ended?;
        if shutdown.is_requested() {
            // Data that the forwarder cannot send in time is sent after the next start.
            let forwarded = forwarder.await.expect("the forwarder does not panic");
            let forwarding = async { forwarded.map_err(|rest| rest.to_string()) };
            let patience = Duration::from_millis(between(1..20_000));
            let _ = Box::pin(leave(options, files, clock, shards, patience, forwarding)).await;
        }
        Ok(())
    }

    /// Returns the link addresses of the cores. As in the binary, each edge prefers the cores in an
    /// order of its own.
    fn link_addresses(&self, cores: &[CoreAddress]) -> Addresses {
        let mut addresses: Vec<_> = cores.iter().map(|core| core.link.clone()).collect();
        addresses.sort_by_key(|address| xxh3_64((address.clone() + self.region).as_bytes()));
        // A simulated core takes TCP connections on any port.
        Addresses { quic: addresses.clone(), tcp: addresses }
    }

    async fn open_forwarder(
        &self,
        files: Arc<SimDisk>,
        access: Arc<Access>,
    ) -> Result<(ForwardingService, ForwardingHandle), OpenError> {
        let destination = |exporter| Destination {
            is_sampled: true,
            concurrency: 3,
            ..Destination::for_traces("destination", exporter)
        };
        let options = tributary_forward::Options {
            dir: "forwarding".into(),
            limit_bytes: QUEUE_LIMIT_BYTES,
            clients_wait: true,
            shutdown_timeout: Duration::from_secs(2),
            needs_all_destinations: true,
            access,
        };
        let destinations = self.destination.iter().map(|exporter| destination(exporter.clone()));
        ForwardingService::open(options, destinations.collect(), files).await
    }

    fn options(&self) -> Options {
        // The scenario for alerts has days of history.
        let max_age_s =
            if self.surroundings.plan.has(Fault::Alerts) { 5 * 86_400 } else { LATENESS_S };
        let config = Config {
            external: Labels::from_pairs([("region", self.region)]),
            max_span_age: Duration::from_secs(max_age_s),
            max_span_ahead: Duration::from_secs(FUTURE_S),
            ..Config::default()
        };
        Options {
            config,
            grace: GRACE,
            segment_bytes: invariants::SEGMENT_BYTES,
            // The smaller reserve is used up in some simulations.
            reserve_bytes: one_of([2 << 10, 64 << 10]),
            queue_bytes: QUEUE_BYTES,
            group_idle: GROUP_IDLE,
            dedup_window: self.surroundings.plan.dedup_window,
            copy_queue: self.surroundings.plan.has_local_copies.then(Arc::default),
            ..Options::default()
        }
    }
}
