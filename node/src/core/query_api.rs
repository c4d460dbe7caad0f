//! Connects the query API of a core, or of an edge's local copy, to the configuration.

use std::sync::Arc;

use tributary_access::Access;
use tributary_api::{self as api, Api, Workers};
use tributary_config::{Alertmanager, Names};
use tributary_control::EdgeRegistry;
use tributary_core::CoreHandle;
use tributary_disk::real::RealDisk;
use tributary_query::{self as query, Engine};
use tributary_runtime::Clock;

use crate::process::Process;
use crate::rules::alerts_url;

/// The parts from which the query API is built, apart from the core that it reads.
pub(super) struct QueryApi {
    pub(super) options: api::Options,
    engine: Engine,
    names: Names,
    access: Arc<Access>,
    clock: Arc<dyn Clock>,
}

impl QueryApi {
    pub(super) fn new(process: &Process, workers: Workers, alertmanagers: &[Alertmanager]) -> Self {
        let config = process.config();
        let ports = process.endpoints().ports();
        let options = api::Options {
            memory_bytes: process.budgets().queries_bytes,
            workers,
            web_ui: api::WebUiSettings {
                otlp_http_port: ports.otlp_http.port,
                otlp_grpc_port: ports.otlp_grpc.port,
                trace_url: config.web_ui.trace_url.clone(),
                logs_url: config.web_ui.logs_url.clone(),
            },
            alertmanagers: alertmanagers
                .iter()
                .map(|alertmanager| (alerts_url(alertmanager), alertmanager.tenants.clone()))
                .collect(),
            configuration: config.to_yaml(),
            ..api::Options::default()
        };
        let engine = Engine::new(query::Options {
            max_samples: process.budgets().max_points(),
            memory: query::MemoryCheck::new(crate::options::check_query_memory),
            prometheus_semantics: config.query.prometheus_semantics,
            ..query::Options::for_threads(config.query.thread_count())
        });
        let names = config.span_metric_names;
        QueryApi { options, engine, names, access: process.access(), clock: process.clock() }
    }

    pub(super) fn build(
        &self,
        core: &CoreHandle,
        disk: Option<RealDisk>,
        edges: EdgeRegistry,
    ) -> Api {
        let CoreHandle { scrub, series, rules, cluster, control, .. } = core.clone();
        let options = api::Options {
            slow_queries: rules.slow_queries().clone(),
            retention: Arc::new(move || {
                let policy = cluster.membership().settings.retention.effective(Default::default());
                policy.hours.max(policy.samples).to_string()
            }),
            ..self.options.clone()
        };
        let storage = api::Storage {
            scrub,
            disk,
            naming: self.names.naming(),
            reader: series.clone(),
            rules,
            cluster: core.cluster.clone(),
            control,
            edges: Arc::new(edges),
        };
        let QueryApi { engine, access, clock, .. } = self;
        let new_source: api::NewSource =
            Box::new(move || Arc::new(series.query(Default::default())));
        Api::new(options, engine.clone(), new_source, storage, access.clone(), clock.clone())
    }
}
