//! The parts that every running process has.

use std::sync::Arc;

use anyhow::Result;
use tokio::net::TcpListener;
use tributary_edge::EdgeHandle;
use tributary_proto::Clock;

use super::data_folder::DataFolder;
use super::options::Options;
use super::ports::{Ports, loopback};
use super::stage::Stage;
use crate::clock::SystemClock;
use crate::health::{self, Health};
use crate::probe::{self, Prober, Target};
use crate::self_metrics::{self, Registry};
use crate::{memory, scrape};

/// A running process with its metrics, its health and its tasks. The stages stop in the order of the fields.
pub(crate) struct Process {
    pub(crate) options: Options,
    pub(crate) ports: Ports,
    pub(crate) folder: DataFolder,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) registry: Registry,
    pub(crate) health: Health,
    /// What the prober checks besides the page of the process's own metrics.
    pub(crate) probe_targets: Vec<Target>,
    pub(crate) scraped_edges: scrape::Edges,
    /// The receivers, the API, and all other tasks that receive requests or data.
    pub(crate) input_stage: Stage,
    pub(crate) edge_stage: Stage,
    /// The health port. It reports the shutdown while the other stages stop.
    health_stage: Stage,
}

impl Process {
    pub(crate) fn new(options: Options, ports: Ports, folder: DataFolder) -> Self {
        let clock: Arc<dyn Clock> = Arc::new(SystemClock);
        let registry = Registry::default();
        registry.add(&[], self_metrics::process);
        registry.add(&[], memory::metrics);
        registry.add(&[], self_metrics::build_info);
        Process {
            options,
            ports,
            folder,
            health: Health::new(clock.clone()),
            clock,
            registry,
            probe_targets: vec![Target::receiver("tributary-edge", loopback(ports.otlp_http))],
            scraped_edges: scrape::Edges::default(),
            input_stage: Stage::new(),
            edge_stage: Stage::new(),
            health_stage: Stage::new(),
        }
    }

    /// Creates the prober, which stores its samples through `edge`.
    pub(crate) fn prober(&self, edge: EdgeHandle) -> (Prober, probe::Handle) {
        let own = Target::page("tributary", loopback(self.ports.self_metrics), "/metrics");
        let (options, others) = (probe::Options::default(), self.probe_targets.clone());
        Prober::new(options, own, others, self.registry.clone(), edge, self.clock.clone())
    }

    pub(crate) fn serve_self_metrics(&mut self, listeners: Vec<TcpListener>) {
        let router = self_metrics::router(self.registry.clone());
        self.input_stage.serve("the self-metrics port", listeners, router);
    }

    pub(crate) fn serve_span_metrics(&mut self, listeners: Vec<TcpListener>) {
        let naming = self.options.config.names.naming();
        let options = scrape::Options { naming, ..scrape::Options::default() };
        let scrape = scrape::Scrape::new(options, self.scraped_edges.clone());
        let metrics = scrape.metrics().clone();
        self.registry.add(&[], move || metrics.collect());
        self.input_stage.serve("the span metrics port", listeners, scrape::router(scrape));
    }

    pub(crate) fn serve_health(&mut self, listeners: Vec<TcpListener>) {
        self.health_stage.serve("the health port", listeners, health::router(self.health.clone()));
    }

    /// Waits until a task ends unexpectedly.
    pub(crate) async fn failed(&mut self) -> anyhow::Error {
        tokio::select! {
            failure = self.input_stage.failed() => failure,
            failure = self.edge_stage.failed() => failure,
            failure = self.health_stage.failed() => failure,
        }
    }

    /// Stops all stages in order, even if one fails. `stop_shards` runs once the edges have stopped sending.
    pub(crate) async fn stop(self, stop_shards: impl Future<Output = Result<()>>) -> Result<()> {
        // First, so that load balancers send no more requests.
        self.health.stop();
        let results = [
            self.input_stage.stop().await,
            self.edge_stage.stop().await,
            stop_shards.await,
            self.health_stage.stop().await,
        ];
        results.into_iter().collect()
    }
}
