//! A running core: how it opens its shards and the cluster's state, and how it stops.

use std::num::NonZero;
use std::sync::Arc;
use std::thread::available_parallelism;

use anyhow::{Context, Result, bail};
use rand::Rng;
use tributary_edge::ClusterId;
use tributary_query::span_series::{self, SpanSeries};
use tributary_raft::{Cluster, EdgeReports, Meta, RaftNode, ReplicatedStore, has_peers};
use tributary_store::{ScrubHandle, Scrubber};

use crate::clock::SystemClock;
use crate::process::ports::Ports;
use crate::process::{DataFolder, Options, Process, Stage};
use crate::retention::RetentionTask;
use crate::{health, memory};

/// A process that holds shards. Its own stages stop after the edges of the process, in the order of the fields.
pub(super) struct Core {
    pub(super) process: Process,
    pub(super) cluster: Cluster,
    /// Whether the cluster has other cores.
    pub(super) has_peers: bool,
    pub(super) scrub: ScrubHandle,
    /// Edges of earlier runs, which end once they have sent all data.
    pub(super) draining_stage: Stage,
    store_stage: Stage,
    /// The links, over which the shards reach their replicas.
    pub(super) link_stage: Stage,
}

impl Core {
    /// Opens the only core of a cluster.
    pub(super) async fn open_alone(
        options: Options,
        ports: Ports,
        folder: DataFolder,
    ) -> Result<Core> {
        let member = RaftNode::alone(folder.core_id().await?);
        if has_peers(&*folder.disk).await? {
            bail!(
                "the data folder {} belongs to a cluster of several cores: start it with 'tributary core'",
                options.data.display()
            );
        }
        Core::open(options, ports, folder, member).await
    }

    pub(super) async fn open(
        options: Options,
        ports: Ports,
        folder: DataFolder,
        member: RaftNode,
    ) -> Result<Core> {
        let mut store_stage = Stage::new();
        let cluster = open_cluster(&options, &folder, &member, &mut store_stage).await?;
        let process = Process::new(options, ports, folder);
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
        Ok(Core {
            process,
            cluster,
            has_peers: member.links.is_some(),
            scrub,
            draining_stage: Stage::new(),
            store_stage,
            link_stage: Stage::new(),
        })
    }

    /// Opens the only core of a cluster with the default configuration.
    #[cfg(test)]
    pub(super) async fn open_for_test(data: &std::path::Path) -> Core {
        let options = Options { data: data.join("data"), ..Options::default() };
        // No process listens on these ports, so no probe succeeds by chance.
        let ports = Ports::with_offset(50_000).expect("fits");
        let folder = DataFolder::open_for_core(&options).await.expect("opens");
        Core::open_alone(options, ports, folder).await.expect("opens")
    }

    /// The series of this core's shards.
    pub(super) fn local_series(&self) -> SpanSeries {
        let config = &self.process.options.config;
        let options = span_series::Options {
            naming: config.names.naming(),
            max_points: config.query.max_points(),
            memory: config.query.memory_check(),
            parallel_tasks: available_parallelism().map_or(1, NonZero::get),
            is_awaited: Arc::new({
                let meta = self.cluster.meta.clone();
                move |edge| meta.state().is_awaited(edge)
            }),
            edge_name: Arc::new({
                let meta = self.cluster.meta.clone();
                move |edge| meta.state().edge_name(edge)
            }),
            wrap_task: Arc::new(|task| Box::pin(memory::CountedQuery::new(task))),
            ..span_series::Options::default()
        };
        SpanSeries::new(self.cluster.store.clone(), options, self.process.clock.clone())
    }

    pub(super) fn start_retention(&mut self) {
        let process = &mut self.process;
        let options = process.options.config.store.retention_options();
        let task = RetentionTask::new(options, self.cluster.store.clone(), process.clock.clone());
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
            self.cluster.meta.stop().await;
            drained.and(self.store_stage.stop().await).and(self.link_stage.stop().await)
        };
        self.process.stop(stop_shards).await
    }
}

/// Opens the shards and the cluster's state, and starts their tasks in `stage`.
async fn open_cluster(
    options: &Options,
    folder: &DataFolder,
    member: &RaftNode,
    stage: &mut Stage,
) -> Result<Cluster> {
    let (disk, has_peers) = (&folder.disk, member.links.is_some());
    let opened =
        ReplicatedStore::open(&**disk, options.config.store.options(), member.clone()).await;
    let (store, handle) = opened.context(folder.cannot_open())?;
    let handle = handle.with_clock(Arc::new(SystemClock));
    let handle = if has_peers { handle.with_replicas() } else { handle };
    let (groups, log) = (store.groups().clone(), store.log());
    stage.spawn("the store", |shutdown| store.run(shutdown));
    let meta =
        Arc::new(Meta::start(disk.clone(), log, member).await.context(folder.cannot_open())?);
    let (new_id, shards) = (ClusterId(rand::thread_rng().r#gen()).to_string(), handle.shards());
    if has_peers {
        // Forming the cluster needs a majority of the cores, which may be away for long.
        let meta = meta.clone();
        stage.spawn_finite(
            "the cluster's formation",
            async move { meta.form(new_id, shards).await },
        );
    } else {
        meta.form(new_id, shards).await;
    }
    groups.ready().await;
    let reports = Arc::new(EdgeReports::new(Arc::new(SystemClock)));
    Ok(Cluster { store: handle, meta, groups, reports })
}
