//! `incidents`: the records of a tenant's incidents, and how far its data has been examined.

use axum::response::Response;
use serde::Serialize;
use tributary_incidents::{ChangeSummary, Examination, Incident, Period};
use tributary_time::Timestamp;
use ts_rs::TS;

use super::changes::{matchers, period};
use crate::request::envelope::success;
use crate::request::error::{ApiError, ApiErrorKind};
use crate::request::params::Parameters;
use crate::request::tenant_api::TenantApi;

#[derive(Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct IncidentList {
    /// The incidents: ongoing ones first, and then the others from newest to oldest. Withdrawn
    /// incidents are listed too.
    incidents: Vec<Incident>,
    /// The changes of the incident that the parameter `id` selects, the largest first. The list is
    /// empty without that parameter.
    changes: Vec<ChangeSummary>,
    /// The severity of the alert for the incident that the parameter `id` selects. It is null
    /// without that parameter, or if no alert was sent.
    severity: Option<String>,
    examination: Examination,
}

/// Lists the tenant's incidents in a time range, or the one with the parameter `id`. Without
/// `start`, the range goes back to the first incident.
pub(crate) async fn list(api: TenantApi, parameters: Parameters) -> Result<Response, ApiError> {
    let mut period = period(&api, &parameters)?;
    if parameters.get("start").is_none() {
        period.start = Timestamp::EPOCH;
    }
    let matchers = matchers(&parameters)?;
    let rules = &api.storage().rules;
    let mut records = rules.incidents(api.tenant());
    let mut changes = Vec::new();
    let mut severity = None;
    if let Some(id) = parameters.get("id") {
        records.retain(|record| record.incident.id == id);
        let Some(record) = records.first() else {
            let problem = format!("there is no incident {id:?}: it may have expired");
            return Err(ApiError::new(ApiErrorKind::NotFound, problem));
        };
        changes = record.changes(&[]);
        severity = record.alert_labels.get("severity").map(String::from);
        period = Period {
            start: record.incident.since,
            end: record.incident.until.unwrap_or(Timestamp::MAX),
        };
    } else {
        let node = parameters.all("service").next();
        records.retain(|record| {
            record.overlaps(period)
                && record.is_selected(&matchers)
                && node.is_none_or(|node| record.involves(node))
        });
    }
    records.sort_by(|a, b| {
        if a.is_ongoing() || b.is_ongoing() {
            a.order(b)
        } else {
            b.incident.since.cmp(&a.incident.since)
        }
    });
    let incidents = records.into_iter().map(|record| record.incident).collect();
    let examination = rules.progress(api.tenant()).examination(period);
    success(IncidentList { incidents, changes, severity, examination }, &[], &[])
}
