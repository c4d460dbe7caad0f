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
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use axum::Router;
use axum::http::{StatusCode, Uri, header};
use axum::response::IntoResponse;
use axum::routing::get;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tracing::info;
use tributary_edge::{EdgeHandle, Membership, RemoteShards};
use tributary_link::pki::PeerName;
use tributary_link::quinn::Endpoint;
use tributary_link::{Identity, Link, Patience, ProtocolErrors};
use tributary_spanmetrics::Labels;

use crate::health::ComponentHealth;
use crate::process::ports::{Ports, listen, loopback};
use crate::process::{DataFolder, Options, Process, StopSignals};
use crate::scrape::{self, Scrape};
use crate::{ctl, memory, self_metrics};

/// How long a core may take to answer. A shard answers when the data is on disk, or after an election.
const PATIENCE: Patience =
    Patience { least: Duration::from_secs(3), most: Duration::from_secs(20) };

/// Runs until SIGINT or SIGTERM.
pub async fn run(options: Options) -> Result<()> {
    let ports = Ports::with_offset(options.port_offset)?;
    let mut signals = StopSignals::catch()?;
    let identity = ctl::identity(Path::new(&options.config.link.certificates))?;
    let PeerName::Edge(name) = identity.name().clone() else {
        bail!("the certificate is that of {}, and an edge needs one of edge/NAME", identity.name());
    };
    let listeners = ServerListeners {
        state: listen(ports.api, "own state").await?,
        self_metrics: listen(ports.self_metrics, "own metrics").await?,
        span_metrics: listen(ports.span_metrics, "span metrics").await?,
    };
    let health_listeners = listen(ports.health, "health").await?;

    memory::tune_for_limit(options.config.edge.memory.hard.in_memory());
    let folder = DataFolder::open_for_edge(&options).await?;
    let mut process = Process::new(options, ports, folder);
    process.serve_health(health_listeners);
    let otlp = ports.listen_for_otlp().await?;
    let shards = link_to_cores(&process, identity).await?;
    let state = state_router(&name, shards.membership(), &process.options.config.link.cores);
    let started = process.start_edge(&name, "edge", &Labels::default(), shards.clone()).await;
    let edge = started.context(process.folder.cannot_open())?;
    let reports = shards.report(edge.id(), edge.metrics().clone());
    process.edge_stage.spawn_endless("the reports to a core", reports);
    process.start_receivers(otlp, edge.clone());
    if let Some(seed) = process.options.demo {
        process.start_traffic(seed, &name, loopback(ports.otlp_grpc))?;
    }
    serve(&mut process, listeners, state, edge);

    println!("{}", banner(&name, &ports, &process.options));
    let ended = tokio::select! {
        () = signals.received() => Ok(()),
        failure = process.failed() => Err(failure),
    };
    info!("stopping");
    ended.and(process.stop(async { Ok(()) }).await)
}

/// Opens the link to the cores, and adds its state to the health of the process.
async fn link_to_cores(process: &Process, identity: Identity) -> Result<Arc<RemoteShards>> {
    let config = &process.options.config;
    // An IPv6 socket reaches IPv4 addresses too.
    let endpoint = Endpoint::client((Ipv6Addr::UNSPECIFIED, 0).into())
        .or_else(|_| Endpoint::client((Ipv4Addr::UNSPECIFIED, 0).into()))
        .context("cannot open a UDP port")?;
    let errors = ProtocolErrors::default();
    let link = Link::new(endpoint, identity, config.link.cores.clone(), PATIENCE, errors.clone());
    process.registry.add(&[], move || errors.collect());
    let region = config.edge.external_labels.get("region").cloned().unwrap_or_default();
    let shards = RemoteShards::load(link, region, process.folder.disk.clone()).await?;
    let problem = shards.problem();
    process.health.watch("core", move || match &*problem.borrow() {
        None => ComponentHealth::Ok,
        Some(problem) => ComponentHealth::degraded(format!(
            "no core takes this edge's counts; it keeps them on disk: {problem}"
        )),
    });
    Ok(Arc::new(shards))
}

/// The listeners of all HTTP ports but those for OTLP and health.
struct ServerListeners {
    state: Vec<TcpListener>,
    self_metrics: Vec<TcpListener>,
    span_metrics: Vec<TcpListener>,
}

/// Starts the HTTP servers, and the prober that checks them.
fn serve(process: &mut Process, listeners: ServerListeners, state: Router, edge: EdgeHandle) {
    let (prober, _) = process.prober(edge);
    process.input_stage.spawn("the prober", |shutdown| prober.run(shutdown));
    let state = state.merge(self_metrics::metrics_route(process.registry.clone()));
    process.input_stage.serve("the state port", listeners.state, state);
    process.serve_self_metrics(listeners.self_metrics);
    let naming = process.options.config.names.naming();
    let options = scrape::Options { naming, ..scrape::Options::default() };
    let scrape = Scrape::new(options, process.scraped_edges.clone());
    let span_metrics = scrape::router(scrape);
    process.input_stage.serve("the span metrics port", listeners.span_metrics, span_metrics);
}

fn banner(name: &str, ports: &Ports, options: &Options) -> String {
    format!(
        "tributary edge {name} is ready. Data folder: {}
  OTLP         localhost:{} (gRPC), localhost:{} (HTTP)
  own metrics  http://localhost:{}/metrics
  health       http://localhost:{}/health/status
  cores        {}",
        options.data.display(),
        ports.otlp_grpc,
        ports.otlp_http,
        ports.self_metrics,
        ports.health,
        options.config.link.cores.join(", "),
    )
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
