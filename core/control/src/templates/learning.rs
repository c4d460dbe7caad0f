//! Learns templates while this core leads the cluster metadata.
//!
//! ```text
//! edge ── ShareNames ──▶ its core ── ShareNames ──▶ the leader ── ChangeTemplates ──▶ all edges
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};
use tributary_access::{RegistryChange, TemplateMode};
use tributary_metadata::{MetadataCommand, RaftGroupId};
use tributary_model::{Family, LimitedLabel, METRIC_NAME, Metric, Tenant};
use tributary_proto::link::ShareNames;
use tributary_query::Steps;
use tributary_query::source::{AggregateOp, Aggregation, Grouping};
use tributary_raft::Cluster;
use tributary_reader::{AggregateRequest, QueryOptions, Reader, SampleFunction, SpanSource};
use tributary_rules::Rules;
use tributary_runtime::off_runtime;
use tributary_selection::{MatchOp, Matcher};
use tributary_span_names::{
    NamesInUse, Proposal, ServiceTemplates, TemplateChanges, TemplateState, propose,
};
use tributary_time::{Millis, Timestamp};

use super::free_bytes;
use super::samples::{Samples, ServiceSample};
use crate::cardinality::{Cardinality, MAX_HONEST_NAMES};
use crate::error::ControlError;

const MIN_PAUSE: Duration = Duration::from_secs(20);
const MAX_PAUSE: Duration = Duration::from_secs(300);
/// The pause after a round of learning is this many times its duration, within `MIN_PAUSE` and
/// `MAX_PAUSE`.
const PAUSE_FACTOR: u32 = 50;
const SEND_TIMEOUT: Duration = Duration::from_secs(5);
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The number of spans in a day from which on a span name counts as established.
const ESTABLISHED_SPANS: f64 = 100.0;
/// To find the established span names, the spans of each name are counted over 24 hours that end
/// this long before now.
const ESTABLISHED_BEFORE: Millis = Millis::from_mins(10);
/// When a service has fewer bytes than this left for new templates, its unused templates are
/// removed.
const LITTLE_BYTES: usize = 8 << 10;
/// The interval at which the templates of all services are reviewed, even without new span names. A
/// review looks for unused templates, and for the names that proposed templates have to keep
/// unchanged.
const REVIEW_EVERY: Duration = Duration::from_secs(900);

pub struct TemplateLearner {
    cluster: Cluster,
    rules: Arc<Rules>,
    series: Reader,
    cardinality: Arc<Cardinality>,
    samples: Mutex<Samples>,
}

impl TemplateLearner {
    pub(crate) fn new(
        cluster: Cluster,
        rules: Arc<Rules>,
        series: Reader,
        cardinality: Arc<Cardinality>,
    ) -> Self {
        TemplateLearner { cluster, rules, series, cardinality, samples: Mutex::default() }
    }

    /// Learns templates for span names while this core leads the cluster metadata. It also sends
    /// the span names that the edges in this process have sampled to the leader.
    pub async fn run(self: Arc<Self>) {
        let report = self.cluster.access().report_span_names(|names| self.send_to_leader(names));
        tokio::join!(Box::pin(report), Box::pin(self.learn()));
    }

    pub(crate) async fn send_to_leader(&self, names: ShareNames) {
        match self.cluster.leader(RaftGroupId::METADATA) {
            Some(leader) if leader != self.cluster.id() => {
                let _ = timeout(SEND_TIMEOUT, self.cluster.ask(leader, names)).await;
            }
            _ => self.add(names),
        }
    }

    pub(crate) fn add(&self, names: ShareNames) {
        let registry = self.cluster.access().tenant_registry();
        let day = (self.cluster.now() - Timestamp::EPOCH) / Millis::DAY;
        let mut samples = self.samples.lock();
        for sample in names.samples {
            samples.add(sample, &registry, day);
        }
        samples.shrink();
    }

    async fn learn(&self) {
        let mut reviewed = Instant::now();
        loop {
            let began = Instant::now();
            let is_review = reviewed.elapsed() >= REVIEW_EVERY;
            if is_review {
                reviewed = began;
            }
            if self.cluster.leads_metadata() {
                self.learn_all(is_review).await;
            } else {
                *self.samples.lock() = Samples::default();
            }
            sleep((PAUSE_FACTOR * began.elapsed()).clamp(MIN_PAUSE, MAX_PAUSE)).await;
        }
    }

    async fn learn_all(&self, is_review: bool) {
        let news = self.samples.lock().take_news(&self.cluster.access().tenant_registry());
        let mut due: BTreeMap<_, _> = news.into_iter().map(|service| (service, true)).collect();
        // A new rule can need a name of any service that has templates.
        for (tenant, templates) in &self.cluster.access().tenant_registry().templates {
            for service in templates.by_service.keys() {
                due.entry((tenant.clone(), service.clone())).or_default();
            }
        }
        for ((tenant, service), has_news) in due {
            if let Err(error) = Box::pin(self.update(&tenant, &service, has_news, is_review)).await
            {
                warn!(%tenant, service, %error, "templates cannot be learned now; will retry");
            }
        }
    }

    async fn update(
        &self,
        tenant: &Tenant,
        service: &str,
        has_news: bool,
        is_review: bool,
    ) -> Result<(), ControlError> {
        let Some(in_rules) = self.rules.span_names(tenant, service) else { return Ok(()) };
        let latest = || self.cluster.access().tenant_registry().templates_of(tenant, service);
        let known = latest();
        let proposal = if has_news { self.propose(tenant, service, &known).await? } else { None };
        let is_due = is_review || in_rules.iter().any(|name| !known.by_text.contains_key(name));
        if proposal.is_none() && (known.by_text.is_empty() || !is_due) {
            return Ok(());
        }
        let changes =
            self.changes(tenant, service, &known, proposal.unwrap_or_default(), in_rules).await?;
        // An operator may have deleted the names that these changes take for kept.
        if changes.is_empty() || latest() != known {
            return Ok(());
        }
        let added = changes.put.len();
        let removed = changes.removed.len();
        let change = RegistryChange::ChangeTemplates {
            tenant: tenant.clone(),
            service: service.into(),
            changes,
        };
        self.cluster.change(MetadataCommand::ChangeRegistry(change)).await?;
        info!(%tenant, service, added, removed, "the templates of a service's span names have changed");
        Ok(())
    }

    /// Proposes new templates from a service's sampled names. `None` if the sample suggests none,
    /// or if the service may not get any.
    async fn propose(
        &self,
        tenant: &Tenant,
        service: &str,
        known: &ServiceTemplates,
    ) -> Result<Option<Proposal>, ControlError> {
        let Some(sample) = self.samples.lock().get(tenant, service).cloned() else {
            return Ok(None);
        };
        if !known.has_learned() && !self.needs_templates(tenant, service, &sample).await? {
            return Ok(None);
        }
        let proposal = off_runtime(|| propose(&sample.names, known));
        Ok((!proposal.is_empty()).then_some(proposal))
    }

    /// Whether a service has too many names, and keeps getting new ones.
    async fn needs_templates(
        &self,
        tenant: &Tenant,
        service: &str,
        sample: &ServiceSample,
    ) -> Result<bool, ControlError> {
        let counts = self.cardinality.latest();
        let count = counts.get(tenant.as_str()).and_then(|counts| counts.by_service.get(service));
        let stored_names = count.map_or(0, |count| count.values(LimitedLabel::SPAN_NAME.0));
        if stored_names <= MAX_HONEST_NAMES && !sample.has_too_many_names() {
            return Ok(false);
        }
        let earlier = self.spans_by_name(tenant, service, self.cluster.now() - Millis::DAY).await?;
        Ok(sample.names.is_growing(|name| !earlier.contains_key(name)))
    }

    async fn changes(
        &self,
        tenant: &Tenant,
        service: &str,
        known: &ServiceTemplates,
        proposal: Proposal,
        in_rules: BTreeSet<String>,
    ) -> Result<TemplateChanges, ControlError> {
        let now = self.cluster.now();
        let spans = self.spans_by_name(tenant, service, now - ESTABLISHED_BEFORE).await?;
        let frequent = spans.iter().filter(|(_, spans)| **spans >= ESTABLISHED_SPANS);
        let established = frequent.map(|(name, _)| name.clone()).collect();
        let registry = self.cluster.access().tenant_registry();
        let is_only_proposed = registry.template_mode(tenant) != TemplateMode::Apply;
        let in_use = NamesInUse { in_rules, established, is_only_proposed };
        let free_bytes = off_runtime(|| free_bytes(&registry, tenant, known));
        let wants_more = !proposal.is_empty();
        let mut changes = proposal.into_changes(known, &in_use, free_bytes, now);
        let learned = known.in_state(TemplateState::Learned).count();
        if free_bytes < LITTLE_BYTES || learned >= ServiceTemplates::MAX_LEARNED {
            let is_in_use = |text: &str| spans.contains_key(text) || in_use.in_rules.contains(text);
            changes.removed.extend(known.unused(now - Millis::DAY, is_in_use));
            if wants_more && changes.is_empty() {
                warn!(%tenant, service, "a service has no capacity for more templates: pin more general ones with 'tributary ctl template pin'");
            }
        }
        Ok(changes)
    }

    /// The number of spans of each of a service's span names, in the 24 hours up to `end`.
    async fn spans_by_name(
        &self,
        tenant: &Tenant,
        service: &str,
        end: Timestamp,
    ) -> Result<BTreeMap<String, f64>, ControlError> {
        let naming = self.series.naming();
        let calls = naming.metric(&Family::Spans, Metric::Calls);
        let matchers = [(METRIC_NAME, &*calls), (&naming.service, service)].map(|(name, value)| {
            Matcher::new(name, MatchOp::Equal, value).expect("it is no pattern")
        });
        let grouping = Grouping::By(vec![naming.span_name.clone()]);
        let request = AggregateRequest {
            tenant: tenant.clone(),
            matchers: matchers.into(),
            steps: Steps { start: end, end, step: Millis::DAY },
            offset: Millis::ZERO,
            function: SampleFunction::Increase { range: Millis::DAY },
            aggregation: Some(Aggregation { op: AggregateOp::Sum, grouping }),
            only_complete: false,
        };
        let options = QueryOptions { needs_all_shards: true, ..QueryOptions::only_spans() };
        let found = timeout(READ_TIMEOUT, self.series.query(options).aggregate(&request)).await;
        let found = found.map_err(ControlError::unavailable)?.map_err(ControlError::unavailable)?;
        let rows = found.labels.iter().zip(found.values).filter(|(_, spans)| *spans > 0.0);
        Ok(rows
            .filter_map(|(labels, spans)| Some((labels.get(&naming.span_name)?.into(), spans)))
            .collect())
    }
}
