//! The alert of an incident, and the incident of an SLO's alert. No IO.

use tributary_incidents::{ChangeKind, Incident, IncidentState, Record};
use tributary_model::{Labels, Naming, Tenant};
use tributary_time::{Millis, Timestamp};

use crate::cluster::incidents::INCIDENTS;
use crate::evaluation::GroupState;
use crate::evaluator::notification::{Notification, VALID, with_tenant};

/// How long after its end an incident can explain an SLO's alert. The alert fires for as long as
/// its shorter window contains the incident.
const SLO_WINDOW: Millis = Millis::from_hours(6);

/// The delay of an incident's first alert, unless it is an outage. The services of one incident
/// often cross the latency threshold one after the other, and their separate records are merged
/// within this time.
const MERGING: Millis = Millis::from_mins(2);

/// Whether the first alert of an incident that goes on can be sent.
pub(super) fn is_due(incident: &Incident, now: Timestamp) -> bool {
    is_outage(incident) || now >= incident.found_at + MERGING
}

fn is_outage(incident: &Incident) -> bool {
    matches!(incident.kind, ChangeKind::Failures | ChangeKind::Stopped) && !incident.is_drift
}

/// The labels of an incident's alert. An Alertmanager identifies an alert by its labels, so they
/// have nothing that a revision may change, and stay as they are when the incident gets worse.
pub(super) fn alert_labels(incident: &Incident) -> Labels {
    Labels::from_pairs([
        ("alertname", "Incident"),
        ("incident", &incident.id),
        ("severity", if is_outage(incident) { "critical" } else { "warning" }),
        ("environment", incident.environment.as_deref().unwrap_or_default()),
    ])
}

/// Builds the notification for an incident. `url` is the address of the web UI.
pub(super) fn notification(
    record: &Record,
    tenant: &Tenant,
    url: &str,
    now: Timestamp,
) -> Notification {
    let Incident { id, root, text, since, until, state, revisions, impact, .. } = &record.incident;
    let list = |names: &std::collections::BTreeSet<String>| {
        names.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
    };
    let withdrawal = if *state == IncidentState::Withdrawn { revisions.last() } else { None };
    let annotations = Labels::from_pairs([
        ("summary", text.clone()),
        (
            "description",
            withdrawal.map_or_else(|| impact.to_string(), |revision| revision.text.clone()),
        ),
        ("root", root.clone()),
        ("services", list(&record.incident.services)),
        ("regions", list(&record.incident.regions)),
        ("url", format!("{url}/incident?id={id}")),
    ]);
    Notification {
        tenant: tenant.clone(),
        labels: with_tenant(record.alert_labels.clone(), tenant, |_| false),
        annotations,
        starts_at: *since,
        ends_at: until.unwrap_or(now + VALID),
        query: format!("{INCIDENTS}{{incident=\"{id}\"}}"),
    }
}

/// Gives each active alert the annotations `incident_id` and `incident`, if its service is part of
/// an incident that explains it.
pub(in crate::evaluator) fn link_slo_alerts(
    state: &mut GroupState,
    records: &[Record],
    naming: &Naming,
    now: Timestamp,
) {
    let is_recent = |record: &&Record| {
        !record.is_withdrawn() && record.incident.until.is_none_or(|until| until > now - SLO_WINDOW)
    };
    let mut records: Vec<_> = records.iter().filter(is_recent).collect();
    records.sort_by(|a, b| a.order(b));
    let changes: Vec<_> = records.iter().flat_map(|record| record.changes(&[])).collect();
    for alert in state
        .rules
        .values_mut()
        .flat_map(|rule| &mut rule.alerts)
        .filter(|alert| alert.state().is_some())
    {
        let service = alert.labels.get(&naming.service).unwrap_or_default();
        let kind = match alert.labels.get("slo") {
            Some("availability") => ChangeKind::Failures,
            Some(_) => ChangeKind::Slow,
            None => ChangeKind::Stopped,
        };
        let own = changes.iter().find(|change| change.service == service && change.kind == kind);
        let record = records.iter().find(|record| match own {
            Some(change) => record.incident.id == change.incident,
            None => record.is_ongoing() && record.incident.services.contains(service),
        });
        if let Some(Record { incident, .. }) = record {
            alert.annotations.set("incident_id", &incident.id);
            alert.annotations.set("incident", &incident.text);
        }
    }
}
