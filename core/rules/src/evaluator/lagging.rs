//! Tells the operator and the tenant when a tenant's rule groups do not keep their intervals. The
//! evaluator sends that alert itself, since a rule for it could be as late as the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tributary_model::{Labels, Tenant};

use super::context::Context;
use super::metrics::GroupMetrics;
use super::notification::{Notification, RESEND_MS, VALID_MS, with_tenant};
use super::role::{Deposed, RoleCheck};
use crate::cluster::health::MAX_LAG_MS;
use crate::cluster::scheduled_group::ScheduledGroup;

const ALERT: &str = "TributaryRulesBehind";
const CHECK_INTERVAL: Duration = Duration::from_secs(15);
/// How long a tenant has to lag before its alert fires, so that catching up after a downtime raises
/// none.
const PENDING_MS: i64 = 120_000;
/// How long a rule group counts as lagging after it has skipped timestamps, or two intervals if
/// they are longer.
const SKIPPED_MS: i64 = 300_000;
/// The number of tenants that the status names.
const MAX_NAMED: usize = 5;

/// The state of one tenant's alert.
struct Lagging {
    since_ms: i64,
    sent_ms: Option<i64>,
    problem: String,
}

pub(super) async fn watch(context: Arc<Context>) -> Result<(), Deposed> {
    let role: Arc<dyn RoleCheck> = Arc::new(context.role.clone());
    let mut tenants = BTreeMap::<Tenant, Lagging>::new();
    loop {
        sleep(CHECK_INTERVAL).await;
        let now_ms = context.now_ms();
        let mut problems = BTreeMap::new();
        for group in context.metrics.groups.lock().values() {
            if let Some(problem) = problem(group, now_ms) {
                problems.entry(group.scheduled.tenant.clone()).or_insert(problem);
            }
        }
        context.rules.report.lock().lagging_tenants = warnings(&problems);
        // The cluster's own rule groups have the alert `TributaryRuleGroupLagging`.
        problems.remove(&Tenant::system());
        let mut due = Vec::new();
        for (tenant, ended) in tenants.extract_if(.., |tenant, _| !problems.contains_key(tenant)) {
            if ended.sent_ms.is_some() {
                due.push(ended.notification(&tenant, now_ms));
            }
        }
        for (tenant, problem) in problems {
            let new = Lagging { since_ms: now_ms, sent_ms: None, problem: String::new() };
            let lagging = tenants.entry(tenant.clone()).or_insert(new);
            lagging.problem = problem;
            let due_ms = lagging.sent_ms.map_or(lagging.since_ms + PENDING_MS, |ms| ms + RESEND_MS);
            if now_ms >= due_ms {
                lagging.sent_ms = Some(now_ms);
                due.push(lagging.notification(&tenant, now_ms + VALID_MS));
            }
        }
        context.alertmanagers.notify(&role, &due);
    }
}

/// Says why a rule group counts as lagging, or `None` if it does not. One that waits for other rule
/// groups is not blamed for its delay.
fn problem(group: &GroupMetrics, now_ms: i64) -> Option<String> {
    let GroupMetrics { scheduled, due_ms, skipped_ms, seconds, .. } = group;
    let ScheduledGroup { file, group, inputs, .. } = &**scheduled;
    let name = || format!("the rule group {:?} in {file}", group.name);
    if skipped_ms.is_some_and(|ms| now_ms - ms < SKIPPED_MS.max(2 * group.interval_ms)) {
        let interval = group.interval_ms / 1000;
        return Some(format!(
            "{} skips evaluations, since it takes {seconds:.0} s and its interval is {interval} s",
            name()
        ));
    }
    let lag_ms = now_ms - due_ms;
    (inputs.is_empty() && lag_ms > MAX_LAG_MS)
        .then(|| format!("{} is {} s behind", name(), lag_ms / 1000))
}

fn warnings(problems: &BTreeMap<Tenant, String>) -> Vec<String> {
    let warning = |(tenant, problem)| {
        format!(
            "alerts of the tenant {tenant} come late: {problem}. 'tributary ctl rule list --tenant {tenant}' shows how long each rule takes"
        )
    };
    let mut warnings: Vec<_> = problems.iter().take(MAX_NAMED).map(warning).collect();
    if problems.len() > MAX_NAMED {
        let more = problems.len() - MAX_NAMED;
        warnings.push(format!(
            "alerts of {more} more tenants come late: the evaluator needs more CPUs, or fewer rules"
        ));
    }
    warnings
}

impl Lagging {
    fn notification(&self, tenant: &Tenant, ends_ms: i64) -> Notification {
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
            starts_ms: self.since_ms,
            ends_ms,
            query: "ALERTS".into(),
        }
    }
}
