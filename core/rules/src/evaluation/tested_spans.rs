//! The queries that tell whether the services behind some alerts on too little traffic still have spans.

use std::collections::{BTreeMap, BTreeSet};

use tributary_model::{Labels, METRIC_NAME, Naming, SERVICE_NAMESPACE};
use tributary_query::source::Grouping;
use tributary_query::{Sample, Source};
use tributary_reader::{ENVIRONMENTS, LE, Reader, SILENCE, Selector, listing_matcher};
use tributary_selection::{MatchOp, Matcher};
use tributary_time::Millis;

use super::Inputs;
use super::alert::Alert;
use super::error::EvaluationError;
use super::results::Results;
use crate::duration::format_duration;

/// The most services that a query names. For more, it reads all.
const MAX_NAMED_SERVICES: usize = 100;

/// The spans of one selector whose rate a rule tests, at one timestamp.
pub(super) struct TestedSpans<'s, 'a> {
    pub(super) source: &'s Source,
    /// The alerts that may come from this selector.
    pub(super) alerts: Vec<&'a Alert>,
    /// The time without spans after which a series ends.
    pub(super) idle: Millis,
    inputs: &'s Inputs<'s>,
    naming: Naming,
    /// The labels that the alerts share with their series.
    shared: BTreeSet<String>,
    /// The selector of the calls behind the source.
    counter: Vec<Matcher>,
}

impl<'s, 'a> TestedSpans<'s, 'a> {
    /// Returns `None` unless the source reads spans, and may have caused one of the `alerts`.
    pub(super) fn new(
        source: &'s Source,
        reader: &Reader,
        inputs: &'s Inputs<'s>,
        alerts: &[&'a Alert],
    ) -> Option<Self> {
        let mut alerts = alerts.to_vec();
        alerts.retain(|alert| source.may_yield(&alert.labels));
        let selector = Selector::new(&source.matchers, &reader.views(&inputs.querier.lane.tenant));
        if alerts.is_empty() || !selector.reads_spans() {
            return None;
        }
        let shared = alerts.iter().flat_map(|alert| source.shared_labels(&alert.labels));
        let shared = shared.map(|(name, _)| name.to_owned()).filter(|name| name != LE).collect();
        let naming = Naming::clone(selector.naming());
        let mut counter = source.matchers.clone();
        if selector.may_have_old_series() || counter.iter().all(|own| own.name() != METRIC_NAME) {
            // The calls tell the same as their durations, and are no histogram.
            counter.retain(|matcher| ![METRIC_NAME, LE].contains(&matcher.name()));
            counter.push(Matcher::equal(METRIC_NAME, &naming.calls));
        }
        let idle = Millis::from_duration(reader.idle());
        Some(TestedSpans { source, alerts, idle, inputs, naming, shared, counter })
    }

    /// The labels by which the results of the queries below name an alert.
    pub(super) fn key(&self, alert: &Alert) -> Labels {
        self.shared_part(&alert.labels)
    }

    /// The keys of the alerts whose series have not all ended.
    pub(super) async fn present(&self) -> Result<BTreeSet<Labels>, EvaluationError> {
        let services = self.services_of(&self.alerts);
        let query = having_spans(&self.shared(), &self.counter, &services, self.idle);
        let found = self.instant(&query).await?;
        Ok(found.iter().map(|sample| self.shared_part(&sample.labels)).collect())
    }

    /// For the key of each alert, the number of its `parts` whose services have had spans earlier, but
    /// none in the last `time`. Without `parts`, all series of an alert are one part.
    pub(super) async fn count_silent(
        &self,
        alerts: &[&Alert],
        parts: Option<&Grouping>,
        time: Millis,
    ) -> Result<BTreeMap<Labels, u64>, EvaluationError> {
        let TestedSpans { inputs, idle, naming, .. } = self;
        let service_labels = [&*naming.service, SERVICE_NAMESPACE].into_iter().chain(ENVIRONMENTS);
        let service_labels: BTreeSet<_> = service_labels.collect();
        let mut range = Millis::from_duration(SILENCE);
        // The labels that tell apart the sets of series which were tested together.
        let mut tested = self.shared();
        if let Some(parts) = parts {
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
            range = range.min((inputs.now() - began + *idle + lookback).max(*idle));
        }
        let services = self.services_of(alerts);
        let calls = [Matcher::equal(METRIC_NAME, &naming.calls)];
        let earlier = having_spans(&(&tested | &service_labels), &self.counter, &services, range);
        let running = having_spans(&service_labels, &calls, &services, time);
        // Services or environments that are tested together all have to be silent.
        let retired = format!("{earlier} and on ({}) {running}", listed(&service_labels));
        let tested = listed(&tested);
        let query = format!("count by ({tested}) ({earlier} unless on ({tested}) ({retired}))");
        let mut counts = BTreeMap::new();
        for part in self.instant(&query).await? {
            *counts.entry(self.shared_part(&part.labels)).or_default() += 1;
        }
        Ok(counts)
    }

    async fn instant(&self, query: &str) -> Result<Vec<Sample>, EvaluationError> {
        self.inputs.querier.instant(&Results::default(), query, self.inputs.time).await
    }

    fn shared(&self) -> BTreeSet<&str> {
        self.shared.iter().map(String::as_str).collect()
    }

    fn shared_part(&self, labels: &Labels) -> Labels {
        Labels::from_pairs(labels.iter().filter(|(name, _)| self.shared.contains(*name)))
    }

    /// A matcher for the services of some alerts, or for any service if the alerts do not tell.
    fn services_of(&self, alerts: &[&Alert]) -> Matcher {
        let label = &*self.naming.service;
        let names = alerts.iter().map(|alert| alert.labels.get(label));
        let names: Option<BTreeSet<_>> = names.collect();
        let names =
            names.filter(|names| self.shared.contains(label) && names.len() <= MAX_NAMED_SERVICES);
        let named = names.and_then(|names| listing_matcher(label, MatchOp::Regex, names).ok());
        named.unwrap_or_else(|| {
            Matcher::new(label, MatchOp::NotEqual, "").expect("it is no pattern")
        })
    }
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
