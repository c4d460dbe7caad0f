//! The metrics of the evaluator.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use tributary_model::Tenant;
use tributary_proto::{Counter, Gauge, Metric, MetricValue};

use super::remote_write::TargetMetrics;
use super::role::lock;
use crate::cluster::catalogue::ScheduledGroup;
use crate::cluster::document::Key;

#[derive(Default)]
pub struct RuleMetrics {
    pub(super) is_evaluator: Gauge,
    pub(super) evaluations: Counter,
    pub(super) failures: Counter,
    pub(super) missed: Counter,
    pub(super) groups: Mutex<BTreeMap<Key, GroupMetrics>>,
    pub(super) targets: Mutex<BTreeMap<String, Arc<TargetMetrics>>>,
    /// The tenant of each rule file and backfill that cannot be read.
    pub(super) unreadable: Mutex<Vec<Tenant>>,
    /// For each tenant, when a saved state last turned out to be unreadable. The next evaluation replaces that state.
    pub(super) lost_states: Mutex<BTreeMap<Tenant, i64>>,
}

/// How long an unreadable state is reported, so that an alert can fire.
const LOST_STATE_MS: i64 = 15 * 60_000;

pub(super) struct GroupMetrics {
    pub(super) scheduled: Arc<ScheduledGroup>,
    /// When the next timestamp is due.
    pub(super) due_ms: i64,
    pub(super) failing: usize,
    pub(super) seconds: f32,
}

impl RuleMetrics {
    pub fn collect(&self, now_ms: i64) -> Vec<Metric> {
        let mut all = vec![
            self.is_evaluator
                .metric("tributary_rules_is_evaluator", "Whether this core evaluates the rules."),
            self.evaluations.metric("tributary_rule_evaluations_total", "Evaluations of rules."),
            self.failures.metric(
                "tributary_rule_evaluation_failures_total",
                "Evaluations of rules that failed.",
            ),
            self.missed.metric(
                "tributary_rule_group_iterations_missed_total",
                "Timestamps that rule groups left out, since they take longer than their interval.",
            ),
        ];
        all.extend(
            lock(&self.targets).iter().flat_map(|(name, target)| target.collect(name, now_ms)),
        );
        let mut unreadable = lock(&self.unreadable).clone();
        let lost_states = lock(&self.lost_states).clone().into_iter();
        unreadable.extend(
            lost_states
                .filter(|(_, at_ms)| now_ms - at_ms < LOST_STATE_MS)
                .map(|(tenant, _)| tenant),
        );
        unreadable.sort();
        all.extend(unreadable.chunk_by(PartialEq::eq).map(|of_tenant| Metric {
            name: "tributary_rules_unreadable",
            help: "Rule files and backfills that cannot be read, and one more for 15 minutes after the state of a rule group could not be read.",
            labels: vec![("tenant", of_tenant[0].to_string())],
            value: MetricValue::Gauge(of_tenant.len() as f64),
        }));
        for GroupMetrics { scheduled, due_ms, failing, seconds } in lock(&self.groups).values() {
            let ScheduledGroup { tenant, file, group, .. } = &**scheduled;
            let labels = vec![
                ("tenant", tenant.to_string()),
                ("file", file.clone()),
                ("group", group.name.clone()),
            ];
            let gauge = |name, help, value| Metric {
                name,
                help,
                labels: labels.clone(),
                value: MetricValue::Gauge(value),
            };
            let behind = (now_ms - due_ms).max(0) as f64 / 1000.0;
            all.extend([
                gauge(
                    "tributary_rules_failing",
                    "Rules of a rule group whose last evaluation failed.",
                    *failing as f64,
                ),
                gauge(
                    "tributary_rule_group_behind_seconds",
                    "How long the next timestamp of a rule group has been due.",
                    behind,
                ),
                gauge(
                    "tributary_rule_group_last_duration_seconds",
                    "How long the last timestamp of a rule group took.",
                    f64::from(*seconds),
                ),
            ]);
        }
        all
    }
}
