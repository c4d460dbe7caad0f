//! Evaluates a rule group at one timestamp, which yields its samples and the changes of its alerts.

mod alert;
mod correction;
mod error;
mod missing;
mod oversized;
mod own_memory;
mod querier;
mod results;
mod state;

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;
use tributary_model::{Labels, Limit, METRIC_NAME, SampleValue};
use tributary_query::Sample;
use tributary_time::Timestamp;

pub use self::alert::{Alert, AlertPhase};
pub(crate) use self::correction::{Correction, PresentAlerts};
pub(crate) use self::error::EvaluationError;
pub(crate) use self::missing::{LateEdge, MissingData};
pub(crate) use self::oversized::Oversized;
pub(crate) use self::own_memory::OwnMemory;
pub use self::own_memory::WrapQuery;
use self::querier::RuleQuery;
pub(crate) use self::querier::{Permits, Querier, Stored};
pub(crate) use self::results::{Points, Results, is_close, is_stale};
pub use self::state::{Gap, GroupState, RuleState};
use crate::definition::{ALERT_NAME, Alerting, Rule, RuleGroup};
use crate::template::{Answers, Expansion, ExpansionError, External, Scope, Template};

/// The number of alerts above which a rule fails. The limit exists because all alerts are stored in
/// the cluster metadata.
const MAX_ALERTS: usize = 10_000;
/// The limit for the total size of the labels and annotations of a rule's alerts, in bytes.
const MAX_ALERT_BYTES: usize = 16 << 20;

/// The state that a rule group carries from one timestamp to the next.
#[derive(Default)]
pub(crate) struct GroupEvaluation {
    pub(crate) state: GroupState,
    /// The series that each rule has written last, by its id. They get a stale marker when they
    /// end.
    series: BTreeMap<u64, BTreeSet<Labels>>,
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
        GroupEvaluation { state, series: BTreeMap::new() }
    }

    /// Evaluates all rules in order, and adds their samples to `results`, where the next rule finds
    /// them.
    pub(crate) async fn evaluate(&mut self, inputs: &Inputs<'_>, results: &mut Results) {
        let time = inputs.time;
        let began = Instant::now();
        for rule in &inputs.group.rules {
            let state = self.state.rules.entry(rule.id).or_insert_with(|| RuleState {
                first_evaluated_at: rule.alerting.is_some().then(|| inputs.now()),
                ..RuleState::default()
            });
            let began = Instant::now();
            let samples = inputs.rule(rule, &mut state.alerts, results).await;
            let missing = inputs.missing_of(rule);
            alert::name_late_edges(&mut state.alerts, |alert| {
                missing.edge_names(time, Some(alert))
            });
            state.late_edges = missing.edge_names(time, None);
            state.seconds = began.elapsed().as_secs_f32();
            state.error = samples.as_ref().err().map(ToString::to_string);
            let Ok(mut samples) = samples else { continue };
            let mut oversized = Oversized::default();
            samples.retain(|labels, value| oversized.admits(labels, value));
            state.error = oversized.into_error().map(|error| error.to_string());
            let series = self.series.entry(rule.id).or_default();
            for ended in series.iter().filter(|labels| !samples.contains_key(labels)) {
                results.end(ended, time);
            }
            for (labels, value) in &samples {
                results.add(labels, time, value.clone());
            }
            *series = samples.into_keys().collect();
        }
        let ids: BTreeSet<_> = inputs.group.rules.iter().map(|rule| rule.id).collect();
        self.remove_rules(|id| !ids.contains(&id), time, results);
        self.state.evaluated_at = Some(time);
        self.state.seconds = began.elapsed().as_secs_f32();
    }

    /// Forgets rules, and ends their series.
    pub(crate) fn remove_rules(
        &mut self,
        is_removed: impl Fn(u64) -> bool,
        time: Timestamp,
        results: &mut Results,
    ) {
        self.state.rules.retain(|id, _| !is_removed(*id));
        for (_, series) in self.series.extract_if(.., |id, _| is_removed(*id)) {
            for labels in &series {
                results.end(labels, time);
            }
        }
    }
}

impl Inputs<'_> {
    /// Evaluates one rule, updates its alerts, and returns the samples to store. After an error the
    /// alerts are unchanged, except that they are cleared if they exceed a limit.
    async fn rule(
        &self,
        rule: &Rule,
        alerts: &mut Vec<Alert>,
        results: &Results,
    ) -> Result<BTreeMap<Labels, SampleValue>, EvaluationError> {
        let query = RuleQuery { text: &rule.query, parsed: rule.parsed.as_ref() };
        let found = self.querier.instant_parsed(results, query, self.time).await?;
        let Some(alerting) = &rule.alerting else {
            check_limit(found.len(), self.group.limit, "series")?;
            return by_labels(found.into_iter().map(|sample| {
                let value = sample.stored_value();
                (rule.recorded(sample.labels), value)
            }));
        };
        self.advance_alerts(rule, alerting, &found, alerts, results).await?;
        let samples = alerts.iter().flat_map(Alert::samples);
        Ok(samples.map(|(labels, value)| (labels, value.into())).collect())
    }

    /// Advances the alerts of a rule to this timestamp. `found` is the result of the rule's query.
    pub(crate) async fn advance_alerts(
        &self,
        rule: &Rule,
        alerting: &Alerting,
        found: &[Sample],
        alerts: &mut Vec<Alert>,
        results: &Results,
    ) -> Result<(), EvaluationError> {
        let limit =
            if (1..MAX_ALERTS).contains(&self.group.limit) { self.group.limit } else { MAX_ALERTS };
        check_limit(found.len(), limit, "alerts").inspect_err(|_| alerts.clear())?;
        let mut answers = Answers::default();
        let mut current = Vec::new();
        let mut bytes = 0;
        for sample in found {
            let alert = self.alert(rule, alerting, sample, &mut answers, results).await;
            let texts = alert.labels.iter().chain(alert.annotations.iter());
            bytes += texts.map(|(name, value)| name.len() + value.len()).sum::<usize>();
            check_limit(bytes, MAX_ALERT_BYTES, "bytes of alerts")
                .inspect_err(|_| alerts.clear())?;
            current.push((alert.labels.clone(), alert));
        }
        let missing = self.missing_of(rule);
        let mut current = by_labels(current)?;
        current.retain(|labels, _| !missing.may_cause(labels, self.time));
        let margin = self.group.interval + self.group.query_offset;
        let is_held = |alert: &Alert| missing.holds(alert, self.time, margin);
        alert::advance(alerts, current, alerting, self.now(), is_held);
        Ok(())
    }

    fn missing_of(&self, rule: &Rule) -> &MissingData {
        const NOTHING: &MissingData = &MissingData { edges: Vec::new(), holds_alerts: false };
        self.missing.get(&rule.id).unwrap_or(NOTHING)
    }

    async fn alert(
        &self,
        rule: &Rule,
        alerting: &Alerting,
        sample: &Sample,
        answers: &mut Answers,
        results: &Results,
    ) -> Alert {
        let mut labels = sample.labels.clone();
        let mut annotations = Labels::default();
        labels.remove(METRIC_NAME);
        for (templates, expanded) in
            [(&alerting.labels, &mut labels), (&alerting.annotations, &mut annotations)]
        {
            for (name, template) in templates {
                let text = self.expand(template, sample, answers, results).await;
                expanded.set(
                    name,
                    text.unwrap_or_else(|error| format!("<error expanding template: {error}>")),
                );
            }
        }
        labels.set(ALERT_NAME, &rule.name);
        Alert::new(labels, annotations, sample.value, self.now())
    }

    async fn expand(
        &self,
        template: &Template,
        sample: &Sample,
        answers: &mut Answers,
        results: &Results,
    ) -> Result<String, ExpansionError> {
        let scope = Scope { sample, external: self.external, now: self.now() };
        let mut queries = 0;
        loop {
            match template.expand(&scope, answers) {
                Expansion::Text(text) => return Ok(text),
                Expansion::Failed(error) => return Err(error),
                Expansion::NeedsQuery(query) => {
                    queries += 1;
                    Limit::TEMPLATE_QUERIES.check(queries)?;
                    let answer = self.querier.instant(results, &query, self.time).await;
                    let answer =
                        answer.map_err(|error| ExpansionError::Execution(error.to_string()));
                    answers.insert(query, answer);
                }
            }
        }
    }

    /// The time that alerts use as the present: the timestamp plus the rule group's query offset.
    pub(crate) fn now(&self) -> Timestamp {
        self.time + self.group.query_offset
    }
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
