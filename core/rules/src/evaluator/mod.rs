//! The evaluator: the core that leads the Raft group of the states of rules claims the role, and
//! runs a task for each rule group, and one for the incidents of each tenant.

pub(crate) mod alertmanagers;
mod backfill;
mod context;
mod group_task;
mod incidents;
mod lagging;
mod lost_edges;
pub(crate) mod metrics;
mod notification;
mod objectives;
mod outages;
mod pace;
mod readiness;
pub(crate) mod remote_write;
mod role;
mod standby;
mod time_share;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use tributary_reader::Reader;
use tributary_runtime::{Shutdown, Task};

pub use self::alertmanagers::Alertmanagers;
use self::context::Context;
use self::group_task::GroupTask;
use self::incidents::{IncidentTask, forget_removed_tenants};
pub use self::metrics::RuleMetrics;
use self::remote_write::{TargetTask, forget_removed_targets};
use self::role::{Deposed, Role, RoleCheck};
pub use self::standby::Standby;
use crate::cluster::Rules;
use crate::cluster::document::{Key, Kind};
use crate::cluster::health::EvaluatorReport;

/// The interval at which a core checks whether it leads the Raft group of the rule states, and
/// whether the rules have changed.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// The pause between two checks for tasks that have ended and need a restart. It is multiplied by
/// the number of running tasks, up to [`MAX_INSPECTION_PAUSE`], and applies while the rules stay
/// the same.
const INSPECTION_PAUSE_PER_TASK: Duration = Duration::from_millis(5);
const MAX_INSPECTION_PAUSE: Duration = Duration::from_secs(3);

pub struct EvaluatorService {
    pub rules: Arc<Rules>,
    /// The source that reads all shards of the cluster.
    pub source: Reader,
    pub alertmanagers: Arc<Alertmanagers>,
    pub metrics: Arc<RuleMetrics>,
}

/// The tasks that run while this core is the evaluator. They are cancelled at any point when it
/// loses that role, and the next evaluator repeats what was not saved.
struct Tasks {
    context: Arc<Context>,
    running: BTreeMap<Key, Task<Result<(), Deposed>>>,
    inspected_at: Instant,
}

impl EvaluatorService {
    pub fn run(self, shutdown: Shutdown) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            tokio::select! {
                biased;
                () = shutdown.requested() => {}
                () = Box::pin(self.evaluate_while_leading()) => {}
            }
        })
    }

    async fn evaluate_while_leading(self) {
        let EvaluatorService { rules, source, alertmanagers, metrics } = self;
        let cluster = &rules.cluster;
        loop {
            if !cluster.leads_rule_states() {
                *rules.report.lock() = EvaluatorReport::default();
                sleep(LOOK_EVERY).await;
                continue;
            }
            rules.report.lock().due_at.get_or_insert(rules.clock.now());
            if let Some(role) = Role::claim(cluster, rules.clock.now()).await {
                info!("this node evaluates the rules");
                metrics.is_evaluator.set(1);
                let context = Context::new(
                    rules.clone(),
                    role.clone(),
                    source.clone(),
                    alertmanagers.clone(),
                    metrics.clone(),
                );
                let mut tasks = Tasks {
                    context: Arc::new(context),
                    running: BTreeMap::new(),
                    inspected_at: Instant::now(),
                };
                while cluster.leads_rule_states() && !role.has_ended() {
                    tasks.follow_catalogue();
                    sleep(LOOK_EVERY).await;
                    let due_at = metrics.median_due_at();
                    let problems = alertmanagers.problems();
                    let mut report = rules.report.lock();
                    report.due_at = due_at;
                    report.notification_problems = problems;
                }
                info!("this node no longer evaluates the rules");
            }
            sleep(LOOK_EVERY).await;
        }
    }
}

impl Tasks {
    /// Starts the tasks that the catalogue needs and that are not running. The task of a deleted
    /// rule group ends by itself.
    fn follow_catalogue(&mut self) {
        let context = self.context.clone();
        let catalogue = self.context.rules.catalogue();
        let has_changed = context.catalogue.send_if_modified(|known| {
            !Arc::ptr_eq(&std::mem::replace(known, catalogue.clone()), &catalogue)
        });
        let tasks = self.running.len();
        let pause = MAX_INSPECTION_PAUSE.min(INSPECTION_PAUSE_PER_TASK * tasks as u32);
        if !has_changed && self.inspected_at.elapsed() < pause {
            return;
        }
        self.inspected_at = Instant::now();
        let unreadable = context.rules.all_unreadable().into_iter().map(|(tenant, _)| tenant);
        *context.metrics.unreadable.lock() = unreadable.collect();
        // A task that has failed is started again below, so that one tenant's rule cannot stop a
        // core.
        self.running.retain(|key, task| match task.now_or_never() {
            None => true,
            Some(Ok(_)) => false,
            Some(Err(failure)) => {
                warn!(%key, "{} starts again", failure.task());
                false
            }
        });
        if !has_changed && tasks > 0 && tasks == self.running.len() {
            return;
        }
        for scheduled in catalogue.groups() {
            self.start("the evaluation of a rule group", scheduled.key.clone(), || {
                GroupTask::run(context.clone(), scheduled.clone())
            });
        }
        // These rule groups were deleted while no core evaluated them.
        let book = context.rules.cluster.rule_states();
        for key in
            Kind::Group.all(&book.states).map(|(tenant, name, _)| Kind::Group.key(&tenant, name))
        {
            let role = context.role.clone();
            self.start("the removal of a rule group", key.clone(), || async move {
                role.save([(key, None)].into()).await
            });
        }
        for target in &context.rules.options.remote_write {
            self.start(
                "the remote write to a target",
                Kind::Target.key(&target.tenant, &target.name),
                || TargetTask::run(context.clone(), target.clone()),
            );
        }
        for tenant in catalogue.tenants() {
            self.start("the search for incidents", Kind::Examination.key(tenant, ""), || {
                IncidentTask::run(context.clone(), tenant.clone())
            });
        }
        self.start("the cleanup of removed tenants", "removed tenants".into(), || {
            forget_removed_tenants(context.clone())
        });
        self.start("the cleanup of removed targets", "removed targets".into(), || {
            forget_removed_targets(context.clone())
        });
        // A local copy gets its thresholds from its cores, which have a longer history.
        if context.rules.options.takeover.is_none() {
            self.start("the update of SLO thresholds", "thresholds".into(), || {
                objectives::keep_thresholds(context.clone())
            });
        }
        self.start("the reading of watermarks", "watermarks".into(), || {
            context.clone().watch_arrivals()
        });
        self.start("the watch over lagging rule groups", "lagging rules".into(), || {
            lagging::watch(context.clone())
        });
        self.start("the watch over late edges", "late edges".into(), || {
            outages::watch_edges(context.clone())
        });
        self.start("the orders to heal outages", "healer".into(), || {
            outages::Healer::run(context.clone())
        });
        // A long backfill that an operator has ordered must not delay those for late edges.
        for (name, kind) in
            [("the backfill of rules", Kind::Backfill), ("the healing of outages", Kind::Healing)]
        {
            self.start(name, name.into(), || backfill::run(context.clone(), kind));
        }
    }

    fn start<F: Future<Output = Result<(), Deposed>> + Send + 'static>(
        &mut self,
        name: &'static str,
        key: Key,
        task: impl FnOnce() -> F,
    ) {
        self.running.entry(key).or_insert_with(|| Task::spawn(name, task()));
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        self.context.role.end();
        self.context.metrics.is_evaluator.set(0);
        self.context.metrics.groups.lock().clear();
        self.context.metrics.unreadable.lock().clear();
        self.context.metrics.targets.lock().clear();
        self.context.metrics.examinations.lock().clear();
    }
}
