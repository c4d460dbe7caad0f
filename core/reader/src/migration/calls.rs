//! Counts the calls of services in both systems: in the spans, and in the old series.

use std::collections::{BTreeMap, BTreeSet};

use tributary_model::{Metric, SERVICE_NAMESPACE};
use tributary_query::Steps;
use tributary_query::source::{Aggregation, SourceError};
use tributary_selection::{MatchOp, Matcher};
use tributary_store::TimeRange;
use tributary_time::Millis;

use super::increases::OldCounters;
use super::old_metrics::KnownOldMetrics;
use super::service::Service;
use super::subject::Subject;
use crate::context::Context;
use crate::operators::deltas::Deltas;
use crate::selector::{LE, Selector, listing_matcher};

/// The calls of each service at each step. A service without any may be missing.
pub(super) type CallsByService = BTreeMap<Service, Vec<f64>>;

#[derive(Clone, Copy)]
pub(super) struct Calls<'a> {
    pub(super) context: Context<'a>,
    pub(super) subject: Subject,
    old_metrics: &'a KnownOldMetrics,
}

impl<'a> Calls<'a> {
    pub(super) fn new(context: Context<'a>, subject: Subject, old: &'a KnownOldMetrics) -> Self {
        // Only the numbers of calls matter, and not at which steps the series have samples.
        let context = Context { idle: Millis::ZERO, ..context.without_notes() };
        Calls { context, subject, old_metrics: old }
    }

    /// The names and the namespaces of the spans that some services have in a range.
    pub(super) async fn senders(
        self,
        names: &[&str],
        range: TimeRange,
    ) -> Result<Vec<Service>, SourceError> {
        let calls = self.by_sender(names, Steps::instant(range.to), range.to - range.from).await?;
        Ok(calls.into_keys().collect())
    }

    /// The spans in a range before each step, by the name and the namespace that they have themselves.
    pub(super) async fn by_sender(
        self,
        names: &[&str],
        steps: Steps,
        range: Millis,
    ) -> Result<CallsByService, SourceError> {
        if names.is_empty() {
            return Ok(CallsByService::new());
        }
        let naming = &self.context.views().usual;
        let matchers =
            vec![listing_matcher(&naming.service, MatchOp::Regex, names.iter().copied())?];
        let selector =
            Selector::for_span_metric(naming, self.subject.family(), Metric::Calls, matchers);
        let by = Aggregation::sum_by([&*naming.service, SERVICE_NAMESPACE]);
        let sums = Deltas::new(selector).increases(self.context, steps, range, by).await?;
        let mut found = CallsByService::new();
        for (labels, calls) in sums.labels.iter().zip(sums.values.chunks_exact(steps.count())) {
            if calls.iter().any(|calls| *calls > 0.0) {
                let label = |name| labels.get(name).unwrap_or_default();
                found.insert(
                    Service::new(label(&naming.service), label(SERVICE_NAMESPACE)),
                    calls.into(),
                );
            }
        }
        Ok(found)
    }

    /// The spans in a range before each step that replace the old series of each service.
    pub(super) async fn spans(
        self,
        services: &[&Service],
        steps: Steps,
        range: Millis,
    ) -> Result<CallsByService, SourceError> {
        let senders = self.by_sender(&names(services), steps, range).await?;
        let mut found = CallsByService::new();
        if senders.is_empty() {
            return Ok(found);
        }
        let old = self.old_metrics.get(self.context, self.subject, covered(steps, range)).await?;
        let mut known = old.services.clone();
        known.extend(services.iter().copied().cloned());
        for (sender, calls) in senders {
            for service in sender.replaced(&known) {
                let sums = found.entry(service.clone()).or_insert_with(|| vec![0.0; calls.len()]);
                for (sum, more) in sums.iter_mut().zip(&calls) {
                    *sum += more;
                }
            }
        }
        Ok(found)
    }

    /// The calls that the old series of each service have in a range before each step. If several old
    /// metrics have them, the highest number counts.
    pub(super) async fn old(
        self,
        services: &[&Service],
        steps: Steps,
        range: Millis,
    ) -> Result<CallsByService, SourceError> {
        let mut found = CallsByService::new();
        if services.is_empty() {
            return Ok(found);
        }
        let old = self.old_metrics.get(self.context, self.subject, covered(steps, range)).await?;
        let contents = [Metric::Calls, Metric::Count, Metric::Buckets].into_iter();
        let mut candidates = contents.map(|content| old.with_content(content, ""));
        let metrics = candidates.find(|metrics| !metrics.is_empty()).unwrap_or_default();
        let names = names(services).into_iter().collect();
        for metric in &metrics {
            let all_calls = (metric.content == Metric::Buckets).then(|| Matcher::equal(LE, "+Inf"));
            let counters = OldCounters {
                subject: self.subject,
                name: &metric.name,
                spellings: old.spellings_for(&names),
                matchers: all_calls.into_iter().collect(),
                kept: Some(&[]),
            };
            let mut sums = CallsByService::new();
            for (labels, calls) in counters.increases(self.context, steps, range).await?.0 {
                let Some(service) = Service::from_labels(&labels, self.subject) else { continue };
                let sums = sums.entry(service).or_insert_with(|| vec![0.0; calls.len()]);
                for (sum, more) in sums.iter_mut().zip(calls) {
                    *sum += more.filter(|more| more.is_finite()).unwrap_or_default();
                }
            }
            for (service, sums) in sums {
                let highest = found.entry(service).or_insert_with(|| vec![0.0; sums.len()]);
                for (highest, sum) in highest.iter_mut().zip(sums) {
                    *highest = highest.max(sum);
                }
            }
        }
        Ok(found)
    }
}

/// The distinct names of some services.
pub(super) fn names<'a>(services: &[&'a Service]) -> Vec<&'a str> {
    let names: BTreeSet<_> = services.iter().map(|service| &*service.name).collect();
    names.into_iter().collect()
}

/// The calls of a service at a step.
pub(super) fn calls_at(calls: &CallsByService, service: &Service, step: usize) -> f64 {
    calls.get(service).map_or(0.0, |calls| calls[step])
}

fn covered(steps: Steps, range: Millis) -> TimeRange {
    TimeRange { from: steps.start - range, to: steps.last() }
}
