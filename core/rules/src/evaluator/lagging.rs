//! Tells the operator and the tenant when a tenant's rule groups do not keep their intervals. The
//! evaluator sends that alert itself, since a rule for it could be as late as the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tributary_model::{Labels, Tenant};
use tributary_time::{Millis, Timestamp};

use super::context::Context;
use super::metrics::GroupMetrics;
use super::notification::{Notification, RESEND, VALID, with_tenant};
use super::role::{Deposed, RoleCheck};
use crate::cluster::health::MAX_LAG;
use crate::cluster::scheduled_group::ScheduledGroup;

const ALERT: &str = "TributaryRulesBehind";
const CHECK_INTERVAL: Duration = Duration::from_secs(15);
/// How long a tenant has to lag before its alert fires, so that catching up after a downtime raises
/// none.
const PENDING: Millis = Millis::from_mins(2);
/// How long a rule group counts as lagging after it has skipped timestamps, or two intervals if
/// they are longer.
const SKIPPED: Millis = Millis::from_mins(5);
/// The largest number of tenants with lagging rules that the cluster status names.
const MAX_NAMED: usize = 5;

/// The state of the alert `TributaryRulesBehind` for a tenant whose rule groups do not keep their
/// intervals.
struct Lagging {
    since: Timestamp,
    sent_at: Option<Timestamp>,
    problem: String,
}

pub(super) async fn watch(context: Arc<Context>) -> Result<(), Deposed> {
    let role: Arc<dyn RoleCheck> = Arc::new(context.role.clone());
    let mut tenants = BTreeMap::<Tenant, Lagging>::new();
    loop {
        sleep(CHECK_INTERVAL).await;
        let now = context.now();
        let mut problems = BTreeMap::new();
        for group in context.metrics.groups.lock().values() {
            if let Some(problem) = problem(group, now) {
                problems.entry(group.scheduled.tenant.clone()).or_insert(problem);
            }
        }
        context.rules.report.lock().lagging_tenants = warnings(&problems);
        // The cluster's own rule groups have the alert `TributaryRuleGroupLagging`.
        problems.remove(&Tenant::system());
        let mut due = Vec::new();
        for (tenant, ended) in tenants.extract_if(.., |tenant, _| !problems.contains_key(tenant)) {
            if ended.sent_at.is_some() {
                due.push(ended.notification(&tenant, now));
            }
        }
        for (tenant, problem) in problems {
            let new = Lagging { since: now, sent_at: None, problem: String::new() };
            let lagging = tenants.entry(tenant.clone()).or_insert(new);
            lagging.problem = problem;
            let due_at =
                lagging.sent_at.map_or(lagging.since + PENDING, |sent_at| sent_at + RESEND);
            if now >= due_at {
                lagging.sent_at = Some(now);
                due.push(lagging.notification(&tenant, now + VALID));
            }
        }
        context.alertmanagers.notify(&role, &due);
    }
}

/// Says why a rule group counts as lagging, or `None` if it does not. One that waits for other rule
/// groups is not blamed for its delay.
fn problem(group: &GroupMetrics, now: Timestamp) -> Option<String> {
    let GroupMetrics { scheduled, due_at, skipped_at, seconds, .. } = group;
    let ScheduledGroup { file, group, inputs, .. } = &**scheduled;
    let name = || format!("the rule group {:?} in {file}", group.name);
    if skipped_at.is_some_and(|time| now - time < SKIPPED.max(2 * group.interval)) {
        let interval = group.interval.as_secs();
        return Some(format!(
            "{} skips evaluations, since it takes {seconds:.0} s and its interval is {interval} s",
            name()
        ));
    }
    let lag = now - *due_at;
    (inputs.is_empty() && lag > MAX_LAG)
        .then(|| format!("{} is {} s behind", name(), lag.as_secs()))
}

fn warnings(problems: &BTreeMap<Tenant, String>) -> Vec<String> {
    let mut warnings = Vec::new();
    for (tenant, problem) in problems.iter().take(MAX_NAMED) {
        warnings.push(format!(
            "alerts of the tenant {tenant} come late: {problem}. 'tributary ctl rule list --tenant {tenant}' shows how long each rule takes"
        ));
    }
    if problems.len() > MAX_NAMED {
        let more = problems.len() - MAX_NAMED;
        warnings.push(format!(
            "alerts of {more} more tenants come late: the evaluator needs more CPUs, or fewer rules"
        ));
    }
    warnings
}

impl Lagging {
    fn notification(&self, tenant: &Tenant, ends_at: Timestamp) -> Notification {
        let labels = Labels::from_pairs([("alertname", ALERT), ("severity", "warning")]);
        let description = format!(
            "Alerts and recorded series come late: {}. Make its queries cheaper, divide it, or give it a longer interval.",
            self.problem
        );
        let annotations = Labels::from_pairs([
            ("summary", "Rules do not keep their interval."),
            ("description", &description),
        ]);
        Notification {
            tenant: tenant.clone(),
            labels: with_tenant(labels, tenant, |_| false),
            annotations,
            starts_at: self.since,
            ends_at,
            query: "ALERTS".into(),
        }
    }
}
