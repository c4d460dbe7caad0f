//! Tells the operator and the tenant when a tenant's rule groups do not keep their intervals. The
//! evaluator sends that alert itself, since a rule for it could be as late as the others.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tributary_model::{Labels, Tenant};
use tributary_time::{Millis, Timestamp};

use super::context::Context;
use super::metrics::GroupMetrics;
use super::notification::{Notification, RESEND, VALID, with_tenant};
use super::role::Deposed;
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

/// The state of the alert `TributaryRulesBehind` for a tenant whose rule groups do not keep their
/// intervals.
struct Lagging {
    since: Timestamp,
    sent_at: Option<Timestamp>,
    problem: String,
}

pub(super) async fn watch(context: Arc<Context>) -> Result<(), Deposed> {
    let tenant = &context.tenant;
    let mut lagging: Option<Lagging> = None;
    loop {
        sleep(CHECK_INTERVAL).await;
        let now = context.now();
        let problem = context.metrics.find_in_groups(tenant, |group| problem(group, now));
        let Some(problem) = problem else {
            context.rules.report.lock().lagging_tenants.remove(tenant);
            if let Some(ended) = lagging.take().filter(|ended| ended.sent_at.is_some()) {
                context.notify(&[ended.notification(tenant, now)]);
            }
            continue;
        };
        context.rules.report.lock().lagging_tenants.insert(tenant.clone(), problem.clone());
        // The cluster's own rule groups have the alert `TributaryRuleGroupLagging`.
        if tenant.is_system() {
            continue;
        }
        let new = Lagging { since: now, sent_at: None, problem: String::new() };
        let lagging = lagging.get_or_insert(new);
        lagging.problem = problem;
        if now >= lagging.sent_at.map_or(lagging.since + PENDING, |sent_at| sent_at + RESEND) {
            lagging.sent_at = Some(now);
            context.notify(&[lagging.notification(tenant, now + VALID)]);
        }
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
            "{} has recently skipped evaluations: its interval is {interval} s, and its latest evaluation took {seconds:.0} s",
            name()
        ));
    }
    let lag = now - *due_at;
    (inputs.is_empty() && lag > MAX_LAG)
        .then(|| format!("{} is {} s behind", name(), lag.as_secs()))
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
