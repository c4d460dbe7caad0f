//! Keeps an alert on too little traffic active while its whole service is silent (decision 0143).
//!
//! A series of span metrics ends an hour after its last span, and so does all that is computed from
//! it. The query of an alert such as `requests:rate5m == 0` then stops returning it, although nothing
//! has recovered. So such an alert is examined before it ends:
//!
//! 1. Have all its series ended? Otherwise the query has compared them, and is right.
//! 2. Did they belong to a service that has no spans at all? Otherwise a version or an operation was
//!    retired.
//! 3. Would the query return it if these series still had their last values? Otherwise another
//!    condition has ended it, such as `unless maintenance`.
//!
//! If any one of several parts can cause the alert, as in `min(requests:rate5m) == 0`, the first two
//! questions are asked for each part. If it needs several, as `count(requests:rate5m == 0) > 3` does,
//! it also goes on while that many parts have no spans.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::timeout;
use tributary_model::Labels;
use tributary_query::{ParsedQuery, Source};
use tributary_reader::SILENCE;
use tributary_time::{Millis, Timestamp};

use super::Inputs;
use super::alert::Alert;
use super::error::EvaluationError;
use super::expander::Expander;
use super::missing::{LowTest, MissingData};
use super::querier::{RuleQuery, is_temporary};
use super::results::Results;
use super::tested_spans::TestedSpans;
use crate::definition::{Alerting, Rule};

/// How often the rule's query runs again at one timestamp at most. It runs once for all alerts that
/// have vanished at the same time, beginning with the latest.
const MAX_REPEATED_QUERIES: usize = 16;
/// The interval at which a week of spans is read again for the same alerts.
const SILENCE_CHECK_INTERVAL: Millis = Millis::from_mins(5);
/// The time without spans from which a part counts for an alert that needs several. It is shorter than
/// the hour after which a series ends, since the parts may have stopped one after the other.
const STOPPED: Millis = Millis::from_mins(5);

/// The examination of a rule's alerts at one timestamp.
pub(super) struct SilenceCheck<'a> {
    pub(super) test: &'a LowTest,
    pub(super) inputs: &'a Inputs<'a>,
    pub(super) rule: &'a Rule,
    pub(super) alerting: &'a Alerting,
    pub(super) results: &'a Results,
}

/// What the spans of one source say about some alerts.
#[derive(Default)]
struct Findings<'a> {
    /// The alerts whose series still have spans.
    with_spans: Vec<&'a Alert>,
    /// The alerts whose series have all ended, and have belonged to a silent service.
    silent: Vec<&'a Alert>,
}

impl SilenceCheck<'_> {
    /// Returns those of the `vanished` alerts that go on because their service is silent. Fails if
    /// that may be known at the next timestamp, so that the rule's alerts stay as they are.
    pub(super) async fn lasting(&self, vanished: &[&Alert]) -> Result<Vec<Alert>, EvaluationError> {
        // All queries together get the time of one.
        let limit = self.inputs.querier.engine.options().timeout;
        let examined = timeout(limit, self.examine(vanished)).await;
        let lasting = match examined.unwrap_or(Err(EvaluationError::Timeout(limit))) {
            Ok(lasting) => lasting,
            Err(error @ EvaluationError::Timeout(_)) => return Err(error),
            Err(EvaluationError::Query(error)) if is_temporary(&error) => {
                return Err(EvaluationError::Query(error));
            }
            // A query that is too large may fail each time, which must not block the rule.
            Err(_) => {
                let oldest = self.inputs.time - Millis::from_duration(SILENCE);
                let is_known =
                    |alert: &&Alert| !self.is_new(alert) && self.found_at(alert) > oldest;
                vanished.iter().copied().filter(is_known).collect()
            }
        };
        let with_time =
            |alert: &Alert| Alert { last_found_at: Some(self.found_at(alert)), ..alert.clone() };
        Ok(lasting.into_iter().map(with_time).collect())
    }

    async fn examine<'a>(&self, vanished: &[&'a Alert]) -> Result<Vec<&'a Alert>, EvaluationError> {
        let stored = self.inputs.querier.stored.as_ref().filter(|_| !vanished.is_empty());
        let Some(stored) = stored else { return Ok(Vec::new()) };
        let mut silent = BTreeMap::new();
        let mut with_spans = BTreeSet::new();
        let reader = &stored.reader;
        let sources = self.test.sources.iter();
        let sources: Vec<_> = sources
            .filter_map(|source| TestedSpans::new(source, reader, self.inputs, vanished))
            .collect();
        for spans in &sources {
            let findings = self.examine_source(spans).await?;
            with_spans.extend(findings.with_spans.into_iter().map(|alert| &alert.labels));
            silent.extend(findings.silent.into_iter().map(|alert| (&alert.labels, alert)));
        }
        silent.retain(|labels, _| !with_spans.contains(labels));
        let with_parts = self.with_enough_stopped_parts(&sources).await?;
        silent.extend(with_parts.into_iter().map(|alert| (&alert.labels, alert)));
        let mut silent: Vec<_> = silent.into_values().collect();
        silent.sort_by_key(|alert| Reverse(self.found_at(alert)));
        let by_time: Vec<_> =
            silent.chunk_by(|a, b| self.found_at(a) == self.found_at(b)).collect();
        let mut lasting = Vec::new();
        for (number, alerts) in by_time.into_iter().enumerate() {
            if number < MAX_REPEATED_QUERIES {
                let found = self.found_with_values_of(self.found_at(alerts[0])).await?;
                lasting.extend(alerts.iter().filter(|alert| found.contains(&alert.labels)));
            } else {
                lasting.extend(alerts);
            }
        }
        Ok(lasting)
    }

    /// The labels of the alerts that the rule has if its tested series are read at an earlier time.
    async fn found_with_values_of(
        &self,
        time: Timestamp,
    ) -> Result<BTreeSet<Labels>, EvaluationError> {
        let SilenceCheck { test, inputs, rule, alerting, results } = *self;
        let parsed = ParsedQuery::new(&rule.query).map_err(EvaluationError::Query)?;
        let pinned = parsed.pinned(test.selectors.clone(), time);
        let query = RuleQuery { text: &rule.query, parsed: Some(&pinned) };
        let took = &mut Duration::default();
        let found = inputs.querier.instant_parsed(results, query, inputs.time, took).await?;
        let charge = &mut inputs.querier.budget.charge_for_alerts();
        let alerts =
            Expander::new(inputs, results, charge).alerts(rule, alerting, &found.samples).await?;
        Ok(alerts.into_iter().map(|alert| alert.labels).collect())
    }

    /// A timestamp at which the rule's query has returned an alert: the last one, if that is known.
    fn found_at(&self, alert: &Alert) -> Timestamp {
        alert.last_found_at.unwrap_or(alert.active_at - self.inputs.group.query_offset)
    }

    /// Whether an alert has vanished only now.
    fn is_new(&self, alert: &Alert) -> bool {
        alert
            .last_found_at
            .is_none_or(|found| found + self.inputs.group.interval >= self.inputs.time)
    }

    /// Whether the spans of the last week have to be read for these alerts at this timestamp.
    fn is_due(&self, alerts: &[&Alert]) -> bool {
        let Inputs { time, group, .. } = *self.inputs;
        let is_check_due = time - time.floor(SILENCE_CHECK_INTERVAL) < group.interval;
        alerts.iter().any(|alert| is_check_due || self.is_new(alert))
    }

    async fn examine_source<'a>(
        &self,
        spans: &TestedSpans<'_, 'a>,
    ) -> Result<Findings<'a>, EvaluationError> {
        let mut alerts = spans.alerts.clone();
        let mut with_spans = Vec::new();
        let parts = spans.source.parts.as_ref().filter(|_| spans.source.needed_parts <= 1);
        if parts.is_none() {
            let present = spans.present().await?;
            with_spans.extend(alerts.extract_if(.., |alert| present.contains(&spans.key(alert))));
        }
        if self.is_due(&alerts) {
            let silent = spans.count_silent(&alerts, parts, spans.idle).await?;
            alerts.retain(|alert| silent.contains_key(&spans.key(alert)));
        }
        Ok(Findings { with_spans, silent: alerts })
    }

    /// The alerts that need several low parts, and that have so many without spans in all sources together.
    async fn with_enough_stopped_parts<'a>(
        &self,
        sources: &[TestedSpans<'_, 'a>],
    ) -> Result<Vec<&'a Alert>, EvaluationError> {
        let mut stopped = BTreeMap::<&Labels, u64>::new();
        let mut lasting = Vec::new();
        for spans in sources {
            let Source { parts: Some(parts), needed_parts: needed @ 2.., .. } = spans.source else {
                continue;
            };
            if !self.is_due(&spans.alerts) {
                lasting.extend(&spans.alerts);
                continue;
            }
            let counts = spans.count_silent(&spans.alerts, Some(parts), STOPPED).await?;
            for &alert in &spans.alerts {
                let total = stopped.entry(&alert.labels).or_default();
                *total += counts.get(&spans.key(alert)).copied().unwrap_or_default();
                lasting.extend((*total >= *needed).then_some(alert));
            }
        }
        Ok(lasting)
    }
}

/// The warning for a rule whose alerts go on without a result of its query. Those that are held for
/// missing data have a warning of their own.
pub(super) fn warning(alerts: &[Alert], missing: &MissingData, time: Timestamp) -> Option<String> {
    let goes_on = |alert: &&Alert| {
        alert.state().is_some()
            && alert.keep_firing_since.is_none()
            && alert.last_found_at.is_some_and(|found| found < time)
    };
    let count = alerts.iter().filter(goes_on).count();
    (count > 0 && !missing.holds_alerts && missing.warning(time).is_none()).then(|| format!(
        "alerts that go on without a result of the query: {count}. Their service has had no spans for an hour, and they end when it has some, or after a week"
    ))
}
