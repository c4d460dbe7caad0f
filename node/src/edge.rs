//! `tributary edge`: receives spans, and sends their counts to a core. It stores no series.
//!
//! ```text
//!  4317, 4318 ─▶ receivers ─▶ edge ─▶ journal
//!                               └──── link, QUIC ────▶ a core
//!  9090, 8888 ─▶ its own state and metrics
//! ```
//!
//! The first core that the edge reaches tells it the number of shards. Until then it keeps all spans in its journal.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use axum::Router;
use axum::http::{StatusCode, Uri, header};
use axum::response::IntoResponse;
use axum::routing::get;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tracing::info;
use tributary_edge::receivers::{Listeners, Receivers};
use tributary_edge::{Edge, EdgeError, EdgeHandle, Membership, RemoteShards};
use tributary_journal::DataDir;
use tributary_journal::disk::Files;
use tributary_journal::disk::real::RealDisk;
use tributary_link::pki::PeerName;
use tributary_link::quinn::Endpoint;
use tributary_link::{Link, Patience};
use tributary_proto::Clock;
use tributary_spanmetrics::Labels;

use crate::clock::SystemClock;
use crate::config::Config;
use crate::dev::edges;
use crate::dev::ports::{Ports, listen, loopback};
use crate::dev::stages::Stage;
use crate::health::{self, ComponentHealth, Health};
use crate::probe::{self, Prober, Target};
use crate::scrape::{self, Scrape};
use crate::self_metrics::{self, Registry};
use crate::{ctl, demo, http, memory};

#[derive(Clone, Debug)]
pub struct Options {
    pub data: PathBuf,
    pub port_offset: u16,
    pub config: Config,
    /// The seed of generated traffic. `None`: no such traffic.
    pub demo: Option<u64>,
}

/// How long a core may take to answer. A shard answers when the data is on disk, or after an election.
const PATIENCE: Patience =
    Patience { least: Duration::from_secs(3), most: Duration::from_secs(20) };

/// Runs until SIGINT or SIGTERM.
pub async fn run(options: Options) -> Result<()> {
    let Options { data, port_offset, config, demo } = options;
    let ports = Ports::with_offset(port_offset)?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let identity = ctl::identity(Path::new(&config.link.certificates))?;
    let PeerName::Edge(name) = identity.name().clone() else {
        bail!("the certificate is that of {}, and an edge needs one of edge/NAME", identity.name());
    };
    let pages = PageListeners {
        state: listen(ports.api, "own state").await?,
        self_metrics: listen(ports.self_metrics, "own metrics").await?,
        span_metrics: listen(ports.span_metrics, "span metrics").await?,
    };
    let health_listeners = listen(ports.health, "health").await?;

    memory::tune_for_limit(config.edge.memory.hard.in_memory());
    let folder = || format!("cannot open the data folder {}", data.display());
    let disk = RealDisk::open(data.clone(), config.edge.disk()).with_context(folder)?;
    let disk: Arc<dyn Files> = Arc::new(disk);
    let _data_dir = DataDir::take_files(&*disk).await.with_context(folder)?;

    // Of both protocols where the machine has IPv6.
    let endpoint = Endpoint::client((Ipv6Addr::UNSPECIFIED, 0).into())
        .or_else(|_| Endpoint::client((Ipv4Addr::UNSPECIFIED, 0).into()))
        .context("cannot open a UDP port")?;
    let link = Link::new(endpoint, identity, config.link.cores.clone(), PATIENCE);
    let region = config.edge.external_labels.get("region").cloned().unwrap_or_default();
    let mut node = Node::new();
    node.serve_health(health_listeners);
    let listeners = Listeners {
        grpc: listen(ports.otlp_grpc, "OTLP/gRPC").await?,
        http: listen(ports.otlp_http, "OTLP/HTTP").await?,
    };
    let shards = Arc::new(RemoteShards::load(link, region, disk.clone()).await?);
    let membership = shards.membership();
    node.watch_core(shards.problem());
    let handle = node.open_edge(&config, &name, disk, shards.clone()).await.with_context(folder)?;
    let (reports, stopped) =
        (shards.report(handle.id(), handle.metrics().clone()), node.edge.shutdown());
    node.edge.spawn("the reports to a core", async move {
        tokio::select! {
            () = reports => {}
            () = stopped.requested() => {}
        }
    });
    let receivers = Receivers::new(config.receivers.options(), listeners, handle.clone());
    node.input.spawn("the receivers", receivers.run(node.input.shutdown()));
    if let Some(seed) = demo {
        let address = loopback(ports.otlp_grpc);
        let traffic = demo::Traffic::new(seed, &name, address, node.clock.clone())?;
        node.input.spawn("the demo", traffic.run(node.input.shutdown()));
    }
    let state = state_router(&name, membership, &config.link.cores);
    node.serve(&ports, pages, state, handle);

    println!(
        "tributary edge {name} is ready. Data folder: {}
  OTLP         localhost:{} (gRPC), localhost:{} (HTTP)
  own metrics  http://localhost:{}/metrics
  health       http://localhost:{}/health/status
  cores        {}",
        data.display(),
        ports.otlp_grpc,
        ports.otlp_http,
        ports.self_metrics,
        ports.health,
        config.link.cores.join(", "),
    );
    let ended = tokio::select! {
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
        failure = node.failed() => Err(failure),
    };
    info!("stopping");
    ended.and(node.stop().await)
}

/// The listeners of all HTTP ports but those for OTLP and health.
struct PageListeners {
    state: Vec<TcpListener>,
    self_metrics: Vec<TcpListener>,
    span_metrics: Vec<TcpListener>,
}

/// The running components, in the order in which they stop.
struct Node {
    clock: Arc<dyn Clock>,
    registry: Registry,
    health: Health,
    /// All tasks that receive requests or data.
    input: Stage,
    edge: Stage,
    /// The health port. It reports the shutdown while the other stages stop.
    health_port: Stage,
}

impl Node {
    fn new() -> Self {
        let (clock, registry): (Arc<dyn Clock>, _) = (Arc::new(SystemClock), Registry::default());
        registry.add(&[], self_metrics::process);
        registry.add(&[], memory::metrics);
        registry.add(&[], self_metrics::build_info);
        Node {
            health: Health::new(clock.clone()),
            clock,
            registry,
            input: Stage::new(),
            edge: Stage::new(),
            health_port: Stage::new(),
        }
    }

    async fn open_edge(
        &mut self,
        config: &Config,
        name: &str,
        disk: Arc<dyn Files>,
        shards: Arc<RemoteShards>,
    ) -> Result<EdgeHandle, EdgeError> {
        let options = config.edge.options("edge", &Labels::default());
        let journal_limit = options.journal_limit_bytes;
        let opened =
            Edge::open(options, edges::boot_identity(), disk, self.clock.clone(), shards).await;
        let (edge, handle) = opened?;
        self.edge.spawn("the edge", edge.run(self.edge.shutdown()));
        let observers = (&self.registry, &self.health);
        edges::observe(name, &handle, journal_limit, &self.clock, observers);
        Ok(handle)
    }

    fn watch_core(&self, problem: watch::Receiver<Option<String>>) {
        self.health.watch("core", move || match &*problem.borrow() {
            None => ComponentHealth::Ok,
            Some(problem) => ComponentHealth::degraded(format!(
                "no core takes this edge's counts; it keeps them on disk: {problem}"
            )),
        });
    }

    fn serve_health(&mut self, listeners: Vec<TcpListener>) {
        let (router, options) = (health::router(self.health.clone()), http::Options::default());
        let served = http::serve(listeners, router, options, self.health_port.shutdown());
        self.health_port.spawn("the health port", served);
    }

    fn serve(&mut self, ports: &Ports, pages: PageListeners, state: Router, edge: EdgeHandle) {
        let mut scraped = scrape::Edges::default();
        scraped.add(&edge);
        let scrape = Scrape::new(scrape::Options::default(), scraped);
        let own = Target::page("tributary", loopback(ports.self_metrics), "/metrics");
        let receiver = vec![Target::receiver("tributary-edge", loopback(ports.otlp_http))];
        let (options, registry) = (probe::Options::default(), self.registry.clone());
        let clock = self.clock.clone();
        let (prober, _) = Prober::new(options, own, receiver, registry.clone(), edge, clock);
        self.input.spawn("the prober", prober.run(self.input.shutdown()));
        let state = state.merge(self_metrics::metrics_route(registry.clone()));
        let serve = |stage: &mut Stage, what, listeners, router| {
            let options = http::Options::default();
            stage.spawn(what, http::serve(listeners, router, options, stage.shutdown()));
        };
        let metrics = self_metrics::router(registry);
        serve(&mut self.input, "the state port", pages.state, state);
        serve(&mut self.input, "the own metrics port", pages.self_metrics, metrics);
        serve(&mut self.input, "the span metrics port", pages.span_metrics, scrape::router(scrape));
    }

    /// Waits until a task ends unexpectedly.
    async fn failed(&mut self) -> anyhow::Error {
        tokio::select! {
            failure = self.input.failed() => failure,
            failure = self.edge.failed() => failure,
            failure = self.health_port.failed() => failure,
        }
    }

    async fn stop(self) -> Result<()> {
        // First, so that load balancers send no more requests.
        self.health.stop();
        let mut stopped = Ok(());
        for stage in [self.input, self.edge, self.health_port] {
            stopped = stopped.and(stage.stop().await);
        }
        stopped
    }
}

/// Shows the edge's own state, and refuses queries.
fn state_router(
    name: &str,
    membership: watch::Receiver<Option<Membership>>,
    cores: &[String],
) -> Router {
    let hosts: BTreeSet<_> =
        cores.iter().filter_map(|core| core.rsplit_once(':')).map(|(host, _)| host).collect();
    let hosts = Vec::from_iter(hosts).join(" or ");
    let refusal = serde_json::json!({
        "status": "error",
        "errorType": "unavailable",
        "error": format!("this is the edge {name}, which stores no series: ask a core, by its query API on {hosts}"),
    });
    let refusal = refusal.to_string();
    let refuse = move |_: Uri| async move {
        (StatusCode::SERVICE_UNAVAILABLE, [(header::CONTENT_TYPE, "application/json")], refusal)
            .into_response()
    };
    let name = name.to_owned();
    let state = move || async move {
        let cluster = membership.borrow().map_or_else(
            || "which has not reached a core yet".to_owned(),
            |membership| format!("of cluster {}", membership.cluster),
        );
        format!(
            "Edge {name}, {cluster}. It stores no series: ask a core, by its query API on {hosts}.\nOwn metrics: /metrics\n"
        )
    };
    Router::new().route("/", get(state)).fallback(refuse)
}
