//! Which old metrics a tenant has, and how their series become those of a view.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tributary_model::{
    Family, JOB, Labels, METRIC_NAME, Metric, MetricViews, NESTED, Naming, SpanKind, Tenant,
};
use tributary_selection::{ListingSubject, MatchOp, Matcher};
use tributary_time::{Millis, Timestamp};

use super::recent::Recent;
use super::{History, any_of, name_matcher, unnamed};
use crate::source::{LabelsRequest, Selection, SourceError};
use crate::span_series::SpanSeries;
use crate::span_series::nodes::with_retries;
use crate::span_series::service_graph::LE;

/// Queries see the old series of a new metric or service after this time.
const LIFETIME: Duration = Duration::from_secs(5);
/// A listing of many days is kept longer: for so many times as long as it took, up to the limit.
const LIFETIME_FACTOR: u32 = 50;
const MAX_LIFETIME: Duration = Duration::from_secs(60);
/// The first of these labels that an old series has names its service.
const SERVICE_LABELS: [&str; 3] = ["service_name", "service", JOB];
/// The labels that the span's name has had.
const SPAN_NAME_LABELS: [&str; 2] = ["span_name", "operation"];
/// A listing has at most so many services. The old series of further ones are left out.
const MAX_SERVICES: usize = 10_000;

/// By tenant, first day and last day.
pub(super) type KnownOldMetrics = Recent<(Tenant, i64, i64), Arc<OldMetrics>>;

/// The old series that a tenant has on some days.
#[derive(Default)]
pub(super) struct OldMetrics {
    metrics: Vec<OldMetric>,
    pub(super) services: Vec<OldService>,
    /// Whether the tenant also has spans on these days.
    pub(super) has_spans: bool,
    pub(super) warnings: Vec<String>,
}

#[derive(Clone)]
pub(super) struct OldMetric {
    pub(super) name: String,
    content: Metric,
    pub(super) unit_ns: u64,
}

/// A service, as the old series name it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct OldService {
    /// An index into [`SERVICE_LABELS`].
    label: usize,
    value: String,
}

impl SpanSeries {
    pub(super) async fn old_metrics(
        &self,
        views: &MetricViews,
        selection: &Selection,
    ) -> Result<Arc<OldMetrics>, SourceError> {
        let day = |time: Timestamp| (time - Timestamp::EPOCH) / Millis::DAY;
        let key = (selection.tenant.clone(), day(selection.start), day(selection.end));
        if let Some(known) = self.history.old_metrics.get(&key) {
            return Ok(known);
        }
        let started = Instant::now();
        let found = Arc::new(Box::pin(self.find_old_metrics(views, selection)).await?);
        let longest = if key.2 - key.1 > 1 { MAX_LIFETIME } else { LIFETIME };
        let lifetime = (started.elapsed() * LIFETIME_FACTOR).clamp(LIFETIME, longest);
        let bytes = found.services.iter().map(|of| size_of_val(of) + of.value.len()).sum();
        self.history.old_metrics.put(key, found.clone(), bytes, lifetime);
        Ok(found)
    }

    async fn find_old_metrics(
        &self,
        views: &MetricViews,
        selection: &Selection,
    ) -> Result<OldMetrics, SourceError> {
        let ordinary = self.with_naming(unnamed());
        let mut metrics = Vec::<OldMetric>::new();
        for naming in views.names.namings() {
            for content in
                [Metric::Calls, Metric::Count, Metric::Sum, Metric::Buckets, Metric::Native]
            {
                let name = naming.metric(&Family::Spans, content);
                if metrics.iter().all(|known| known.name != name) {
                    metrics.push(OldMetric { name, content, unit_ns: naming.unit_ns });
                }
            }
        }
        let names = |metrics: &[OldMetric]| any_of(METRIC_NAME, metrics.iter().map(|of| &*of.name));
        let stored = ordinary.values(selection, names(&metrics), METRIC_NAME, usize::MAX).await?;
        metrics.retain(|metric| stored.contains(&metric.name));
        let mut found = OldMetrics::default();
        if metrics.is_empty() {
            return Ok(found);
        }
        for (label, name) in SERVICE_LABELS.into_iter().enumerate() {
            let matchers = names(&metrics).into_iter().chain(lacks_labels_before(label));
            let values = ordinary.values(selection, matchers, name, MAX_SERVICES).await?;
            if values.len() >= MAX_SERVICES {
                found.warnings.push(format!(
                    "the stored span metrics have more than {MAX_SERVICES} values of {name}, and this answer lacks the others: set metrics.cutover to disabled in the tenant's file"
                ));
            }
            found.services.extend(values.into_iter().map(|value| OldService { label, value }));
        }
        // No other system has this metric.
        let seen = [name_matcher(&self.options.naming.metric(&Family::Spans, Metric::Seen))];
        found.has_spans = !self.values(selection, seen, METRIC_NAME, 1).await?.is_empty();
        Ok(OldMetrics { metrics, ..found })
    }

    /// The values of a label on the days of a selection, for other matchers.
    async fn values(
        &self,
        selection: &Selection,
        matchers: impl IntoIterator<Item = Matcher>,
        label: &str,
        limit: usize,
    ) -> Result<Vec<String>, SourceError> {
        let selection = Selection { matchers: Vec::from_iter(matchers), ..selection.clone() };
        let subject = ListingSubject::Values(label.into());
        let request = LabelsRequest { selection, subject, limit };
        Ok(with_retries(|| Box::pin(self.list(&request))).await?.listing.into_texts())
    }
}

impl OldMetrics {
    pub(super) fn has(&self, name: &str) -> bool {
        self.metrics.iter().any(|metric| metric.name == name)
    }

    /// The metrics that can stand for one of a view, which has the name `preferred`. A native
    /// histogram is not converted.
    pub(super) fn with_content(&self, content: Metric, preferred: &str) -> Vec<OldMetric> {
        let fits = |of: &&OldMetric| {
            of.name == preferred || (of.content == content && content != Metric::Native)
        };
        let mut found = Vec::from_iter(self.metrics.iter().filter(fits).cloned());
        found.sort_by_key(|metric| metric.name != preferred);
        found
    }
}

impl OldMetric {
    /// Whether a stored series with this name is an old series.
    pub(super) fn has_name(name: &str, views: &MetricViews) -> bool {
        let parsed = views.names.naming_of(name).and_then(|naming| naming.parse(name));
        parsed.is_some_and(|(family, _)| family == Family::Spans)
    }
}

impl OldService {
    pub(super) fn of(labels: &Labels) -> Option<Self> {
        let mut names = SERVICE_LABELS.into_iter().enumerate();
        names.find_map(|(label, name)| Some(OldService { label, value: labels.get(name)?.into() }))
    }

    /// The name that the service has in its spans.
    pub(super) fn name(&self) -> &str {
        match self.value.split_once('/') {
            Some((_, name)) if SERVICE_LABELS[self.label] == JOB => name,
            _ => &self.value,
        }
    }

    /// Selectors that together match the old series of these services, which must be sorted. Each
    /// comes with the label that names them.
    pub(super) fn selectors(services: &[&OldService]) -> Vec<(&'static str, Vec<Matcher>)> {
        let selector = |alike: &[&OldService]| {
            let label = SERVICE_LABELS[alike[0].label];
            let named = any_of(label, alike.iter().map(|service| &*service.value));
            (label, lacks_labels_before(alike[0].label).chain(named).collect())
        };
        services.chunk_by(|a, b| a.label == b.label).map(selector).collect()
    }
}

impl History {
    fn naming(&self) -> &Naming {
        &self.spans.options.naming
    }

    /// Whether the old series may have this label of the view in another form.
    fn is_converted(&self, label: &str) -> bool {
        [METRIC_NAME, LE, NESTED, &self.naming().service, &self.naming().span_name].contains(&label)
    }

    /// The matchers of the selection that apply to old series as they are stored.
    pub(super) fn unconverted_matchers(&self) -> impl Iterator<Item = Matcher> {
        self.selection.matchers.iter().filter(|one| !self.is_converted(one.name())).cloned()
    }

    /// The labels by which old series have to be kept apart, so that they can be converted, selected,
    /// and then added up by `kept`.
    pub(super) fn labels_for(&self, kept: &[String]) -> BTreeSet<String> {
        let naming = self.naming();
        let matched = self.selection.matchers.iter().filter(|one| !one.matches_all());
        let matched = matched.map(Matcher::name).filter(|label| self.is_converted(label));
        let mut labels = BTreeSet::from_iter(kept.iter().map(String::as_str).chain(matched));
        if labels.contains(&*naming.span_name) {
            labels.extend(SPAN_NAME_LABELS);
        }
        labels.extend([LE, &naming.kind]);
        labels.into_iter().filter(|label| *label != METRIC_NAME).map(String::from).collect()
    }

    /// The labels that an old series has in the view. `None` unless the matchers select it, apart
    /// from those on `le`.
    pub(super) fn converted(&self, old: &OldMetric, mut labels: Labels) -> Option<Labels> {
        let naming = self.naming();
        let service = OldService::of(&labels)?;
        if SERVICE_LABELS[service.label] != JOB {
            labels.remove(SERVICE_LABELS[service.label]);
        }
        labels.set(&naming.service, service.name());
        if labels.get(&naming.span_name).is_none()
            && let Some(name) = SPAN_NAME_LABELS.into_iter().find_map(|label| labels.remove(label))
        {
            labels.set(&naming.span_name, name);
        }
        labels.set(METRIC_NAME, naming.metric(&Family::Spans, self.metric));
        if let Some(bound) = labels.get(LE).and_then(|le| le.parse::<f64>().ok()) {
            let bound_ns = bound.is_finite().then(|| (bound * old.unit_ns as f64).round() as u64);
            labels.set(LE, naming.le(bound_ns));
        }
        // Whether a span had a parent is not known, so only its kind tells whether it is a request.
        let requests = [SpanKind::Server, SpanKind::Consumer].map(SpanKind::name);
        let is_nested = labels.get(&naming.kind).is_some_and(|kind| !requests.contains(&kind));
        let passes = |matcher: &Matcher| match matcher.name() {
            NESTED => matcher.matches(if is_nested { "true" } else { "" }),
            label if label == LE || !self.is_converted(label) => true,
            label => matcher.matches(labels.get(label).unwrap_or_default()),
        };
        self.selection.matchers.iter().all(passes).then_some(labels)
    }

    /// The factor that converts the values of an old metric to the unit of the view.
    pub(super) fn scale(&self, old: &OldMetric) -> f64 {
        if self.metric == Metric::Sum {
            old.unit_ns as f64 / self.naming().unit_ns as f64
        } else {
            1.0
        }
    }
}

fn lacks_labels_before(label: usize) -> impl Iterator<Item = Matcher> {
    let lacks = |name: &&str| Matcher::new(*name, MatchOp::Equal, "").expect("it is no pattern");
    SERVICE_LABELS[..label].iter().map(lacks)
}
