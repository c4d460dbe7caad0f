//! The metrics of the evaluator.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tributary_model::Tenant;
use tributary_runtime::{BudgetMetrics, Counter, Metric, NamedBudget, metric_specs, metrics};
use tributary_time::{Millis, Timestamp};

use super::remote_write::TargetMetrics;
use crate::cluster::document::{Key, Kind};
use crate::cluster::scheduled_group::ScheduledGroup;
use crate::evaluation::Lane;

metrics! {
    #[derive(Default)]
    pub struct RuleMetrics {
        /// 1 on the core that evaluates the rules of the tenant `default`.
        Gauge "tributary_rules_is_evaluator" => pub(super) is_evaluator;
        /// Tenants whose rules this core evaluates.
        Gauge "tributary_rules_tenants" => pub(super) tenants;
        /// Evaluations of rules.
        Counter "tributary_rule_evaluations_total" => pub(super) evaluations;
        /// Evaluations of rules that failed.
        Counter "tributary_rule_evaluation_failures_total" => pub(super) failures;
        /// Timestamps that rule groups skipped, because they took longer than their interval.
        Counter "tributary_rule_group_iterations_missed_total" => pub(super) missed;
        /// Healings that have finished, after an outage of an edge or for other late data.
        Counter "tributary_rule_healings_total" => pub(super) healings;
        /// Healings that could not evaluate all their rules again. `tributary ctl rule list` shows the
        /// reasons.
        Counter "tributary_rule_healing_failures_total" => pub(super) failed_healings;
    } and {
        pub(super) queries: Arc<BudgetMetrics>,
        pub(super) searches: Arc<BudgetMetrics>,
        pub(super) examination_ms: Counter,
        pub(super) groups: Mutex<BTreeMap<Key, GroupMetrics>>,
        pub(super) targets: Mutex<BTreeMap<String, Arc<TargetMetrics>>>,
        pub(super) examinations: Mutex<BTreeMap<Tenant, ExaminationMetrics>>,
        /// The number of each tenant's rule files and backfills that cannot be read.
        pub(super) unreadable: Mutex<BTreeMap<Tenant, usize>>,
        /// The paused lanes, each with whether it has crashed a core.
        pub(super) paused: Mutex<Vec<(Lane, bool)>>,
        /// For each tenant, when a saved state last turned out to be unreadable. The next
        /// evaluation replaces that state.
        pub(super) lost_states: Mutex<BTreeMap<Tenant, Timestamp>>,
    }
}

metric_specs! {
    /// Stored rule files, backfills and alert states that [cannot be
    /// read](../guides/operations.md#tributaryrulesunreadable). An alert state counts for 15
    /// minutes. Only on the tenant's evaluator.
    Gauge "tributary_rules_unreadable" ["tenant"] => UNREADABLE;
    /// 1 while a tenant's own `rules` or its `slos` are [paused](../guides/rules.md#pausing-rules).
    /// The cause is `crash` or `operator`. Only on the tenant's evaluator.
    Gauge "tributary_rules_paused" ["tenant", "kind", "cause"] => PAUSED;
    /// Rules in the rule group whose last evaluation failed. Only on the tenant's evaluator.
    Gauge "tributary_rules_failing" ["tenant", "file", "rule_group"] => FAILING;
    /// How long the rule group's next evaluation is overdue. Only on the tenant's evaluator.
    Gauge "tributary_rule_group_lag_seconds" ["tenant", "file", "rule_group"] => LAG;
    /// How long the rule group's last evaluation took. Only on the tenant's evaluator.
    Gauge "tributary_rule_group_last_duration_seconds" ["tenant", "file", "rule_group"]
        => LAST_DURATION;
    /// The time for which the evaluator has searched incidents.
    Counter "tributary_incident_search_seconds_total" => SEARCH_SECONDS;
    /// Incidents that go on. Only on the tenant's evaluator.
    Gauge "tributary_incidents_ongoing" ["tenant"] => ONGOING;
    /// The age of the latest data that was searched for incidents. Up to a minute is usual. Only on
    /// the tenant's evaluator.
    Gauge "tributary_incident_search_lag_seconds" ["tenant"] => SEARCH_LAG;
    /// The memory in which the search for incidents keeps the latest steps. Only on the tenant's evaluator.
    Gauge "tributary_incident_search_bytes" ["tenant"] => SEARCH_BYTES;
}

/// How long a rule group's unreadable saved state counts in `tributary_rules_unreadable`, so that
/// an alert on that metric can fire.
const LOST_STATE: Millis = Millis::from_mins(15);

pub(super) struct GroupMetrics {
    pub(super) scheduled: Arc<ScheduledGroup>,
    /// When the next timestamp is due.
    pub(super) due_at: Timestamp,
    /// When the rule group last skipped timestamps.
    pub(super) skipped_at: Option<Timestamp>,
    pub(super) failing: usize,
    pub(super) seconds: f32,
}

pub(super) struct ExaminationMetrics {
    /// The end of the latest step that was searched for incidents, or the Unix epoch if none has
    /// been yet.
    pub(super) examined_to: Timestamp,
    pub(super) ongoing: usize,
    pub(super) bytes: usize,
}

impl RuleMetrics {
    pub fn budgets(&self) -> Vec<NamedBudget> {
        vec![("rule_queries", self.queries.clone()), ("incident_searches", self.searches.clone())]
    }

    /// The time at which the next evaluations of half of the tenants were or will be due.
    ///
    /// A tenant's time is the median of its built-in rule groups, so that its own rules cannot make
    /// the core seem late, or else of its own. Those that wait for others do not count, or one slow
    /// rule group could make most of them late.
    pub(super) fn median_due_at(&self) -> Option<Timestamp> {
        let groups = self.groups.lock();
        let independent = groups.values().filter(|group| group.scheduled.inputs.is_empty());
        let independent: Vec<_> = independent.collect();
        let mut medians = Vec::new();
        for groups in independent.chunk_by(|a, b| a.scheduled.tenant == b.scheduled.tenant) {
            let has_built_in = groups.iter().any(|group| group.scheduled.is_built_in());
            let telling =
                groups.iter().filter(|group| group.scheduled.is_built_in() == has_built_in);
            medians.extend(median(telling.map(|group| group.due_at).collect()));
        }
        median(medians)
    }

    /// Returns the first result of `find` for the rule groups of a tenant.
    pub(super) fn find_in_groups<T>(
        &self,
        tenant: &Tenant,
        find: impl Fn(&GroupMetrics) -> Option<T>,
    ) -> Option<T> {
        let groups = self.groups.lock();
        let later = groups.range(Kind::Group.key(tenant, "")..).map(|(_, group)| group);
        later.take_while(|group| group.scheduled.tenant == *tenant).find_map(find)
    }

    /// Removes the metrics of the tenants that have moved to other cores. Their tasks may still add
    /// some until they are cancelled, so this has to be repeated.
    pub(super) fn retain(&self, is_own: impl Fn(&Tenant) -> bool) {
        self.groups.lock().retain(|_, group| is_own(&group.scheduled.tenant));
        self.unreadable.lock().retain(|tenant, _| is_own(tenant));
        self.examinations.lock().retain(|tenant, _| is_own(tenant));
        self.targets.lock().retain(|_, target| {
            let mut sent_until = target.sent_until.lock();
            sent_until.retain(|tenant, _| is_own(tenant));
            !sent_until.is_empty()
        });
    }

    pub fn collect(&self, now: Timestamp) -> Vec<Metric> {
        let mut metrics = self.read(&[]);
        metrics.push(SEARCH_SECONDS.with_value(&[], self.examination_ms.get() as f64 / 1000.0));
        metrics.extend(
            self.targets.lock().iter().flat_map(|(name, target)| target.collect(name, now)),
        );
        let mut unreadable = self.unreadable.lock().clone();
        for (tenant, lost_at) in &*self.lost_states.lock() {
            *unreadable.entry(tenant.clone()).or_default() +=
                usize::from(now - *lost_at < LOST_STATE);
        }
        for (tenant, count) in unreadable.into_iter().filter(|(_, count)| *count > 0) {
            metrics.push(UNREADABLE.with_value(&[tenant.as_str()], count as f64));
        }
        for (lane, has_crashed) in &*self.paused.lock() {
            let cause = if *has_crashed { "crash" } else { "operator" };
            metrics.push(PAUSED.with_value(&[lane.tenant.as_str(), lane.name(), cause], 1.0));
        }
        for GroupMetrics { scheduled, due_at, failing, seconds, .. } in self.groups.lock().values()
        {
            let ScheduledGroup { tenant, file, group, .. } = &**scheduled;
            let labels = &[tenant.as_str(), file, &group.name];
            let behind = (now - *due_at).max(Millis::ZERO).as_secs_f64();
            metrics.extend([
                FAILING.with_value(labels, *failing as f64),
                LAG.with_value(labels, behind),
                LAST_DURATION.with_value(labels, f64::from(*seconds)),
            ]);
        }
        for (tenant, ExaminationMetrics { examined_to, ongoing, bytes }) in
            &*self.examinations.lock()
        {
            let labels = &[tenant.as_str()];
            let behind = (now - *examined_to).max(Millis::ZERO).as_secs_f64();
            metrics.extend([
                ONGOING.with_value(labels, *ongoing as f64),
                SEARCH_BYTES.with_value(labels, *bytes as f64),
            ]);
            if *examined_to > Timestamp::EPOCH {
                metrics.push(SEARCH_LAG.with_value(labels, behind));
            }
        }
        metrics
    }
}

fn median(mut times: Vec<Timestamp>) -> Option<Timestamp> {
    times.sort_unstable();
    times.get(times.len().saturating_sub(1) / 2).copied()
}
