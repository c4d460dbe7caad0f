//! Evaluates the rules of a rule group at one timestamp.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tracing::warn;
use tributary_time::{Millis, Timestamp};

use super::GroupTask;
use crate::cluster::SLO_FILE;
use crate::evaluation::{Gap, Inputs, MissingData, Results};
use crate::evaluator::context::Position;
use crate::evaluator::outages;
use crate::evaluator::readiness::Absent;
use crate::evaluator::role::Deposed;
use crate::slo;

/// How long shards that cannot be read keep alerts from being resolved.
const HOLD: Millis = Millis::from_mins(15);

impl GroupTask {
    /// Evaluates the next timestamp. `has_failed` says whether a rule has failed earlier in this
    /// pass.
    pub(super) async fn evaluate(
        &mut self,
        absent: &Absent,
        has_failed: bool,
    ) -> Result<(), Deposed> {
        let time = self.next_time();
        let scheduled = self.scheduled.clone();
        let context = self.context.clone();
        let group = &*scheduled.group;
        context
            .positions
            .lock()
            .entry(scheduled.key.clone())
            .and_modify(|own| own.last_begun = time);
        outages::note(&context, &absent.edges, time).await?;
        let before = self.evaluation.state.clone();
        let since = absent.lacks_shards.then(|| before.lacks_shards_since.unwrap_or(time));
        let mut querier = context.querier(&scheduled, absent, self.origin());
        let (recent, are_complete) = self.recent_results(time);
        querier.recent = recent;
        if scheduled.file == SLO_FILE {
            let naming = &context.rules.options.naming;
            let windows = slo::shared_windows(&scheduled.tenant, naming, &group.name, time);
            if let Some((stored, (request, ranges))) = querier.stored.as_ref().zip(windows) {
                stored.shared.share_ranges(request, ranges);
            }
            if are_complete && !has_failed {
                querier.is_in_memory = slo::is_recorded;
            }
        }
        let external = &context.rules.options.external;
        let healing = context.rules.healing(&scheduled.tenant);
        let mut missing =
            outages::missing_data(&context, &scheduled, &group.rules, &absent.edges, &healing);
        for rule_missing in missing.values_mut() {
            rule_missing.holds_alerts = since.is_some_and(|since| since >= time - HOLD);
        }
        let inputs = Inputs { group, time, querier: &querier, external, missing: &missing };
        self.evaluation.evaluate(&inputs, &scheduled.stages, &mut self.results).await;

        let state = &mut self.evaluation.state;
        state.lacks_shards_since = since;
        if self.dropped > 0 {
            for rule in state.rules.values_mut().filter(|rule| !rule.alerts.is_empty()) {
                rule.warnings.push(format!(
                    "{} notifications of this rule group were dropped, because the tenant's queue for an Alertmanager is full: aggregate the alerts, or check why it is slow",
                    self.dropped
                ));
            }
        }
        let interval = group.interval.to_duration();
        self.pace.note_evaluation(Instant::now(), Duration::from_secs_f32(state.seconds), interval);
        context.metrics.evaluations.add(group.rules.len() as u64);
        let mut reason = absent.lacks_shards.then(|| Gap::LACKS_SHARDS.into());
        for rule in &group.rules {
            let Some(error) = state.for_rule(rule).and_then(|state| state.error.as_ref()) else {
                continue;
            };
            context.metrics.failures.add(1);
            if before.for_rule(rule).is_none_or(|before| before.error.is_none()) {
                warn!(tenant = %scheduled.tenant, file = scheduled.file, group = group.name, rule = rule.name, error, "a rule fails");
            }
            if reason.is_none() && rule.alerting.is_none() {
                reason = Some("a rule failed".into());
            }
        }
        if let Some(reason) = reason {
            self.add_gap(time, time, reason);
        }
        self.lacks_shards = absent.lacks_shards;
        Ok(())
    }

    /// After a failover, finds out which series the previous evaluator wrote last, by evaluating
    /// its last timestamp again. They need a stale marker when they end.
    pub(super) async fn find_series(&mut self) {
        let state = self.evaluation.state.clone();
        let Some(time) = state.evaluated_at else { return };
        let querier = self.context.querier(&self.scheduled, &Absent::default(), self.origin());
        let held = MissingData { holds_alerts: true, ..MissingData::default() };
        let missing =
            self.scheduled.group.rules.iter().map(|rule| (rule.id, held.clone())).collect();
        let external = &self.context.rules.options.external;
        let inputs = Inputs {
            group: &self.scheduled.group,
            time,
            querier: &querier,
            external,
            missing: &missing,
        };
        let mut results = Results::default();
        let evaluation = self.evaluation.evaluate(&inputs, &self.scheduled.stages, &mut results);
        self.scheduled.suspect().run(Box::pin(evaluation)).await;
        self.evaluation.state = state;
    }

    /// Returns the latest results in memory of this rule group and of those that it reads. The flag
    /// is true if they include the latest sample of every series at `time`.
    fn recent_results(&self, time: Timestamp) -> (Vec<Arc<Results>>, bool) {
        let positions = self.context.positions.lock();
        let keys = self.scheduled.inputs.iter().chain([&self.scheduled.key]);
        let groups = keys.map(|key| positions.get(key));
        let is_complete = |position: Option<&Position>| {
            position.and_then(|position| position.complete_from).is_some_and(|from| from <= time)
        };
        let recent = groups.clone().flatten().flat_map(|position| position.recent.clone());
        (recent.collect(), groups.into_iter().all(is_complete))
    }

    /// The name of the rule group in the log of slow queries.
    fn origin(&self) -> String {
        format!("rule group {} in {}", self.scheduled.group.name, self.scheduled.file)
    }
}
