//! What every process does with the edges that it runs.

use std::sync::Arc;

use tributary_admin_proto::EdgeStatus;
use tributary_edge::{BootIdentity, Edge, EdgeError, EdgeHandle, EdgeMetrics};
use tributary_model::Labels;
use tributary_proto::{DecisionRelay, Shards};
use tributary_receivers::serving as receivers;
use tributary_receivers::serving::{Listeners, Receivers};
use tributary_receivers::{Consumer, Context};

use super::ports::listen_anywhere;
use super::protection::Protection;
use super::running::Process;
use crate::probe::Target;
use crate::{demo, health};

impl Process {
    /// Opens an edge in the folder `dir` and starts it. `name` is the label `edge` of its metrics, and `labels` are
    /// added to the configured external labels.
    pub(crate) async fn start_edge(
        &mut self,
        name: &str,
        dir: &str,
        labels: &Labels,
        shards: Arc<dyn Shards>,
    ) -> Result<EdgeHandle, EdgeError> {
        let (options, files) = (self.edge_options(dir, labels), self.folder.disk.clone());
        let (edge, handle) =
            Edge::open(options, BootIdentity::random(), files, self.clock.clone(), shards).await?;
        self.edge_stage.spawn("an edge", |shutdown| edge.run(shutdown));
        self.observe_edge(name, &handle);
        Ok(handle)
    }

    pub(crate) fn edge_options(&self, dir: &str, labels: &Labels) -> tributary_edge::Options {
        tributary_edge::Options {
            access: self.guard.access.clone(),
            pods: self.pods.clone(),
            ..crate::options::edge(&self.options.config.edge, dir, labels)
        }
    }

    /// Adds a running edge to the metrics and the health of the process.
    pub(crate) fn observe_edge(&mut self, name: &str, handle: &EdgeHandle) {
        self.scraped_edges.add(handle);
        self.own_edges.push(EdgeStatus {
            name: name.into(),
            id: handle.id().to_string(),
            region: handle.config().external.get("region").unwrap_or_default().into(),
            is_connected: true,
            ..EdgeStatus::default()
        });
        let observed = handle.clone();
        self.registry.add(&[("edge", name)], move || observed.collect());
        self.watch_edge(&format!("edge:{name}"), handle.metrics().clone());
    }

    /// Reports the health of an edge as that of `component`.
    pub(crate) fn watch_edge(&self, component: &str, metrics: Arc<EdgeMetrics>) {
        let (clock, journal_limit) =
            (self.clock.clone(), self.options.config.edge.journal.limit.get());
        self.health.watch(component, move || {
            metrics.observe_time(clock.now_ms());
            health::edge(&metrics, journal_limit)
        });
    }

    pub(crate) async fn start_receivers(
        &mut self,
        listeners: Listeners,
        edge: EdgeHandle,
        relay: Arc<dyn DecisionRelay>,
    ) -> anyhow::Result<()> {
        let context = edge.receiver_context();
        let forwarding = Box::pin(self.start_forwarding(edge.clone(), relay)).await?;
        self.start_sources(&edge, &forwarding)?;
        self.receive(listeners, forwarding, context, self.protection.clone());
        Ok(())
    }

    fn receive(
        &mut self,
        listeners: Listeners,
        consumer: impl Consumer,
        context: Context,
        Protection { keys, tls }: Protection,
    ) {
        let options = receivers::Options {
            keys,
            tls,
            ..crate::options::receivers(&self.options.config.receivers)
        };
        let receivers = Receivers::new(options, listeners, Arc::new(consumer), context);
        self.input_stage.spawn("the receivers", |shutdown| receivers.run(shutdown));
    }

    /// Sends the demo's traffic of one region to an edge, through open receivers of its own on loopback. Returns the target
    /// by which they can be probed.
    pub(crate) async fn start_demo(
        &mut self,
        seed: u64,
        region: &str,
        edge: EdgeHandle,
    ) -> anyhow::Result<Target> {
        let (grpc, grpc_address) = listen_anywhere().await?;
        let (http, http_address) = listen_anywhere().await?;
        let (listeners, context) =
            (Listeners { grpc: vec![grpc], http: vec![http] }, edge.receiver_context());
        self.receive(listeners, edge, context, Protection::default());
        let (clock, files) = (self.clock.clone(), self.folder.disk.clone());
        let traffic = demo::Traffic::open(seed, region, grpc_address, clock, files).await?;
        self.input_stage.spawn("the demo", |shutdown| traffic.run(shutdown));
        Ok(Target::receiver("tributary-edge", http_address).with_label("region", region))
    }
}
