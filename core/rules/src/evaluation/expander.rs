//! Expands the labels and annotations of one rule's alerts, within its tenant's budgets of memory
//! and time.

use tokio::task::yield_now;
use tributary_model::{Labels, Limit, METRIC_NAME};
use tributary_query::Sample;
use tributary_runtime::Permit;

use super::alert::Alert;
use super::budget::Charge;
use super::error::EvaluationError;
use super::lane::Lane;
use super::results::{Results, series_bytes};
use super::{Inputs, check_limit};
use crate::definition::{ALERT_NAME, Alerting, Rule, with_labels};
use crate::template::{Answers, Expansion, ExpansionError, Scope, Template};

/// The limit for the total size of the labels and annotations of a rule's alerts, in bytes.
const MAX_ALERT_BYTES: usize = 16 << 20;
/// The units of work after which the templates of a rule let others run. They take a few
/// milliseconds.
const TURN_UNITS: usize = 256 << 10;
/// What each expansion counts towards a turn besides its own work, which is none for a fixed text.
const EXPANSION_UNITS: usize = 512;

pub(super) struct Expander<'a> {
    inputs: &'a Inputs<'a>,
    results: &'a Results,
    answers: Answers,
    charge: &'a mut Charge,
    /// The size of all that the expansions hold so far.
    held_bytes: usize,
    /// The part of that which consists of the texts of alerts.
    text_bytes: usize,
    slot: Option<Permit<Lane>>,
    /// The units of work since others could last run.
    turn_units: usize,
}

impl<'a> Expander<'a> {
    pub(super) fn new(
        inputs: &'a Inputs<'a>,
        results: &'a Results,
        charge: &'a mut Charge,
    ) -> Self {
        Expander {
            inputs,
            results,
            answers: Answers::default(),
            charge,
            held_bytes: 0,
            text_bytes: 0,
            slot: None,
            turn_units: 0,
        }
    }

    /// Returns an alert for each sample that a rule's query has found.
    pub(super) async fn alerts(
        mut self,
        rule: &Rule,
        alerting: &Alerting,
        found: &[Sample],
    ) -> Result<Vec<Alert>, EvaluationError> {
        // The samples wait for a slot, so they count at once. Each notification has the query.
        self.hold(samples_bytes(found) + found.len() * rule.query.len())?;
        let mut alerts = Vec::with_capacity(found.len());
        for sample in found {
            self.add_text_bytes(sample.labels.bytes())?;
            let mut expanded = [Vec::new(), Vec::new()];
            for (templates, texts) in
                [&alerting.labels, &alerting.annotations].iter().zip(&mut expanded)
            {
                for (name, template) in *templates {
                    let text = self.expand(template, sample).await?;
                    let text =
                        text.unwrap_or_else(|error| format!("<error expanding template: {error}>"));
                    self.add_text_bytes(name.len() + text.len())?;
                    self.hold(name.len() + text.len())?;
                    texts.push((&**name, text));
                }
            }
            let [labels, annotations] = expanded;
            let own = labels.iter().map(|(name, text)| (*name, &**text));
            let own = own.chain([(METRIC_NAME, ""), (ALERT_NAME, &*rule.name)]);
            let labels = with_labels(&sample.labels, own);
            let annotations = Labels::from_pairs(annotations);
            self.hold(rule.name.len())?;
            alerts.push(Alert::new(labels, annotations, sample.value, self.inputs.now()));
        }
        Ok(alerts)
    }

    /// Expands a template. The outer error ends the rule, and the inner one only this template.
    async fn expand(
        &mut self,
        template: &Template,
        sample: &Sample,
    ) -> Result<Result<String, ExpansionError>, EvaluationError> {
        let Inputs { querier, external, time, .. } = *self.inputs;
        let scope = Scope { sample, external, now: self.inputs.now() };
        let mut queries = 0;
        loop {
            self.take_turn(template).await;
            let work_before = self.answers.work();
            let expansion = template.expand(&scope, &self.answers);
            self.turn_units += EXPANSION_UNITS + self.answers.work() - work_before;
            let query = match expansion {
                Expansion::Text(text) => return Ok(Ok(text)),
                Expansion::Failed(error) => return Ok(Err(error)),
                Expansion::NeedsQuery(query) => query,
            };
            queries += 1;
            if let Err(exceeded) = Limit::TEMPLATE_QUERIES.check(queries) {
                return Ok(Err(exceeded.into()));
            }
            self.slot = None;
            let answer = querier.instant(self.results, &query, time).await;
            let answer = answer.map_err(|error| ExpansionError::Execution(error.message()));
            self.hold(query.len() + answer.as_deref().map_or(0, samples_bytes))?;
            self.answers.insert(query, answer);
        }
    }

    /// Waits until a template may run. After a turn, the slot goes to any other lane that waits.
    async fn take_turn(&mut self, template: &Template) {
        if self.turn_units >= TURN_UNITS {
            self.turn_units = 0;
            if let Some(slot) = self.slot.take_if(|slot| slot.is_awaited_by_other_tenant()) {
                self.slot = Some(slot.pass().await);
            }
            yield_now().await;
        }
        if self.slot.is_none() && template.has_actions() {
            let querier = self.inputs.querier;
            self.slot = Some(querier.permits.for_templates(&querier.lane).await);
        }
    }

    fn add_text_bytes(&mut self, bytes: usize) -> Result<(), EvaluationError> {
        self.text_bytes += bytes;
        check_limit(self.text_bytes, MAX_ALERT_BYTES, "bytes of alerts")
    }

    /// Counts memory towards the budget. The new alerts take the place of the rule's present ones,
    /// so the larger of both sizes counts.
    fn hold(&mut self, bytes: usize) -> Result<(), EvaluationError> {
        self.held_bytes += bytes;
        if self.held_bytes > self.charge.bytes() {
            self.charge.set(self.held_bytes)?;
        }
        Ok(())
    }
}

fn samples_bytes(samples: &[Sample]) -> usize {
    samples.iter().map(|sample| series_bytes(&sample.labels)).sum()
}
