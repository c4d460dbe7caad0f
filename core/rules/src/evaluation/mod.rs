//! Evaluates a rule group at one timestamp, which yields its samples and the changes of its alerts.

mod alert;
mod budget;
mod correction;
mod error;
mod expander;
mod lane;
mod missing;
mod oversized;
mod own_memory;
mod permits;
mod querier;
mod results;
mod silence;
mod state;
mod tested_spans;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{StreamExt, stream};
use tokio::time::Instant;
use tributary_model::{Labels, SampleValue};
use tributary_query::Sample;
use tributary_time::Timestamp;

pub use self::alert::{Alert, AlertPhase};
pub(crate) use self::alert::{name_late_edges, start_in_sample};
use self::budget::Charge;
pub(crate) use self::budget::RuleBudget;
pub(crate) use self::correction::{Correction, PresentAlerts};
pub(crate) use self::error::EvaluationError;
use self::error::MESSAGE_CHARS;
use self::expander::Expander;
pub(crate) use self::lane::Lane;
pub(crate) use self::missing::{LateEdge, LowTest, MissingData};
pub(crate) use self::oversized::Oversized;
pub(crate) use self::own_memory::OwnMemory;
pub use self::own_memory::WrapQuery;
pub(crate) use self::permits::Permits;
use self::querier::{Found, RuleQuery};
pub(crate) use self::querier::{Querier, Stored};
use self::results::series_bytes;
pub(crate) use self::results::{Points, Results, is_close, is_stale};
use self::silence::SilenceCheck;
pub use self::state::{Gap, GroupState, RuleState};
use crate::definition::{Alerting, Rule, RuleGroup};
use crate::shortened::shortened;
use crate::template::External;

/// The number of alerts above which a rule fails. The limit exists because all alerts are stored in
/// the cluster metadata.
const MAX_ALERTS: usize = 10_000;
/// The most warnings of its query that a rule keeps.
const MAX_WARNINGS: usize = 3;

/// The state that a rule group carries from one timestamp to the next.
#[derive(Default)]
pub(crate) struct GroupEvaluation {
    pub(crate) state: GroupState,
    /// What each rule holds in memory, by its id.
    held: BTreeMap<u64, Held>,
}

struct Held {
    /// The series that the rule has written last. They get a stale marker when they end.
    series: BTreeSet<Labels>,
    /// The part of its tenant's budget that the rule's series or alerts take.
    charge: Charge,
}

/// One rule while it is evaluated.
struct RuleEvaluation<'a> {
    rule: &'a Rule,
    state: RuleState,
    held: Held,
    /// The samples to store. `None` if the rule has failed.
    samples: Option<BTreeMap<Labels, SampleValue>>,
}

/// All that the evaluation of one timestamp reads.
pub(crate) struct Inputs<'a> {
    pub(crate) group: &'a RuleGroup,
    pub(crate) time: Timestamp,
    pub(crate) querier: &'a Querier,
    pub(crate) external: &'a External,
    /// The data that each rule lacks, by the rule's id. Rules that are not listed have all their
    /// data.
    pub(crate) missing: &'a BTreeMap<u64, MissingData>,
}

impl GroupEvaluation {
    pub(crate) fn new(state: GroupState) -> Self {
        GroupEvaluation { state, held: BTreeMap::new() }
    }

    /// Evaluates all rules, and adds their samples to `results`. `stages` has their positions in the
    /// rule group. The rules of one stage run at once, and find the samples of all earlier stages.
    pub(crate) async fn evaluate(
        &mut self,
        inputs: &Inputs<'_>,
        stages: &[Vec<usize>],
        results: &mut Results,
    ) {
        let time = inputs.time;
        let began = Instant::now();
        for stage in stages {
            let mut rules: Vec<_> = stage.iter().map(|index| self.take(inputs, *index)).collect();
            let running: Vec<_> = rules.iter_mut().map(|rule| rule.run(inputs, results)).collect();
            stream::iter(running).buffer_unordered(inputs.querier.concurrency()).count().await;
            for mut rule in rules {
                rule.finish(inputs, results);
                self.state.rules.insert(rule.rule.id, rule.state);
                self.held.insert(rule.rule.id, rule.held);
            }
        }
        let ids: BTreeSet<_> = inputs.group.rules.iter().map(|rule| rule.id).collect();
        self.remove_rules(|id| !ids.contains(&id), time, results);
        self.state.evaluated_at = Some(time);
        self.state.seconds = began.elapsed().as_secs_f32();
    }

    /// The bytes that the rules hold of their tenant's budget.
    pub(crate) fn held_bytes(&self) -> usize {
        self.held.values().map(|held| held.charge.bytes()).sum()
    }

    /// Forgets rules, and ends their series.
    pub(crate) fn remove_rules(
        &mut self,
        is_removed: impl Fn(u64) -> bool,
        time: Timestamp,
        results: &mut Results,
    ) {
        self.state.rules.retain(|id, _| !is_removed(*id));
        for (_, held) in self.held.extract_if(.., |id, _| is_removed(*id)) {
            for labels in &held.series {
                results.end(labels, time);
            }
        }
    }

    /// Takes out what belongs to one rule, so that it can run beside others.
    fn take<'a>(&mut self, inputs: &Inputs<'a>, index: usize) -> RuleEvaluation<'a> {
        let rule = &inputs.group.rules[index];
        let state = self.state.rules.remove(&rule.id).unwrap_or_else(|| RuleState {
            first_evaluated_at: rule.alerting.is_some().then(|| inputs.now()),
            ..RuleState::default()
        });
        let held = self.held.remove(&rule.id).unwrap_or_else(|| inputs.nothing_held(rule));
        RuleEvaluation { rule, state, held, samples: None }
    }
}

impl RuleEvaluation<'_> {
    /// Runs the rule's query, and updates its alerts, its warnings and its error.
    async fn run(&mut self, inputs: &Inputs<'_>, results: &Results) {
        let RuleEvaluation { rule, state, held, .. } = self;
        let query = RuleQuery { text: &rule.query, parsed: rule.parsed.as_ref() };
        let mut took = Duration::ZERO;
        state.warnings.clear();
        let samples = Box::pin(async {
            let found =
                inputs.querier.instant_parsed(results, query, inputs.time, &mut took).await?;
            let began = Instant::now();
            let samples = inputs.samples(rule, found, state, &mut held.charge, results).await;
            took += began.elapsed();
            samples
        });
        let samples = samples.await;
        state.seconds = took.as_secs_f32();
        state.error = samples.as_ref().err().map(EvaluationError::message);
        self.samples = samples.ok();
    }

    /// Adds the rule's samples to `results`, with stale markers for the series that have ended.
    fn finish(&mut self, inputs: &Inputs<'_>, results: &mut Results) {
        let RuleEvaluation { rule, state, held, samples } = self;
        let time = inputs.time;
        let missing = inputs.missing_of(rule);
        name_late_edges(&mut state.alerts, |alert| missing.edge_names(time, Some(alert)));
        state.late_edges = missing.edge_names(time, None);
        state.warnings.extend(rule.alerting.as_ref().and_then(|_| missing.warning(time)));
        let Some(mut samples) = samples.take() else { return };
        let mut oversized = Oversized::default();
        samples.retain(|labels, value| oversized.admits(inputs.querier, labels, value));
        state.error = oversized.into_error().map(|error| error.message());
        for ended in held.series.iter().filter(|labels| !samples.contains_key(labels)) {
            results.end(ended, time);
        }
        for (labels, value) in &samples {
            results.add(labels, time, value.clone());
        }
        held.series = samples.into_keys().collect();
    }
}

impl Inputs<'_> {
    /// Updates a rule's alerts and warnings with the result of its query, and returns the samples to
    /// store. After an error the alerts are unchanged, except that they are cleared if they exceed a
    /// limit.
    async fn samples(
        &self,
        rule: &Rule,
        Found { samples: found, warnings }: Found,
        state: &mut RuleState,
        charge: &mut Charge,
        results: &Results,
    ) -> Result<BTreeMap<Labels, SampleValue>, EvaluationError> {
        let warnings = warnings.iter().take(MAX_WARNINGS);
        state
            .warnings
            .extend(warnings.map(|warning| shortened(&warning.to_string(), MESSAGE_CHARS)));
        state.results = found.len() as u64;
        let Some(alerting) = &rule.alerting else {
            check_limit(found.len(), self.group.limit, "series")?;
            charge.set(recorded_bytes(rule, &found))?;
            return by_labels(
                found.iter().map(|sample| (rule.recorded(&sample.labels), sample.stored_value())),
            );
        };
        self.advance_alerts(rule, alerting, &found, &mut state.alerts, charge, results).await?;
        state.warnings.extend(silence::warning(&state.alerts, self.missing_of(rule), self.time));
        let samples = state.alerts.iter().flat_map(Alert::samples);
        Ok(samples.map(|(labels, value)| (labels, value.into())).collect())
    }

    /// Advances the alerts of a rule to this timestamp. `found` is the result of the rule's query,
    /// and `charge` follows the size of the alerts.
    pub(crate) async fn advance_alerts(
        &self,
        rule: &Rule,
        alerting: &Alerting,
        found: &[Sample],
        alerts: &mut Vec<Alert>,
        charge: &mut Charge,
        results: &Results,
    ) -> Result<(), EvaluationError> {
        let advanced = async {
            let own_limit = (1..MAX_ALERTS).contains(&self.group.limit).then_some(self.group.limit);
            check_limit(found.len(), own_limit.unwrap_or(MAX_ALERTS), "alerts")?;
            let current =
                Expander::new(self, results, charge).alerts(rule, alerting, found).await?;
            let missing = self.missing_of(rule);
            let mut current =
                by_labels(current.into_iter().map(|alert| (alert.labels.clone(), alert)))?;
            let is_held = |alert: &Alert| missing.holds(alert, self.time, self.group);
            if let Some(test) = &missing.low_test {
                for alert in current.values_mut() {
                    alert.last_found_at = Some(self.time);
                }
                let is_gone = |alert: &&Alert| {
                    alert.state().is_some()
                        && !current.contains_key(&alert.labels)
                        && !is_held(alert)
                };
                let vanished: Vec<_> = alerts.iter().filter(is_gone).collect();
                let check = SilenceCheck { test, inputs: self, rule, alerting, results };
                for alert in Box::pin(check.lasting(&vanished)).await? {
                    current.insert(alert.labels.clone(), alert);
                }
            }
            if !missing.edges.is_empty() {
                // An alert that has fired after a handover goes on if the dead edge comes back.
                let unheld = alerts.iter().filter(|alert| alert.is_firing() && !is_held(alert));
                let unheld: BTreeSet<_> = unheld.map(|alert| &alert.labels).collect();
                current.retain(|labels, _| {
                    unheld.contains(labels) || !missing.may_cause(labels, self.time)
                });
            }
            alert::advance(alerts, current, alerting, self.now(), is_held);
            if charge.set(alerts_bytes(rule, alerts)).is_err() {
                // Resolved alerts are only kept in order to send them again.
                alerts.retain(|alert| alert.state().is_some() || alert.sent_at.is_none());
                charge.set(alerts_bytes(rule, alerts))?;
            }
            Ok(())
        };
        let advanced = advanced.await;
        if let Err(EvaluationError::TooMany { .. } | EvaluationError::OverBudget(_)) = advanced {
            alerts.clear();
            charge.release();
        }
        advanced
    }

    fn nothing_held(&self, rule: &Rule) -> Held {
        let budget = &self.querier.budget;
        let charge = if rule.alerting.is_some() {
            budget.charge_for_alerts()
        } else {
            budget.charge_for_series()
        };
        Held { series: BTreeSet::new(), charge }
    }

    fn missing_of(&self, rule: &Rule) -> &MissingData {
        const NOTHING: &MissingData =
            &MissingData { edges: Vec::new(), holds_alerts: false, low_test: None };
        self.missing.get(&rule.id).unwrap_or(NOTHING)
    }

    /// The time that alerts use as the present: the timestamp plus the rule group's query offset.
    pub(crate) fn now(&self) -> Timestamp {
        self.time + self.group.query_offset
    }
}

/// The size of the series that a recording rule makes of `found`, which is known before they are.
fn recorded_bytes(rule: &Rule, found: &[Sample]) -> usize {
    let labels = rule.labels.iter().map(|(name, value)| name.len() + value.len());
    let added = rule.name.len() + labels.sum::<usize>();
    let bytes = |sample: &Sample| series_bytes(&sample.labels) + sample.stored_value().heap_bytes();
    found.iter().map(bytes).sum::<usize>() + found.len() * added
}

fn alerts_bytes(rule: &Rule, alerts: &[Alert]) -> usize {
    let bytes = |alert: &Alert| series_bytes(&alert.labels) + alert.annotations.bytes();
    alerts.iter().map(bytes).sum::<usize>() + alerts.len() * rule.query.len()
}

fn check_limit(found: usize, limit: usize, what: &'static str) -> Result<(), EvaluationError> {
    if limit > 0 && found > limit {
        return Err(EvaluationError::TooMany { found, limit, what });
    }
    Ok(())
}

/// Collects results into a map by their labels. Fails if two results have the same labels.
pub(crate) fn by_labels<T>(
    results: impl IntoIterator<Item = (Labels, T)>,
) -> Result<BTreeMap<Labels, T>, EvaluationError> {
    let mut distinct = BTreeMap::new();
    for (labels, result) in results {
        if distinct.contains_key(&labels) {
            return Err(EvaluationError::SameLabels(labels));
        }
        distinct.insert(labels, result);
    }
    Ok(distinct)
}
