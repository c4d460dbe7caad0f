//! Takes the alerts of a rule through the past, and finds those that have not fired at their time.
//! The stored series `ALERTS` tell which have.

use std::collections::{BTreeMap, BTreeSet};

use tokio::task::yield_now;
use tributary_model::{Labels, METRIC_NAME};
use tributary_query::{RangeSeries, Sample, Steps};
use tributary_time::Timestamp;

use super::samples::Samples;
use crate::definition::{ALERTS_FOR_STATE, Alerting, Rule};
use crate::evaluation::{Alert, EvaluationError, Inputs, PresentAlerts, Results, is_stale};

/// The most bytes of past alerts that one chunk reports. Further ones show only in `ALERTS`, since a
/// rule whose alerts flap can have new ones at each timestamp.
const MAX_MISSED_BYTES: usize = 16 << 20;

/// The alerts that a backfill carries from one chunk of a rule to the next.
#[derive(Clone, Default)]
pub(super) struct Replay {
    /// The pending and firing alerts. `None` before the first chunk.
    alerts: Option<Vec<Alert>>,
    /// The labels of the active alerts that already fired in the original evaluation, as the stored
    /// series `ALERTS` show.
    fired: BTreeSet<Labels>,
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
        let advance = async |alerts: &mut Vec<Alert>, time| {
            let found: Vec<_> = found
                .get(&time)
                .into_iter()
                .flatten()
                .map(|&(labels, value)| Sample::float(labels.clone(), time, value))
                .collect();
            let inputs = Inputs { time, ..chunk.inputs };
            let charge = &mut inputs.querier.budget.charge_for_alerts();
            inputs
                .advance_alerts(
                    chunk.rule,
                    chunk.alerting,
                    &found,
                    alerts,
                    charge,
                    &Results::default(),
                )
                .await
        };
        let is_first_chunk = self.alerts.is_none();
        let mut alerts = match self.alerts.take() {
            Some(alerts) => alerts,
            None => {
                let mut found = Vec::new();
                advance(&mut found, start).await?;
                chunk.first_alerts(&found)
            }
        };
        let mut samples = Samples::new();
        let bytes = |alert: &Alert| alert.labels.bytes() + alert.annotations.bytes();
        let mut missed_bytes: usize = missed.iter().map(bytes).sum();
        for time in
            (start.as_ms()..=end.as_ms()).step_by(step.as_ms() as usize).map(Timestamp::from_ms)
        {
            if time > start {
                advance(&mut alerts, time).await?;
            }
            let ended = alerts.extract_if(.., |alert| alert.state().is_none());
            for alert in ended.filter(|alert| !self.fired.remove(&alert.labels)) {
                missed_bytes += bytes(&alert);
                if missed_bytes <= MAX_MISSED_BYTES {
                    missed.push(alert);
                }
            }
            // What the chunk before has written does not show that an alert fired at its time.
            let is_original = is_first_chunk || time > start;
            for alert in &alerts {
                let own = alert.samples();
                let is_stored = chunk.stored_value(&own[0].0, time).is_some();
                if alert.is_firing() && is_stored && is_original {
                    self.fired.insert(alert.labels.clone());
                }
                for (labels, value) in own {
                    samples.entry(labels).or_default().insert(time, value.into());
                }
            }
            yield_now().await;
        }
        self.alerts = Some(alerts);
        Ok(samples)
    }

    /// The alerts that are active at the end of the replay. `time` is the time of its last
    /// evaluation.
    pub(super) fn present(&self, time: Timestamp) -> PresentAlerts {
        let alerts = self.alerts.iter().flatten();
        let active = alerts.map(|alert| (alert.clone(), self.fired.contains(&alert.labels)));
        PresentAlerts { time, active: active.collect() }
    }
}

impl Chunk<'_> {
    fn found_by_time(&self) -> BTreeMap<Timestamp, Vec<(&Labels, f64)>> {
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

    fn stored_value(&self, labels: &Labels, time: Timestamp) -> Option<f64> {
        let value = self.stored.get(labels)?.get(&time)?;
        (!is_stale(value)).then(|| value.float())
    }
}
