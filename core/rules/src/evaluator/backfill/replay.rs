//! Takes the alerts of a rule through the past, and finds those that have not fired at their time.
//! The stored series `ALERTS` tell which have.

use std::collections::{BTreeMap, BTreeSet};

use tokio::task::yield_now;
use tributary_model::{Labels, METRIC_NAME, SeriesId, Tenant};
use tributary_query::{RangeSeries, Sample, Steps};
use tributary_time::{Millis, Timestamp};

use super::samples::Samples;
use crate::cluster::backfill::UnsentAlerts;
use crate::definition::{ALERTS_FOR_STATE, Alerting, Rule};
use crate::evaluation::{
    Alert, EvaluationError, Inputs, MissingData, PresentAlerts, Results, is_stale, name_late_edges,
    start_in_sample,
};

/// The most bytes of past alerts that one chunk reports. Further ones show only in `ALERTS`, since a
/// rule whose alerts flap can have new ones at each timestamp.
const MAX_MISSED_BYTES: usize = 16 << 20;

/// The labels and the value of each result of a rule's query.
type FoundByTime<'a> = BTreeMap<Timestamp, Vec<(&'a Labels, f64)>>;

/// The alerts that a backfill carries from one chunk of a rule to the next.
#[derive(Clone, Default)]
pub(super) struct Replay {
    /// The pending and firing alerts. `None` before the first chunk.
    alerts: Option<Vec<Alert>>,
    /// The labels of the active alerts that already fired in the original evaluation, as the stored
    /// series `ALERTS` show.
    fired: BTreeSet<Labels>,
    /// Whether a missed alert counts as ended although the data after it may be missing.
    pub(super) has_ended_held_alert: bool,
}

/// The inputs for evaluating an alerting rule again for one chunk of past timestamps. The time in
/// `inputs` is ignored.
pub(super) struct Chunk<'a> {
    pub(super) rule: &'a Rule,
    pub(super) alerting: &'a Alerting,
    pub(super) inputs: Inputs<'a>,
    /// The timestamps to evaluate. They begin with the one before the chunk, as `found` and
    /// `stored` do.
    pub(super) steps: Steps,
    pub(super) found: &'a [RangeSeries],
    pub(super) stored: &'a Samples,
    /// How much later the original evaluation may have seen a failure, because its samples were late.
    /// An alert that has fired within this time was not missed. `stored` goes on for this long.
    pub(super) shift: Millis,
    /// The first time that the late data concerns. Before it, the stored series are right.
    pub(super) from: Timestamp,
    /// The alerts whose stored series an earlier attempt of this healing has written.
    pub(super) unsent: &'a UnsentAlerts,
    /// The edges whose outages are healed.
    pub(super) outages: &'a MissingData,
    /// Whether another rule may write a series.
    pub(super) is_shared: &'a (dyn Fn(&Labels) -> bool + Sync),
}

impl Replay {
    /// Steps the rule's alerts through the timestamps of a chunk. Returns their samples of `ALERTS`
    /// and `ALERTS_FOR_STATE`. The alerts that have ended, and did not fire in the original
    /// evaluation, are added to `missed`.
    pub(super) async fn run(
        &mut self,
        chunk: &Chunk<'_>,
        missed: &mut Vec<Alert>,
    ) -> Result<Samples, EvaluationError> {
        let Steps { start, end, step } = chunk.steps;
        let found = chunk.found_by_time();
        let is_first_chunk = self.alerts.is_none();
        let mut alerts = match self.alerts.take() {
            Some(alerts) => alerts,
            None => {
                let mut first_found = Vec::new();
                chunk.advance(&found, &mut first_found, start).await?;
                chunk.first_alerts(&first_found)
            }
        };
        let mut samples = Samples::new();
        let bytes = |alert: &Alert| alert.labels.bytes() + alert.annotations.bytes();
        let mut missed_bytes: usize = missed.iter().map(bytes).sum();
        for time in
            (start.as_ms()..=end.as_ms()).step_by(step.as_ms() as usize).map(Timestamp::from_ms)
        {
            let held = self.missed_and_held(&alerts);
            if time > start {
                chunk.advance(&found, &mut alerts, time).await?;
            }
            let ended = self.take_ended(chunk, &mut alerts, time);
            let interrupted = chunk.end_held(held, &mut alerts, time);
            self.has_ended_held_alert |= !interrupted.is_empty();
            for alert in ended.into_iter().chain(interrupted) {
                missed_bytes += bytes(&alert);
                if missed_bytes <= MAX_MISSED_BYTES {
                    missed.push(alert);
                }
            }
            // What the chunk before has written does not show that an alert fired at its time.
            let is_original = is_first_chunk || time > start;
            for alert in &alerts {
                let own = alert.samples();
                if is_original
                    && alert.is_firing()
                    && !self.fired.contains(&alert.labels)
                    && chunk.has_fired(alert, &own, time)
                {
                    self.fired.insert(alert.labels.clone());
                }
                for (labels, value) in own {
                    samples.entry(labels).or_default().insert(time, value.into());
                }
            }
            yield_now().await;
        }
        if let Some(missing) = chunk.inputs.missing.get(&chunk.rule.id) {
            // The next healing resolves an alert that is only held, and knows it by these names.
            name_late_edges(&mut alerts, |labels| missing.edge_names(end, Some(labels)));
        }
        self.alerts = Some(alerts);
        Ok(samples)
    }

    /// The alerts that have been missed so far, and that go on only because an edge is still late.
    fn missed_and_held(&self, alerts: &[Alert]) -> Vec<Alert> {
        let held = alerts.iter().filter(|alert| alert.unheld_end.is_some());
        held.filter(|alert| !self.fired.contains(&alert.labels)).cloned().collect()
    }

    /// Removes the alerts that have ended at a timestamp, and returns those that were missed.
    fn take_ended(
        &mut self,
        chunk: &Chunk<'_>,
        alerts: &mut Vec<Alert>,
        time: Timestamp,
    ) -> Vec<Alert> {
        if time < chunk.from {
            // An alert from the first timestamp may have been in its `keep_firing_for` already.
            let has_ended = |alert: &mut Alert| {
                alert.keep_firing_since.is_some()
                    && chunk.stored_value(&alert.series_in_state("firing"), time).is_none()
            };
            for alert in alerts.extract_if(.., has_ended) {
                self.fired.remove(&alert.labels);
            }
        }
        let ended = alerts.extract_if(.., |alert| alert.state().is_none());
        ended.filter(|alert| !self.fired.remove(&alert.labels)).collect()
    }

    /// The keys of the alerts that fire, and have been missed so far.
    pub(super) fn unsent(&self) -> impl Iterator<Item = u64> {
        let firing = self.alerts.iter().flatten().filter(|alert| alert.is_firing());
        firing.filter(|alert| !self.fired.contains(&alert.labels)).map(unsent_key)
    }

    /// Ends the alerts of a rule that was removed at `time`, and returns those that were missed.
    pub(super) fn end(&mut self, time: Timestamp) -> Vec<Alert> {
        let Replay { alerts, fired, .. } = std::mem::take(self);
        let missed = alerts.into_iter().flatten().filter(|alert| !fired.contains(&alert.labels));
        missed.filter_map(|alert| alert.ended_at(time)).collect()
    }

    /// The alerts that are active at the end of the replay. `time` is the time of its last
    /// evaluation. Those that fire count as notified from now on.
    pub(super) fn hand_over(&mut self, time: Timestamp) -> PresentAlerts {
        let alerts = self.alerts.iter().flatten();
        let active = alerts.map(|alert| (alert.clone(), self.fired.contains(&alert.labels)));
        let present = PresentAlerts { time, active: active.collect() };
        let firing = self.alerts.iter().flatten().filter(|alert| alert.is_firing());
        self.fired.extend(firing.map(|alert| alert.labels.clone()));
        present
    }
}

/// Identifies an alert by its labels and its start.
fn unsent_key(alert: &Alert) -> u64 {
    let id = SeriesId::from_labels(&Tenant::default(), &alert.labels);
    id.0 as u64 ^ alert.active_at.as_ms() as u64
}

impl Chunk<'_> {
    async fn advance(
        &self,
        found: &FoundByTime<'_>,
        alerts: &mut Vec<Alert>,
        time: Timestamp,
    ) -> Result<(), EvaluationError> {
        let found = found.get(&time).into_iter().flatten();
        let found: Vec<_> =
            found.map(|&(labels, value)| Sample::float(labels.clone(), time, value)).collect();
        let inputs = Inputs { time, ..self.inputs };
        let charge = &mut inputs.querier.budget.charge_for_alerts();
        let results = &Results::default();
        inputs.advance_alerts(self.rule, self.alerting, &found, alerts, charge, results).await
    }

    /// Ends those of the missed alerts that were `held` before a timestamp, and that the query has
    /// returned again at it. Nothing shows that they have lasted in between, and the notification of the
    /// new failure must not count as theirs.
    fn end_held(&self, held: Vec<Alert>, alerts: &mut [Alert], time: Timestamp) -> Vec<Alert> {
        let now = time + self.inputs.group.query_offset;
        let end = |old: Alert| {
            let ended_at = old.unheld_end.filter(|end| *end < now)?;
            let index = alerts.binary_search_by(|alert| alert.labels.cmp(&old.labels)).ok()?;
            let is_found = |alert: &&mut Alert| {
                alert.unheld_end.is_none() && alert.keep_firing_since.is_none()
            };
            Some(&mut alerts[index]).filter(is_found)?.restart(self.alerting, now);
            old.ended_at(ended_at)
        };
        held.into_iter().filter_map(end).collect()
    }

    /// Whether the stored series show that a firing alert was notified at this time. `samples` are its
    /// own of `ALERTS` and `ALERTS_FOR_STATE`.
    fn has_fired(&self, alert: &Alert, samples: &[(Labels, f64)], time: Timestamp) -> bool {
        let [(firing, _), (for_state, _)] = samples else { return false };
        let is_from_healing =
            || !self.unsent.is_empty() && self.unsent.get(&unsent_key(alert)) >= Some(&time);
        // An alert that had fired before this failure, and was held during the outage, says nothing about it.
        let is_from_held_alert = |value: f64| {
            let active_at = start_in_sample(value);
            // The stored start is rounded down to a second.
            active_at + self.alerting.pending + Millis::SECOND <= alert.active_at
                && self.outages.holds(
                    &Alert { active_at, ..alert.clone() },
                    time,
                    self.inputs.group,
                )
        };
        self.is_stored_soon(firing, time)
            && !is_from_healing()
            && !self.stored_value(for_state, time).is_some_and(is_from_held_alert)
    }

    fn found_by_time(&self) -> FoundByTime<'_> {
        let mut by_time = BTreeMap::<_, Vec<_>>::new();
        for series in self.found {
            let histograms = series.histograms.iter().map(|(time, _)| (*time, f64::NAN));
            for (time, value) in series.points.iter().copied().chain(histograms) {
                by_time.entry(time).or_default().push((&series.labels, value));
            }
        }
        by_time
    }

    /// Rebuilds the alerts that were active at the first timestamp from the stored series
    /// `ALERTS_FOR_STATE`. An alert that another rule may have written is included only if it is in
    /// `found`, this rule's result for that timestamp.
    fn first_alerts(&self, found: &[Alert]) -> Vec<Alert> {
        let time = self.steps.start;
        let now = time + self.inputs.group.query_offset;
        let found: BTreeSet<_> = found.iter().map(|alert| &alert.labels).collect();
        let states =
            self.stored.keys().filter(|labels| labels.get(METRIC_NAME) == Some(ALERTS_FOR_STATE));
        let alerts = states.filter_map(|labels| {
            let value = self.stored_value(labels, time)?;
            let alert = Alert::from_sample(labels.clone(), value, self.alerting, now);
            (found.contains(&alert.labels) || !(self.is_shared)(labels)).then_some(alert)
        });
        alerts.collect()
    }

    /// Whether a series has a stored value at a time, or up to `shift` later.
    fn is_stored_soon(&self, labels: &Labels, time: Timestamp) -> bool {
        let points = self.stored.get(labels).map(|points| points.range(time..=time + self.shift));
        points.into_iter().flatten().any(|(_, value)| !is_stale(value))
    }

    fn stored_value(&self, labels: &Labels, time: Timestamp) -> Option<f64> {
        let value = self.stored.get(labels)?.get(&time)?;
        (!is_stale(value)).then(|| value.float())
    }
}
