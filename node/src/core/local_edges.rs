//! The edges in a core's process, which reach its shards without a link.
//!
//! All edges have the same configuration. Those of the demo add their region as a label.
//!
//! An earlier start of the process may have had edges that this one does not have, such as those of
//! `--demo`. They are drained: they send their remaining data to the store, and their producers are
//! closed. Otherwise queries would wait for more data of them.

use std::sync::Arc;

use anyhow::{Context, Result};
use tracing::warn;
use tributary_disk::Files;
use tributary_edge::{Edge, EdgeHandle};
use tributary_model::{Labels, Tenant};
use tributary_proto::Shards;
use tributary_receivers::serving::Listeners;

use super::running::CoreProcess;
use crate::health::ComponentHealth;
use crate::{demo, inputs};

/// The folder of all edges other than the core's own.
const EDGES_DIR: &str = "edges";

impl CoreProcess {
    /// Lets the built-in edge receive on `otlp`, and starts the other edges of the process.
    pub(super) async fn start_local_edges(&mut self, otlp: Listeners) -> Result<()> {
        // A core that was restarted during its drain may leave at any moment.
        if !self.cluster().is_draining() {
            let relay = self.core.handle().control.relay.clone();
            let edge = self.core.handle().edge.clone();
            inputs::start(&mut self.process, otlp, edge, relay, self.remote_write.clone()).await?;
        }
        let mut unused = self.process.folder().disk.list(EDGES_DIR).await?;
        if let Some(seed) = self.process.options().demo {
            for region in demo::REGIONS {
                let name = format!("demo-{region}");
                self.start_demo_edge(&name, region, seed).await?;
                unused.retain(|other| *other != name);
            }
            if let Err(error) = self.set_demo_prices().await {
                warn!("the models of the demo have no prices: {error:#}");
            }
        }
        for name in unused {
            self.drain_edge(&name).await;
        }
        Ok(())
    }

    pub(super) async fn start_edge(
        &mut self,
        name: &str,
        dir: &str,
        labels: &Labels,
    ) -> Result<EdgeHandle> {
        let started = self.process.start_edge(name, dir, labels, self.shards()).await;
        started.with_context(|| format!("cannot open the edge in {dir}"))
    }

    /// Gives the default tenant the prices of the demo's models, unless a user has configured it.
    async fn set_demo_prices(&self) -> Result<()> {
        let tenants = &self.core.handle().control.tenants;
        let (tenant, mut spec) = tenants.get(Tenant::default().as_str())?;
        if spec.revision == 0 {
            spec.metrics.prices = demo::prices();
            tenants.apply(tenant, |_| spec, false).await?;
        }
        Ok(())
    }

    /// Starts an edge with the generated traffic of one region.
    async fn start_demo_edge(&mut self, name: &str, region: &str, seed: u64) -> Result<()> {
        let labels = Labels::from_pairs([("region", region)]);
        let edge = self.start_edge(name, &format!("{EDGES_DIR}/{name}"), &labels).await?;
        let target = inputs::start_demo(&mut self.process, seed, region, edge).await?;
        self.demo_targets.push(target);
        Ok(())
    }

    /// Starts to drain an edge that is left over from an earlier start of the process. If the edge
    /// cannot be opened, the core reports that and continues.
    async fn drain_edge(&mut self, name: &str) {
        let dir = format!("{EDGES_DIR}/{name}");
        let component = format!("drain:{name}");
        let process = &self.process;
        let options = crate::options::edge(
            &process.config().edge,
            process.budgets(),
            &dir,
            &Labels::default(),
        );
        let files = process.folder().disk.clone();
        match Edge::open_to_drain(options, files, process.clock(), self.shards()).await {
            Ok(edge) => {
                let metrics = edge.metrics().clone();
                let clock = process.clock();
                process.registry().add(&[("edge", name)], move || {
                    metrics.observe_time(clock.now());
                    metrics.collect()
                });
                process.watch_edge(&component, edge.metrics().clone());
                self.draining_stage.spawn("a draining edge", |shutdown| async move {
                    edge.run(shutdown.clone()).await;
                    // Having sent all its data is no failure.
                    shutdown.requested().await;
                });
            }
            Err(error) => {
                warn!(dir, %error, "cannot send the remaining data of an edge of an earlier run");
                let health = ComponentHealth::degraded(error.to_string());
                process.health().watch(&component, move || health.clone());
            }
        }
    }

    fn shards(&self) -> Arc<dyn Shards> {
        Arc::new(self.cluster().clone())
    }
}
