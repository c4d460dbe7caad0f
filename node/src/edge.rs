//! `tributary edge`: receives spans, and sends their counts to a core. It stores series only if it
//! keeps a local copy.
//!
//! ```text
//!  4317, 4318 ─▶ receivers ─▶ edge ─▶ journal
//!                               └─ link, QUIC or TCP ─▶ a core
//!  9090, 8888 ─▶ its own state and metrics, or the API of its local copy
//! ```
//!
//! The first core that the edge reaches tells it the number of shards. Until then it keeps all
//! spans in its journal.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use axum::Router;
use axum::http::{StatusCode, Uri, header};
use axum::response::IntoResponse;
use futures::TryFutureExt;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tracing::{info, warn};
use tributary_access::Permission;
use tributary_admin_proto::NodeCredentials;
use tributary_client::GrpcRegistrar;
use tributary_config::{Config, LinkTransport};
use tributary_edge::{EdgeHandle, JoinedCluster, RemoteShards, leave, link_metrics, saved_scope};
use tributary_http::{Methods, Routes};
use tributary_identity::{CredentialsError, NodeIdentity, Role, follow_cores, renew_as_edge};
use tributary_link::{Addresses, Link, ProtocolErrors, SystemNetwork};
use tributary_model::{EdgeScope, Labels};
use tributary_proto::node::CoreAddress;
use tributary_runtime::{SystemClock, TaskGroup};
use tributary_time::Millis;
use xxhash_rust::xxh3::xxh3_64;

use crate::core::local_copy::{self, RunningCopy};
use crate::health::{ComponentHealth, Health};
use crate::process::ports::{Ports, listen};
use crate::process::{DataFolder, HealthPort, Options, Process, StopSignals, announce_readiness};
use crate::{demo, forwarding, inputs, remote_write, self_metrics};

/// The timeout for a core's response. A core reports an unavailable shard much sooner, so only one
/// that hangs reaches it.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The flushes of all edges are spread over this time, or over a tenth of a window if that is less.
const FLUSH_SPREAD: Millis = Millis::SECOND;

const DIR: &str = "edge";
const COPY_STOP_TIMEOUT: Duration = Duration::from_secs(3);
/// How long an edge whose registration has expired tries to join again.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(30);

/// Why the process of an edge has to start anew.
#[derive(Debug, thiserror::Error)]
pub enum Restart {
    #[error("the edge's registration had expired, and it has joined again")]
    Rejoined,
    #[error("the labels in the edge's scope have changed, and it starts again with them")]
    OtherLabels,
}

/// Runs until SIGINT or SIGTERM, and then leaves the cluster.
pub async fn run(options: Options) -> Result<()> {
    let ports = Ports::new(&options.config.listen, options.port_offset)?;
    let mut signals = StopSignals::catch()?;
    let listeners = ServerListeners {
        state: listen(ports.api, "own state").await?,
        self_metrics: listen(ports.self_metrics, "own metrics").await?,
        span_metrics: listen(ports.span_metrics, "span metrics").await?,
    };
    let port = HealthPort::open(&ports).await?;
    let (mut process, cluster) = tokio::select! {
        opened = Box::pin(open(options, ports, port.health.clone())) => opened?,
        () = signals.received() => return Ok(()),
    };
    let name = &cluster.cores.name;
    let shards = &cluster.shards;
    let otlp = ports.listen_for_otlp().await?;
    let Addresses { quic, tcp } = cluster.cores.in_order(&cluster.identity.credentials().cores);
    let addresses = if quic.is_empty() { tcp } else { quic };
    let has_copy = process.config().local_copy.is_on();
    let state = state_routes(name, shards.joined_cluster(), &addresses, has_copy);
    process.copy_queue = has_copy.then(Arc::default);
    let started = process.start_edge(name, DIR, &Labels::default(), shards.clone()).await;
    let edge = started.context(process.folder().cannot_open())?;
    process.health().watch_delivery(edge.metrics().clone());
    let writes = remote_write::handler(&process, &edge, shards.clone());
    let remainder = inputs::start(&mut process, otlp, edge.clone(), shards.clone(), writes).await?;
    if let Some(seed) = process.options().demo {
        let region = configured_region(&process);
        inputs::start_demo(&mut process, demo::seed_for(seed, name), &region, edge.clone()).await?;
    }
    let state = state.merge(self_metrics::metrics_route(process.registry().clone()));
    let state = process.endpoints().guard().protect(state);
    let RunningCopy { stage: mut copy_stage, router } = match process.copy_queue.clone() {
        Some(queue) => {
            local_copy::start(&mut process, name, edge.clone(), queue, shards.clone(), state)?
        }
        None => {
            local_copy::delete(&process.options().data).await?;
            RunningCopy { stage: TaskGroup::default(), router: state }
        }
    };
    serve(&mut process, listeners, router, edge.clone());
    await_cluster(&mut process, shards.clone());

    port.health.set_starting(false);
    announce_readiness(&banner(name, &process, &addresses));
    let joined = process.options().joining.join.clone();
    let delay = process.stop_delay();
    let labels = process.config().edge.external_labels.clone();
    let ended = tokio::select! {
        biased;
        () = signals.received_with_delay(port.health.clone(), delay) => Ok(()),
        removed = shards.clone().keep_in_touch(edge.id(), edge.metrics().clone()) => Err(removed.into()),
        failed = Box::pin(cluster.keep_credentials(&joined)) => Err(failed),
        () = shards.await_other_labels(&labels) => Err(Restart::OtherLabels.into()),
        failure = process.failed() => Err(failure),
        failure = port.failed() => Err(failure),
    };
    info!("stopping");
    if let Err(error) = ended.and(process.stop(async { Ok(()) }).await) {
        return Err(Box::pin(rejoin_after(error, &process)).await);
    }
    let forwarded = remainder.get().map_or(Ok(()), |rest| Err(rest.to_string()));
    let left = tokio::select! {
        left = Box::pin(cluster.leave(&process, async { forwarded })) => left,
        () = signals.received() => Err(anyhow!("a second signal has come, and counts that are not sent yet stay in the data folder")),
    };
    // Nothing is lost, so a supervisor need not see a failure.
    left.unwrap_or_else(|error| warn!("{error:#}"));
    // The local copy recovers from a crash, so it must not keep the edge from ending.
    let _ = tokio::time::timeout(COPY_STOP_TIMEOUT, copy_stage.stop()).await;
    Ok(())
}

/// Sends what the data folder of a stopped edge holds, and signs off. It opens no port for clients.
pub async fn drain(mut options: Options) -> Result<()> {
    ensure!(
        options.data.join(DIR).is_dir(),
        "{} is not the data folder of an edge",
        options.data.display()
    );
    options.config.kubernetes.attributes = false;
    let ports = Ports::new(&options.config.listen, options.port_offset)?;
    let (process, cluster) =
        Box::pin(open(options, ports, Health::new(Arc::new(SystemClock)))).await?;
    let forwarding = Box::pin(forwarding::drain(&process, cluster.shards.clone()));
    Box::pin(cluster.leave(&process, forwarding.map_err(|error| format!("{error:#}")))).await?;
    println!(
        "The cores have all counts of {}. Its data folder can be deleted.",
        cluster.cores.name
    );
    Ok(())
}

/// The edge's connection to its cluster.
struct ClusterLink {
    identity: Arc<NodeIdentity>,
    cores: CoreList,
    link: Arc<Link>,
    shards: Arc<RemoteShards>,
}

/// Opens the data folder, and joins the cluster at the first start.
async fn open(
    mut options: Options,
    ports: Ports,
    health: Health,
) -> Result<(Process, ClusterLink)> {
    let folder = DataFolder::open_for_edge(&options).await?;
    let identity = folder.identity(Role::Edge, &options.joining, &options.config).await?;
    let name = identity.link.name().short().to_owned();
    follow_scope(&identity, saved_scope(&*folder.disk).await?, &mut options.config);
    check_hosts(&identity, &ports, &options.config);
    spread_flushes(&name, &mut options.config);
    inputs::check(&options.config)?;
    let process = Process::new(options, ports, folder, Some(identity.clone()), health)?;
    let cores = CoreList::new(name, process.config(), &process.options().joining.join);
    let (link, shards) = link_to_cores(&process, &identity, &cores).await?;
    Ok((process, ClusterLink { identity, cores, link, shards }))
}

impl ClusterLink {
    /// Keeps the certificates and the addresses of the cores up to date. Returns when the cores
    /// reject a renewal.
    async fn keep_credentials(&self, joined: &[String]) -> anyhow::Error {
        let ClusterLink { identity, cores, link, shards } = self;
        let found = |known: &[CoreAddress]| link.set_addresses(cores.in_order(known));
        tokio::select! {
            ended = renew_as_edge(identity, &GrpcRegistrar, joined, shards.problem(), shards.trusted_cas(), found) => {
                ended.expect_err("renewals end only with an error").into()
            }
            () = follow_cores(identity, shards.cores(), found) => unreachable!("`shards` has the sender"),
        }
    }

    async fn leave(
        &self,
        process: &Process,
        forwarding: impl Future<Output = Result<(), String>>,
    ) -> Result<()> {
        let options = process.edge_options(DIR, &Labels::default());
        let files = process.folder().disk.clone();
        let patience = process.config().edge.shutdown.timeout.get();
        let clock = process.clock();
        let shards = self.shards.clone();
        tokio::select! {
            left = Box::pin(leave(options, files, clock, shards, patience, forwarding)) => Ok(left?),
            failed = Box::pin(self.keep_credentials(&process.options().joining.join)) => Err(failed),
        }
    }
}

/// Keeps the edge from being ready until it has the tenant registry and has signed on. Without the
/// registry, it would reject every API key, and exporters do not repeat such requests. And as long
/// as it is listed as signed off, its volume may be deleted with the data on it.
fn await_cluster(process: &mut Process, shards: Arc<RemoteShards>) {
    let mut registries = process.access().subscribe();
    let reason = "the edge is new or has signed off, and no core has answered it yet";
    let not_ready = process.health().not_ready("cluster", reason);
    process.input_stage().spawn_finite("the wait for the cluster", async move {
        let _ = registries.wait_for(|registry| registry.version > 0).await;
        shards.await_signed_on().await;
        drop(not_ready);
    });
}

/// Joins again if the cores have rejected a renewal and the edge has a token. They accept that
/// after an expiry, but not after a removal.
async fn rejoin_after(error: anyhow::Error, process: &Process) -> anyhow::Error {
    let Options { joining, config, .. } = process.options();
    if !matches!(error.downcast_ref(), Some(CredentialsError::Refused(_))) || !joining.has_token() {
        return error;
    }
    let joining = Box::pin(joining.register_anew(Role::Edge, config, &*process.folder().disk));
    match tokio::time::timeout(REJOIN_TIMEOUT, joining).await {
        Ok(Ok(())) => Restart::Rejoined.into(),
        Ok(Err(_)) | Err(_) => error,
    }
}

fn configured_region(process: &Process) -> String {
    process.config().edge.external_labels.get("region").cloned().unwrap_or_default()
}

/// Sets the labels of the edge's scope as external labels in `config`. The cores drop the data of
/// an edge that lacks them, so they win over the configured ones. Until a scope is saved, they come
/// from the edge's token.
fn follow_scope(identity: &NodeIdentity, saved: Option<EdgeScope>, config: &mut Config) {
    let fixed = saved.map(|scope| scope.labels).unwrap_or_else(|| {
        let NodeCredentials { mut labels, location, .. } = identity.credentials();
        if !location.is_empty() {
            labels.insert(EdgeScope::REGION.into(), location);
        }
        labels
    });
    for (name, value) in fixed {
        let configured = config.edge.external_labels.insert(name.clone(), value.clone());
        if configured.is_some_and(|configured| configured != value) {
            warn!(
                value,
                "the edge has the {name} of its token or its scope, and not that in edge.external_labels"
            );
        }
    }
}

/// Warns if the edge's certificate lacks host names that its clients may use. The token of an edge
/// decides on its host names, whatever the configuration says.
fn check_hosts(identity: &NodeIdentity, ports: &Ports, config: &Config) {
    let lacks_names = config.listen.hosts.iter().any(|name| !identity.hosts.contains(name));
    let has_own_certificate = !config.listen.tls.cert_file.is_empty() || config.listen.tls.insecure;
    if !has_own_certificate && (lacks_names || (ports.is_exposed() && identity.hosts.is_empty())) {
        warn!(hosts = ?identity.hosts, "the edge's certificate has only localhost and the hosts that its token named with --host, so clients that use other names refuse it");
    }
}

/// Gives an edge its own moment to flush, so that edges with the same configuration do not all send
/// at one instant.
fn spread_flushes(name: &str, config: &mut Config) {
    let spread = FLUSH_SPREAD.min(config.edge.window.to_millis() / 10).max(Millis::ONE);
    let delay_ms = xxh3_64(name.as_bytes()) % spread.as_ms().unsigned_abs();
    config.edge.grace = tributary_model::Duration::ms(config.edge.grace.as_ms() + delay_ms);
}

/// Chooses the addresses of the cores for the edge with this name.
pub(crate) struct CoreList {
    name: String,
    /// `link.cores`, which wins over the UDP addresses that the cluster names.
    configured: Vec<String>,
    /// The admin ports in `--join`, which may be those of a load balancer.
    joined: Vec<String>,
    transport: LinkTransport,
}

impl CoreList {
    pub(crate) fn new(name: String, config: &Config, joined: &[String]) -> Self {
        let configured = config.link.cores.clone();
        CoreList { name, configured, joined: joined.to_vec(), transport: config.link.transport }
    }

    /// Returns the addresses of the cores for both transports, in the order in which this edge
    /// tries them. Each edge has an order of its own. So the edges spread evenly over the cores,
    /// also those of a core that fails.
    pub(crate) fn all_in_order(&self, known: &[CoreAddress]) -> Addresses {
        let mut quic = self.configured.clone();
        if quic.is_empty() {
            quic.extend(known.iter().map(|core| core.link.clone()));
        }
        let mut tcp: Vec<_> = known.iter().map(|core| core.admin.clone()).collect();
        for cores in [&mut quic, &mut tcp] {
            cores.sort_by_cached_key(|core| xxh3_64(format!("{} {core}", self.name).as_bytes()));
        }
        let is_new = |address: &&String| known.iter().all(|core| core.admin != **address);
        tcp.extend(self.joined.iter().filter(is_new).cloned());
        Addresses { quic, tcp }
    }

    /// The addresses of the cores in this edge's order, for only the transports that it may use.
    fn in_order(&self, known: &[CoreAddress]) -> Addresses {
        let mut addresses = self.all_in_order(known);
        match self.transport {
            LinkTransport::Auto => {}
            LinkTransport::Quic => addresses.tcp.clear(),
            LinkTransport::Tcp => addresses.quic.clear(),
        }
        addresses
    }
}

/// Opens the link to the cores, and adds its state to the health of the process.
async fn link_to_cores(
    process: &Process,
    identity: &NodeIdentity,
    cores: &CoreList,
) -> Result<(Arc<Link>, Arc<RemoteShards>)> {
    let errors = ProtocolErrors::default();
    let addresses = cores.in_order(&identity.credentials().cores);
    let network = SystemNetwork::from_env();
    let link =
        Link::new(network, identity.link.clone(), addresses, RESPONSE_TIMEOUT, errors.clone());
    let link = Arc::new(link.limited_to(process.config().link.send_rate.get()));
    process.registry().add(&[], move || errors.collect());
    let observed = link.clone();
    process.registry().add(&[], move || link_metrics(observed.status()));
    let region = configured_region(process);
    let files = process.folder().disk.clone();
    let access = process.access();
    let shards = RemoteShards::load(link.clone(), region, files, access, process.clock()).await?;
    let problem = shards.problem();
    process.health().watch("core", move || match &*problem.borrow() {
        None => ComponentHealth::Ok,
        Some(problem) => ComponentHealth::degraded(format!(
            "no core accepts this edge's counts; it keeps them on disk: {problem}"
        )),
    });
    Ok((link, Arc::new(shards)))
}

/// The listeners of all HTTP ports but those for OTLP and health.
struct ServerListeners {
    state: Vec<TcpListener>,
    self_metrics: Vec<TcpListener>,
    span_metrics: Vec<TcpListener>,
}

/// Starts the HTTP servers, and the prober that checks them.
fn serve(process: &mut Process, listeners: ServerListeners, state: Router, edge: EdgeHandle) {
    let (prober, _) = process.prober(edge, Vec::new());
    process.input_stage().spawn("the prober", |shutdown| prober.run(shutdown));
    process.serve_protected("the state port", listeners.state, state);
    process.serve_self_metrics(listeners.self_metrics);
    process.serve_span_metrics(listeners.span_metrics);
}

fn banner(name: &str, process: &Process, cores: &[String]) -> String {
    let endpoints = process.endpoints();
    let ports = endpoints.ports();
    let web_ui = match process.copy_queue {
        Some(_) => {
            format!("\n  local copy   {}/ (web UI and Prometheus API)", endpoints.url(ports.api))
        }
        None => String::new(),
    };
    format!(
        "tributary edge {name} is ready. Data folder: {}
  OTLP         {} (gRPC), {} (HTTP){}{web_ui}
  own metrics  {}/metrics
  health       http://{}/health/status
  cores        {}",
        process.options().data.display(),
        endpoints.address(ports.otlp_grpc),
        endpoints.address(ports.otlp_http),
        if endpoints.protection().has_tls() { ", with TLS" } else { "" },
        endpoints.url(ports.self_metrics),
        endpoints.address(ports.health),
        cores.join(", "),
    )
}

/// The routes of an edge's API port: `/` shows the edge's own state, and queries are rejected.
fn state_routes(
    name: &str,
    joined_cluster: watch::Receiver<Option<JoinedCluster>>,
    cores: &[String],
    has_copy: bool,
) -> Routes {
    let hosts: BTreeSet<_> =
        cores.iter().filter_map(|core| core.rsplit_once(':')).map(|(host, _)| host).collect();
    let hosts = hosts.into_iter().collect::<Vec<_>>().join(" or ");
    let lack = if has_copy {
        "cannot serve its local copy at the moment, for a reason that /health/status on the health port gives"
    } else {
        "stores no series"
    };
    let refusal = serde_json::json!({
        "status": "error",
        "errorType": "unavailable",
        "error": format!("this is the edge {name}, which {lack}: use the query API of a core, on {hosts}. Send remote write to the OTLP/HTTP port of this edge"),
    });
    let refusal = refusal.to_string();
    let refuse = move |_: Uri| async move {
        (StatusCode::SERVICE_UNAVAILABLE, [(header::CONTENT_TYPE, "application/json")], refusal)
            .into_response()
    };
    let name = name.to_owned();
    let state = move || async move {
        let cluster = joined_cluster.borrow().map_or_else(
            || "which has not reached a core yet".to_owned(),
            |joined_cluster| format!("of cluster {}", joined_cluster.cluster),
        );
        format!(
            "Edge {name}, {cluster}. It {lack}: use the query API of a core, on {hosts}.\nOwn metrics: /metrics\n"
        )
    };
    Routes::default()
        .route(Methods::Get, "/", Permission::Observe, state, "Names the edge's cluster and cores.")
        .map(|router| router.fallback(refuse))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edges_with_one_configuration_spread_over_cores_and_time() {
        let cores: Vec<_> = (1..=5).map(|core| format!("core-{core}:7443")).collect();
        let edges: Vec<_> = (0..200)
            .map(|edge| {
                let name = format!("edge-{edge}");
                let mut config = Config::default();
                spread_flushes(&name, &mut config);
                config.link.cores = cores.clone();
                (CoreList::new(name, &config, &[]).in_order(&[]).quic.remove(0), config.edge.grace)
            })
            .collect();
        for (fifth, core) in (0..).zip(&cores) {
            let on_core = edges.iter().filter(|(first, _)| first == core).count();
            let in_fifth =
                edges.iter().filter(|(_, grace)| grace.as_ms() % 1000 / 200 == fifth).count();
            assert!(
                (20..=60).contains(&on_core) && (20..=60).contains(&in_fifth),
                "{on_core} {in_fifth}"
            );
        }
    }
}
