//! Notifications to Alertmanagers, and when they are sent.

use std::collections::BTreeSet;

use tributary_model::{Labels, Tenant};

use crate::cluster::scheduled_group::ScheduledGroup;
use crate::evaluation::{AlertPhase, GroupState};

/// The interval at which an unchanged alert is resent.
pub(super) const RESEND_MS: i64 = 60_000;
/// An Alertmanager resolves a firing alert by itself after it has missed so many repetitions.
const VALID_REPETITIONS: i64 = 4;
pub(super) const VALID_MS: i64 = VALID_REPETITIONS * RESEND_MS;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Notification {
    pub(super) tenant: Tenant,
    /// The labels of the alert. They include `tenant`, unless the tenant is `default`.
    pub(super) labels: Labels,
    pub(super) annotations: Labels,
    /// When the alert began to fire.
    pub(super) starts_ms: i64,
    /// When the alert was resolved. For a firing alert, the future time at which it expires.
    pub(super) ends_ms: i64,
    /// The query of the alert's rule.
    pub(super) query: String,
}

/// Returns the alerts that have changed or have to be repeated, and notes that they are sent.
pub(super) fn take_due(
    scheduled: &ScheduledGroup,
    state: &mut GroupState,
    is_tenant: impl Fn(&str) -> bool,
    now_ms: i64,
) -> Vec<Notification> {
    if scheduled.group.is_silent {
        return Vec::new();
    }
    let group = &scheduled.group;
    let mut due = Vec::new();
    let alerts = state.rules.values().flat_map(|rule| &rule.alerts);
    let firing: BTreeSet<_> =
        alerts.filter(|alert| alert.is_firing()).map(|alert| alert.labels.clone()).collect();
    // Evaluations are not exactly an interval apart.
    let resend_before_ms = now_ms - RESEND_MS + group.interval_ms.min(RESEND_MS) / 2;
    for rule in &group.rules {
        for alert in state.rules.get_mut(&rule.id).into_iter().flat_map(|state| &mut state.alerts) {
            let (starts_ms, ends_ms) = match alert.phase {
                _ if alert
                    .sent_ms
                    .is_some_and(|sent_ms| (resend_before_ms..=now_ms).contains(&sent_ms)) =>
                {
                    continue;
                }
                AlertPhase::Pending => continue,
                // Another rule has taken the alert over, and an Alertmanager knows it only by its
                // labels.
                AlertPhase::Resolved { .. } if firing.contains(&alert.labels) => continue,
                AlertPhase::Firing { fired_ms } => {
                    (fired_ms, now_ms + VALID_REPETITIONS * group.interval_ms.max(RESEND_MS))
                }
                AlertPhase::Resolved { fired_ms, resolved_ms } => (fired_ms, resolved_ms),
            };
            alert.sent_ms = Some(now_ms);
            let tenant = scheduled.tenant.clone();
            let query = rule.query.clone();
            let labels = with_tenant(alert.labels.clone(), &tenant, &is_tenant);
            let annotations = alert.annotations.clone();
            due.push(Notification { tenant, labels, annotations, starts_ms, ends_ms, query });
        }
    }
    due
}

/// Adds the label `tenant` to an alert, unless the tenant is `default`. The alert's own label
/// `tenant` is renamed to `exported_tenant` where it could pass the alert off as one of another
/// tenant.
pub(super) fn with_tenant(
    mut labels: Labels,
    tenant: &Tenant,
    is_tenant: impl Fn(&str) -> bool,
) -> Labels {
    let is_default = *tenant == Tenant::default();
    if (!is_default || labels.get("tenant").is_some_and(is_tenant))
        && let Some(own) = labels.remove("tenant")
    {
        labels.set("exported_tenant", own);
    }
    if !is_default {
        labels.set("tenant", tenant.as_str());
    }
    labels
}
