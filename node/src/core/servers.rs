//! A core's HTTP servers: the query API with the web UI, the admin API, metrics and health.

use std::sync::Arc;

use anyhow::Result;
use tokio::net::TcpListener;
use tributary_api as api;
use tributary_api::{Api, RequestCounts};
use tributary_control::EdgeRegistry;
use tributary_core::CoreHandle;
use tributary_http as http;
use tributary_http::{Guard, Protocol, Routes};
use tributary_oidc::SignIn;
use tributary_tcp::SecondProtocol;

use super::audit::audited;
use super::query_api::QueryApi;
use super::roles::Role;
use super::rules::load_files;
use super::running::CoreProcess;
use super::sign_in;
use crate::admin::AdminService;
use crate::admin::archive::Archive;
use crate::kubernetes::{self, Declarer, PodJoins, keep_ca_published};
use crate::probe::{self, Target};
use crate::process::Protection;
use crate::process::ports::{Ports, listen};
use crate::{admin, health, remote_write, self_metrics, web};

/// The listeners of all TCP ports but those for OTLP and health.
#[derive(Default)]
pub(super) struct ServerListeners {
    pub(super) api: Vec<TcpListener>,
    pub(super) self_metrics: Vec<TcpListener>,
    pub(super) span_metrics: Vec<TcpListener>,
    pub(super) admin: Vec<TcpListener>,
}

impl ServerListeners {
    pub(super) async fn bind(ports: &Ports) -> Result<Self> {
        let mut api = listen(ports.api, "Prometheus API").await?;
        api.extend(listen(ports.api_victoriametrics, "Prometheus API, second port").await?);
        let mut admin = listen(ports.admin, "admin API").await?;
        if let Some(extra) = ports.admin_extra {
            admin.extend(listen(extra, "admin API, second port").await?);
        }
        Ok(ServerListeners {
            api,
            self_metrics: listen(ports.self_metrics, "self-metrics").await?,
            span_metrics: listen(ports.span_metrics, "span metrics").await?,
            admin,
        })
    }
}

impl CoreProcess {
    /// Starts the servers, and the prober that checks them.
    pub(super) async fn serve(&mut self, listeners: ServerListeners) -> Result<()> {
        let CoreHandle { rules, edge: own_edge, .. } = self.core.handle().clone();
        let endpoints = self.process.endpoints();
        let target = endpoints.own_target(endpoints.ports().api, |address| {
            Target::page("tributary-api", address, "/health")
        });
        let targets = self.demo_targets.iter().cloned().chain([target]).collect();
        let (prober, probes) = self.process.prober(own_edge, targets);
        // In a cluster, the edges of cores are neither awaited nor listed.
        let own =
            if self.profile.has(Role::Edge) { self.process.edges().statuses() } else { Vec::new() };
        let api = self.query_api(probes.clone(), self.core.handle().control.edges.with_own(own));
        self.observe_probes(&probes);
        let pod_joins = self.follow_kubernetes()?;
        let sign_in = sign_in::start(&mut self.process, &self.core.handle().cluster)?;
        self.serve_admin(listeners.admin, api.clone(), pod_joins, sign_in.clone());
        let mut api = self.api_routes(api).merge(tributary_oidc::routes(sign_in));
        if self.profile.has(Role::RuleLoader) {
            api = api.merge(load_files(&mut self.process, rules).await?);
        }
        let (api, counts) =
            RequestCounts::instrument(api.map(|router| audited(router, self.cluster())));
        self.process.registry().add(&[], move || counts.collect());
        #[cfg(test)]
        self.api_table.extend(api.table());

        let process = &mut self.process;
        process.serve("the API", listeners.api, api);
        process.serve_self_metrics(listeners.self_metrics);
        process.serve_span_metrics(listeners.span_metrics);
        process.input_stage().spawn("the prober", |shutdown| prober.run(shutdown));
        Ok(())
    }

    /// Starts the tasks that publish the CA and apply the declarations in Kubernetes, and returns
    /// the service that lets pods join. Returns `None` if the core is not part of a Kubernetes
    /// installation.
    fn follow_kubernetes(&mut self) -> Result<Option<PodJoins>> {
        let process = &mut self.process;
        let config = process.config().kubernetes.clone();
        let (Some(installation), Some(identity)) =
            (kubernetes::installation(&config)?, process.endpoints().identity())
        else {
            return Ok(None);
        };
        let not_ready =
            process.health().not_ready("ca", "the CA is not published yet: see the log");
        let cluster = self.core.handle().cluster.clone();
        let instance = config.instance.clone();
        let publication =
            keep_ca_published(installation.clone(), identity.clone(), cluster, instance, not_ready);
        process.input_stage().spawn_endless("the publication of the CA", publication);
        let (health, observed) = tokio::sync::watch::channel(health::ComponentHealth::Ok);
        process.health().watch("declarations", move || observed.borrow().clone());
        let core = self.core.handle().clone();
        let declarer = Declarer { installation: installation.clone(), core, health };
        process.input_stage().spawn_endless("the declarations", declarer.run());
        Ok(Some(PodJoins::new(installation, config.edge_scope(), config.edge_hosts)))
    }

    fn serve_admin(
        &mut self,
        listeners: Vec<TcpListener>,
        api: Api,
        pod_joins: Option<PodJoins>,
        sign_in: Option<Arc<SignIn>>,
    ) {
        let process = &mut self.process;
        let Protection { keys, tls } =
            process.endpoints().identity().map_or_else(Protection::default, |identity| {
                Protection::for_admin_port(
                    &process.config().listen,
                    process.endpoints().ports().is_exposed(),
                    identity.server.clone(),
                )
            });
        let archive = Arc::new(Archive::for_this_program());
        let service = AdminService {
            api,
            core: self.core.handle().clone(),
            archive,
            is_peer: self.profile.has(Role::Peer),
        };
        let router = audited(service.router(pod_joins, sign_in), &self.core.handle().cluster);
        let router = Guard { keys, ..process.endpoints().guard().clone() }
            .protect_grpc(router, admin::required_permission);
        let link = self
            .link_acceptor
            .clone()
            .map(|acceptor| Arc::new(acceptor) as Arc<dyn SecondProtocol>);
        let grpc =
            http::Options { protocol: Protocol::Grpc, tls, link, ..http::Options::default() };
        process
            .input_stage()
            .spawn("the admin port", |shutdown| http::serve(listeners, router, grpc, shutdown));
    }

    fn query_api(&self, probes: probe::Handle, edges: EdgeRegistry) -> Api {
        let process = &self.process;
        let alertmanagers = &process.config().rules.alertmanagers;
        let mut setup = QueryApi::new(process, self.query_workers.clone(), alertmanagers);
        setup.options.targets = Arc::new(move || probes.report());
        let api = setup.build(self.core.handle(), Some((*process.folder().disk).clone()), edges);
        let metrics = api.metrics().clone();
        self.process.registry().add(&[], move || metrics.collect());
        let budgets = api.budgets();
        self.process.registry().add_budgets(move || budgets.clone());
        api
    }

    /// Adds the results of the probes to the core's health and metrics.
    fn observe_probes(&self, probes: &probe::Handle) {
        for (index, state) in probes.targets().iter().enumerate() {
            let probes = probes.clone();
            let name = format!("probe:{}", state.target.url());
            self.process.health().watch(&name, move || health::target(&probes.targets()[index]));
        }
        let metrics = probes.metrics().clone();
        self.process.registry().add(&[], move || metrics.read(&[]));
    }

    /// The routes of the query API, and of what shares its port.
    fn api_routes(&self, api: Api) -> Routes {
        api::routes(api)
            .merge(web::routes())
            // A Prometheus serves its own metrics on the port of its API.
            .merge(self_metrics::metrics_route(self.process.registry().clone()))
            .merge(remote_write::routes(
                self.remote_write.clone(),
                self.core.handle().rules.clone(),
            ))
    }
}
