//! The incidents that the evaluator has recorded, as any core reads them.

use tributary_incidents::{Progress, Record};
use tributary_model::{Labels, Tenant};
use tributary_reader::{Episode, EvaluatorMetric};
use tributary_time::Timestamp;

use super::Rules;
use super::document::{Kind, unpack};

/// The name of the metric that is 1 while an incident goes on.
pub(crate) const INCIDENTS: &str = EvaluatorMetric::Incidents.name();

impl Rules {
    /// The incident records of a tenant, withdrawn ones included. One that cannot be read is left
    /// out.
    pub fn incidents(&self, tenant: &Tenant) -> Vec<Record> {
        let book = self.cluster.rule_states();
        let records = Kind::Incident.for_tenant(&book.states, tenant);
        records.filter_map(|record| unpack(record).ok()).collect()
    }

    /// How far a tenant's data has been examined for incidents.
    pub fn progress(&self, tenant: &Tenant) -> Progress {
        let book = self.cluster.rule_states();
        let saved = book.states.get(&Kind::Examination.key(tenant, ""));
        saved.and_then(|progress| unpack(progress).ok()).unwrap_or_default()
    }

    /// The episodes of a metric that has no stored samples, from the evaluator's saved state.
    pub fn episodes(&self, tenant: &Tenant, metric: EvaluatorMetric) -> Vec<Episode> {
        match metric {
            EvaluatorMetric::Incidents => self.incident_episodes(tenant),
            EvaluatorMetric::DefaultThreshold => self.threshold_episodes(tenant),
        }
    }

    /// The series of the metric `INCIDENTS`. There is one for each service that an incident
    /// affects, so that a dashboard can select those of its service.
    fn incident_episodes(&self, tenant: &Tenant) -> Vec<Episode> {
        let records = self.incidents(tenant).into_iter().filter(|record| !record.is_withdrawn());
        let mut episodes = Vec::new();
        for incident in records.map(|record| record.incident) {
            for service in &incident.services {
                let labels = Labels::from_pairs([
                    ("incident", &*incident.id),
                    ("root", &incident.root),
                    ("kind", incident.kind.name()),
                    ("environment", incident.environment.as_deref().unwrap_or_default()),
                    (&self.options.naming.service, service),
                ]);
                episodes.push(Episode {
                    labels,
                    value: 1.0,
                    start: incident.since,
                    end: incident.until,
                });
            }
        }
        episodes
    }

    /// The series of the metric with the default latency thresholds. The present thresholds apply
    /// to all times, as the present rules do in a backfill.
    fn threshold_episodes(&self, tenant: &Tenant) -> Vec<Episode> {
        self.thresholds(tenant)
            .into_iter()
            .map(|(service, within)| Episode {
                labels: Labels::from_pairs([(&self.options.naming.service, service)]),
                value: within.as_secs_f64(),
                start: Timestamp::EPOCH,
                end: None,
            })
            .collect()
    }
}
