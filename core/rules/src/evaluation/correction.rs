//! Brings the alerts of a rule in line with what its late data shows (decision 0111).

use std::collections::BTreeMap;

use tributary_model::rfc3339;
use tributary_time::{Millis, Timestamp};

use super::alert::{Alert, AlertPhase, LATE_EDGES};
use super::state::RuleState;
use crate::duration::format_duration;

/// The label of an alert that had ended before its data arrived. Its value is the time at which the
/// alert would have fired, so that an Alertmanager treats each such alert as a new one.
const PAST: &str = "past";
/// How long the notification fires for an alert that had ended before its data arrived. It is twice
/// Alertmanager's default `group_interval`, since an Alertmanager drops an alert that has ended
/// before it was sent to a receiver.
const PAST_FIRES_FOR: Millis = Millis::from_mins(10);
/// The limit per rule for alerts that are sent in hindsight, because they had ended before their
/// data arrived.
const MAX_PAST_ALERTS: usize = 1000;

/// The changes to a rule's alerts that result from evaluating it again with data that has arrived
/// late.
#[derive(Debug, Default)]
pub(crate) struct Correction {
    /// The alerts that have already ended, and that did not fire in the original evaluation because
    /// their data was missing.
    pub(crate) past: Vec<Alert>,
    /// The alerts that should be active now. `None` until the evaluation has reached the present.
    pub(crate) present: Option<PresentAlerts>,
}

#[derive(Debug)]
pub(crate) struct PresentAlerts {
    /// The time of the last evaluation, including the rule group's query offset.
    pub(crate) time: Timestamp,
    /// The pending and firing alerts, each with whether it already fired in the original
    /// evaluation.
    pub(crate) active: Vec<(Alert, bool)>,
}

impl Correction {
    /// Applies the correction to the alerts of a rule. Missed alerts that had ended by `since` are
    /// not sent in hindsight.
    pub(crate) fn apply(mut self, state: &mut RuleState, since: Timestamp, now: Timestamp) {
        if let Some(present) = self.present {
            present.apply(&mut state.alerts, &mut self.past, now);
        }
        let known = state.alerts.iter().filter(|alert| alert.labels.get(PAST).is_some()).count();
        let past = self.past.into_iter().filter_map(|alert| as_past(alert, since, now));
        state.alerts.extend(past.take(MAX_PAST_ALERTS.saturating_sub(known)));
        state.alerts.sort_by(|a, b| a.labels.cmp(&b.labels));
        // A new evaluator may repeat a correction.
        state.alerts.dedup_by(|a, b| a.labels == b.labels && a.labels.get(PAST).is_some());
    }
}

impl PresentAlerts {
    fn apply(self, alerts: &mut Vec<Alert>, past: &mut Vec<Alert>, now: Timestamp) {
        let mut correct: BTreeMap<_, _> =
            self.active.into_iter().map(|active| (active.0.labels.clone(), active)).collect();
        for alert in alerts.iter_mut().filter(|alert| alert.state().is_some()) {
            match (correct.remove(&alert.labels), alert.phase) {
                // Nothing shows that the missed alert has lasted until this one began.
                (Some((missed @ Alert { unheld_end: Some(end), .. }, false)), _)
                    if alert.active_at > end =>
                {
                    past.extend(missed.ended_at(end));
                }
                (Some((correct, _)), phase) => {
                    alert.active_at = alert.active_at.min(correct.active_at);
                    if phase == AlertPhase::Pending {
                        alert.phase = correct.phase;
                    }
                }
                // The alert is held for an edge that is still late, but has sent its end.
                (None, AlertPhase::Firing { fired_at })
                    if fired_at <= self.time && alert.annotations.get(LATE_EDGES).is_some() =>
                {
                    alert.phase = AlertPhase::Resolved { fired_at, resolved_at: now };
                    alert.sent_at = None;
                }
                (None, _) => {}
            }
        }
        let missed = correct.into_values().filter(|(_, has_fired)| !has_fired);
        alerts.extend(missed.map(|(alert, _)| alert));
    }
}

fn as_past(mut alert: Alert, since: Timestamp, now: Timestamp) -> Option<Alert> {
    let AlertPhase::Resolved { fired_at, resolved_at } = alert.phase else { return None };
    if resolved_at <= since {
        return None;
    }
    let [from, until] = [fired_at, resolved_at].map(rfc3339::format);
    let lasted = format_duration(resolved_at - fired_at);
    let explanation = format!(
        "This is over. It lasted for {lasted}, from {from} to {until}, and its data has arrived late."
    );
    alert.labels.set(PAST, from);
    alert.annotations.set(PAST, explanation);
    // Many receivers show nothing but the summary.
    if let Some(summary) = alert.annotations.remove("summary") {
        alert.annotations.set("summary", format!("[Ended at {until}] {summary}"));
    }
    alert.phase = AlertPhase::Resolved { fired_at, resolved_at: now + PAST_FIRES_FOR };
    Some(alert)
}
