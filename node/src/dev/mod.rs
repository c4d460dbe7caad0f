//! `tributary dev`: an edge and a core in one process.
//!
//! ```text
//!  4317, 4318 ─▶ receivers ─▶ edge ─┐
//!  demo ─▶ receivers ─▶ two edges ──┼─▶ store ◀─ query engine ◀─ API and web page on 9090 and 8428
//!  prober ─ up, own metrics ─▶ edge ┘
//!  a Prometheus ◀─ span metrics of all edges on 8889
//! ```
//!
//! All edges have the same configuration. Those of the demo add their region as a label.
//!
//! An earlier run may have had edges that this run does not have, such as those of `--demo`. They are drained: they
//! send their remaining data to the store, and their producers are closed. Otherwise queries would wait for more data
//! of them.

mod banner;
mod core_link;
pub(crate) mod edges;
pub(crate) mod ports;
pub(crate) mod stages;

use std::num::NonZero;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::available_parallelism;

use anyhow::{Context, Result, bail};
use rand::Rng;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tracing::{info, warn};
use tributary_edge::receivers::{Listeners, Receivers};
use tributary_edge::{ClusterId, Edge, EdgeHandle};
use tributary_journal::DataDir;
use tributary_journal::disk::Files;
use tributary_journal::disk::real::RealDisk;
use tributary_proto::{Clock, EdgeId, OtherNodes};
use tributary_query::span_series::{self, SpanSeries};
use tributary_query::{self as query, Engine};
use tributary_raft::{
    Cluster, CoreService, CoreWatch, EdgeMember, EdgeReports, GroupNode, Meta, MetaCommand,
    ReplicatedStore, ShardReads, has_peers,
};
use tributary_spanmetrics::{Labels, Tenant};
use tributary_store::{ScrubHandle, Scrubber};

use self::core_link::{CoreLink, DataFolder, RunningLink};
use self::ports::{Ports, listen, listen_anywhere, loopback};
use self::stages::Stage;
use crate::admin::{AdminService, EdgeDirectory, cluster_router, edges_router};
use crate::api::ShardStatistics;
use crate::clock::SystemClock;
use crate::config::Config;
use crate::health::{self, ComponentHealth, Health};
use crate::http::Protocol;
use crate::probe::{Prober, Target};
use crate::remote_write::RemoteWrite;
use crate::retention::RetentionTask;
use crate::scrape::{self, Scrape};
use crate::self_metrics::{self, Registry};
use crate::shard_reader::Reader;
use crate::{api, demo, http, memory, probe, web};

#[derive(Clone, Debug)]
pub struct Options {
    pub data: PathBuf,
    /// The seed of the demo's traffic. `None`: no demo.
    pub demo: Option<u64>,
    pub port_offset: u16,
    pub config: Config,
    /// Whether edges of other processes may send their counts: `tributary core`.
    pub accepts_edges: bool,
}

/// The folder of all edges other than the main one.
const EDGES_DIR: &str = "edges";

/// Runs until SIGINT or SIGTERM.
pub async fn run(options: Options) -> Result<()> {
    let ports = Ports::with_offset(options.port_offset)?;
    let grpc = listen(ports.otlp_grpc, "OTLP/gRPC").await?;
    let otlp_http = listen(ports.otlp_http, "OTLP/HTTP").await?;
    let mut api_listeners = listen(ports.api, "Prometheus API").await?;
    api_listeners.extend(listen(ports.api_second, "Prometheus API, second port").await?);
    let metrics_listeners = listen(ports.self_metrics, "self-metrics").await?;
    let scrape_listeners = listen(ports.span_metrics, "span metrics").await?;
    let health_listeners = listen(ports.health, "health").await?;
    let admin_listeners = listen(ports.admin, "admin API").await?;
    let link = &options.config.link;
    let link = options.accepts_edges.then(|| CoreLink::listen(link, ports.link)).transpose()?;
    // Before any data is opened: from now on, a signal leads to an orderly shutdown.
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;

    let folder = DataFolder::open(&options).await?;
    let (member, link) = match link {
        Some(link) => tokio::select! {
            joined = link.join(&folder, options.config.store.options().shards) => joined?,
            _ = interrupt.recv() => return Ok(()),
            _ = terminate.recv() => return Ok(()),
        },
        None if has_peers(&*folder.disk).await? => {
            bail!(
                "the data folder {} belongs to a cluster of several cores: start it with 'tributary core'",
                options.data.display()
            )
        }
        None => (GroupNode::alone(folder.node), None),
    };
    // A log that cannot be read holds up the start.
    let mut node = tokio::select! {
        node = Node::open(&options, folder, member) => node?,
        _ = interrupt.recv() => return Ok(()),
        _ = terminate.recv() => return Ok(()),
    };
    let own_edge = node.edge("local", "edge", Labels::default()).await?;
    let own_listeners = Listeners { grpc, http: otlp_http };
    node.receive(own_listeners, own_edge.clone());
    let own_receiver = Target::receiver("tributary-edge", loopback(ports.otlp_http));
    node.targets.push(own_receiver);
    let regions = match options.demo {
        Some(seed) => Some(node.start_demo(seed).await?),
        None => None,
    };
    node.drain_other_edges().await?;
    node.start_retention();
    if let Some(running) = link {
        node.accept_links(running, own_edge.id());
    }
    let listeners = PageListeners {
        api: api_listeners,
        self_metrics: metrics_listeners,
        span_metrics: scrape_listeners,
        health: health_listeners,
        admin: admin_listeners,
    };
    node.serve(&ports, listeners, own_edge);

    let role = if options.accepts_edges { "core" } else { "dev" };
    println!("{}", banner::banner(role, &ports, &options, regions.as_deref()));
    let ended = tokio::select! {
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
        failure = node.failed() => Err(failure),
    };
    info!("stopping");
    node.stop().await?;
    ended
}

/// The listeners of all HTTP ports but the OTLP one.
#[derive(Default)]
struct PageListeners {
    api: Vec<TcpListener>,
    self_metrics: Vec<TcpListener>,
    span_metrics: Vec<TcpListener>,
    health: Vec<TcpListener>,
    admin: Vec<TcpListener>,
}

/// The running components. Each stage stops its tasks together, in the order of the fields.
struct Node {
    config: Config,
    disk: Arc<RealDisk>,
    _lock: DataDir,
    clock: Arc<dyn Clock>,
    cluster: Cluster,
    edge_directory: Arc<EdgeDirectory>,
    member: GroupNode,
    scrub: ScrubHandle,
    registry: Registry,
    health: Health,
    targets: Vec<Target>,
    scraped_edges: scrape::Edges,
    /// The folders of this run's edges in `EDGES_DIR`.
    edges: Vec<String>,
    /// The receivers, the API, and all other tasks that receive requests or data.
    input_stage: Stage,
    edge_stage: Stage,
    /// Edges of earlier runs, which end once they have sent all data.
    draining_stage: Stage,
    store_stage: Stage,
    /// The links, over which the shards reach their replicas.
    link_stage: Stage,
    /// The health port. It reports the shutdown while the other stages stop.
    health_stage: Stage,
}

impl Node {
    async fn open(options: &Options, folder: DataFolder, member: GroupNode) -> Result<Node> {
        let DataFolder { disk, lock, .. } = folder;
        let folder = || format!("cannot open the data folder {}", options.data.display());
        let options_of_store = options.config.store.options();
        let opened = ReplicatedStore::open(&*disk, options_of_store, member.clone()).await;
        let (store, handle) = opened.with_context(folder)?;
        let clock: Arc<dyn Clock> = Arc::new(SystemClock);
        let handle = handle.with_clock(clock.clone());
        let handle = if member.links.is_some() { handle.with_replicas() } else { handle };
        let mut store_stage = Stage::new();
        let (groups, log) = (store.groups().clone(), store.log());
        store_stage.spawn("the store", store.run(store_stage.shutdown()));
        let meta = Arc::new(Meta::start(disk.clone(), log, &member).await.with_context(folder)?);
        let (cluster, shards) = (ClusterId(rand::thread_rng().r#gen()), handle.shards());
        if member.links.is_none() {
            meta.form(cluster.to_string(), shards).await;
        } else {
            // Most cores may be away for long.
            let (meta, stopped) = (meta.clone(), store_stage.shutdown());
            store_stage.spawn("the cluster's formation", async move {
                tokio::select! {
                    () = meta.form(cluster.to_string(), shards) => stopped.requested().await,
                    () = stopped.requested() => {}
                }
            });
        }
        groups.ready().await;
        let registry = Registry::default();
        registry.add(&[], self_metrics::process);
        registry.add(&[], memory::metrics);
        registry.add(&[], self_metrics::build_info);
        let store = handle.clone();
        registry.add(&[], move || store.collect());
        registry.add(&[], {
            let groups = groups.clone();
            move || groups.collect()
        });
        let every = options.config.store.scrub.every.get();
        let (scrubber, scrub) = Scrubber::new(handle.clone(), disk.clone(), every, clock.clone());
        store_stage.spawn("the scrubber", scrubber.run(store_stage.shutdown()));
        let health = Health::new(clock.clone());
        let store = handle.clone();
        health.watch("store", move || health::store(&store.failed_shards()));
        let reports = Arc::new(EdgeReports::new(clock.clone()));
        let cluster = Cluster { store: handle, meta, groups, reports };
        Ok(Node {
            config: options.config.clone(),
            disk,
            _lock: lock,
            health,
            edge_directory: Arc::new(EdgeDirectory(cluster.clone())),
            clock,
            cluster,
            member,
            scrub,
            registry,
            targets: Vec::new(),
            scraped_edges: scrape::Edges::default(),
            edges: Vec::new(),
            input_stage: Stage::new(),
            edge_stage: Stage::new(),
            draining_stage: Stage::new(),
            store_stage,
            link_stage: Stage::new(),
            health_stage: Stage::new(),
        })
    }

    #[cfg(test)]
    async fn open_alone(options: &Options) -> Result<Node> {
        let folder = DataFolder::open(options).await?;
        let member = GroupNode::alone(folder.node);
        Node::open(options, folder, member).await
    }

    /// Opens an edge in the folder `dir` and starts it. `name` is the label `edge` of its metrics.
    async fn edge(&mut self, name: &str, dir: &str, labels: Labels) -> Result<EdgeHandle> {
        let identity = edges::boot_identity();
        let options = self.config.edge.options(dir, &labels);
        let journal_limit = options.journal_limit_bytes;
        let files: Arc<dyn Files> = self.disk.clone();
        let shards = Arc::new(self.cluster.store.clone());
        let (edge, handle) = Edge::open(options, identity, files, self.clock.clone(), shards)
            .await
            .with_context(|| format!("cannot open the edge in {dir}"))?;
        self.edge_stage.spawn("an edge", edge.run(self.edge_stage.shutdown()));
        self.scraped_edges.add(&handle);
        let observers = (&self.registry, &self.health);
        edges::observe(name, &handle, journal_limit, &self.clock, observers);
        Ok(handle)
    }

    /// Accepts the requests of edges and of other cores.
    fn accept_links(&mut self, link: RunningLink, own_edge: EdgeId) {
        let reader = Arc::new(Reader {
            source: self.source(),
            statistics: ShardStatistics::new(self.cluster.store.clone(), None),
        });
        link.core.serve(CoreService { cluster: self.cluster.clone(), reader });
        self.link_stage = link.stage;
        let (meta, stopped) = (self.cluster.meta.clone(), self.input_stage.shutdown());
        // Without it, this core's state of the cluster would grow old. It starts again with the process.
        self.input_stage.spawn("the group of the cluster's state", async move {
            tokio::select! {
                () = meta.ended() => {}
                () = stopped.requested() => {}
            }
        });
        if self.member.links.is_some() {
            let watch = CoreWatch::new(self.cluster.clone());
            let watched = watch.clone();
            self.registry.add(&[], move || watched.collect());
            let run = watch.run(self.input_stage.shutdown());
            self.input_stage.spawn("the watch over the other cores", run);
            // So that queries on the others do not wait for this core while it is away.
            let member = EdgeMember { name: link.name, region: String::new() };
            let join = MetaCommand::JoinEdge { id: own_edge.to_string(), member };
            let (meta, stopped) = (self.cluster.meta.clone(), self.input_stage.shutdown());
            self.input_stage.spawn("the entry of the own edge", async move {
                tokio::select! {
                    () = meta.propose_until_applied(&join) => stopped.requested().await,
                    () = stopped.requested() => {}
                }
            });
        }
    }

    /// The series of this core's shards.
    fn source(&self) -> SpanSeries {
        let options = span_series::Options {
            naming: self.config.names.naming(),
            max_points: self.config.query.max_points(),
            memory: self.config.query.memory_check(),
            parallel_tasks: available_parallelism().map_or(1, NonZero::get),
            is_awaited: Arc::new({
                let meta = self.cluster.meta.clone();
                move |edge| meta.state().is_awaited(edge)
            }),
            edge_name: Arc::new({
                let meta = self.cluster.meta.clone();
                move |edge| meta.state().edge_name(edge)
            }),
            wrap_task: Arc::new(|task| Box::pin(memory::CountedQuery::new(task))),
            ..span_series::Options::default()
        };
        SpanSeries::new(self.cluster.store.clone(), options, self.clock.clone())
    }

    fn start_retention(&mut self) {
        let options = self.config.store.retention_options();
        let task = RetentionTask::new(options, self.cluster.store.clone(), self.clock.clone());
        self.input_stage.spawn("the retention task", task.run(self.input_stage.shutdown()));
    }

    fn receive(&mut self, listeners: Listeners, edge: EdgeHandle) {
        let receivers = Receivers::new(self.config.receivers.options(), listeners, edge);
        self.input_stage.spawn("the receivers", receivers.run(self.input_stage.shutdown()));
    }

    /// Starts an edge for each region of the demo, with generated traffic. Returns the regions.
    async fn start_demo(&mut self, seed: u64) -> Result<Vec<String>> {
        let regions = demo::REGIONS.map(str::to_owned).to_vec();
        for region in &regions {
            let dir = format!("{EDGES_DIR}/demo-{region}");
            let labels = Labels::from_pairs([("region", region.as_str())]);
            let edge = self.edge(&format!("demo-{region}"), &dir, labels).await?;
            self.edges.push(dir);
            let (grpc, grpc_address) = listen_anywhere().await?;
            let (http, http_address) = listen_anywhere().await?;
            self.receive(Listeners { grpc: vec![grpc], http: vec![http] }, edge);
            let target = Target::receiver("tributary-edge", http_address);
            self.targets.push(target.with_label("region", region));
            let traffic = demo::Traffic::new(seed, region, grpc_address, self.clock.clone())?;
            self.input_stage.spawn("the demo", traffic.run(self.input_stage.shutdown()));
        }
        Ok(regions)
    }

    /// Drains the edges of earlier runs that this run does not have.
    async fn drain_other_edges(&mut self) -> Result<()> {
        for name in self.disk.list(EDGES_DIR).await? {
            let dir = format!("{EDGES_DIR}/{name}");
            if self.edges.contains(&dir) {
                continue;
            }
            let files: Arc<dyn Files> = self.disk.clone();
            let shards = Arc::new(self.cluster.store.clone());
            let options = self.config.edge.options(&dir, &Labels::default());
            let journal_limit = options.journal_limit_bytes;
            match Edge::open_to_drain(options, files, self.clock.clone(), shards).await {
                Ok(edge) => {
                    let (metrics, clock) = (edge.metrics().clone(), self.clock.clone());
                    self.registry.add(&[("edge", &name)], move || {
                        metrics.observe_time(clock.now_ms());
                        metrics.collect()
                    });
                    let (metrics, clock) = (edge.metrics().clone(), self.clock.clone());
                    let check = move || {
                        metrics.observe_time(clock.now_ms());
                        health::edge(&metrics, journal_limit)
                    };
                    self.health.watch(&format!("drain:{name}"), check);
                    self.draining_stage
                        .spawn("a draining edge", edge.run(self.draining_stage.shutdown()));
                }
                Err(error) => {
                    warn!(dir, %error, "cannot send the remaining data of an edge of an earlier run");
                    let component = self.health.component(&format!("drain:{name}"));
                    component.set(ComponentHealth::degraded(error.to_string()));
                }
            }
        }
        Ok(())
    }

    fn serve(&mut self, ports: &Ports, listeners: PageListeners, edge: EdgeHandle) {
        let write_to = edge.clone();
        let own = Target::page("tributary", loopback(ports.self_metrics), "/metrics");
        let mut others = std::mem::take(&mut self.targets);
        others.push(Target::page("tributary-api", loopback(ports.api), "/health"));
        let (prober, probes) = Prober::new(
            probe::Options::default(),
            own,
            others,
            self.registry.clone(),
            edge,
            self.clock.clone(),
        );
        let max_points = self.config.query.max_points();
        let has_others = self.member.links.is_some();
        let others =
            has_others.then(|| ShardReads::new(self.cluster.clone()) as Arc<dyn OtherNodes>);
        let storage = api::Storage {
            store: self.cluster.store.clone(),
            scrub: self.scrub.clone(),
            disk: Some((*self.disk).clone()),
            naming: self.config.names.naming(),
            statistics: ShardStatistics::new(self.cluster.store.clone(), others.clone()),
        };
        let source = match others {
            Some(others) => self.source().with_others(others),
            None => self.source(),
        };
        let options = api::Options {
            configuration: self.config.to_yaml(),
            retention: self.config.store.retention.longest().to_string(),
            ..api::Options::default()
        };
        let api = api::Api::new(
            options,
            Engine::new(query::Options {
                max_samples: max_points,
                memory: self.config.query.memory_check(),
                ..query::Options::default()
            }),
            Arc::new(source),
            storage,
            Tenant::default(),
            probes.clone(),
            self.clock.clone(),
        );
        for (index, state) in probes.targets().iter().enumerate() {
            let probes = probes.clone();
            let check = move || health::target(&probes.targets()[index]);
            self.health.watch(&format!("probe:{}", state.target.url()), check);
        }
        let api_metrics = api.metrics().clone();
        self.registry.add(&[], move || api_metrics.collect());
        let probe_metrics = probes.metrics().clone();
        self.registry.add(&[], move || probe_metrics.collect());
        let naming = self.config.names.naming();
        let options = scrape::Options { naming: naming.clone(), ..scrape::Options::default() };
        let scrape = Scrape::new(options, std::mem::take(&mut self.scraped_edges));
        let scrape_metrics = scrape.metrics().clone();
        self.registry.add(&[], move || scrape_metrics.collect());
        let remote_write = RemoteWrite::new(write_to);
        let write_metrics = remote_write.metrics().clone();
        self.registry.add(&[], move || write_metrics.collect());
        let settings = web::PageSettings { otlp_http_port: ports.otlp_http, naming };
        // A Prometheus serves its own metrics on the port of its API.
        let own_metrics = self_metrics::metrics_route(self.registry.clone());
        let edges = edges_router(self.edge_directory.clone());
        let cluster = cluster_router(self.cluster.clone());
        let api_and_page = api::router(api)
            .merge(web::router(settings))
            .merge(own_metrics)
            .merge(edges)
            .merge(cluster)
            .merge(remote_write.router());
        let admin =
            AdminService { cluster: self.cluster.clone(), edges: self.edge_directory.clone() };
        let metrics = self_metrics::router(self.registry.clone());
        let health = health::router(self.health.clone());
        let serve = |stage: &mut Stage, name, listeners, router| {
            let options = http::Options::default();
            stage.spawn(name, http::serve(listeners, router, options, stage.shutdown()));
        };
        serve(&mut self.input_stage, "the API", listeners.api, api_and_page);
        serve(&mut self.input_stage, "the self-metrics port", listeners.self_metrics, metrics);
        serve(
            &mut self.input_stage,
            "the span metrics port",
            listeners.span_metrics,
            scrape::router(scrape),
        );
        let options = http::Options { protocol: Protocol::Http2, ..http::Options::default() };
        let admin =
            http::serve(listeners.admin, admin.router(), options, self.input_stage.shutdown());
        self.input_stage.spawn("the admin port", admin);
        serve(&mut self.health_stage, "the health port", listeners.health, health);
        self.input_stage.spawn("the prober", prober.run(self.input_stage.shutdown()));
    }

    /// Waits until a task ends unexpectedly.
    async fn failed(&mut self) -> anyhow::Error {
        tokio::select! {
            failure = self.input_stage.failed() => failure,
            failure = self.edge_stage.failed() => failure,
            failure = self.store_stage.failed() => failure,
            failure = self.link_stage.failed() => failure,
            failure = self.health_stage.failed() => failure,
        }
    }

    async fn stop(self) -> Result<()> {
        // First, so that load balancers send no more requests.
        self.health.stop();
        // Stop the later stages in order even if one fails.
        let mut stopped = Ok(());
        for stage in [self.input_stage, self.edge_stage, self.draining_stage] {
            stopped = stopped.and(stage.stop().await);
        }
        self.cluster.meta.stop().await;
        for stage in [self.store_stage, self.link_stage, self.health_stage] {
            stopped = stopped.and(stage.stop().await);
        }
        stopped
    }
}

#[cfg(test)]
mod drain_test;
#[cfg(test)]
mod metrics_test;
