//! Runs the local copy of an edge on the machine's disk and on threads of its own, and serves its
//! API and the web UI.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result};
use async_trait::async_trait;
use axum::Router;
use axum::extract::Request;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tower::ServiceExt;
use tributary_access::Access;
use tributary_api::{self as api, Workers};
use tributary_config::{Budgets, Config};
use tributary_control::DiskSpace;
use tributary_core::{CopyHost, CopySpace, CopyStatus, Environment, LocalCopy};
use tributary_disk::real::RealDisk;
use tributary_edge::{CopyQueue, EdgeHandle, RemoteShards};
use tributary_model::Labels;
use tributary_rules::External;
use tributary_runtime::{SystemClock, TaskGroup, metric_specs};

use super::query_api::QueryApi;
use super::running::QUERY_NICE;
use crate::health::ComponentHealth;
use crate::process::Process;
use crate::rules::{alertmanager_target, webhook_target};
use crate::{options, self_metrics, web};

metric_specs! {
    /// Disk space that the local copy of an edge takes.
    Gauge "tributary_local_copy_bytes" => BYTES;
    /// 1 while the local copy of an edge runs.
    Gauge "tributary_local_copy_running" => RUNNING;
    /// 1 while the local copy of an edge sends new alerts, because the cores do not get its data.
    Gauge "tributary_local_copy_notifying" => NOTIFYING;
    /// Batches that are missing in the local copy of an edge, because it was stopped or too slow.
    /// The cores get them nevertheless.
    Counter "tributary_local_copy_dropped_batches_total" => DROPPED;
}

const DIR: &str = "local-copy";
/// The maximum number of users' queries that run at the same time.
const RUNNING_QUERIES: usize = 4;
/// The number of threads for the local copy's shard and rules.
const THREADS: usize = 2;

/// The task and the API of an edge's local copy, once it is started.
pub(crate) struct RunningCopy {
    /// The task that runs the copy. It has to stop after the edge's last flush. Its failure is no
    /// reason to stop the edge.
    pub(crate) stage: TaskGroup,
    /// The routes of the edge's API port.
    pub(crate) router: Router,
}

struct Host {
    folder: PathBuf,
    config: Config,
    budgets: Budgets,
    access: Arc<Access>,
    rules: tributary_rules::Options,
    disk_space: watch::Receiver<DiskSpace>,
}

/// Starts the local copy of an edge. While the copy is not running, its router serves `fallback`.
pub(crate) fn start(
    process: &mut Process,
    name: &str,
    edge: EdgeHandle,
    queue: Arc<CopyQueue>,
    cores: Arc<RemoteShards>,
    fallback: Router,
) -> Result<RunningCopy> {
    let config = process.config().clone();
    let host = Host {
        folder: process.options().data.join(DIR),
        budgets: *process.budgets(),
        access: process.access(),
        rules: rule_options(process, name)?,
        disk_space: process.disk_space(),
        config: config.clone(),
    };
    let (status, statuses) = watch::channel(CopyStatus::default());
    observe(process, statuses.clone(), queue.clone());
    let copy = LocalCopy {
        host: Arc::new(host),
        edge,
        queue,
        cores,
        access: process.access(),
        files: process.folder().disk.clone(),
        clock: process.clock(),
        retention_days: config.local_copy.retention_days(),
        max_bytes: config.local_copy.max_size.get(),
        status,
    };
    let router = serve(process, name, statuses, fallback)?;
    let workers = Workers::start("local-copy", THREADS, QUERY_NICE)
        .context("cannot start the threads of the local copy")?;
    let mut stage = TaskGroup::default();
    stage.spawn("the owner of the local copy", |shutdown| async move {
        workers.run(copy.run(shutdown)).await;
    });
    Ok(RunningCopy { stage, router })
}

/// Deletes the copy of an edge that no longer keeps one. No retention would apply to its data.
pub(crate) async fn delete(data: &Path) -> Result<()> {
    let folder = data.join(DIR);
    delete_folder(folder.clone())
        .await
        .with_context(|| format!("cannot delete {}", folder.display()))
}

fn rule_options(process: &Process, name: &str) -> Result<tributary_rules::Options> {
    let config = process.config();
    let alertmanagers = config.local_copy.alertmanagers.iter().map(alertmanager_target);
    let webhooks = config.local_copy.webhooks.iter().map(webhook_target);
    let usual = super::rules::evaluation_options(process);
    // An Alertmanager knows an alert by its labels. Without `edge`, the end of this edge's alert
    // would resolve that of the cores or of another edge.
    let configured = config.edge.external_labels.iter().map(|(name, value)| (&**name, &**value));
    let labels =
        Labels::from_pairs(configured.chain(usual.external.labels.iter()).chain([("edge", name)]));
    Ok(tributary_rules::Options {
        alertmanagers: alertmanagers.chain(webhooks).collect::<Result<_>>()?,
        external: External { labels, ..usual.external.clone() },
        ..usual
    })
}

/// Returns a router that hands each request to the query API of the local copy's current embedded
/// core, or to `fallback` while none runs.
fn serve(
    process: &mut Process,
    name: &str,
    mut statuses: watch::Receiver<CopyStatus>,
    fallback: Router,
) -> Result<Router> {
    let config = process.config();
    let workers =
        Workers::start("queries", RUNNING_QUERIES + config.query.thread_count(), QUERY_NICE)
            .context("cannot start the threads for queries")?;
    let mut setup = QueryApi::new(process, workers, &config.local_copy.alertmanagers);
    setup.options.max_running = RUNNING_QUERIES;
    setup.options.edge_view = Some(format!(
        "This is the view of the edge {name}. It has only what this edge has received, for up to {}.",
        config.local_copy.retention
    ));
    let guard = process.endpoints().guard().clone();
    let registry = process.registry().clone();
    let edges = process.edges().statuses();
    let (current, routers) = watch::channel(fallback.clone());
    process.input_stage().spawn_finite("the API of the local copy", async move {
        while statuses.changed().await.is_ok() {
            let core = statuses.borrow_and_update().core.clone();
            let router = core.map_or(fallback.clone(), |core| {
                let api = setup.build(&core, None, core.control.edges.with_own(edges.clone()));
                let metrics = self_metrics::metrics_route(registry.clone());
                guard.protect(api::routes(api).merge(web::routes()).merge(metrics))
            });
            current.send_modify(|served| *served = router);
        }
        current.send_modify(|served| *served = fallback);
    });
    Ok(Router::new().fallback(move |request: Request| {
        let router = routers.borrow().clone();
        router.oneshot(request)
    }))
}

fn observe(process: &Process, statuses: watch::Receiver<CopyStatus>, queue: Arc<CopyQueue>) {
    let observed = statuses.clone();
    process.registry().add(&[], move || {
        let status = observed.borrow();
        vec![
            BYTES.with_value(&[], status.used_bytes as f64),
            RUNNING.with_value(&[], status.core.is_some().into()),
            NOTIFYING.with_value(&[], status.takeover.goes_on().into()),
            DROPPED.with_value(&[], queue.dropped() as f64),
        ]
    });
    process.health().watch("local_copy", move || {
        let CopyStatus { core, failure, refusal, .. } = statuses.borrow().clone();
        if let Some(failure) = failure {
            return ComponentHealth::degraded(format!("the local copy has stopped: {failure}"));
        }
        if let Some(core) = core
            && let Some(problem) = core.rules.health().notification_problems.pop()
        {
            return ComponentHealth::degraded(problem);
        }
        match refusal {
            Some(refusal) => ComponentHealth::degraded(format!(
                "the local copy gets no rules and deletes: {refusal}"
            )),
            None => ComponentHealth::Ok,
        }
    });
}

#[async_trait]
impl CopyHost for Host {
    async fn open(&self) -> Result<(Environment, tributary_core::Options), String> {
        let Host { config, budgets, .. } = self;
        let disk = RealDisk::open(self.folder.clone(), options::disk(budgets));
        let environment =
            Environment::new(disk.map_err(|error| error.to_string())?, Arc::new(SystemClock));
        let mut store = options::store(&config.store, budgets);
        // Only whole segments are deleted.
        store.log.segment_bytes =
            store.log.segment_bytes.min(config.local_copy.max_size.get() / 32);
        let options = tributary_core::Options {
            store,
            // The built-in edge gets no data, but queries wait for its watermark.
            edge: options::edge(&config.edge, budgets, "edge", &Labels::default()),
            series: options::series(config, budgets, self.access.clone()),
            rules: self.rules.clone(),
            ..tributary_core::Options::default()
        };
        Ok((environment, options))
    }

    async fn delete(&self) -> io::Result<()> {
        delete_folder(self.folder.clone()).await
    }

    async fn space(&self) -> CopySpace {
        let folder = self.folder.clone();
        let used_bytes = spawn_blocking(move || folder_bytes(&folder)).await.unwrap_or(0);
        CopySpace { used_bytes, is_disk_nearly_full: self.disk_space.borrow().is_nearly_full() }
    }

    fn is_short_of_memory(&self) -> bool {
        tributary_memory::used_without_queries_bytes() > self.budgets.soft_limit_bytes / 10 * 9
    }
}

async fn delete_folder(folder: PathBuf) -> io::Result<()> {
    match spawn_blocking(move || std::fs::remove_dir_all(folder)).await? {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        deleted => deleted,
    }
}

/// The total size of the files in a folder and its subfolders. Files that vanish meanwhile do not
/// count.
fn folder_bytes(folder: &Path) -> u64 {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let sizes = entries.filter_map(|entry| {
        let metadata = entry.metadata().ok()?;
        Some(if metadata.is_dir() { folder_bytes(&entry.path()) } else { metadata.len() })
    });
    sizes.sum()
}
