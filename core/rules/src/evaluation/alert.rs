//! The lifecycle of an alert.
//!
//! ```text
//!         found           found for `for`           not found for `keep_firing_for`            15 minutes
//! (none) ──────▶ pending ────────────────▶ firing ─────────────────────────────────▶ resolved ───────────▶ (none)
//!    ◀─ not found ──┘
//! ```

use std::collections::BTreeMap;

use tributary_model::{Labels, METRIC_NAME};
use tributary_time::{Millis, Timestamp};

use crate::definition::{ALERT_STATE, ALERTS, ALERTS_FOR_STATE, Alerting};
use crate::template::scientific;

/// How long a resolved alert is still sent, in case an Alertmanager was unreachable.
const RESOLVED_KEPT: Millis = Millis::from_mins(15);
/// The annotation that names the edges whose data was missing.
pub(super) const LATE_EDGES: &str = "late_edges";

#[derive(Clone, Debug, PartialEq)]
pub struct Alert {
    pub labels: Labels,
    pub annotations: Labels,
    /// The value as bits, so that an alert with NaN equals itself.
    pub(crate) value_bits: u64,
    pub phase: AlertPhase,
    /// When the alert became pending.
    pub active_at: Timestamp,
    /// The time since which the alert fires only because of `keep_firing_for`.
    pub keep_firing_since: Option<Timestamp>,
    /// The last timestamp at which the rule's query has returned the alert. Only an alert on too
    /// little traffic has it.
    pub(crate) last_found_at: Option<Timestamp>,
    /// While the alert is held for missing data, the time at which it would otherwise end. It is not saved.
    pub(crate) unheld_end: Option<Timestamp>,
    /// When this evaluator last sent the alert. `None` if it has not been sent since its last
    /// change.
    pub(crate) sent_at: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlertPhase {
    Pending,
    Firing { fired_at: Timestamp },
    Resolved { fired_at: Timestamp, resolved_at: Timestamp },
}

impl Alert {
    pub(super) fn new(
        labels: Labels,
        annotations: Labels,
        value: f64,
        active_at: Timestamp,
    ) -> Self {
        let value_bits = value.to_bits();
        let phase = AlertPhase::Pending;
        Alert {
            labels,
            annotations,
            value_bits,
            phase,
            active_at,
            keep_firing_since: None,
            last_found_at: None,
            unheld_end: None,
            sent_at: None,
        }
    }

    /// Returns the alert that had this sample of `ALERTS_FOR_STATE` at `now`.
    pub(crate) fn from_sample(
        mut labels: Labels,
        value: f64,
        rule: &Alerting,
        now: Timestamp,
    ) -> Self {
        labels.remove(METRIC_NAME);
        let mut alert = Alert::new(labels, Labels::default(), f64::NAN, start_in_sample(value));
        alert.advance_with_result(rule, now);
        alert
    }

    /// Returns the alert as it would be if it had ended at this time. `None` unless it fires.
    pub(crate) fn ended_at(self, resolved_at: Timestamp) -> Option<Self> {
        let AlertPhase::Firing { fired_at } = self.phase else { return None };
        Some(Alert { phase: AlertPhase::Resolved { fired_at, resolved_at }, ..self })
    }

    /// Makes this a new alert, which the rule's query has first returned at `now`.
    pub(crate) fn restart(&mut self, rule: &Alerting, now: Timestamp) {
        self.active_at = now;
        self.phase = AlertPhase::Pending;
        self.advance_with_result(rule, now);
    }

    /// The value as Prometheus's API writes it.
    pub fn value_text(&self) -> String {
        scientific(f64::from_bits(self.value_bits))
    }

    pub fn is_firing(&self) -> bool {
        matches!(self.phase, AlertPhase::Firing { .. })
    }

    /// `pending` or `firing`. `None` for an alert that is resolved.
    pub fn state(&self) -> Option<&'static str> {
        match self.phase {
            AlertPhase::Pending => Some("pending"),
            AlertPhase::Firing { .. } => Some("firing"),
            AlertPhase::Resolved { .. } => None,
        }
    }

    /// Returns the alert's samples of `ALERTS` and `ALERTS_FOR_STATE`.
    pub(crate) fn samples(&self) -> Vec<(Labels, f64)> {
        let Some(state) = self.state() else { return Vec::new() };
        let mut for_state = self.labels.clone();
        for_state.set(METRIC_NAME, ALERTS_FOR_STATE);
        let active_s = self.active_at.as_ms().div_euclid(1000) as f64;
        vec![(self.series_in_state(state), 1.0), (for_state, active_s)]
    }

    /// The labels of the alert's series `ALERTS` while it is `pending` or `firing`.
    pub(crate) fn series_in_state(&self, state: &str) -> Labels {
        let mut labels = self.labels.clone();
        labels.set(METRIC_NAME, ALERTS);
        labels.set(ALERT_STATE, state);
        labels
    }

    /// Clamps the alert's times to `now`, after the clock was set back. An Alertmanager refuses an
    /// alert that ends before it starts.
    pub(super) fn rewind(&mut self, now: Timestamp) {
        let rewind = |time: Timestamp| time.min(now);
        self.active_at = rewind(self.active_at);
        self.keep_firing_since = self.keep_firing_since.map(rewind);
        self.sent_at = None;
        self.phase = match self.phase {
            AlertPhase::Pending => AlertPhase::Pending,
            AlertPhase::Firing { fired_at } => AlertPhase::Firing { fired_at: rewind(fired_at) },
            AlertPhase::Resolved { fired_at, resolved_at } => AlertPhase::Resolved {
                fired_at: rewind(fired_at),
                resolved_at: rewind(resolved_at),
            },
        };
    }

    /// Advances an alert that the rule no longer finds. If `is_held`, it keeps its phase. Returns
    /// whether the alert still exists.
    fn advance_without_result(&mut self, rule: &Alerting, now: Timestamp, is_held: bool) -> bool {
        let end = self.keep_firing_since.unwrap_or(now) + rule.keep_firing;
        self.unheld_end = is_held.then(|| self.unheld_end.unwrap_or(end));
        match self.phase {
            AlertPhase::Resolved { resolved_at, .. } => {
                return now - resolved_at <= RESOLVED_KEPT;
            }
            _ if is_held => {}
            AlertPhase::Pending => return false,
            AlertPhase::Firing { fired_at } => {
                if now - *self.keep_firing_since.get_or_insert(now) >= rule.keep_firing {
                    self.phase = AlertPhase::Resolved { fired_at, resolved_at: now };
                    self.sent_at = None;
                }
            }
        }
        true
    }

    fn advance_with_result(&mut self, rule: &Alerting, now: Timestamp) {
        self.keep_firing_since = None;
        self.unheld_end = None;
        // A firing alert becomes pending again if its rule gets a longer `for`.
        if now - self.active_at < rule.pending {
            self.phase = AlertPhase::Pending;
            self.sent_at = None;
        } else if self.phase == AlertPhase::Pending {
            self.phase = AlertPhase::Firing { fired_at: now };
        }
    }
}

/// The time at which an alert has become pending, from a value of its series `ALERTS_FOR_STATE`.
pub(crate) fn start_in_sample(value: f64) -> Timestamp {
    Timestamp::from_ms((value * 1000.0) as i64)
}

/// Advances the alerts of a rule to the next timestamp. `found` has the alerts that the rule's
/// query has returned for it. An alert that is not among them stays as it is if `is_held` accepts
/// it.
pub(super) fn advance(
    alerts: &mut Vec<Alert>,
    mut found: BTreeMap<Labels, Alert>,
    rule: &Alerting,
    now: Timestamp,
    is_held: impl Fn(&Alert) -> bool,
) {
    alerts.retain_mut(|alert| {
        let result = if alert.state().is_some() { found.remove(&alert.labels) } else { None };
        let Some(result) = result else {
            return alert.advance_without_result(rule, now, is_held(alert));
        };
        let late_edges = alert.annotations.remove(LATE_EDGES).unwrap_or_default();
        alert.annotations = result.annotations;
        alert.value_bits = result.value_bits;
        alert.last_found_at = result.last_found_at;
        alert.annotations.set(LATE_EDGES, late_edges);
        alert.advance_with_result(rule, now);
        true
    });
    for mut alert in found.into_values() {
        alert.advance_with_result(rule, now);
        alerts.push(alert);
    }
    // A resolved alert ends when the next one with its labels begins. While that is pending, it
    // stays until it has been sent once.
    let active = alerts.iter().filter(|alert| alert.state().is_some());
    let firing: BTreeMap<_, _> =
        active.map(|alert| (alert.labels.clone(), alert.is_firing())).collect();
    alerts.retain(|alert| {
        let is_unsent = |is_firing: &bool| !is_firing && alert.sent_at.is_none();
        alert.state().is_some() || firing.get(&alert.labels).is_none_or(is_unsent)
    });
    alerts.sort_by(|a, b| a.labels.cmp(&b.labels));
}

/// Sets the annotation with the late edges, or removes it if there are none. Alerts whose
/// annotation changes are sent again.
pub(crate) fn name_late_edges(alerts: &mut [Alert], edges_of: impl Fn(&Labels) -> Vec<String>) {
    for alert in
        alerts.iter_mut().filter(|alert| alert.state().is_some() || alert.sent_at.is_none())
    {
        let names = edges_of(&alert.labels).join(", ");
        if alert.annotations.get(LATE_EDGES).unwrap_or_default() != names {
            alert.annotations.set(LATE_EDGES, names);
            alert.sent_at = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolved_alert_is_sent_only_once_while_its_successor_is_pending() {
        let text = "groups: [{ name: g, rules: [{ alert: A, expr: up, for: 1m }] }]";
        let groups = crate::parse_file("f", text).unwrap();
        let rule = groups[0].rules[0].alerting.as_ref().unwrap();
        let step = |alerts: &mut Vec<Alert>, now_ms, is_found: bool| {
            let now = Timestamp::from_ms(now_ms);
            let alert = Alert::new(Labels::default(), Labels::default(), 1.0, now);
            let found = is_found.then_some((Labels::default(), alert)).into_iter().collect();
            advance(alerts, found, rule, now, |_| false);
            alerts.iter().map(Alert::state).collect::<Vec<_>>()
        };
        let mut alerts = Vec::new();
        step(&mut alerts, 0, true);
        step(&mut alerts, 60_000, true);
        assert_eq!(step(&mut alerts, 70_000, false), [None]);
        assert_eq!(step(&mut alerts, 80_000, true), [None, Some("pending")]);
        alerts[0].sent_at = Some(Timestamp::from_ms(80_000));
        assert_eq!(step(&mut alerts, 90_000, true), [Some("pending")]);
    }
}
