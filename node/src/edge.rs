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
use tributary_link::{Identity, Link, ProtocolErrors};
use tributary_spanmetrics::Labels;
use xxhash_rust::xxh3::xxh3_64;

use crate::health::ComponentHealth;
use crate::process::ports::{Ports, listen, loopback};
use crate::process::{DataFolder, Options, Process, StopSignals};
use crate::{LEVELS, certificates, config, memory, self_metrics};

/// How long a core may take to answer. It says much earlier that a shard is unavailable, so only a core that hangs takes so long.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// The flushes of all edges are spread over this many milliseconds, or over a tenth of a window if that is less.
const FLUSH_SPREAD_MS: u64 = 1000;

/// Runs until SIGINT or SIGTERM.
pub async fn run(mut options: Options) -> Result<()> {
    let ports = Ports::with_offset(options.port_offset)?;
    let mut signals = StopSignals::catch()?;
    let identity = certificates::identity(&options.config.link)?;
    let PeerName::Edge(name) = identity.name().clone() else {
        bail!("the certificate is that of {}, and an edge needs one of edge/NAME", identity.name());
    };
    spread(&name, &mut options.config);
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
    process.watch_certificate(identity.clone(), None);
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

/// Gives an edge its own order of the cores and its own moment to flush, so that edges with the same configuration do not
/// all send to one core at one instant. The edges of a core that fails spread evenly over the others.
fn spread(name: &str, config: &mut config::Config) {
    config.link.cores.sort_by_cached_key(|core| xxh3_64(format!("{name} {core}").as_bytes()));
    let spread_ms = FLUSH_SPREAD_MS.min(config.edge.window.as_ms() / 10).max(1);
    config.edge.grace =
        config::Duration::ms(config.edge.grace.as_ms() + xxh3_64(name.as_bytes()) % spread_ms);
}

/// Opens the link to the cores, and adds its state to the health of the process.
async fn link_to_cores(process: &Process, identity: Identity) -> Result<Arc<RemoteShards>> {
    let config = &process.options.config;
    // An IPv6 socket reaches IPv4 addresses too.
    let endpoint = Endpoint::client((Ipv6Addr::UNSPECIFIED, 0).into())
        .or_else(|_| Endpoint::client((Ipv4Addr::UNSPECIFIED, 0).into()))
        .context("cannot open a UDP port")?;
    let errors = ProtocolErrors::default();
    let link =
        Link::new(endpoint, identity, config.link.cores.clone(), ANSWER_TIMEOUT, errors.clone());
    process.registry.add(&[], move || errors.collect());
    let region = config.edge.external_labels.get("region").cloned().unwrap_or_default();
    let shards = RemoteShards::load(link, region, LEVELS, process.folder.disk.clone()).await?;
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
    process.serve_span_metrics(listeners.span_metrics);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edges_with_one_configuration_spread_over_cores_and_time() {
        let mut same = config::Config::default();
        same.link.cores = (1..=5).map(|core| format!("core-{core}:7443")).collect();
        let mut edges = vec![same.clone(); 200];
        edges
            .iter_mut()
            .enumerate()
            .for_each(|(edge, config)| spread(&format!("edge-{edge}"), config));
        for (fifth, core) in (0..).zip(&same.link.cores) {
            let on_core = edges.iter().filter(|edge| edge.link.cores[0] == *core).count();
            let in_fifth =
                edges.iter().filter(|edge| edge.edge.grace.as_ms() % 1000 / 200 == fifth).count();
            assert!(
                (20..=60).contains(&on_core) && (20..=60).contains(&in_fifth),
                "{on_core} {in_fifth}"
            );
        }
    }
}
