//! Which old metrics a tenant has on some days, and of which services.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tributary_model::{Family, JOB, METRIC_NAME, Metric, Tenant};
use tributary_query::Warning;
use tributary_query::source::SourceError;
use tributary_selection::{ListingSubject, MatchOp, Matcher};
use tributary_store::TimeRange;
use tributary_time::{Millis, Timestamp};

use super::recent::Recent;
use super::service::{Service, Spelling, lacks_labels_before};
use super::subject::{OldMetric, Subject};
use crate::context::Context;
use crate::listing::ListRequest;
use crate::operators::deltas::Deltas;
use crate::operators::operator::Operator;
use crate::operators::pushdown::deltas_and_stored;
use crate::selector::{Selector, listing_matcher};

/// Queries see the old series of a new metric or service after this time.
const LIFETIME: Duration = Duration::from_secs(5);
/// A listing of many days is kept longer: for so many times as long as it took, up to the limit.
const LIFETIME_FACTOR: u32 = 50;
const MAX_LIFETIME: Duration = Duration::from_secs(60);
/// The most values of a label that a listing has. The old series of further services are left out.
const MAX_SERVICES: usize = 10_000;

/// The listings by tenant, subject, first day and last day.
#[derive(Default)]
pub(super) struct KnownOldMetrics(Recent<(Tenant, Subject, i64, i64), Arc<OldMetrics>>);

#[derive(Default)]
pub(crate) struct OldMetrics {
    pub(crate) metrics: Vec<OldMetric>,
    pub(crate) services: BTreeSet<Service>,
    /// How the old series name their services, in the order of the labels.
    pub(crate) spellings: Vec<Spelling>,
    /// Whether the tenant also has spans on these days.
    pub(crate) has_spans: bool,
    /// The warning if there are too many services.
    pub(crate) warning: Option<Warning>,
}

impl KnownOldMetrics {
    pub(super) async fn get(
        &self,
        context: Context<'_>,
        subject: Subject,
        range: TimeRange,
    ) -> Result<Arc<OldMetrics>, SourceError> {
        let day = |time: Timestamp| (time.max(Timestamp::EPOCH) - Timestamp::EPOCH) / Millis::DAY;
        let key = (context.tenant().clone(), subject, day(range.from), day(range.to));
        if let Some(known) = self.0.get(&key) {
            return Ok(known);
        }
        let started = Instant::now();
        let found = Arc::new(Box::pin(OldMetrics::find(context, subject, range)).await?);
        let longest = if key.3 - key.2 > 1 { MAX_LIFETIME } else { LIFETIME };
        let lifetime = (started.elapsed() * LIFETIME_FACTOR).clamp(LIFETIME, longest);
        self.0.put(key, Arc::clone(&found), found.bytes(), lifetime);
        Ok(found)
    }
}

impl OldMetrics {
    /// Lists the old metrics, without a cache.
    pub(crate) async fn find(
        context: Context<'_>,
        subject: Subject,
        range: TimeRange,
    ) -> Result<Self, SourceError> {
        let mut metrics = subject.possible_metrics(context.views());
        let stored = Lister::new(context, range, &metrics)?.values(METRIC_NAME, Vec::new()).await?;
        metrics.retain(|metric| stored.contains(&metric.name));
        let mut found = OldMetrics::default();
        if metrics.is_empty() {
            return Ok(found);
        }
        let lister = Lister::new(context, range, &metrics)?;
        for label in subject.service_labels() {
            let values = lister.values(label, lacks_labels_before(label, subject)).await?;
            if values.len() >= MAX_SERVICES {
                found.warning = Some(Warning::advice(format!(
                    "the stored span metrics have more than {MAX_SERVICES} values of {label}, and this answer lacks the others: set metrics.cutover to disabled in the tenant's file"
                )));
            }
            found.spellings.extend(values.into_iter().map(|value| Spelling { label, value }));
        }
        found.services = lister.services(&found.spellings, subject).await?;
        // No other system has this metric.
        let naming = &context.views().usual;
        let seen = Selector::for_span_metric(naming, Family::Spans, Metric::Seen, Vec::new());
        let request =
            ListRequest { range, subject: ListingSubject::Values(METRIC_NAME.into()), limit: 1 };
        found.has_spans = !Deltas::new(seen).list(context, &request).await?.is_empty();
        Ok(OldMetrics { metrics, ..found })
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.metrics.iter().any(|metric| metric.name == name)
    }

    /// The metrics that can stand for one of a view, beginning with the one that has its name. A
    /// native histogram is not converted.
    pub(crate) fn with_content(&self, content: Metric, name: &str) -> Vec<OldMetric> {
        let mut found = self.metrics.clone();
        found.retain(|old| {
            old.name == name || (old.content == content && content != Metric::Native)
        });
        found.sort_by_key(|metric| metric.name != name);
        found
    }

    /// The spellings of the services that have one of these names.
    pub(crate) fn spellings_for(&self, names: &BTreeSet<&str>) -> Vec<&Spelling> {
        self.spellings.iter().filter(|spelling| names.contains(spelling.name())).collect()
    }

    /// The names of the services that have old series or spans with some labels, on the days of a
    /// range.
    pub(crate) async fn service_names(
        &self,
        context: Context<'_>,
        range: TimeRange,
        matchers: &[Matcher],
    ) -> Result<BTreeSet<String>, SourceError> {
        let naming = context.views().with_job(context.views().usual.clone());
        let spans =
            Selector::for_span_metric(&naming, Family::Spans, Metric::Seen, matchers.into());
        let subject = ListingSubject::Values(naming.service.clone());
        let request = ListRequest { range, subject, limit: usize::MAX };
        let with_spans = Deltas::new(spans).list(context, &request).await?;
        let mut names: BTreeSet<_> = with_spans.into_texts().into_iter().collect();
        let lister = Lister::new(context, range, &self.metrics)?;
        for label in Subject::SpanMetrics.service_labels() {
            let preferred = lacks_labels_before(label, Subject::SpanMetrics);
            for value in lister.values(label, [matchers, &preferred].concat()).await? {
                names.insert(Spelling { label, value }.name().into());
            }
        }
        Ok(names)
    }

    fn bytes(&self) -> usize {
        // Most services have one spelling, of the same length as their name and namespace.
        let fixed = size_of::<Spelling>() + size_of::<Service>();
        self.spellings.iter().map(|spelling| fixed + 2 * spelling.value.len()).sum()
    }
}

/// Lists the labels of some old metrics.
struct Lister<'a> {
    context: Context<'a>,
    range: TimeRange,
    has_name: Matcher,
}

impl<'a> Lister<'a> {
    fn new(
        context: Context<'a>,
        range: TimeRange,
        metrics: &[OldMetric],
    ) -> Result<Self, SourceError> {
        let names = metrics.iter().map(|metric| &*metric.name);
        Ok(Lister {
            context,
            range,
            has_name: listing_matcher(METRIC_NAME, MatchOp::Regex, names)?,
        })
    }

    async fn values(
        &self,
        label: &str,
        mut matchers: Vec<Matcher>,
    ) -> Result<Vec<String>, SourceError> {
        matchers.push(self.has_name.clone());
        let subject = ListingSubject::Values(label.into());
        let request = ListRequest { range: self.range, subject, limit: MAX_SERVICES };
        let tree = deltas_and_stored(Selector::ordinary(matchers));
        Ok(tree.list(self.context, &request).await?.into_texts())
    }

    /// Finds the namespaces of the services. The index lists one label at a time, so a job
    /// `shop/cart` is taken for that of the service `cart` if there is such a service.
    async fn services(
        &self,
        spellings: &[Spelling],
        subject: Subject,
    ) -> Result<BTreeSet<Service>, SourceError> {
        let names: BTreeSet<_> = spellings.iter().map(Spelling::name).collect();
        let mut jobs = Vec::new();
        if subject == Subject::SpanMetrics {
            jobs = self.values(JOB, Vec::new()).await?;
            jobs.retain(|job| job.split_once('/').is_some_and(|(_, name)| names.contains(name)));
        }
        let parts = jobs.iter().filter_map(|job| job.split_once('/'));
        let mut services: BTreeSet<_> =
            parts.clone().map(|(namespace, name)| Service::new(name, namespace)).collect();
        let with_namespace: BTreeSet<_> = parts.map(|(_, name)| name).collect();
        services.extend(names.difference(&with_namespace).map(|name| Service::new(name, "")));
        if jobs.is_empty() {
            return Ok(services);
        }
        // A name may have series without a namespace too.
        let other_job = listing_matcher(JOB, MatchOp::NotRegex, jobs.iter().map(String::as_str))?;
        for label in subject.service_labels() {
            let mut matchers = lacks_labels_before(label, subject);
            matchers.push(other_job.clone());
            for value in self.values(label, matchers).await? {
                services.insert(Service::new(Spelling { label, value }.name(), ""));
            }
        }
        Ok(services)
    }
}
