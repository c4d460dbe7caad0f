//! The parts that every running process has.

use std::sync::Arc;

use anyhow::Result;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tributary_access::Access;
use tributary_config::{Budgets, Config};
use tributary_control::DiskSpace;
use tributary_edge::{BootIdentity, CopyQueue, Edge, EdgeError, EdgeHandle, EdgeMetrics};
use tributary_http::{self as http, Guard, Routes};
use tributary_identity::NodeIdentity;
use tributary_memory as memory;
use tributary_model::Labels;
use tributary_proto::Shards;
use tributary_runtime::{Clock, ClusterClock, SystemClock, TaskFailure, TaskGroup, metric_specs};

use super::data_folder::DataFolder;
use super::disk_space;
use super::endpoints::Endpoints;
use super::local_edges::LocalEdges;
use super::options::Options;
use super::ports::Ports;
use super::stages::Stages;
use crate::health::{self, ComponentHealth, Health};
use crate::kubernetes::watch_pods;
use crate::probe::{self, Prober, Target};
use crate::scrape;
use crate::self_metrics::{self, Registry};

metric_specs! {
    /// Requests that were denied because the API key was missing, invalid or lacked the permission.
    /// OTLP requests are not included.
    Counter "tributary_http_requests_denied_total" => DENIED;
}

const RENEWAL_OVERDUE: &str = "the renewal of the node's certificate is overdue: the log says why. The node has to reach the admin port of a core";

/// A running process with its metrics, its health and its tasks.
pub(crate) struct Process {
    options: Options,
    folder: DataFolder,
    disk_space: watch::Receiver<DiskSpace>,
    clock: Arc<ClusterClock>,
    endpoints: Endpoints,
    registry: Registry,
    health: Health,
    edges: LocalEdges,
    stages: Stages,
    /// The queue of the local copy, if there is one. The edges that are opened after it is set also
    /// give their batches to it.
    pub(crate) copy_queue: Option<Arc<CopyQueue>>,
}

impl Process {
    pub(crate) fn new(
        options: Options,
        ports: Ports,
        folder: DataFolder,
        identity: Option<Arc<NodeIdentity>>,
        health: Health,
    ) -> Result<Self> {
        let config = &options.config;
        let clock = ClusterClock::new(Arc::new(SystemClock));
        let mut stages = Stages::default();
        let endpoints =
            Endpoints::new(&config.listen, ports, identity, clock.clone(), &mut stages.input)?;
        let disk_space = folder.meter.watch(&mut stages.input);
        let edges = LocalEdges::new(watch_pods(&config.kubernetes, &health, &mut stages.input)?);
        let registry = Registry::default();
        let process = Process {
            options,
            folder,
            disk_space,
            clock,
            endpoints,
            registry,
            health,
            edges,
            stages,
            copy_queue: None,
        };
        process.observe();
        Ok(process)
    }

    pub(crate) fn options(&self) -> &Options {
        &self.options
    }

    pub(crate) fn config(&self) -> &Config {
        &self.options.config
    }

    pub(crate) fn budgets(&self) -> &Budgets {
        &self.options.budgets
    }

    pub(crate) fn folder(&self) -> &DataFolder {
        &self.folder
    }

    pub(crate) fn disk_space(&self) -> watch::Receiver<DiskSpace> {
        self.disk_space.clone()
    }

    /// The cluster time on a core, and the machine's clock on an edge.
    pub(crate) fn clock(&self) -> Arc<dyn Clock> {
        self.clock.clone()
    }

    /// The clock of this process, in the form that lets a core set it to the cluster time.
    pub(crate) fn cluster_clock(&self) -> Arc<ClusterClock> {
        self.clock.clone()
    }

    pub(crate) fn endpoints(&self) -> &Endpoints {
        &self.endpoints
    }

    /// The tenant registry and the accounts, which all ports and edges share.
    pub(crate) fn access(&self) -> Arc<Access> {
        self.endpoints.guard().access.clone()
    }

    pub(crate) fn registry(&self) -> &Registry {
        &self.registry
    }

    pub(crate) fn health(&self) -> &Health {
        &self.health
    }

    pub(crate) fn edges(&self) -> &LocalEdges {
        &self.edges
    }

    /// The stage of all tasks that receive requests or data. It stops first.
    pub(crate) fn input_stage(&mut self) -> &mut TaskGroup {
        &mut self.stages.input
    }

    /// The stage of the tasks that deliver what the input has accepted.
    pub(crate) fn edge_stage(&mut self) -> &mut TaskGroup {
        &mut self.stages.edges
    }

    /// Opens an edge in the folder `dir` and starts it. `name` is the label `edge` of its metrics,
    /// and `labels` are added to the configured external labels.
    pub(crate) async fn start_edge(
        &mut self,
        name: &str,
        dir: &str,
        labels: &Labels,
        shards: Arc<dyn Shards>,
    ) -> Result<EdgeHandle, EdgeError> {
        let options = self.edge_options(dir, labels);
        let files = self.folder.disk.clone();
        let (edge, handle) =
            Edge::open(options, BootIdentity::random(), files, self.clock.clone(), shards).await?;
        self.stages.edges.spawn("an edge", |shutdown| edge.run(shutdown));
        self.observe_edge(name, &handle);
        Ok(handle)
    }

    pub(crate) fn edge_options(&self, dir: &str, labels: &Labels) -> tributary_edge::Options {
        tributary_edge::Options {
            access: self.access(),
            pods: self.edges.pods(),
            copy_queue: self.copy_queue.clone(),
            reserve_bytes: self.folder.reserve_bytes,
            is_disk_full: self.folder.meter.is_full.clone(),
            ..crate::options::edge(&self.options.config.edge, self.budgets(), dir, labels)
        }
    }

    /// Adds a running edge to the metrics and the health of the process.
    pub(crate) fn observe_edge(&mut self, name: &str, handle: &EdgeHandle) {
        self.edges.add(name, handle);
        let observed = handle.clone();
        self.registry.add(&[("edge", name)], move || observed.collect());
        let metrics = handle.metrics().clone();
        self.registry.add_budgets(move || metrics.budgets());
        self.watch_edge(&format!("edge:{name}"), handle.metrics().clone());
    }

    /// Reports the health of an edge as that of `component`.
    pub(crate) fn watch_edge(&self, component: &str, metrics: Arc<EdgeMetrics>) {
        let clock = self.clock.clone();
        let journal_limit = self.options.config.edge.journal.max_size.get();
        self.health.watch(component, move || {
            metrics.observe_time(clock.now());
            health::edge(&metrics, journal_limit)
        });
    }

    /// Creates the prober of the process's own metrics, its receiver and `others`. It stores its
    /// samples through `edge`.
    pub(crate) fn prober(&self, edge: EdgeHandle, others: Vec<Target>) -> (Prober, probe::Handle) {
        let endpoints = &self.endpoints;
        let own = endpoints.own_target(endpoints.ports().self_metrics, |address| {
            Target::page("tributary", address, "/metrics")
        });
        let receiver = endpoints.own_target(endpoints.ports().otlp_http, |address| {
            Target::receiver("tributary-edge", address)
        });
        let targets = std::iter::once(receiver).chain(others).collect();
        let options =
            probe::Options { tenant: endpoints.own_tenant(), ..probe::Options::default() };
        Prober::new(options, own, targets, self.registry.clone(), edge, self.clock())
    }

    /// Starts an HTTP server for clients.
    pub(crate) fn serve(
        &mut self,
        name: &'static str,
        listeners: Vec<TcpListener>,
        routes: Routes,
    ) {
        self.serve_protected(name, listeners, self.endpoints.guard().protect(routes));
    }

    /// Starts an HTTP server with a router that checks API keys itself.
    pub(crate) fn serve_protected(
        &mut self,
        name: &'static str,
        listeners: Vec<TcpListener>,
        router: axum::Router,
    ) {
        let tls = self.endpoints.protection().tls.clone();
        let options = http::Options { tls, ..http::Options::default() };
        self.stages.input.spawn(name, |shutdown| http::serve(listeners, router, options, shutdown));
    }

    /// Makes the ports that are served from now on accept the users whom `users` authenticates.
    pub(crate) fn accept_users(&mut self, users: Arc<dyn http::Authenticator>) {
        self.endpoints.guard.users = Some(users);
    }

    pub(crate) fn serve_self_metrics(&mut self, listeners: Vec<TcpListener>) {
        let routes = self_metrics::routes(self.registry.clone());
        self.serve("the self-metrics port", listeners, routes);
    }

    pub(crate) fn serve_span_metrics(&mut self, listeners: Vec<TcpListener>) {
        let naming = self.options.config.span_metric_names.naming();
        let options = scrape::Options { naming, ..scrape::Options::default() };
        let scrape = scrape::Scrape::new(options, self.edges.scraped());
        let metrics = scrape.metrics().clone();
        self.registry.add(&[], move || metrics.read(&[]));
        let budgets = scrape.budgets();
        self.registry.add_budgets(move || budgets.clone());
        self.serve("the span metrics port", listeners, scrape::routes(scrape));
    }

    /// How long the process serves on after SIGTERM. Load balancers reach only ports beyond
    /// loopback.
    pub(crate) fn stop_delay(&self) -> std::time::Duration {
        let delay = self.options.config.edge.shutdown.delay.get();
        if self.endpoints.ports().is_exposed() { delay } else { std::time::Duration::ZERO }
    }

    /// Waits until a task fails.
    pub(crate) async fn failed(&self) -> anyhow::Error {
        self.stages.failed().await.into()
    }

    /// Stops all stages in order, even if one fails. `stop_shards` runs once the edges have stopped
    /// sending.
    pub(crate) async fn stop(
        &mut self,
        stop_shards: impl Future<Output = Result<(), TaskFailure>>,
    ) -> Result<()> {
        // First, so that load balancers send no more requests.
        self.health.stop();
        let stopped = self.stages.stop().await;
        Ok(stopped.and(stop_shards.await)?)
    }

    fn observe(&self) {
        self.registry.add(&[], self_metrics::process);
        self.registry.add(&[], memory::metrics);
        self.registry.add(&[], TaskFailure::metrics);
        self.health.watch("tasks", || match TaskFailure::recent() {
            None => ComponentHealth::Ok,
            Some(failure) => {
                // Anyone can read this, so it lacks the panic's message, which may quote data.
                let task = failure.task();
                ComponentHealth::degraded(format!(
                    "{task} has failed within the last five minutes: see the log, and please report this bug"
                ))
            }
        });
        let budgets = self.options.budgets;
        let disk = self.folder.disk.clone();
        self.registry
            .add_summary(move |metrics| self_metrics::memory::collect(metrics, &budgets, &disk));
        self.registry.add(&[], self_metrics::build_info);
        let disk_space = self.disk_space.clone();
        self.registry.add(&[], move || disk_space::collect(*disk_space.borrow()));
        let Guard { access, denied, .. } = self.endpoints.guard().clone();
        self.registry.add(&[], move || access.collect());
        self.registry.add(&[], move || vec![DENIED.read(&[], &*denied)]);
        if let Some(identity) = self.endpoints.identity().cloned() {
            let watched = identity.clone();
            self.registry.add(&[], move || identity.collect());
            self.health.watch("certificate", move || {
                if watched.is_renewal_overdue() {
                    ComponentHealth::degraded(RENEWAL_OVERDUE)
                } else {
                    ComponentHealth::Ok
                }
            });
        }
    }
}
