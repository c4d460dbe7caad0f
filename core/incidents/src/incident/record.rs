//! An incident as it is stored, and as the API shows it.

use std::collections::BTreeSet;

use serde::Serialize;
use tributary_model::{Labels, PeerKind};
use tributary_selection::Matcher;
use tributary_time::Timestamp;
use ts_rs::TS;

use super::symptom::Symptom;
use crate::change::{ChangeKind, Impact};
use crate::reader::Period;
use crate::subject::{ENVIRONMENTS, REGION, Slice, Target};

/// An incident as it is stored. Besides what the API shows, it has the single changes (symptoms),
/// so that detection can resume the incident after a restart.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    pub incident: Incident,
    /// The labels of the incident's alert, which never change. They are empty until the alert has
    /// been sent.
    pub alert_labels: Labels,
    pub(crate) symptoms: Vec<Symptom>,
}

/// An automatically detected problem: related changes in the failures, latency or traffic of one or
/// more services. All times are in milliseconds.
#[derive(Clone, Debug, PartialEq, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Incident {
    pub id: String,
    /// The service in which the incident originates, or whose calls to a dependency are the origin.
    pub service: String,
    /// The service, database, queue, model or host that is at fault. For a widespread incident it
    /// is the region, or "many services".
    pub root: String,
    pub root_kind: PeerKind,
    pub kind: ChangeKind,
    /// Whether the incident has built up gradually over hours.
    pub is_drift: bool,
    /// Whether many services have changed at the same time, and none of them is the root cause.
    pub is_widespread: bool,
    pub state: IncidentState,
    #[ts(as = "i64")]
    #[cfg_attr(feature = "schema", schemars(with = "i64"))]
    pub since: Timestamp,
    /// When the incident ended. It is null while the incident is ongoing.
    #[ts(as = "Option<i64>")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<i64>"))]
    pub until: Option<Timestamp>,
    /// The time up to which the data had been examined when the incident was detected.
    #[ts(as = "i64")]
    #[cfg_attr(feature = "schema", schemars(with = "i64"))]
    pub found_at: Timestamp,
    /// The deployment environment in which the incident is visible. It is null if the incident is
    /// visible only in the total of all environments, and empty for spans without an environment.
    pub environment: Option<String>,
    /// The regions in which the incident is visible. The list is empty if it is visible only in the
    /// total of all regions.
    pub regions: BTreeSet<String>,
    /// All services that the incident affects.
    pub services: BTreeSet<String>,
    /// The calls along which the incident spreads, each as a pair of caller and callee.
    pub calls: BTreeSet<[String; 2]>,
    pub impact: Impact,
    pub text: String,
    /// The corrections made to the incident since it was detected, the oldest first.
    pub revisions: Vec<Revision>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum IncidentState {
    Ongoing,
    Ended,
    /// The incident has lasted for so long that its level counts as the new normal.
    Normal,
    /// The incident was a false positive, or is part of another incident. Its last revision says
    /// which.
    Withdrawn,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Revision {
    #[ts(as = "i64")]
    #[cfg_attr(feature = "schema", schemars(with = "i64"))]
    pub at: Timestamp,
    pub text: String,
}

/// The change of a service's requests, or of its calls, that is part of an incident.
#[derive(Clone, Debug, PartialEq, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[ts(rename = "Change")]
pub struct ChangeSummary {
    /// The id of the incident.
    pub incident: String,
    pub service: String,
    /// The service or dependency that was called, if the change is in outgoing calls. It is null
    /// for a change in the service's own requests.
    pub callee: Option<String>,
    /// The deployment environment of the change. Null means all environments, as a null `region`
    /// means all regions.
    pub environment: Option<String>,
    pub region: Option<String>,
    pub kind: ChangeKind,
    #[ts(as = "i64")]
    #[cfg_attr(feature = "schema", schemars(with = "i64"))]
    pub since: Timestamp,
    /// When the change ended. It is null while the change is ongoing.
    #[ts(as = "Option<i64>")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<i64>"))]
    pub until: Option<Timestamp>,
    /// The measured value since the change began, whose baseline is `usual`. Depending on `kind`,
    /// it is the share of failed requests, the mean duration in milliseconds, or requests per
    /// second.
    pub now: f64,
    pub usual: f64,
    pub impact: Impact,
}

impl Record {
    pub fn is_ongoing(&self) -> bool {
        self.incident.state == IncidentState::Ongoing
    }

    pub fn is_withdrawn(&self) -> bool {
        self.incident.state == IncidentState::Withdrawn
    }

    /// The end of the latest step in which any of the incident's changes was visible.
    pub fn last_seen(&self) -> Timestamp {
        let ends = self.symptoms.iter().map(|symptom| symptom.change.last_seen);
        ends.max().unwrap_or(self.incident.since)
    }

    pub fn overlaps(&self, Period { start, end }: Period) -> bool {
        self.incident.since < end && self.incident.until.is_none_or(|until| until > start)
    }

    /// Whether a service or dependency is the incident's root cause, is affected by it, or is on
    /// the call path between the two.
    pub fn involves(&self, node: &str) -> bool {
        let Incident { root, services, calls, .. } = &self.incident;
        root == node || services.contains(node) || calls.iter().flatten().any(|name| name == node)
    }

    /// Whether one of the incident's changes is in an environment and region that the matchers
    /// select. Matchers on other labels are ignored.
    pub fn is_selected(&self, matchers: &[Matcher]) -> bool {
        self.symptoms.iter().any(|symptom| selects(matchers, &symptom.subject.slice))
    }

    /// Orders ongoing incidents first, and then the largest impact.
    pub fn order(&self, other: &Record) -> std::cmp::Ordering {
        let weight = |record: &Record| record.incident.impact.weight();
        other.is_ongoing().cmp(&self.is_ongoing()).then(weight(other).total_cmp(&weight(self)))
    }

    /// The weight of the incident's largest impact on a service, or 0 if it has none.
    pub(crate) fn weight_in(&self, service: &str) -> f64 {
        self.largest_symptom_of(service).map_or(0.0, |symptom| symptom.impact().weight())
    }

    /// Returns the incident as it is shown for one service. A widespread incident then names the
    /// root cause of that service's change, and its text begins with it.
    pub(crate) fn for_service(&self, service: &str) -> Incident {
        let mut incident = self.incident.clone();
        if let Some(Symptom { root, sentence, .. }) = self.largest_symptom_of(service)
            && incident.is_widespread
            && !sentence.is_empty()
        {
            let name = root.service();
            incident.text =
                format!("{name}: {sentence} It is part of a wider incident. {}", incident.text);
            incident.service = name.into();
            incident.root = root.name().into();
            incident.root_kind = root.node_kind();
        }
        incident
    }

    fn largest_symptom_of(&self, service: &str) -> Option<&Symptom> {
        let own =
            self.symptoms.iter().filter(|symptom| symptom.subject.target.service() == service);
        own.max_by(|a, b| a.impact().weight().total_cmp(&b.impact().weight()))
    }

    /// The incident's changes in the selected environments and regions, the largest first.
    pub fn changes(&self, matchers: &[Matcher]) -> Vec<ChangeSummary> {
        let selected =
            self.symptoms.iter().filter(|symptom| selects(matchers, &symptom.subject.slice));
        let mut changes: Vec<_> = selected.map(|symptom| self.summary(symptom)).collect();
        changes.sort_by(|a, b| b.impact.weight().total_cmp(&a.impact.weight()));
        changes
    }

    fn summary(&self, symptom @ Symptom { subject, change, .. }: &Symptom) -> ChangeSummary {
        let figure = |totals: crate::totals::Totals| match change.kind {
            ChangeKind::Slow => totals.mean_ms(),
            _ => change.figure(totals),
        };
        let is_open = change.is_open() && self.is_ongoing();
        ChangeSummary {
            incident: self.incident.id.clone(),
            service: subject.target.service().into(),
            callee: match &subject.target {
                Target::Service(_) => None,
                Target::Calls { callee, .. } => Some(callee.name.clone()),
            },
            environment: subject.slice.environment.clone(),
            region: subject.slice.region.clone(),
            kind: change.kind,
            since: change.since,
            until: (!is_open).then_some(change.last_seen),
            now: figure(change.totals.now),
            usual: figure(change.totals.usual),
            impact: symptom.impact().map(f64::round),
        }
    }
}

impl ChangeSummary {
    pub(crate) fn overlaps(&self, Period { start, end }: Period) -> bool {
        self.since < end && self.until.is_none_or(|until| until > start)
    }
}

fn selects(matchers: &[Matcher], slice: &Slice) -> bool {
    matchers.iter().all(|matcher| {
        let name = match matcher.name() {
            REGION => &slice.region,
            label if ENVIRONMENTS.contains(&label) => &slice.environment,
            _ => &None,
        };
        name.as_ref().is_none_or(|name| matcher.matches(name))
    })
}
