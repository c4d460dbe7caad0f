//! The metrics of the evaluator.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tributary_model::Tenant;
use tributary_runtime::{BudgetMetrics, Counter, Metric, NamedBudget, metric_specs, metrics};
use tributary_time::{Millis, Timestamp};

use super::remote_write::TargetMetrics;
use crate::cluster::document::Key;
use crate::cluster::scheduled_group::ScheduledGroup;

metrics! {
    #[derive(Default)]
    pub struct RuleMetrics {
        /// 1 on the core that evaluates the rules.
        Gauge "tributary_rules_is_evaluator" => pub(super) is_evaluator;
        /// Evaluations of rules.
        Counter "tributary_rule_evaluations_total" => pub(super) evaluations;
        /// Evaluations of rules that failed.
        Counter "tributary_rule_evaluation_failures_total" => pub(super) failures;
        /// Timestamps that rule groups skipped, because they took longer than their interval.
        Counter "tributary_rule_group_iterations_missed_total" => pub(super) missed;
    } and {
        pub(super) queries: Arc<BudgetMetrics>,
        pub(super) searches: Arc<BudgetMetrics>,
        pub(super) examination_ms: Counter,
        pub(super) groups: Mutex<BTreeMap<Key, GroupMetrics>>,
        pub(super) targets: Mutex<BTreeMap<String, Arc<TargetMetrics>>>,
        pub(super) examinations: Mutex<BTreeMap<Tenant, ExaminationMetrics>>,
        /// The tenant of each rule file and backfill that cannot be read.
        pub(super) unreadable: Mutex<Vec<Tenant>>,
        /// For each tenant, when a saved state last turned out to be unreadable. The next
        /// evaluation replaces that state.
        pub(super) lost_states: Mutex<BTreeMap<Tenant, Timestamp>>,
    }
}

metric_specs! {
    /// Stored rule files, backfills and alert states that [cannot be
    /// read](../guides/operations.md#tributaryrulesunreadable). An alert state counts for 15
    /// minutes. Only on the evaluator.
    Gauge "tributary_rules_unreadable" ["tenant"] => UNREADABLE;
    /// Rules in the rule group whose last evaluation failed. Only on the evaluator.
    Gauge "tributary_rules_failing" ["tenant", "file", "rule_group"] => FAILING;
    /// How long the rule group's next evaluation is overdue. Only on the evaluator.
    Gauge "tributary_rule_group_lag_seconds" ["tenant", "file", "rule_group"] => LAG;
    /// How long the rule group's last evaluation took. Only on the evaluator.
    Gauge "tributary_rule_group_last_duration_seconds" ["tenant", "file", "rule_group"]
        => LAST_DURATION;
    /// The time for which the evaluator has searched incidents.
    Counter "tributary_incident_search_seconds_total" => SEARCH_SECONDS;
    /// Incidents that go on. Only on the evaluator.
    Gauge "tributary_incidents_ongoing" ["tenant"] => ONGOING;
    /// The age of the latest data that was searched for incidents. Up to a minute is usual. Only on
    /// the evaluator.
    Gauge "tributary_incident_search_lag_seconds" ["tenant"] => SEARCH_LAG;
    /// The memory in which the search for incidents keeps the latest steps. Only on the evaluator.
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

    /// The time at which the next evaluations of half of the rule groups were or will be due. Those
    /// that wait for others do not count, or one slow rule group could make most of them late.
    pub(super) fn median_due_at(&self) -> Option<Timestamp> {
        let groups = self.groups.lock();
        let independent = groups.values().filter(|group| group.scheduled.inputs.is_empty());
        let mut due_at: Vec<_> = independent.map(|group| group.due_at).collect();
        due_at.sort_unstable();
        due_at.get(due_at.len().saturating_sub(1) / 2).copied()
    }

    pub fn collect(&self, now: Timestamp) -> Vec<Metric> {
        let mut metrics = self.read(&[]);
        metrics.push(SEARCH_SECONDS.with_value(&[], self.examination_ms.get() as f64 / 1000.0));
        metrics.extend(
            self.targets.lock().iter().flat_map(|(name, target)| target.collect(name, now)),
        );
        let mut unreadable = self.unreadable.lock().clone();
        let lost_states = self.lost_states.lock().clone().into_iter();
        unreadable.extend(
            lost_states
                .filter(|(_, lost_at)| now - *lost_at < LOST_STATE)
                .map(|(tenant, _)| tenant),
        );
        unreadable.sort();
        metrics.extend(
            unreadable
                .chunk_by(PartialEq::eq)
                .map(|entries| UNREADABLE.with_value(&[entries[0].as_str()], entries.len() as f64)),
        );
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
