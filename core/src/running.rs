//! The order in which a core starts, drains and stops.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, select_all};
use tokio::time::timeout;
use tracing::{error, info};
use tributary_access::{Fingerprint, new_key};
use tributary_backup::{Backups, Bucket, finish_restore};
use tributary_control::{Control, ControlError, CoreService, RetentionTask, source_changes};
use tributary_disk::{Disk, Files};
use tributary_edge::{BootIdentity, Edge, EdgeHandle};
use tributary_identity::{NodeIdentity, OPERATOR_KEY_FILE, renew_as_core};
use tributary_link::quinn::Endpoint;
use tributary_metadata::{EdgeMember, MetadataCommand};
use tributary_parquet::{ParquetMetrics, ParquetService};
use tributary_proto::link::Levels;
use tributary_raft::{
    Cluster, LinkedCore, MembershipError, RaftNode, ReplicatedStore, ShardReads,
    maintain_membership,
};
use tributary_reader::Reader;
use tributary_rules::{Alertmanagers, EvaluatorService, RuleMetrics, Rules};
use tributary_runtime::{Clock, ClusterClock, Shutdown, Task, TaskFailure, TaskGroup};
use tributary_store::{ScrubHandle, Scrubber};

use crate::environment::{Environment, Executor};
use crate::error::CoreError;
use crate::joined_core::JoinedCore;
use crate::options::Options;
use crate::series::{Facts, ReadService};

/// A running core, which owns all its tasks.
pub struct Core {
    handle: CoreHandle,
    stages: Stages,
    files: Arc<dyn Files>,
    clock: Arc<dyn Clock>,
    edge_options: tributary_edge::Options,
    parquet_options: Option<tributary_parquet::Options>,
    drain_delay: Duration,
    /// The threads for the evaluator of rules, until it is started.
    rule_executor: Option<Executor>,
}

/// The parts of a running core that serve requests.
#[derive(Clone)]
pub struct CoreHandle {
    pub cluster: Cluster,
    pub control: Arc<Control>,
    /// The built-in edge.
    pub edge: EdgeHandle,
    /// The series of all shards of the cluster.
    pub series: Reader,
    pub rules: Arc<Rules>,
    pub rule_metrics: Arc<RuleMetrics>,
    pub alertmanagers: Arc<Alertmanagers>,
    pub scrub: ScrubHandle,
    pub backups: Arc<Backups>,
    pub parquet_metrics: Arc<ParquetMetrics>,
}

/// The tasks of a core, grouped into stages. They stop in the order of the fields, since each sends
/// through the later ones.
#[derive(Default)]
struct Stages {
    services: TaskGroup,
    edge: TaskGroup,
    store: TaskGroup,
    link: TaskGroup,
}

impl Core {
    /// Finds the core's cluster, and opens its data. A core without data waits until it has joined
    /// or bootstrapped a cluster.
    pub fn start(
        environment: Environment,
        options: Options,
    ) -> BoxFuture<'static, Result<Core, CoreError>> {
        Box::pin(async move {
            let stages = Stages::default();
            tokio::select! {
                biased;
                failure = stages.failed() => Err(failure.into()),
                started = Core::start_in(stages, environment, options) => started,
            }
        })
    }

    fn start_in(
        mut stages: Stages,
        mut environment: Environment,
        options: Options,
    ) -> BoxFuture<'static, Result<Core, CoreError>> {
        Box::pin(async move {
            // This starts early, so that the names are resolved when the first alert fires.
            let alertmanagers = Alertmanagers::new(&options.rules, options.standby);
            let files = environment.disk.clone();
            let clock: Arc<dyn Clock> = environment.clock.clone();
            let notifications = alertmanagers.clone().run(clock.clone());
            stages.services.spawn_endless("the notifications", notifications);
            let joined =
                JoinedCore::join(&mut environment, options.member, &mut stages.link).await?;
            let disk = environment.disk.clone();
            let cluster = open_store(
                disk,
                options.store,
                joined.node.clone(),
                clock.clone(),
                &mut stages.store,
            )
            .await?;

            let identity = environment.identity;
            let backups =
                Backups::new(cluster.clone(), environment.backup, options.backup, identity.clone());
            Box::pin(finish_restore(&cluster, &*files, environment.restore_from.as_ref())).await?;
            let scrub =
                start_scrubber(&cluster, files.clone(), options.scrub_every, &clock, &mut stages);

            let rules = Rules::new(cluster.clone(), options.rules, clock.clone());
            let facts = Arc::new(Facts { cluster: cluster.clone(), rules: rules.clone() });
            let local = Reader::new(cluster.store().clone(), options.series, facts, clock.clone());
            let mut series = local.clone();
            if joined.edge_member().is_some() {
                series = series.with_others(ShardReads::new(cluster.clone()));
            }
            let observed = backups.clone();
            let backup_problem = Arc::new(move || observed.problem());
            let control = Arc::new(Control::new(
                cluster.clone(),
                rules.clone(),
                series.clone(),
                identity.clone(),
                backup_problem,
                options.configured_settings,
            ));
            joined.apply_settings(&control, &mut stages.services).await?;
            if let Some(identity) = identity {
                finish_bootstrap(&identity, &control, &*files).await?;
                let renewal = renew_certificates(identity, control.clone(), joined.endpoint());
                stages.link.spawn_endless("the renewal of the certificates", renewal);
            }

            let edge_options =
                tributary_edge::Options { access: cluster.access().clone(), ..options.edge };
            let edge = start_edge(&edge_options, files.clone(), &clock, &cluster, &mut stages.edge)
                .await?;
            if let Some(member) = joined.edge_member() {
                let reader = ReadService { reader: local, executor: environment.query_executor };
                joined.linked.serve(CoreService::new(control.clone(), Arc::new(reader)));
                let reports =
                    report_requests(control.clone(), edge.clone(), member.name.to_string());
                stages.services.spawn_endless("the sample of requests", reports);
                let registration = register_edge(cluster.clone(), edge.id().to_string(), member);
                stages.services.spawn_finite("the registration of the built-in edge", registration);
            }
            let sources = report_sources(cluster.clone(), edge.clone(), clock.clone());
            stages.services.spawn_endless("the report of Kafka sources", sources);
            let handle = CoreHandle {
                cluster,
                control,
                edge,
                series,
                rules,
                rule_metrics: Arc::default(),
                alertmanagers,
                scrub,
                backups,
                parquet_metrics: Arc::default(),
            };
            Ok(Core {
                handle,
                stages,
                files,
                clock,
                edge_options,
                parquet_options: options.table,
                drain_delay: options.drain_delay,
                rule_executor: Some(environment.rule_executor),
            })
        })
    }

    /// Fills the shards of a data folder that was prepared for a copy. It starts no edge and no
    /// service, so the data stays as it was.
    pub fn restore_copy(
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
        source: &Bucket,
        options: Options,
    ) -> BoxFuture<'_, Result<(), CoreError>> {
        Box::pin(async move {
            let linked = LinkedCore::open(disk.clone(), options.member, None).await?;
            let node = linked.join(ClusterClock::new(clock.clone())).await?;
            let mut stage = TaskGroup::default();
            let failed = stage.failed();
            let restore = Box::pin(async {
                let cluster =
                    open_store(disk.clone(), options.store, node, clock, &mut stage).await?;
                Ok(finish_restore(&cluster, &*disk, Some(source)).await?)
            });
            let restored = tokio::select! {
                failure = failed => Err(failure.into()),
                restored = restore => restored,
            };
            stage.stop().await?;
            restored
        })
    }

    pub fn handle(&self) -> &CoreHandle {
        &self.handle
    }

    /// Applies the retention, evaluates rules and takes part in changes of the cluster. Returns
    /// `Ok` when the core was drained and has left. The caller may drop the future at any time, and
    /// then calls [`stop`](Self::stop) in any case.
    pub fn run(&mut self) -> BoxFuture<'_, Result<(), CoreError>> {
        Box::pin(async move {
            self.start_services();
            let cluster = self.handle.cluster.clone();
            let control = self.handle.control.clone();
            let failed = self.stages.failed();
            let drain = Box::pin(async {
                cluster.await_drain().await;
                tokio::time::sleep(self.drain_delay).await;
                self.drain_edge().await
            });
            tokio::select! {
                failure = failed => Err(failure.into()),
                Err(error) = drain => Err(error),
                never = control.run() => match never {},
                reason = maintain_membership(&cluster) => match reason {
                    MembershipError::Drained => Ok(()),
                    other => Err(other.into()),
                },
            }
        })
    }

    /// Stops retention and the rules ahead of the other stages, so that no rule is evaluated while
    /// the caller stops its receivers and edges.
    pub async fn stop_services(&mut self) -> Result<(), TaskFailure> {
        self.stages.services.stop().await
    }

    /// Stops all stages in order, even if one fails.
    pub async fn stop(self) -> Result<(), TaskFailure> {
        let Stages { services, edge, store, link } = self.stages;
        let mut stopped = Ok(());
        for mut stage in [services, edge, store, link] {
            stopped = stopped.and(stage.stop().await);
        }
        stopped
    }

    fn start_services(&mut self) {
        let Some(executor) = self.rule_executor.take() else { return };
        let CoreHandle { cluster, rules, series, rule_metrics, alertmanagers, backups, .. } =
            self.handle.clone();
        let evaluator =
            EvaluatorService { rules, source: series, alertmanagers, metrics: rule_metrics };
        let services = &mut self.stages.services;
        services.spawn("the evaluator of rules", |shutdown| executor(evaluator.run(shutdown)));
        let learner = self.handle.control.templates.learner.clone();
        services.spawn_restarting("the learning of templates", move || learner.clone().run());
        services.spawn_endless("the backup", backups.run());
        if let Some(options) = self.parquet_options.take() {
            let metrics = self.handle.parquet_metrics.clone();
            let export = ParquetService { cluster: cluster.clone(), options, metrics };
            services.spawn_restarting("the Parquet export", move || export.clone().run());
        }
        services.spawn("the retention task", |shutdown| RetentionTask::new(cluster).run(shutdown));
    }

    /// Makes the built-in edge reject spans, waits until the shards have all that it has accepted,
    /// and tells the cluster so.
    async fn drain_edge(&mut self) -> Result<(), CoreError> {
        info!(
            "this core is being drained: it accepts no more spans, and sends what its journal holds"
        );
        self.stages.edge.stop().await?;
        let cluster = &self.handle.cluster;
        let edge = Edge::open_to_drain(
            self.edge_options.clone(),
            self.files.clone(),
            self.clock.clone(),
            Arc::new(cluster.clone()),
        )
        .await?;
        let (_stop, shutdown) = Shutdown::channel();
        Task::spawn("a draining edge", edge.run(shutdown)).await?;
        let sent = MetadataCommand::JournalSent { id: cluster.id() };
        Ok(cluster.change_eventually(sent).await.map_err(ControlError::from)?)
    }
}

impl Stages {
    /// Waits for the first failure of a task in any stage.
    fn failed(&self) -> impl Future<Output = TaskFailure> + use<> {
        let stages = [&self.services, &self.edge, &self.store, &self.link];
        select_all(stages.map(TaskGroup::failed)).map(|(failure, ..)| failure)
    }
}

/// Opens the shards, and waits until their Raft groups run.
async fn open_store(
    disk: Arc<dyn Disk>,
    options: tributary_store::Options,
    node: Arc<RaftNode>,
    clock: Arc<dyn Clock>,
    stage: &mut TaskGroup,
) -> Result<Cluster, CoreError> {
    let (store, shards) = ReplicatedStore::open(disk, options, node).await?;
    let cluster = Cluster::new(shards.with_clock(clock), store.groups().clone());
    stage.spawn("the store", |shutdown| store.run(shutdown));
    cluster.ready().await;
    if cluster.is_alone() && !cluster.has_state() {
        return Err(CoreError::DamagedMetadata);
    }
    Ok(cluster)
}

async fn start_edge(
    options: &tributary_edge::Options,
    files: Arc<dyn Files>,
    clock: &Arc<dyn Clock>,
    cluster: &Cluster,
    stage: &mut TaskGroup,
) -> Result<EdgeHandle, CoreError> {
    let identity = BootIdentity::random();
    let shards = Arc::new(cluster.clone());
    let (edge, handle) =
        Edge::open(options.clone(), identity, files, clock.clone(), shards).await?;
    stage.spawn("the built-in edge", |shutdown| edge.run(shutdown));
    Ok(handle)
}

/// Creates the first operator API key if this core is bootstrapping a cluster. After a crash in
/// between, the next start makes another one.
async fn finish_bootstrap(
    identity: &NodeIdentity,
    control: &Control,
    files: &dyn Files,
) -> Result<(), CoreError> {
    if identity.is_bootstrapping() {
        let key = new_key();
        files.replace(OPERATOR_KEY_FILE, format!("{key}\n").into()).await?;
        Box::pin(control.api_keys.put_first_operator_key(Fingerprint::digest(key))).await?;
        info!(
            "this core has bootstrapped or restored a cluster, and its new operator key is in the file {OPERATOR_KEY_FILE} of the data folder"
        );
        identity.finish_bootstrap().await?;
    }
    Ok(())
}

fn start_scrubber(
    cluster: &Cluster,
    disk: Arc<dyn Disk>,
    every: Duration,
    clock: &Arc<dyn Clock>,
    stages: &mut Stages,
) -> ScrubHandle {
    let (scrubber, handle) = Scrubber::new(cluster.store().clone(), disk, every, clock.clone());
    stages.store.spawn("the scrubber", |shutdown| scrubber.run(shutdown));
    handle
}

async fn renew_certificates(
    identity: Arc<NodeIdentity>,
    control: Arc<Control>,
    link: Option<Endpoint>,
) {
    let lifetime = || control.settings.get().certificate_lifetime.get();
    if let Err(error) = renew_as_core(identity, lifetime, link).await {
        error!("the core cannot issue its certificates: {error}");
    }
}

/// Passes the request fingerprints that the built-in edge has sampled to the search for duplicate
/// requests, every ten seconds. Other edges send theirs with their reports.
async fn report_requests(control: Arc<Control>, edge: EdgeHandle, name: String) {
    loop {
        tokio::time::sleep(Duration::from_secs(10)).await;
        control.duplicates.add(name.clone(), edge.metrics().sampled_requests.take());
    }
}

/// Stores the feeds and watermarks of the built-in edge's Kafka sources in the cluster metadata. Other
/// edges send theirs with their reports.
async fn report_sources(cluster: Cluster, edge: EdgeHandle, clock: Arc<dyn Clock>) {
    let sources = edge.sources();
    loop {
        let _ = timeout(Duration::from_secs(10), sources.await_report(&*clock)).await;
        if cluster.membership().level < Levels::SOURCE_WATERMARKS {
            continue;
        }
        let Some(pending) = sources.report(clock.now()) else { continue };
        let changes = source_changes(&cluster.metadata(), edge.id(), &pending.reports);
        for change in changes.expect("the edge's own report is valid") {
            // Such a command is never refused.
            let _ = cluster.change_eventually(change).await;
        }
        sources.confirm(pending);
    }
}

/// Registers the built-in edge, so that queries on other cores do not wait for it while this core
/// is down.
async fn register_edge(cluster: Cluster, id: String, member: EdgeMember) {
    cluster.await_membership(|membership| membership.cores.len() > 1).await;
    if let Err(reason) = cluster.change_eventually(MetadataCommand::JoinEdge { id, member }).await {
        error!("the cluster refuses the core's own edge: {reason}");
    }
}
