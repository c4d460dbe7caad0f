//! Holds back the notifications of a local copy while the cores notify (decision 0112). No IO.

use std::collections::BTreeMap;

use tributary_model::{Labels, Tenant};
use tributary_time::{Millis, Timestamp};

use super::notification::Notification;
use crate::cluster::takeover::Takeover;

/// How long a resolved alert is remembered. The evaluator repeats it for less time.
const REMEMBERED: Millis = Millis::from_mins(20);

/// The notifications that an edge's local copy holds back while its cores send the alerts: the
/// latest one of each alert, by its labels.
#[derive(Default)]
pub struct Standby(BTreeMap<Labels, Known>);

struct Known {
    latest: Notification,
    is_new: bool,
    /// Whether the alert was firing when it was last released for sending. `None` if it has always
    /// been held back.
    was_firing: Option<bool>,
}

impl Standby {
    pub(super) fn add(&mut self, latest: Notification) {
        let was_firing = self.0.get(&latest.labels).and_then(|known| known.was_firing);
        self.0.insert(latest.labels.clone(), Known { latest, is_new: true, was_firing });
    }

    /// Returns the held-back notifications that the edge has to send because of `takeover`, each
    /// with whether its alert has just begun or ended. An alert that is no longer repeated ends
    /// when it expires. Those of a tenant wait until `can_send` accepts it.
    pub(super) fn take_due(
        &mut self,
        takeover: Takeover,
        now: Timestamp,
        can_send: impl Fn(&Tenant) -> bool,
    ) -> Vec<(Notification, bool)> {
        self.0.retain(|_, known| {
            known.was_firing == Some(true) || known.latest.ends_at > now - REMEMBERED
        });
        let mut due = Vec::new();
        for Known { latest, is_new, was_firing } in self.0.values_mut() {
            let is_due =
                *was_firing == Some(true) || takeover.includes(latest.starts_at, latest.ends_at);
            if is_due && can_send(&latest.tenant) {
                let is_firing = latest.ends_at > now;
                let has_changed = was_firing.replace(is_firing) != Some(is_firing);
                if std::mem::take(is_new) || has_changed {
                    due.push((latest.clone(), has_changed));
                }
            }
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alerts_of_the_outage_are_passed_on_until_they_end_and_no_others() {
        let mut standby = Standby::default();
        let at = Timestamp::from_ms;
        let mut step = |now_ms, (from_ms, until_ms), alerts: &[(&str, i64, i64)]| {
            for &(name, starts_ms, ends_ms) in alerts {
                standby.add(Notification {
                    tenant: Default::default(),
                    labels: Labels::from_pairs([("alertname", name)]),
                    annotations: Labels::default(),
                    starts_at: at(starts_ms),
                    ends_at: at(ends_ms),
                    query: name.into(),
                });
            }
            let takeover = Takeover { from: at(from_ms), until: at(until_ms) };
            let due = standby.take_due(takeover, at(now_ms), |_| true).into_iter();
            due.map(|(alert, has_changed)| format!("{} {has_changed}", alert.query))
                .collect::<Vec<_>>()
        };
        assert_eq!(step(20, (0, 0), &[("over", 10, 15), ("early", 10, 60)]), [""; 0]);
        assert_eq!(step(30, (30, i64::MAX), &[]), ["early true"]);
        assert_eq!(step(40, (30, i64::MAX), &[("lasting", 40, 80)]), ["lasting true"]);
        assert_eq!(step(55, (30, 50), &[("lasting", 40, 95), ("late", 55, 95)]), ["lasting false"]);
        assert_eq!(step(61, (30, 50), &[]), ["early true"]);
        assert_eq!(step(70, (30, 50), &[("lasting", 40, 70), ("late", 55, 70)]), ["lasting true"]);

        // The copy is deleted while an alert fires, and runs again much later.
        assert_eq!(step(80, (80, i64::MAX), &[("lost", 80, 120)]), ["lost true"]);
        assert_eq!(step(2 * REMEMBERED.as_ms(), (200, 300), &[]), ["lost true"]);
    }
}
