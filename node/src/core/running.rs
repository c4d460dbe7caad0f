//! Starts a core on the machine's disk, clock and threads, and adds it to the metrics and the
//! health of its process.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tracing::{info, warn};
use tributary_api::Workers;
use tributary_config::{Config, settings_named_in};
use tributary_control::HaPairs;
use tributary_core::{Core, CoreError, CoreHandle, Environment, Executor};
use tributary_link::TcpAcceptor;
use tributary_memory::{CountedQuery, QueryBudget};
use tributary_metadata::Membership;
use tributary_model::Labels;
use tributary_raft::Cluster;
use tributary_receivers::serving::WriteHandler;
use tributary_runtime::TaskGroup;

use super::free_space::watch_free_space;
use super::roles::{Profile, Role};
use super::{link, rules};
use crate::health::Health;
use crate::options;
use crate::probe::Target;
use crate::process::ports::Ports;
use crate::process::{DataFolder, Joining, Options, Process, Protection};
use crate::{backup, health, inputs, remote_write};

/// The nice value of the threads that run queries. On a busy processor, such a thread gets a third
/// as much time as one that takes spans or runs Raft.
pub(super) const QUERY_NICE: i32 = 5;

const CHECK_READINESS_EVERY: Duration = Duration::from_millis(500);

pub(super) struct CoreProcess {
    pub(super) profile: Profile,
    pub(super) process: Process,
    pub(super) core: Core,
    /// Accepts the TCP connections of edges that arrive on the admin port. It is `None` if no other
    /// node can reach this core.
    pub(super) link_acceptor: Option<TcpAcceptor>,
    /// The handler of remote write, for the API port and the OTLP/HTTP port.
    pub(super) remote_write: WriteHandler,
    /// The threads that run queries, and the reads of other cores for theirs.
    pub(super) query_workers: Workers,
    /// The edges that are left over from earlier starts of the process. Each ends once it has sent
    /// all its data.
    pub(super) draining_stage: TaskGroup,
    /// The receivers of the demo's edges, which the prober checks.
    pub(super) demo_targets: Vec<Target>,
    #[cfg(test)]
    pub(super) api_table: Vec<tributary_http::Route>,
}

impl CoreProcess {
    pub(super) async fn open(
        profile: Profile,
        options: Options,
        ports: Ports,
        health: Health,
    ) -> Result<Self> {
        let config = &options.config;
        let is_peer = profile.has(Role::Peer);
        ensure!(
            profile.has(Role::RuleLoader) || config.rules.files.is_empty(),
            "rules.files is for 'tributary dev': give the files to a cluster with 'tributary ctl rule apply'"
        );
        let folder = DataFolder::open_for_core(&options).await?;
        let identity = if is_peer || Protection::is_needed(&config.listen, ports.is_exposed()) {
            let joining =
                Joining { init: options.joining.init || !is_peer, ..options.joining.clone() };
            Some(folder.identity(tributary_identity::Role::Core, &joining, config).await?)
        } else {
            None
        };
        inputs::check(&options.config)?;
        let mut process = Process::new(options, ports, folder, identity, health)?;
        // One for each running query, and those over which large queries are divided.
        let threads =
            tributary_api::Options::default().max_running + process.config().query.thread_count();
        let query_workers = Workers::start("queries", threads, QUERY_NICE)
            .context("cannot start the threads for queries")?;
        let (core, link_acceptor) =
            Box::pin(start_core(profile, &mut process, query_workers.clone())).await?;
        log_membership(process.config(), &core.handle().cluster.membership());
        observe(&mut process, core.handle());
        let elector = Arc::new(HaPairs(core.handle().cluster.clone()));
        let remote_write = remote_write::handler(&process, &core.handle().edge, elector);
        Ok(CoreProcess {
            profile,
            process,
            core,
            link_acceptor,
            remote_write,
            query_workers,
            draining_stage: TaskGroup::default(),
            demo_targets: Vec::new(),
            #[cfg(test)]
            api_table: Vec::new(),
        })
    }

    /// Opens the core of `tributary dev` with the default configuration and a backup.
    #[cfg(test)]
    pub(super) async fn open_for_test(data: &std::path::Path) -> Self {
        let mut options = Options { data: data.join("data"), ..Options::default() };
        let key_file = data.join("backup.key");
        std::fs::write(&key_file, "key ".repeat(9)).expect("writes");
        options.config.backup.encryption_key_file = key_file.display().to_string();
        options.config.backup.url = format!("file://{}/backup", data.display());
        // No process listens on these ports, so no probe succeeds by chance.
        let ports = Ports::new(&options.config.listen, 50_000).expect("fits");
        let health = Health::new(Arc::new(tributary_runtime::SystemClock));
        Self::open(super::roles::DEV, options, ports, health).await.expect("opens")
    }

    pub(super) fn cluster(&self) -> &Cluster {
        &self.core.handle().cluster
    }

    pub(super) async fn stop(mut self) -> Result<()> {
        let services = self.core.stop_services().await;
        let stop_core =
            async { services.and(self.draining_stage.stop().await).and(self.core.stop().await) };
        self.process.stop(Box::pin(stop_core)).await
    }
}

async fn start_core(
    profile: Profile,
    process: &mut Process,
    query_workers: Workers,
) -> Result<(Core, Option<TcpAcceptor>)> {
    let rules = rules::options(process)?;
    let config = process.config();
    let mut member = options::core(config, profile.shards);
    member.access = process.access();
    let peer_identity = if profile.has(Role::Peer) { process.endpoints().identity() } else { None };
    let link =
        peer_identity.map(|identity| link::listen(process, identity, &mut member)).transpose()?;
    let (link, link_acceptor) = link.unzip();
    // On the threads of the API, a rule would wait for all running queries each time that it
    // yields.
    let rule_workers = Workers::start("rules", config.query.thread_count(), 0)
        .context("cannot start the threads for rules")?;
    let run_query = executor(query_workers);
    let all_bytes = process.budgets().queries_bytes;
    let restore_from =
        backup::pending_restore_source(&*process.folder().disk, &config.backup).await?;
    let environment = Environment {
        disk: process.folder().disk.clone(),
        clock: process.cluster_clock(),
        identity: process.endpoints().identity().cloned(),
        link,
        backup: backup::configured(&config.backup)?,
        restore_from,
        query_executor: Arc::new(move |read| {
            run_query(Box::pin(CountedQuery::start(QueryBudget::Free { all_bytes }).with(read)))
        }),
        rule_executor: executor(rule_workers),
    };
    // Any other core applies its file, if only once a full disk has free space again.
    let text = match &process.options().config_file {
        Some(file) if profile.has(Role::Peer) => std::fs::read_to_string(file).unwrap_or_default(),
        _ => String::new(),
    };
    let options = tributary_core::Options {
        standby: Arc::default(),
        member,
        configured_settings: settings_named_in(&text),
        store: options::store(&config.store, process.budgets()),
        scrub_every: config.store.scrub.interval.get(),
        drain_delay: process.stop_delay(),
        edge: process.edge_options("edge", &Labels::default()),
        series: options::series(config, process.budgets(), process.access()),
        rules,
        backup: options::backup(&config.backup),
        table: options::parquet_export(&config.parquet_export)
            .context("cannot open the bucket of parquet_export.url")?,
    };
    let key_file = config.backup.encryption_key_file.clone();
    if !["", "-"].contains(&key_file.as_str())
        && let Some(bucket) = &environment.backup
    {
        let reader = backup::follow_keys(key_file, bucket.keys.clone());
        process.input_stage().spawn_endless("the reader of backup.encryption_key_file", reader);
    }
    match Core::start(environment, options).await.map(|core| (core, link_acceptor)) {
        Err(error @ (CoreError::Disk(_) | CoreError::DamagedMetadata)) => {
            Err(error).context(process.folder().cannot_open())
        }
        started => Ok(started?),
    }
}

fn executor(workers: Workers) -> Executor {
    Arc::new(move |work| {
        let workers = workers.clone();
        Box::pin(async move { workers.run(work).await })
    })
}

/// Logs the core's cluster, and whether that overrides the configured number of shards.
fn log_membership(config: &Config, membership: &Membership) {
    info!(cores = membership.staying().count(), "this core belongs to a cluster");
    if ![0, membership.shards.into()].contains(&config.store.shards) {
        warn!(
            "the cluster was created with {} shards, so store.shards has no effect",
            membership.shards
        );
    }
}

fn observe(process: &mut Process, core: &CoreHandle) {
    let CoreHandle { cluster, control, rule_metrics, alertmanagers, backups, .. } = core.clone();
    let clock = process.clock();
    process.registry().add(&[], move || {
        [
            control.collect(),
            cluster.store().collect(),
            cluster.collect_replication(),
            backups.collect(),
            rule_metrics.collect(clock.now()),
            alertmanagers.collect(),
        ]
        .concat()
    });
    let disk = &process.folder().disk;
    let budgets = [core.cluster.budgets(), core.rule_metrics.budgets(), disk.budgets()].concat();
    process.registry().add_budgets(move || budgets.clone());
    let parquet_metrics = core.parquet_metrics.clone();
    process.registry().add(&[], move || parquet_metrics.read(&[]));
    let store = core.cluster.store().clone();
    process.health().watch("store", move || health::store(&store.failed_shards()));
    process.observe_edge("local", &core.edge);
    watch_free_space(process, core.control.disk.clone());
    let status = core.control.status.clone();
    process.health().watch_cluster(status.clone());
    let not_ready = process.health().not_ready("replicas", "the core has just started");
    process.input_stage().spawn_finite("the wait for readiness", async move {
        while let Some(reason) = status.reason_not_ready().await {
            not_ready.set_reason(reason);
            tokio::time::sleep(CHECK_READINESS_EVERY).await;
        }
    });
    // Load balancers send the clients of a draining core to other cores.
    let cluster = core.cluster.clone();
    let health = process.health().clone();
    process.input_stage().spawn_finite("the wait for a drain", async move {
        cluster.await_drain().await;
        health.stop();
    });
}
