//! A core's HTTP servers: the query API with the web page, the admin API, metrics and health.

use std::sync::Arc;

use anyhow::Result;
use axum::Router;
use tokio::net::TcpListener;
use tributary_edge::EdgeHandle;
use tributary_query::{self as query, Engine};
use tributary_raft::ShardReads;
use tributary_spanmetrics::Tenant;

use super::running::Core;
use crate::admin::{AdminService, EdgeDirectory, cluster_router, edges_router};
use crate::api::{self, Api};
use crate::config::Config;
use crate::http::{self, Protocol};
use crate::probe::{self, Target};
use crate::process::ports::{Ports, listen, loopback};
use crate::remote_write::RemoteWrite;
use crate::{health, self_metrics, web};

/// The listeners of all TCP ports but those for OTLP.
#[derive(Default)]
pub(super) struct ServerListeners {
    api: Vec<TcpListener>,
    self_metrics: Vec<TcpListener>,
    span_metrics: Vec<TcpListener>,
    health: Vec<TcpListener>,
    admin: Vec<TcpListener>,
}

impl ServerListeners {
    pub(super) async fn bind(ports: &Ports) -> Result<Self> {
        let mut api = listen(ports.api, "Prometheus API").await?;
        api.extend(listen(ports.api_second, "Prometheus API, second port").await?);
        Ok(ServerListeners {
            api,
            self_metrics: listen(ports.self_metrics, "self-metrics").await?,
            span_metrics: listen(ports.span_metrics, "span metrics").await?,
            health: listen(ports.health, "health").await?,
            admin: listen(ports.admin, "admin API").await?,
        })
    }
}

impl Core {
    /// Starts the servers, and the prober that checks them. Samples are stored through `own_edge`.
    pub(super) fn serve(&mut self, listeners: ServerListeners, own_edge: EdgeHandle) {
        let api_address = loopback(self.process.ports.api);
        self.process.probe_targets.push(Target::page("tributary-api", api_address, "/health"));
        let (prober, probes) = self.process.prober(own_edge.clone());
        let api = self.query_api(probes.clone());
        self.observe_probes(&probes);
        let edges = Arc::new(EdgeDirectory(self.cluster.clone()));
        let api = self.api_router(api, own_edge).merge(edges_router(edges.clone()));
        let admin =
            AdminService { cluster: self.cluster.clone(), edges, is_dev: self.is_dev }.router();

        let process = &mut self.process;
        process.input_stage.serve("the API", listeners.api, api);
        process.serve_self_metrics(listeners.self_metrics);
        process.serve_span_metrics(listeners.span_metrics);
        let grpc = http::Options { protocol: Protocol::Http2, ..http::Options::default() };
        let serve_admin = |shutdown| http::serve(listeners.admin, admin, grpc, shutdown);
        process.input_stage.spawn("the admin port", serve_admin);
        process.serve_health(listeners.health);
        process.input_stage.spawn("the prober", |shutdown| prober.run(shutdown));
    }

    fn query_api(&self, probes: probe::Handle) -> Api {
        let config = &self.process.options.config;
        let mut source = self.local_series();
        if !self.is_dev {
            source = source.with_others(ShardReads::new(self.cluster.clone()));
        }
        let storage = api::Storage {
            store: self.cluster.store.clone(),
            scrub: self.scrub.clone(),
            disk: Some((*self.process.folder.disk).clone()),
            naming: config.names.naming(),
            source: source.clone(),
        };
        let node = self.cluster.node.clone();
        let options = api::Options {
            configuration: config.to_yaml(),
            retention: Arc::new(move || {
                Config::from_settings(&node.roster().settings).store.retention.longest().to_string()
            }),
            ..api::Options::default()
        };
        let engine = Engine::new(query::Options {
            max_samples: config.query.max_points(),
            memory: config.query.memory_check(),
            ..query::Options::default()
        });
        let clock = self.process.clock.clone();
        let api =
            Api::new(options, engine, Arc::new(source), storage, Tenant::default(), probes, clock);
        let metrics = api.metrics().clone();
        self.process.registry.add(&[], move || metrics.collect());
        api
    }

    /// Adds the results of the probes to the core's health and metrics.
    fn observe_probes(&self, probes: &probe::Handle) {
        for (index, state) in probes.targets().iter().enumerate() {
            let probes = probes.clone();
            let check = move || health::target(&probes.targets()[index]);
            self.process.health.watch(&format!("probe:{}", state.target.url()), check);
        }
        let metrics = probes.metrics().clone();
        self.process.registry.add(&[], move || metrics.collect());
    }

    /// The routes of the query API, and of what shares its port.
    fn api_router(&self, api: Api, own_edge: EdgeHandle) -> Router {
        let process = &self.process;
        let remote_write = RemoteWrite::new(own_edge);
        let metrics = remote_write.metrics().clone();
        process.registry.add(&[], move || metrics.collect());
        let naming = process.options.config.names.naming();
        let settings = web::PageSettings { otlp_http_port: process.ports.otlp_http, naming };
        api::router(api)
            .merge(web::router(settings))
            // A Prometheus serves its own metrics on the port of its API.
            .merge(self_metrics::metrics_route(process.registry.clone()))
            .merge(cluster_router(self.cluster.clone()))
            .merge(remote_write.router())
    }
}
