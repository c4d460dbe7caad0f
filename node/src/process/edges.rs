//! What every process does with the edges that it runs.

use std::net::SocketAddr;
use std::sync::Arc;

use rand::Rng;
use tributary_edge::receivers::{Listeners, Receivers};
use tributary_edge::{BootIdentity, Edge, EdgeError, EdgeHandle, EdgeMetrics};
use tributary_proto::{BootId, EdgeId, Shards};
use tributary_spanmetrics::Labels;

use super::running::Process;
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
        let options = self.options.config.edge.options(dir, labels);
        let journal_limit = options.journal_limit_bytes;
        let files = self.folder.disk.clone();
        let (edge, handle) =
            Edge::open(options, boot_identity(), files, self.clock.clone(), shards).await?;
        self.edge_stage.spawn("an edge", |shutdown| edge.run(shutdown));
        self.scraped_edges.add(&handle);
        let observed = handle.clone();
        self.registry.add(&[("edge", name)], move || observed.collect());
        self.watch_edge(&format!("edge:{name}"), handle.metrics().clone(), journal_limit);
        Ok(handle)
    }

    /// Reports the health of an edge as that of `component`.
    pub(crate) fn watch_edge(
        &self,
        component: &str,
        metrics: Arc<EdgeMetrics>,
        journal_limit: u64,
    ) {
        let clock = self.clock.clone();
        self.health.watch(component, move || {
            metrics.observe_time(clock.now_ms());
            health::edge(&metrics, journal_limit)
        });
    }

    pub(crate) fn start_receivers(&mut self, listeners: Listeners, edge: EdgeHandle) {
        let receivers = Receivers::new(self.options.config.receivers.options(), listeners, edge);
        self.input_stage.spawn("the receivers", |shutdown| receivers.run(shutdown));
    }

    /// Sends the demo's traffic of one region to an OTLP/gRPC receiver.
    pub(crate) fn start_traffic(
        &mut self,
        seed: u64,
        region: &str,
        receiver: SocketAddr,
    ) -> anyhow::Result<()> {
        let traffic = demo::Traffic::new(seed, region, receiver, self.clock.clone())?;
        self.input_stage.spawn("the demo", |shutdown| traffic.run(shutdown));
        Ok(())
    }
}

/// Draws the ids of a new start. An edge that was started before keeps its edge id.
fn boot_identity() -> BootIdentity {
    let mut random = rand::thread_rng();
    BootIdentity {
        edge: EdgeId(random.r#gen()),
        boot: BootId(random.r#gen()),
        seed: random.r#gen(),
    }
}
