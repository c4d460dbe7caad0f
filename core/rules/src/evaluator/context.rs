//! The state that the tasks of one tenant share.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::{Mutex, Notify, mpsc, oneshot, watch};
use tokio::time::Instant;
use tracing::{Instrument, debug_span};
use tributary_model::{Limit, Tenant};
use tributary_query::report::{QueryDescription, Requester, TARGET};
use tributary_query::source::SourceError;
use tributary_reader::{EdgeWatermark, Freshness, History, QueryOptions, QueryReads};
use tributary_time::Timestamp;

use super::metrics::RuleMetrics;
use super::notification::Notification;
use super::notification_queue::Sender;
use super::readiness::{Absent, late_edges};
use super::resources::Resources;
use super::role::{Deposed, Role, RoleCheck};
use super::time_share::TimeShare;
use crate::cluster::backfill::Outages;
use crate::cluster::document::Key;
use crate::cluster::pauses::Pauses;
use crate::cluster::scheduled_group::ScheduledGroup;
use crate::cluster::tenant_rules::TenantRules;
use crate::cluster::{Rules, SLO_FILE};
use crate::definition::RuleGroup;
use crate::evaluation::{Correction, Gap, Lane, Querier, Results, RuleBudget, Stored};

/// How long the queries of one timestamp are repeated while a shard cannot be read. An election
/// takes less.
const RETRY_TIME: Duration = Duration::from_secs(20);
/// For how long a tenant's late data may be healed without a pause, and the seconds of pause that
/// follow each further second.
const HEALING_BURST: Duration = Duration::from_secs(60);
const HEALING_PAUSE_FACTOR: u32 = 10;

pub(super) struct Context {
    pub(super) tenant: Tenant,
    pub(super) role: Role,
    pub(super) resources: Arc<Resources>,
    pub(super) rules: Arc<Rules>,
    pub(super) metrics: Arc<RuleMetrics>,
    /// The tenant's pauses. When they change, all its tasks start again with a new context.
    pub(super) pauses: Pauses,
    /// The tenant's rules as its tasks follow them.
    pub(super) loaded: watch::Sender<Arc<TenantRules>>,
    pub(super) positions: parking_lot::Mutex<BTreeMap<Key, Position>>,
    /// The outages of edges for which no backfill has been ordered yet, as they are saved. The lock
    /// is held while the saved document is changed.
    pub(super) outages: Mutex<Outages>,
    /// Signals that a backfill waits.
    pub(super) backfills: watch::Sender<()>,
    /// The share of the time for the healing of late data that is not the backlog of an edge.
    pub(super) healing_time: TimeShare,
    /// When this core became the tenant's evaluator.
    pub(super) began_at: Timestamp,
    budget: Arc<RuleBudget>,
    /// Backfills have the same limits once more, so that they cannot make a present rule fail.
    backfill_budget: Arc<RuleBudget>,
}

/// The progress of a rule group.
pub(super) struct Position {
    /// Wakes the rule group's task when one of its inputs has advanced.
    pub(super) inputs_advanced: Arc<Notify>,
    /// The time up to which the rule group has stored all its results.
    pub(super) until: Timestamp,
    /// The last timestamp whose evaluation has begun.
    pub(super) last_begun: Timestamp,
    /// Whether the rule group is caught up with the present.
    pub(super) is_current: bool,
    /// The samples that the rule group has computed lately. Dependent rules read them from memory
    /// until all replicas have them.
    pub(super) recent: Vec<Arc<Results>>,
    /// The first timestamp of the rule group's latest batch of evaluations (a pass), from which on
    /// `recent` has all results. `None` if there was no pass, or if a rule has failed in it.
    pub(super) complete_from: Option<Timestamp>,
    pub(super) requests: mpsc::Sender<GroupRequest>,
}

/// A request to the task of a rule group, which alone changes the rule group's state.
pub(super) struct GroupRequest {
    pub(super) change: GroupChange,
    /// Signals that the changed state is saved.
    pub(super) saved: oneshot::Sender<()>,
}

/// A change to the state of a rule group. `rule` is the id of a rule.
pub(super) enum GroupChange {
    /// A healing has evaluated the alerting rule of this name again.
    Alerts {
        rule: u64,
        name: String,
        correction: Correction,
    },
    Gap(Gap),
    /// A backfill has applied a rule of this definition of the rule group to the past.
    Backfilled {
        group: Arc<RuleGroup>,
        rule: u64,
        range: RangeInclusive<Timestamp>,
    },
}

/// The error that a rule group has no task, because it was deleted, or its task is starting again.
pub(super) struct NoGroupTask;

impl Context {
    pub(super) fn new(resources: Arc<Resources>, role: Role) -> Self {
        let tenant = role.tenant().clone();
        let rules = resources.rules.clone();
        Context {
            metrics: resources.metrics.clone(),
            loaded: watch::Sender::new(Arc::new(TenantRules::none(&tenant))),
            pauses: rules.catalogue().pauses(&tenant),
            positions: Default::default(),
            outages: Mutex::new(rules.outages(&tenant)),
            backfills: watch::Sender::default(),
            healing_time: TimeShare::new(HEALING_BURST, HEALING_PAUSE_FACTOR),
            began_at: rules.clock.now(),
            budget: Arc::default(),
            backfill_budget: Arc::default(),
            tenant,
            role,
            resources,
            rules,
        }
    }

    pub(super) fn now(&self) -> Timestamp {
        self.rules.clock.now()
    }

    /// Fails if the tenant's pauses have changed, so that its tasks are about to start again. Rules
    /// that have just been paused must not be taken for deleted ones.
    pub(super) fn check_pauses(&self) -> Result<(), Deposed> {
        let is_current = self.pauses == self.rules.catalogue().pauses(&self.tenant);
        is_current.ok_or(Deposed)
    }

    pub(super) fn tenant_rules(&self) -> Arc<TenantRules> {
        self.loaded.borrow().clone()
    }

    /// Gives the tasks the tenant's latest rules, and applies its limits. Returns whether the rules
    /// have changed.
    pub(super) fn set_rules(&self, rules: Arc<TenantRules>) -> bool {
        let limits = self.rules.cluster.metadata().tenant_registry.limits(&self.tenant);
        for budget in [&self.budget, &self.backfill_budget] {
            budget.set_limits(limits, self.resources.memory.limit_bytes);
        }
        self.loaded.send_if_modified(|known| !Arc::ptr_eq(&std::mem::replace(known, rules), known))
    }

    /// The watermarks of the edges that can send data of the tenant. Their feeds lack what other
    /// edges have taken over.
    pub(super) async fn freshness(&self) -> Freshness {
        let mut freshness = self.resources.freshness().await.for_tenant(&self.tenant);
        if late_edges(&freshness).next().is_some() {
            self.apply_handovers(&mut freshness.edges);
        }
        freshness
    }

    /// Takes what other edges have taken over out of the feeds of these edges. Nothing waits for the
    /// time before a handover either, since its data may never come.
    pub(super) fn apply_handovers(&self, edges: &mut [EdgeWatermark]) {
        let handovers = self.rules.handovers(&self.tenant);
        for EdgeWatermark { edge, watermark, feed, .. } in edges {
            *feed = handovers.missing(*edge, *watermark, feed.clone(), Timestamp::MAX);
        }
    }

    /// Passes a change to the task of a rule group, and waits until that has saved it.
    pub(super) async fn change_group(
        &self,
        group: &Key,
        change: GroupChange,
    ) -> Result<(), NoGroupTask> {
        let task = self.positions.lock().get(group).map(|own| own.requests.clone());
        let (saved, is_saved) = oneshot::channel();
        let request = GroupRequest { change, saved };
        task.ok_or(NoGroupTask)?.send(request).await.map_err(|_| NoGroupTask)?;
        is_saved.await.map_err(|_| NoGroupTask)
    }

    /// Begins the reads of one query.
    pub(super) fn query(&self, options: QueryOptions) -> QueryReads {
        let max_points = Some(self.rules.options.max_points);
        self.resources.source.query(QueryOptions { max_points, ..options })
    }

    /// Runs a read of the shards in a query slot, and with the memory limit of a query. `name`
    /// identifies the read, so that it counts as slow if it was slow the last time.
    pub(super) async fn read<T: Send>(
        &self,
        lane: &Lane,
        name: &str,
        read: BoxFuture<'_, Result<T, SourceError>>,
    ) -> Result<T, SourceError> {
        let Resources { permits, memory, .. } = &*self.resources;
        permits.run(lane, name, memory.run(read)).await
    }

    /// Runs reads of the shards in a slot for the search for incidents.
    pub(super) async fn search<T: Send>(
        &self,
        name: &str,
        reads: BoxFuture<'_, Result<T, SourceError>>,
    ) -> Result<T, SourceError> {
        let Resources { searches, memory, .. } = &*self.resources;
        let lane = Lane::built_in(&self.tenant);
        searches.run(&lane, name, lane.suspect().run(memory.run(reads))).await
    }

    /// Runs reads of the shards that are no PromQL, and logs them as one query if they are slow.
    pub(super) async fn watch<T>(
        &self,
        origin: &str,
        reads: BoxFuture<'_, Result<T, SourceError>>,
    ) -> Result<T, SourceError> {
        let span = debug_span!(target: TARGET, "rule_query", origin);
        let description = QueryDescription {
            requester: Requester::Evaluator,
            ..QueryDescription::new(origin, "")
        };
        let mut watched = self.rules.slow_queries().watch(span, &self.tenant, description);
        let outcome = reads.instrument(watched.span()).await;
        watched.set_outcome(outcome.as_ref().err().map(|error| error.error_type().as_str()));
        outcome
    }

    /// Queues notifications of the evaluator itself, such as those of incidents.
    pub(super) fn notify(&self, notifications: &[Notification]) {
        self.notify_in(&Lane::built_in(&self.tenant), notifications);
    }

    /// Queues notifications. Returns how many were dropped because too many of the lane wait.
    pub(super) fn notify_in(&self, lane: &Lane, notifications: &[Notification]) -> usize {
        // A local copy needs a sender also for the alerts that an earlier copy has left.
        if notifications.is_empty() && self.rules.options.takeover.is_none() {
            return 0;
        }
        let limits = self.rules.cluster.metadata().tenant_registry.limits(&self.tenant);
        let own = limits.alert_bytes.max(Some(Limit::ALERT_BYTES.allowed as u64));
        let role: Arc<dyn RoleCheck> = Arc::new(self.role.clone());
        let max_bytes = Limit::ALERT_BYTES.set_to(own).allowed;
        let sender = Sender { lane: lane.clone(), role, max_bytes };
        self.resources.alertmanagers.notify(&sender, notifications)
    }

    pub(super) fn backfill_querier(&self, scheduled: &ScheduledGroup, absent: &Absent) -> Querier {
        let mut querier = self.querier(scheduled, absent, "backfill".into());
        if !scheduled.is_built_in() {
            querier.budget = self.backfill_budget.clone();
        }
        querier
    }

    /// Creates the querier for a rule group, which does not wait for the `absent` data. `origin`
    /// names the purpose of its queries in the log of slow queries.
    pub(super) fn querier(
        &self,
        scheduled: &ScheduledGroup,
        absent: &Absent,
        origin: String,
    ) -> Querier {
        let is_slo = scheduled.file == SLO_FILE;
        let options = QueryOptions {
            history: if is_slo { History::OnlySpans } else { History::WithOldSeries },
            not_awaited: absent.not_awaited.clone(),
            needs_all_shards: false,
            max_points: Some(self.rules.options.max_points),
        };
        Querier {
            engine: self.resources.engine.clone(),
            lane: scheduled.lane(),
            budget: if scheduled.is_built_in() { Arc::default() } else { self.budget.clone() },
            stored: Some(Stored::new(self.resources.source.clone(), options)),
            recent: Vec::new(),
            is_in_memory: |_| false,
            permits: self.resources.permits.clone(),
            memory: self.resources.memory.clone(),
            retry_until: Instant::now()
                + if absent.lacks_shards { Duration::ZERO } else { RETRY_TIME },
            slow_queries: self.rules.slow_queries().clone(),
            origin,
        }
    }
}
