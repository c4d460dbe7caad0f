//! The parts that every running process has.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use anyhow::Result;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tributary_admin_proto::EdgeStatus;
use tributary_config::ListenAddress;
use tributary_core::{Stage, TaskFailure};
use tributary_edge::{EdgeHandle, Pods};
use tributary_forward::Undelivered;
use tributary_http::{self as http, Guard, Routes};
use tributary_identity::{NodeIdentity, is_on_loopback};
use tributary_memory as memory;
use tributary_model::Tenant;
use tributary_proto::{Clock, SystemClock};

use super::data_folder::DataFolder;
use super::disk_space::DiskSpace;
use super::options::Options;
use super::ports::{Ports, with_port};
use super::protection::{Protection, follow_files, remind_of_open_ports};
use crate::health::{ComponentHealth, Health};
use crate::kubernetes::watch_pods;
use crate::probe::{self, Prober, Target};
use crate::scrape;
use crate::self_metrics::{self, Registry};

const RENEWAL_OVERDUE: &str = "the renewal of the node's certificate is overdue: the log says why. The node has to reach the admin port of a core";

/// A running process with its metrics, its health and its tasks. The stages stop in the order of the fields.
pub(crate) struct Process {
    pub(crate) options: Options,
    pub(crate) ports: Ports,
    pub(crate) folder: DataFolder,
    pub(crate) disk_space: watch::Receiver<DiskSpace>,
    /// `None` for `tributary dev` on loopback, which needs no certificates.
    pub(crate) identity: Option<Arc<NodeIdentity>>,
    /// That of the ports for clients.
    pub(crate) protection: Protection,
    pub(crate) guard: Guard,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) registry: Registry,
    pub(crate) health: Health,
    /// What the prober checks besides the endpoint with the process's own metrics.
    pub(crate) probe_targets: Vec<Target>,
    pub(crate) scraped_edges: scrape::Edges,
    pub(crate) own_edges: Vec<EdgeStatus>,
    /// The receivers, the API, and all other tasks that receive requests or data.
    pub(crate) input_stage: Stage,
    pub(crate) edge_stage: Stage,
    /// The destinations that still lacked data when that stage stopped.
    pub(crate) undelivered: Arc<OnceLock<Undelivered>>,
    /// The pods of the Kubernetes cluster, if spans get their attributes.
    pub(crate) pods: Option<Arc<Pods>>,
}

impl Process {
    pub(crate) fn new(
        options: Options,
        ports: Ports,
        folder: DataFolder,
        identity: Option<Arc<NodeIdentity>>,
        health: Health,
    ) -> Result<Self> {
        crate::forwarding::check(&options.config)?;
        crate::kafka::check_sources(&options.config)?;
        memory::respect_limit(options.config.edge.memory.soft.in_memory());
        let clock: Arc<dyn Clock> = Arc::new(SystemClock);
        let listen = &options.config.listen;
        remind_of_open_ports(listen);
        let mut hosts = identity.iter().flat_map(|identity| &identity.hosts);
        if let Some(host) = hosts.find(|host| !is_on_loopback(&with_port(host, 0)))
            && !(Protection::is_needed(listen, ports.is_exposed()) || listen.without_keys)
        {
            anyhow::bail!(
                "this node serves as {host}, and would now listen on loopback without API keys: add --listen 0.0.0.0, or set listen.keys_on_loopback for a proxy"
            );
        }
        let certificates =
            identity.as_ref().map(|identity| identity.server.clone()).unwrap_or_default();
        let mut input_stage = Stage::default();
        if !listen.tls.certificate.is_empty() {
            input_stage.spawn_endless(
                "the reader of listen.tls",
                follow_files(listen.tls.clone(), certificates.clone())?,
            );
        }
        let protection = Protection::of_clients(listen, ports.is_exposed(), certificates);
        let disk_space = DiskSpace::watch(options.data.clone(), &mut input_stage);
        let pods = watch_pods(&options.config.kubernetes, &health, &mut input_stage)?;
        let mut process = Process {
            options,
            ports,
            folder,
            disk_space,
            identity,
            guard: Guard {
                access: Arc::default(),
                keys: protection.keys,
                clock: clock.clone(),
                denied: Arc::default(),
            },
            protection,
            health,
            clock,
            registry: Registry::default(),
            own_edges: Vec::new(),
            probe_targets: Vec::new(),
            scraped_edges: scrape::Edges::default(),
            input_stage,
            edge_stage: Stage::default(),
            undelivered: Arc::default(),
            pods,
        };
        process.observe();
        let receiver = process
            .own_target(ports.otlp_http, |address| Target::receiver("tributary-edge", address));
        process.probe_targets.push(receiver);
        Ok(process)
    }

    fn observe(&self) {
        self.registry.add(&[], self_metrics::process);
        self.registry.add(&[], memory::metrics);
        self.registry.add(&[], self_metrics::build_info);
        let disk_space = self.disk_space.clone();
        self.registry.add(&[], move || DiskSpace::collect(*disk_space.borrow()));
        let Guard { access, denied, .. } = self.guard.clone();
        self.registry.add(&[], move || access.collect());
        let help = "Requests denied because the API key was missing, invalid or lacked the permission. OTLP requests are not included.";
        self.registry
            .add(&[], move || vec![denied.metric("tributary_http_requests_denied_total", help)]);
        if let Some(identity) = self.identity.clone() {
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

    /// Whether the node and its cores are all on loopback, with no API keys. Its own metrics then belong to the tenant `default`,
    /// so that `up` can be queried at once.
    fn is_local(&self) -> bool {
        let cores = self.identity.iter().flat_map(|identity| identity.credentials().cores);
        !Protection::is_needed(&self.options.config.listen, self.ports.is_exposed())
            && !self.options.config.listen.without_keys
            && cores.into_iter().all(|core| is_on_loopback(&core.link))
    }

    /// The tenant that has the node's own metrics.
    pub(crate) fn own_tenant(&self) -> Tenant {
        if self.is_local() { Tenant::default() } else { Tenant::system() }
    }

    /// A target on a port of this process. Beyond one machine, the node's name and role tell its series from those of other nodes.
    pub(crate) fn own_target(
        &self,
        port: ListenAddress,
        target: impl FnOnce(SocketAddr) -> Target,
    ) -> Target {
        let target = target(port.local());
        let Some(identity) = self.identity.as_ref().filter(|_| !self.is_local()) else {
            return target;
        };
        let ca = self.protection.has_tls().then_some(identity.ca);
        target
            .with_credentials(self.guard.access.probe_key(), ca)
            .with_label("instance", &with_port(identity.link.name().short(), port.port))
            .with_label("role", if identity.link.name().is_core() { "core" } else { "edge" })
    }

    /// The address of a port for clients, for the banner.
    pub(crate) fn address(&self, port: ListenAddress) -> String {
        let host = self
            .identity
            .as_ref()
            .and_then(|identity| identity.hosts.first())
            .filter(|_| !port.is_loopback());
        with_port(host.map_or("localhost", String::as_str), port.port)
    }

    pub(crate) fn url(&self, port: ListenAddress) -> String {
        format!(
            "{}://{}",
            if self.protection.has_tls() { "https" } else { "http" },
            self.address(port)
        )
    }

    /// Creates the prober, which stores its samples through `edge`.
    pub(crate) fn prober(&self, edge: EdgeHandle) -> (Prober, probe::Handle) {
        let own = self.own_target(self.ports.self_metrics, |address| {
            Target::page("tributary", address, "/metrics")
        });
        let options = probe::Options { tenant: self.own_tenant(), ..probe::Options::default() };
        Prober::new(
            options,
            own,
            self.probe_targets.clone(),
            self.registry.clone(),
            edge,
            self.clock.clone(),
        )
    }

    /// Starts an HTTP server for clients.
    pub(crate) fn serve(
        &mut self,
        name: &'static str,
        listeners: Vec<TcpListener>,
        routes: Routes,
    ) {
        let (router, tls) = (self.guard.protect(routes), self.protection.tls.clone());
        let options = http::Options { tls, ..http::Options::default() };
        self.input_stage.spawn(name, |shutdown| http::serve(listeners, router, options, shutdown));
    }

    pub(crate) fn serve_self_metrics(&mut self, listeners: Vec<TcpListener>) {
        let routes = self_metrics::routes(self.registry.clone());
        self.serve("the self-metrics port", listeners, routes);
    }

    pub(crate) fn serve_span_metrics(&mut self, listeners: Vec<TcpListener>) {
        let naming = self.options.config.names.naming();
        let options = scrape::Options { naming, ..scrape::Options::default() };
        let scrape = scrape::Scrape::new(options, self.scraped_edges.clone());
        let metrics = scrape.metrics().clone();
        self.registry.add(&[], move || metrics.collect());
        self.serve("the span metrics port", listeners, scrape::routes(scrape));
    }

    /// How long the process serves on after SIGTERM. Load balancers reach only ports beyond loopback.
    pub(crate) fn stop_delay(&self) -> std::time::Duration {
        let delay = self.options.config.edge.shutdown.delay.get();
        if self.ports.is_exposed() { delay } else { std::time::Duration::ZERO }
    }

    /// Waits until a task ends unexpectedly.
    pub(crate) async fn failed(&mut self) -> anyhow::Error {
        tokio::select! {
            failure = self.input_stage.failed() => failure.into(),
            failure = self.edge_stage.failed() => failure.into(),
        }
    }

    /// Stops all stages in order, even if one fails. `stop_shards` runs once the edges have stopped sending.
    pub(crate) async fn stop(
        &mut self,
        stop_shards: impl Future<Output = Result<(), TaskFailure>>,
    ) -> Result<()> {
        // First, so that load balancers send no more requests.
        self.health.stop();
        let results =
            [self.input_stage.stop().await, self.edge_stage.stop().await, stop_shards.await];
        Ok(results.into_iter().collect::<Result<(), _>>()?)
    }
}
