//! Starts the tasks that one tenant's rules need, and starts them again after a failure.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::time::sleep;
use tracing::warn;
use tributary_runtime::{Share, Task, TaskFailure};

use super::context::Context;
use super::group_task::GroupTask;
use super::incidents::{IncidentTask, forget_removed_tenant};
use super::remote_write::{self, TargetTask, forget_removed_targets};
use super::role::Deposed;
use super::writer::LEASE;
use super::{LOOK_EVERY, backfill, lagging, objectives, outages};
use crate::cluster::document::{Key, Kind};
use crate::cluster::pauses::Pauses;
use crate::cluster::versions::RuleVersions;

/// The number of rule groups above which their lineages are computed before they start. Otherwise
/// their tasks could all wait for that at once, each on a thread.
const FEW_GROUPS: usize = 8;

type Outcome = Result<Result<(), Deposed>, TaskFailure>;

struct Tasks {
    context: Arc<Context>,
    keys: BTreeSet<Key>,
    running: FuturesUnordered<BoxFuture<'static, (Key, Outcome)>>,
}

/// Runs the rules of a tenant until this core is no longer its evaluator.
pub(super) async fn run(context: Arc<Context>) -> Result<(), Deposed> {
    if !context.rules.cluster.is_alone() {
        // The previous evaluator may send notifications until then.
        sleep(LEASE).await;
    }
    outages::follow_pauses(&context).await?;
    let mut catalogue = context.resources.catalogue.subscribe();
    let mut tasks = Tasks { context, keys: BTreeSet::new(), running: FuturesUnordered::new() };
    let mut has_ended_tasks = true;
    loop {
        if tasks.load_rules().await || has_ended_tasks {
            tasks.start_missing();
        }
        has_ended_tasks = tokio::select! {
            biased;
            Some(ended) = tasks.running.next() => {
                sleep(LOOK_EVERY).await;
                tasks.remove_ended(ended)?;
                true
            }
            _ = catalogue.changed() => false,
        };
    }
}

impl Tasks {
    /// Gives the tasks the latest rules and limits. Returns whether they have changed.
    async fn load_rules(&mut self) -> bool {
        let Context { rules, resources, tenant, .. } = &*self.context;
        let slot = resources.loads.acquire_for(tenant, Share::All, 1).await;
        let loaded = rules.rules_of(tenant);
        if loaded.groups.len() > FEW_GROUPS {
            loaded.lineages();
        }
        drop(slot);
        let has_changed = self.context.set_rules(loaded);
        if has_changed {
            let unreadable = rules.unreadable(tenant).len();
            self.context.metrics.unreadable.lock().insert(tenant.clone(), unreadable);
        }
        has_changed
    }

    /// Forgets the tasks that have ended. One that has failed is then started again, so that one
    /// tenant's rule cannot stop a core.
    fn remove_ended(&mut self, first: (Key, Outcome)) -> Result<(), Deposed> {
        let mut next = Some(first);
        while let Some((key, outcome)) = next {
            match outcome {
                Ok(ended) => ended?,
                Err(failure) => warn!(%key, "{} starts again", failure.task()),
            }
            self.keys.remove(&key);
            next = self.running.next().now_or_never().flatten();
        }
        Ok(())
    }

    /// Starts the tasks that the rules need and that are not running. The task of a deleted rule
    /// group ends by itself.
    fn start_missing(&mut self) {
        let context = self.context.clone();
        let Context { rules, tenant, pauses, .. } = &*context;
        let loaded = context.tenant_rules();
        for scheduled in &loaded.groups {
            self.start("the evaluation of a rule group", scheduled.key.clone(), |context| {
                GroupTask::run(context, scheduled.clone())
            });
        }
        // These rule groups were deleted while no core evaluated them.
        let book = rules.cluster.rule_states();
        for (name, _) in Kind::Group.named(&book.states, tenant) {
            let key = Kind::Group.key(tenant, name);
            if loaded.is_paused(&key) {
                continue;
            }
            self.start("the removal of a rule group", key.clone(), |context| async move {
                context.role.save([(RuleVersions::key(&key), None), (key, None)].into()).await
            });
        }
        for target in remote_write::targets_of(&context) {
            let key = Kind::Target.key(tenant, &target.name);
            self.start("the remote write to a target", key, |context| {
                TargetTask::run(context, target.clone())
            });
        }
        if !loaded.has_objectives() {
            self.start_one("the cleanup of a removed tenant", forget_removed_tenant);
        } else if pauses.slos.is_none() {
            self.start_one("the search for incidents", IncidentTask::run);
            // A local copy gets its thresholds from its cores, which have a longer history.
            if rules.options.takeover.is_none() {
                self.start_one("the update of SLO thresholds", objectives::keep_thresholds);
            }
        }
        self.start_one("the cleanup of removed targets", forget_removed_targets);
        self.start_one("the watch over lagging rule groups", lagging::watch);
        self.start_one("the watch over late edges", outages::watch_edges);
        self.start_one("the search for handovers", outages::watch_handovers);
        self.start_one("the orders to heal late data", outages::Healer::run);
        // A long backfill that an operator has ordered must not delay those for late edges.
        if *pauses == Pauses::default() {
            self.start_one("the backfill of rules", |context| {
                backfill::run(context, Kind::Backfill)
            });
        }
        self.start_one("the healing of late data", |context| backfill::run(context, Kind::Healing));
    }

    /// Starts a task of which each tenant has one.
    fn start_one<F>(&mut self, name: &'static str, task: impl FnOnce(Arc<Context>) -> F)
    where
        F: Future<Output = Result<(), Deposed>> + Send + 'static,
    {
        self.start(name, format!("{}: {name}", self.context.tenant).into(), task);
    }

    fn start<F>(&mut self, name: &'static str, key: Key, task: impl FnOnce(Arc<Context>) -> F)
    where
        F: Future<Output = Result<(), Deposed>> + Send + 'static,
    {
        if self.keys.insert(key.clone()) {
            let task = Task::spawn(name, task(self.context.clone()));
            self.running.push(task.map(|outcome| (key, outcome)).boxed());
        }
    }
}
