//! The evaluator of a core: it runs the rules of the tenants that are assigned to this core
//! (decision 0138).
//!
//! ```text
//! assignment   the leader of the states of rules assigns each tenant to a core
//!   tenant     on that core: a Role with a fencing token, a Context, and these tasks
//!     ├─ one for each rule group, and one for each target of remote write
//!     ├─ the search for incidents, and the thresholds of SLOs
//!     └─ backfills, and the watch over late data, outages and lag
//! Resources    what the tenants of a core share: slots, watermarks, and the Writer to Raft
//! ```

pub(crate) mod alertmanagers;
mod assignment;
mod backfill;
mod context;
mod core_reports;
mod group_task;
mod incidents;
mod lagging;
mod late_pace;
mod lost_edges;
pub(crate) mod metrics;
mod notification;
mod notification_queue;
mod objectives;
mod outages;
mod pace;
mod readiness;
pub(crate) mod remote_write;
mod resources;
mod role;
mod standby;
mod tenant_tasks;
mod time_share;
mod writer;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::time::sleep;
use tracing::{debug, info};
use tributary_metadata::MetadataCommand;
use tributary_model::Tenant;
use tributary_reader::Reader;
use tributary_runtime::{Shutdown, Task};

pub use self::alertmanagers::Alertmanagers;
use self::assignment::Assignment;
use self::context::Context;
pub use self::metrics::RuleMetrics;
use self::resources::Resources;
use self::role::{Deposed, Role, RoleCheck};
pub use self::standby::Standby;
use crate::cluster::Rules;
use crate::cluster::pauses::Pauses;

/// The interval at which a core checks which tenants it has, and whether their rules have changed.
const LOOK_EVERY: Duration = Duration::from_millis(500);

pub struct EvaluatorService {
    pub rules: Arc<Rules>,
    /// The source that reads all shards of the cluster.
    pub source: Reader,
    pub alertmanagers: Arc<Alertmanagers>,
    pub metrics: Arc<RuleMetrics>,
}

/// The tasks of one tenant. They are cancelled at any point when it moves to another core, and the
/// next evaluator repeats what was not saved.
struct RunningTenant {
    context: Arc<Context>,
    task: Task<Result<(), Deposed>>,
}

impl EvaluatorService {
    pub fn run(self, shutdown: Shutdown) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let resources = Arc::new(Resources::new(self));
            tokio::select! {
                biased;
                () = shutdown.requested() => {}
                () = Box::pin(resources.writer.run()) => {}
                () = Box::pin(resources.watch_arrivals()) => {}
                () = Box::pin(core_reports::write(&resources)) => {}
                () = Box::pin(evaluate_own_tenants(&resources)) => {}
            }
            core_reports::withdraw(&resources.rules.cluster).await;
        })
    }
}

async fn evaluate_own_tenants(resources: &Arc<Resources>) {
    let Resources { rules, metrics, alertmanagers, .. } = &**resources;
    let mut assignment = Assignment::new(resources);
    let mut running = BTreeMap::<Tenant, RunningTenant>::new();
    // The time since which some tenants of this core cannot be started.
    let mut waiting_since = None;
    loop {
        Box::pin(assignment.maintain()).await;
        let count_before = running.len();
        running.retain(|_, RunningTenant { context, task }| {
            !context.role.has_ended()
                && context.check_pauses().is_ok()
                && task.now_or_never().is_none()
        });
        metrics.retain(|tenant| running.contains_key(tenant));
        let mut new = assignment.own_tenants();
        new.retain(|(tenant, _)| !running.contains_key(tenant));
        waiting_since = (!new.is_empty()).then(|| waiting_since.unwrap_or(rules.clock.now()));
        let is_ready = rules.record_crash().await.is_ok();
        // An evaluator deletes the states of rule groups that it does not know, so it needs the
        // latest rule files.
        if is_ready
            && !new.is_empty()
            && rules.cluster.change(MetadataCommand::Barrier).await.is_ok()
        {
            waiting_since = None;
            for (tenant, evaluator) in new {
                debug!(%tenant, "this node evaluates the rules of a tenant");
                let role = Role::new(resources.writer.clone(), tenant.clone(), evaluator);
                let context = Arc::new(Context::new(resources.clone(), role));
                let task = Task::spawn("the rules of a tenant", tenant_tasks::run(context.clone()));
                running.insert(tenant, RunningTenant { context, task });
            }
        }
        match running.len() {
            count if count == count_before => {}
            0 => info!("this node no longer evaluates the rules"),
            tenants => info!(tenants, "this node evaluates the rules"),
        }
        metrics.tenants.set(running.len() as u64);
        metrics.is_evaluator.set(running.contains_key(&Tenant::default()).into());
        let catalogue = rules.catalogue();
        resources.catalogue.send_if_modified(|known| {
            !Arc::ptr_eq(&std::mem::replace(known, catalogue.clone()), &catalogue)
        });
        for tenant in running.values().filter(|tenant| backfill::has_work(&tenant.context)) {
            tenant.context.backfills.send_replace(());
        }
        report_pauses(resources, &running);
        {
            let due_at = metrics.median_due_at();
            let problems = alertmanagers.problems();
            let mut report = rules.report.lock();
            report.due_at =
                [due_at, waiting_since, assignment.failing_since()].into_iter().flatten().min();
            report.lagging_tenants.retain(|tenant, _| running.contains_key(tenant));
            report.notification_problems = problems;
        }
        sleep(LOOK_EVERY).await;
    }
}

fn report_pauses(resources: &Resources, running: &BTreeMap<Tenant, RunningTenant>) {
    let mut lanes = Vec::new();
    let mut sentences = Vec::new();
    for (tenant, RunningTenant { context, .. }) in running {
        if context.pauses != Pauses::default() {
            let pauses = context.pauses.of(tenant);
            lanes.extend(pauses.map(|(lane, pause)| (lane, !pause.crash.is_empty())));
            sentences.extend(resources.rules.pauses(tenant));
        }
    }
    *resources.metrics.paused.lock() = lanes;
    resources.rules.report.lock().pauses = sentences;
}

impl Drop for RunningTenant {
    fn drop(&mut self) {
        self.context.role.end();
    }
}
