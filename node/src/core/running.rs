//! A running core: how it opens its shards and the cluster metadata, and how it stops.

use std::num::NonZero;
use std::sync::Arc;
use std::thread::available_parallelism;

use anyhow::{Context, Result, bail};
use tracing::{error, info, warn};
use tributary_access::{Fingerprint, new_key};
use tributary_api as api;
use tributary_api::Workers;
use tributary_client::OPERATOR_KEY_FILE;
use tributary_config::{Config, Histogram, Names};
use tributary_journal::disk::Files;
use tributary_link::quinn::Endpoint;
use tributary_memory as memory;
use tributary_proto::SystemClock;
use tributary_query::span_series::{self, SpanSeries};
use tributary_raft::{
    Cluster, CoreOptions, LinkedCore, MetadataCommand, RaftNode, ReplicatedStore, ShardReads,
};
use tributary_store::{ScrubHandle, Scrubber};

use crate::admin::put_operator_key;
use crate::health;
use crate::identity::{NodeIdentity, renew_as_core};
use crate::process::ports::Ports;
use crate::process::{DataFolder, Options, Process, Stage};
use crate::retention::RetentionTask;

/// The number of shards in a new folder of `tributary dev`.
const DEV_SHARDS: u16 = 16;
/// On a busy processor, a thread with this nice value gets a third as much time as one that takes spans or runs Raft.
const QUERY_NICE: i32 = 5;

/// A process that holds shards. Its own stages stop after the edges of the process, in the order of the fields.
pub(super) struct Core {
    pub(super) process: Process,
    pub(super) cluster: Cluster,
    /// Whether the process is `tributary dev`, which no other node can reach.
    pub(super) is_dev: bool,
    pub(super) scrub: ScrubHandle,
    /// The threads that run queries, and the reads of other cores for theirs.
    pub(super) query_workers: Workers,
    /// Edges of earlier runs, which end once they have sent all data.
    pub(super) draining_stage: Stage,
    store_stage: Stage,
    /// The links, over which the shards reach their replicas.
    pub(super) link_stage: Stage,
    #[cfg(test)]
    pub(super) api_table: Vec<tributary_http::Route>,
}

impl Core {
    /// Opens the core of `tributary dev`. Its configuration file decides on the settings of its cluster.
    pub(super) async fn open_alone(
        options: Options,
        ports: Ports,
        folder: DataFolder,
        identity: Option<Arc<NodeIdentity>>,
    ) -> Result<Core> {
        let key =
            identity.as_ref().map(|identity| identity.link.key().to_string()).unwrap_or_default();
        let core_options =
            CoreOptions { key, ..crate::options::core(&options.config, "", DEV_SHARDS) };
        let linked = LinkedCore::open(folder.disk.clone(), core_options, None)
            .await
            .context(folder.cannot_open())?;
        let node = linked.join(Arc::new(SystemClock)).await.context(folder.cannot_open())?;
        let (from, to) = (node.membership().settings.clone(), options.config.settings());
        let core =
            Core { is_dev: true, ..Core::open(options, ports, folder, identity, node).await? };
        if from != to {
            core.cluster.groups.change_state(&MetadataCommand::ChangeSettings { from, to }).await?;
        }
        Ok(core)
    }

    pub(super) async fn open(
        options: Options,
        ports: Ports,
        folder: DataFolder,
        identity: Option<Arc<NodeIdentity>>,
        node: Arc<RaftNode>,
    ) -> Result<Core> {
        let mut store_stage = Stage::new();
        let cluster = open_cluster(&options, &folder, node, &mut store_stage).await?;
        let process = Process::new(options, ports, folder, identity, cluster.node.access.clone())?;
        let limited = cluster.clone();
        process.registry.add(&[], move || limited.collect_limits());
        let observed = cluster.clone();
        process.registry.add(&[], move || observed.collect());
        let (store, groups) = (cluster.store.clone(), cluster.groups.clone());
        process.registry.add(&[], move || store.collect());
        process.registry.add(&[], move || groups.collect());
        let store = cluster.store.clone();
        process.health.watch("store", move || health::store(&store.failed_shards()));
        let every = process.options.config.store.scrub.every.get();
        let disk = process.folder.disk.clone();
        let (scrubber, scrub) =
            Scrubber::new(cluster.store.clone(), disk, every, process.clock.clone());
        store_stage.spawn("the scrubber", |shutdown| scrubber.run(shutdown));
        // One for each running query, and one for each processor, which large queries use.
        let threads =
            api::Options::default().max_running + available_parallelism().map_or(1, NonZero::get);
        let query_workers = Workers::start("queries", threads, QUERY_NICE)
            .context("cannot start the threads for queries")?;
        let mut core = Core {
            process,
            cluster,
            is_dev: false,
            #[cfg(test)]
            api_table: Vec::new(),
            scrub,
            query_workers,
            draining_stage: Stage::new(),
            store_stage,
            link_stage: Stage::new(),
        };
        core.watch_free_space();
        core.finish_bootstrap().await?;
        Ok(core)
    }

    /// Makes the first operator key of a new cluster. After a crash in between, the next start makes another one.
    async fn finish_bootstrap(&self) -> Result<()> {
        let Some(identity) =
            self.process.identity.as_ref().filter(|identity| identity.is_bootstrapping())
        else {
            return Ok(());
        };
        let key = new_key();
        self.process.folder.disk.replace(OPERATOR_KEY_FILE, format!("{key}\n").into()).await?;
        put_operator_key(&self.cluster, Fingerprint::of(key))
            .await
            .context("cannot make the first operator key")?;
        let file = self.process.options.data.join(OPERATOR_KEY_FILE);
        info!("this core has bootstrapped a cluster, whose operator key is in {}", file.display());
        identity.finish_bootstrap().await
    }

    pub(super) fn renew_certificates(&mut self, link: Option<Endpoint>) {
        let Some(identity) = self.process.identity.clone() else { return };
        let renewal = renew_as_core(identity, self.cluster.node.clone(), link);
        self.link_stage.spawn_endless("the renewal of the certificates", async {
            if let Err(error) = renewal.await {
                error!("the core cannot issue its certificates: {error:#}");
            }
        });
    }

    /// Opens the only core of a cluster with the default configuration.
    #[cfg(test)]
    pub(super) async fn open_for_test(data: &std::path::Path) -> Core {
        let options = Options { data: data.join("data"), ..Options::default() };
        // No process listens on these ports, so no probe succeeds by chance.
        let ports = Ports::new(&options.config.listen, 50_000).expect("fits");
        let folder = DataFolder::open_for_core(&options).await.expect("opens");
        Core::open_alone(options, ports, folder, None).await.expect("opens")
    }

    /// The series of this core's shards.
    pub(super) fn local_series(&self) -> SpanSeries {
        let config = &self.process.options.config;
        let options = span_series::Options {
            naming: config.names.naming(),
            has_service_graph: config.names != Names::Tributary,
            bounds_ns: Arc::new({
                // With the default bounds, those of the edges apply: they may have been set only there.
                let histogram =
                    Some(&config.edge.histogram).filter(|own| **own != Histogram::default());
                let (node, usual) =
                    (self.cluster.node.clone(), histogram.map(Histogram::bounds_ns));
                move |tenant| {
                    let own = node
                        .state()
                        .tenant_registry
                        .tenants
                        .get(tenant)
                        .and_then(|spec| spec.metrics.bounds_ns.clone());
                    own.or_else(|| usual.clone())
                }
            }),
            max_points: config.query.max_points(),
            memory: crate::options::memory_check(&config.query),
            parallel_tasks: available_parallelism().map_or(1, NonZero::get),
            is_awaited: Arc::new({
                let node = self.cluster.node.clone();
                move |edge| node.membership().is_awaited(edge)
            }),
            edge_name: Arc::new({
                let node = self.cluster.node.clone();
                move |edge| node.state().edge_name(edge)
            }),
            wrap_task: Arc::new(|task| Box::pin(memory::CountedQuery::new(task))),
            ..span_series::Options::default()
        };
        SpanSeries::new(self.cluster.store.clone(), options, self.process.clock.clone())
    }

    /// The series of all shards.
    pub(super) fn all_series(&self) -> SpanSeries {
        let local = self.local_series();
        if self.is_dev { local } else { local.with_others(ShardReads::new(self.cluster.clone())) }
    }

    pub(super) fn start_retention(&mut self) {
        let process = &mut self.process;
        let read_options = |settings: &_, tenant_registry: &_| {
            crate::options::retention(&Config::from_settings(settings).store, tenant_registry)
        };
        let task = RetentionTask::new(self.cluster.clone(), read_options);
        process.input_stage.spawn("the retention task", |shutdown| task.run(shutdown));
    }

    /// Waits until a task ends unexpectedly.
    pub(super) async fn failed(&mut self) -> anyhow::Error {
        tokio::select! {
            failure = self.process.failed() => failure,
            failure = self.store_stage.failed() => failure,
            failure = self.link_stage.failed() => failure,
        }
    }

    pub(super) async fn stop(self) -> Result<()> {
        let stop_shards = async {
            let drained = self.draining_stage.stop().await;
            drained.and(self.store_stage.stop().await).and(self.link_stage.stop().await)
        };
        self.process.stop(stop_shards).await
    }
}

/// Opens the shards and the cluster metadata, and starts their tasks in `stage`.
async fn open_cluster(
    options: &Options,
    folder: &DataFolder,
    node: Arc<RaftNode>,
    stage: &mut Stage,
) -> Result<Cluster> {
    let (configured, shards) = (options.config.store.shards, node.membership().shards);
    if ![0, shards.into()].contains(&configured) {
        warn!("the cluster was created with {shards} shards, so store.shards has no effect");
    }
    let opened =
        ReplicatedStore::open(&*folder.disk, crate::options::store(&options.config.store), node)
            .await;
    let (store, handle) = opened.context(folder.cannot_open())?;
    let groups = store.groups().clone();
    stage.spawn("the store", |shutdown| store.run(shutdown));
    groups.ready().await;
    if groups.node.is_alone() && !groups.has_state() {
        bail!(
            "{}: the cluster metadata in it is damaged: see the log, and docs/guides/backup.md",
            folder.cannot_open()
        );
    }
    Ok(Cluster::new(handle.with_clock(Arc::new(SystemClock)), groups))
}
