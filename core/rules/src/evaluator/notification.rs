//! Notifications to Alertmanagers, and when they are sent.

use std::collections::BTreeSet;

use tributary_model::{Labels, Tenant};
use tributary_time::{Millis, Timestamp};

use crate::cluster::scheduled_group::ScheduledGroup;
use crate::evaluation::{AlertPhase, GroupState};

/// The interval at which an unchanged alert is resent.
pub(super) const RESEND: Millis = Millis::MINUTE;
/// An Alertmanager resolves a firing alert by itself after it has missed so many repetitions.
const VALID_REPETITIONS: i64 = 4;
pub(super) const VALID: Millis = RESEND.saturating_mul(VALID_REPETITIONS);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Notification {
    pub(super) tenant: Tenant,
    /// The labels of the alert. They include `tenant`, unless the tenant is `default`.
    pub(super) labels: Labels,
    pub(super) annotations: Labels,
    /// When the alert began to fire.
    pub(super) starts_at: Timestamp,
    /// When the alert was resolved. For a firing alert, the future time at which it expires.
    pub(super) ends_at: Timestamp,
    /// The query of the alert's rule.
    pub(super) query: String,
}

/// Returns the alerts that have changed or have to be repeated, and notes that they are sent.
pub(super) fn take_due(
    scheduled: &ScheduledGroup,
    state: &mut GroupState,
    is_tenant: impl Fn(&str) -> bool,
    now: Timestamp,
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
    let resend_before = now - RESEND + group.interval.min(RESEND) / 2;
    for rule in &group.rules {
        for alert in state.rules.get_mut(&rule.id).into_iter().flat_map(|state| &mut state.alerts) {
            let (starts_at, ends_at) = match alert.phase {
                _ if alert
                    .sent_at
                    .is_some_and(|sent_at| (resend_before..=now).contains(&sent_at)) =>
                {
                    continue;
                }
                AlertPhase::Pending => continue,
                // Another rule has taken the alert over, and an Alertmanager knows it only by its
                // labels.
                AlertPhase::Resolved { .. } if firing.contains(&alert.labels) => continue,
                AlertPhase::Firing { fired_at } => {
                    (fired_at, now + VALID_REPETITIONS * group.interval.max(RESEND))
                }
                AlertPhase::Resolved { fired_at, resolved_at } => (fired_at, resolved_at),
            };
            alert.sent_at = Some(now);
            let tenant = scheduled.tenant.clone();
            let query = rule.query.clone();
            let labels = with_tenant(alert.labels.clone(), &tenant, &is_tenant);
            let annotations = alert.annotations.clone();
            due.push(Notification { tenant, labels, annotations, starts_at, ends_at, query });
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
