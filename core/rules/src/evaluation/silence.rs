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
//! questions are asked for each part.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::timeout;
use tributary_model::{Labels, METRIC_NAME, Naming, SERVICE_NAMESPACE};
use tributary_query::source::Grouping;
use tributary_query::{ParsedQuery, Source};
use tributary_reader::{ENVIRONMENTS, LE, Reader, SILENCE, Selector, listing_matcher};
use tributary_selection::{MatchOp, Matcher};
use tributary_time::{Millis, Timestamp};

use super::Inputs;
use super::alert::Alert;
use super::error::EvaluationError;
use super::expander::Expander;
use super::missing::{LowTest, MissingData};
use super::querier::{RuleQuery, is_temporary};
use super::results::Results;
use crate::definition::{Alerting, Rule};
use crate::duration::format_duration;

/// The most services that a query names. For more, it reads all.
const MAX_NAMED_SERVICES: usize = 100;
/// How often the rule's query runs again at one timestamp at most. It runs once for all alerts that
/// have vanished at the same time, beginning with the latest.
const MAX_REPEATED_QUERIES: usize = 16;
/// The interval at which a week of spans is read again for the same alerts.
const SILENCE_CHECK_INTERVAL: Millis = Millis::from_mins(5);
/// The time without spans after which a part counts towards the 4 that `count(x == 0) > 3` needs.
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
        for source in &self.test.sources {
            let findings = self.examine_source(source, &stored.reader, vanished).await?;
            with_spans.extend(findings.with_spans.into_iter().map(|alert| &alert.labels));
            silent.extend(findings.silent.into_iter().map(|alert| (&alert.labels, alert)));
        }
        silent.retain(|labels, _| !with_spans.contains(labels));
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

    async fn examine_source<'a>(
        &self,
        source: &Source,
        reader: &Reader,
        alerts: &[&'a Alert],
    ) -> Result<Findings<'a>, EvaluationError> {
        let inputs = self.inputs;
        let mut alerts = alerts.to_vec();
        alerts.retain(|alert| source.may_yield(&alert.labels));
        let selector = Selector::new(&source.matchers, &reader.views(&inputs.querier.lane.tenant));
        if alerts.is_empty() || !selector.reads_spans() {
            return Ok(Findings::default());
        }
        let shared = alerts.iter().copied().flat_map(|alert| source.shared_labels(&alert.labels));
        let shared: BTreeSet<_> = shared.map(|(name, _)| name).filter(|name| *name != LE).collect();
        let key = |labels: &Labels| {
            Labels::from_pairs(labels.iter().filter(|(name, _)| shared.contains(name)))
        };
        let keys = async |query: String| {
            let found = inputs.querier.instant(&Results::default(), &query, inputs.time).await?;
            let keys = found.iter().map(|sample| key(&sample.labels));
            Ok::<BTreeSet<_>, EvaluationError>(keys.collect())
        };

        let naming = selector.naming();
        let mut counter = source.matchers.clone();
        if selector.may_have_old_series() || counter.iter().all(|own| own.name() != METRIC_NAME) {
            // The calls tell the same as their durations, and are no histogram.
            counter.retain(|matcher| ![METRIC_NAME, LE].contains(&matcher.name()));
            counter.push(Matcher::equal(METRIC_NAME, &naming.calls));
        }
        let idle = Millis::from_duration(reader.idle());
        let service_labels = [&*naming.service, SERVICE_NAMESPACE].into_iter().chain(ENVIRONMENTS);
        let service_labels: BTreeSet<_> = service_labels.collect();
        let mut range = Millis::from_duration(SILENCE);
        let mut with_spans = Vec::new();
        // The labels that tell apart the sets of series which were tested together.
        let mut tested = shared.clone();
        if let Some(parts) = &source.parts {
            match parts {
                Grouping::By(names) => tested.extend(names.iter().map(String::as_str)),
                Grouping::Without(_) => {
                    tested.extend(service_labels.iter().filter(|own| parts.keeps(own)));
                }
            }
            tested.remove(LE);
            // A service whose series had ended before the alert began has not caused it.
            let began = alerts.iter().map(|alert| alert.active_at).min().unwrap_or(inputs.time);
            let lookback = Millis::from_duration(inputs.querier.engine.options().lookback);
            range = range.min((inputs.now() - began + idle + lookback).max(idle));
        } else {
            let services = services_of(&alerts, &shared, naming);
            let present = keys(having_spans(&shared, &counter, &services, idle)).await?;
            with_spans.extend(alerts.extract_if(.., |alert| present.contains(&key(&alert.labels))));
        }
        let last_check = inputs.time.floor(SILENCE_CHECK_INTERVAL);
        let is_check_due = inputs.time - last_check < inputs.group.interval;
        if !alerts.iter().any(|alert| is_check_due || self.is_new(alert)) {
            return Ok(Findings { with_spans, silent: alerts });
        }

        let services = services_of(&alerts, &shared, naming);
        let calls = [Matcher::equal(METRIC_NAME, &naming.calls)];
        let earlier = having_spans(&(&tested | &service_labels), &counter, &services, range);
        let without_spans_for = |time| {
            let running = having_spans(&service_labels, &calls, &services, time);
            // Services or environments that are tested together all have to be silent.
            let retired = format!("{earlier} and on ({}) {running}", listed(&service_labels));
            format!("{earlier} unless on ({}) ({retired})", listed(&tested))
        };
        let mut silent = keys(without_spans_for(idle)).await?;
        if source.parts.is_some() && source.needed_parts > 1 {
            // The series of the parts end one after the other.
            let parts = format!("count by ({}) ({})", listed(&tested), without_spans_for(STOPPED));
            let needed = source.needed_parts;
            let enough = format!("count by ({}) ({parts}) >= {needed}", listed(&shared));
            silent = &silent & &keys(enough).await?;
        }
        alerts.retain(|alert| silent.contains(&key(&alert.labels)));
        Ok(Findings { with_spans, silent: alerts })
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

/// A matcher for the services of some alerts, or for any service if the alerts do not tell.
fn services_of(alerts: &[&Alert], shared: &BTreeSet<&str>, naming: &Naming) -> Matcher {
    let label = &*naming.service;
    let names = alerts.iter().map(|alert| alert.labels.get(label));
    let names: Option<BTreeSet<_>> = names.collect();
    let names = names.filter(|names| shared.contains(label) && names.len() <= MAX_NAMED_SERVICES);
    let named = names.and_then(|names| listing_matcher(label, MatchOp::Regex, names).ok());
    named.unwrap_or_else(|| Matcher::new(label, MatchOp::NotEqual, "").expect("it is no pattern"))
}

/// The query for the values of some labels with which a counter has risen in the last `range`.
fn having_spans(
    labels: &BTreeSet<&str>,
    counter: &[Matcher],
    services: &Matcher,
    range: Millis,
) -> String {
    let matchers: Vec<_> = counter.iter().chain([services]).map(Matcher::to_string).collect();
    let selector = format!("{{{}}}[{}]", matchers.join(", "), format_duration(range));
    format!("sum by ({}) (increase({selector})) > 0", listed(labels))
}

fn listed(labels: &BTreeSet<&str>) -> String {
    labels.iter().copied().collect::<Vec<_>>().join(", ")
}
