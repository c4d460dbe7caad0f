//! Builds the tree of operators for a selector. Every read of series or labels comes through here, so
//! none can go around a view or a cutover.
//!
//! | the selector names | its tree |
//! |---|---|
//! | an ordinary metric | `Pushdown(BesideStored(Deltas, Stored))`, with OTLP deltas only |
//! | a span metric | `BesideStored(EqualLabels(Deltas), Stored)` |
//! | one that can have old series | `EqualLabels(Deltas)`, or `Cutover(OldSeries, …)` if it has some |
//! | the service graph | `ServiceGraph(…)`, or `Cutover(OldSeries, …)` |
//! | a cost | `Cost` over the `Deltas` of its tokens |
//! | episodes | `BesideStored(Episodes, Stored)` |
//! | a pattern | a `Union` of the trees of names that need their own, and one for all other names |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tributary_model::{
    Cutover as CutoverSetting, JOB, METRIC_NAME, Metric, NESTED, SERVICE_NAMESPACE,
};
use tributary_query::Warning;
use tributary_query::source::SourceError;
use tributary_selection::{MatchOp, Matcher};
use tributary_store::TimeRange;
use tributary_time::{Millis, Timestamp};

use crate::callees::Callees;
use crate::context::Context;
use crate::migration::cutovers::Cutovers;
use crate::migration::old_metrics::OldMetrics;
use crate::migration::subject::{OldMetric, Subject};
use crate::migration::{Migration, MigrationCaches};
use crate::operators::beside_stored::BesideStored;
use crate::operators::cost::Cost;
use crate::operators::cutover::{Audience, Cutover, unless_too_large};
use crate::operators::deltas::Deltas;
use crate::operators::episodes::Episodes;
use crate::operators::equal_labels::EqualLabels;
use crate::operators::old_series::OldSeries;
use crate::operators::old_series::conversion::Conversion;
use crate::operators::old_series::rates::RATE_PERIOD;
use crate::operators::old_series::source::{Ends, OldSource};
use crate::operators::operator::Operator;
use crate::operators::pushdown::deltas_and_stored;
use crate::operators::service_graph::ServiceGraph;
use crate::operators::stored::Stored;
use crate::operators::union::Union;
use crate::options::History;
use crate::selector::named::{GraphMetric, Named};
use crate::selector::pattern::{Pattern, has_labels_of};
use crate::selector::{Name, Selector, listing_matcher};
use crate::span_source::SpanSource;

/// The most names or services that an info lists.
const MAX_LISTED: usize = 10;

const NO_HISTOGRAMS: &str = "the time before the cutover is missing, because the old system's series have no classic histogram of the durations";

type Tree = Box<dyn Operator>;
/// Builds the tree for the spans that a selector matches, from a time on.
type SpansFrom<'a> = dyn Fn(Selector, Option<Timestamp>) -> Tree + Send + Sync + 'a;

pub(crate) struct Resolver<'a> {
    pub(crate) context: Context<'a>,
    pub(crate) caches: &'a Arc<MigrationCaches>,
    /// The source in which the services behind addresses are looked up.
    pub(crate) spans: &'a dyn SpanSource,
    pub(crate) history: History,
    /// The time that the tree has to cover.
    pub(crate) range: TimeRange,
}

/// The names of a pattern that need trees of their own.
#[derive(Default)]
struct PatternParts {
    /// The names that are read as if each was the exact name of a selector.
    names: BTreeSet<String>,
    /// The old metrics that the pattern matches under their stored names. They keep these names, and
    /// other old metrics get those of the view, so that each is read once.
    old_metrics: Vec<OldMetric>,
    /// The old metrics whose names match too, but that are only read under the names of the view,
    /// because the selector has its labels.
    converted: Vec<OldMetric>,
}

impl Resolver<'_> {
    /// The tree of a selector of the Prometheus API.
    pub(crate) async fn resolve(&self, selector: &Selector) -> Result<Tree, SourceError> {
        match &selector.name {
            Name::Exact(_, named) => self.named(selector, named, &[]).await,
            Name::Pattern(pattern) => Box::pin(self.pattern(selector, pattern)).await,
            Name::OrdinaryPattern => Ok(deltas_and_stored(selector.clone())),
        }
    }

    /// The tree for a list of metric names. It has those of all views that the tenant lists.
    pub(crate) async fn resolve_names(&self, selector: &Selector) -> Result<Tree, SourceError> {
        let quiet = Resolver { context: self.context.without_notes(), ..*self };
        let mut trees = vec![quiet.resolve(selector).await?];
        for naming in self.context.views().listed() {
            if naming != selector.naming && selector.exact_name().is_none() {
                trees.push(Box::new(Deltas::new(Selector { naming, ..selector.clone() })));
            }
        }
        Ok(Union::boxed(trees))
    }

    /// The tree of a selector of Tributary's own analyses, which read no other stored series than
    /// the old ones.
    pub(crate) async fn resolve_analysis(&self, selector: &Selector) -> Result<Tree, SourceError> {
        let spans = |selector, from| Box::new(Deltas::new(selector).counted_from(from)) as Tree;
        let content = match &selector.name {
            Name::Exact(_, named) if self.has_cutover() => named.with_old_series(),
            _ => None,
        };
        let Some(metric) = content.filter(|_| self.history == History::WithOldSeries) else {
            return Ok(spans(selector.clone(), None));
        };
        let conversion =
            Conversion { subject: Subject::SpanMetrics, selector: selector.clone(), metric };
        let tree = Box::pin(self.migrated(conversion, &[], &spans, Audience::Analysis));
        let tree = unless_too_large(self.context, tree).await?;
        Ok(tree.unwrap_or_else(|| spans(selector.clone(), self.set_cutover())))
    }

    /// The tree of an exact name. Old series with one of the names `elsewhere` are left to other
    /// trees.
    async fn named(
        &self,
        selector: &Selector,
        named: &Named,
        elsewhere: &[&str],
    ) -> Result<Tree, SourceError> {
        if let Some(metric) = named.with_old_series() {
            return Box::pin(self.span_metric(selector, metric, elsewhere)).await;
        }
        let episodes = match *named {
            Named::Ordinary | Named::SpanMetric(..) => {
                return Ok(deltas_and_stored(selector.clone()));
            }
            Named::Cost(metric) => {
                let prices = self.context.views().tenant.prices.clone();
                return Ok(Box::new(Cost::new(selector, metric, prices)));
            }
            Named::ServiceGraph(metric) => {
                return Box::pin(self.service_graph(selector, metric)).await;
            }
            Named::Deployments => Episodes::deployments(selector.clone()),
            Named::Evaluator(metric) => Episodes::from_evaluator(selector.clone(), metric),
        };
        // Only another system can have stored series with such a name.
        Ok(match self.history {
            History::OnlySpans => Box::new(episodes),
            History::WithOldSeries => Box::new(BesideStored {
                computed: Box::new(episodes),
                stored: Stored(selector.clone()),
            }),
        })
    }

    /// The tree of a span metric that other systems have too.
    async fn span_metric(
        &self,
        selector: &Selector,
        metric: Metric,
        elsewhere: &[&str],
    ) -> Result<Tree, SourceError> {
        let spans = |selector, from| {
            Box::new(EqualLabels(Deltas::new(selector).counted_from(from))) as Tree
        };
        let name = selector.exact_name().unwrap_or_default();
        if !self.has_cutover() && self.context.views().usual.parse(name).is_some() {
            return Ok(deltas_and_stored(selector.clone()));
        }
        if self.history == History::OnlySpans {
            return Ok(spans(selector.clone(), None));
        }
        if !self.has_cutover() {
            let is_stored = self.old_metrics_of_all_time().await?.has(name);
            return Ok(if is_stored { ordinary(selector) } else { spans(selector.clone(), None) });
        }
        let conversion =
            Conversion { subject: Subject::SpanMetrics, selector: selector.clone(), metric };
        self.migrated(conversion, elsewhere, &spans, Audience::Prometheus).await
    }

    async fn service_graph(
        &self,
        selector: &Selector,
        metric: GraphMetric,
    ) -> Result<Tree, SourceError> {
        let context = self.context;
        // The series of an address goes on for the idle time after its last call.
        let period = self.range.from.saturating_sub(context.idle)..self.range.to.min(context.now());
        let callees = Callees::read(self.spans, context.tenant(), &context.views().usual, period);
        let callees = Arc::new(callees.await?);
        for warning in &callees.warnings {
            context.warn(warning.clone());
        }
        let spans = |selector: Selector, from| {
            Box::new(ServiceGraph::new(&selector, metric, Arc::clone(&callees), from)) as Tree
        };
        if self.history == History::OnlySpans {
            return Ok(spans(selector.clone(), None));
        }
        if !self.has_cutover() {
            return Ok(Union::boxed(vec![spans(selector.clone(), None), ordinary(selector)]));
        }
        let subject = Subject::ServiceGraph;
        let conversion = Conversion { subject, selector: selector.clone(), metric: metric.metric };
        self.migrated(conversion, &[], &spans, Audience::Prometheus).await
    }

    /// The tree of a metric in a tenant that has a cutover.
    async fn migrated(
        &self,
        conversion: Conversion,
        elsewhere: &[&str],
        spans: &SpansFrom<'_>,
        audience: Audience,
    ) -> Result<Tree, SourceError> {
        let Conversion { subject, selector, metric } = &conversion;
        let migration = self.migration(*subject);
        let found = migration.old_metrics(self.context, self.old_range()).await?;
        let name = conversion.name();
        let mut metrics = found.with_content(*metric, name);
        if *subject == Subject::ServiceGraph {
            metrics.retain(|old| old.name == name);
        }
        if metrics.is_empty() {
            if audience == Audience::Analysis
                && *metric == Metric::Buckets
                && !found.metrics.is_empty()
            {
                self.context.warn(Warning::advice(NO_HISTOGRAMS));
            }
            return Ok(spans(selector.clone(), self.set_cutover()));
        }
        metrics.retain(|old| old.name == name || !elsewhere.contains(&&*old.name));
        let cutovers = self.cutovers(&migration, &found, selector).await?;
        let is_unchanged = matches!(&metrics[..], [only] if only.name == name)
            && selector.matchers_on(NESTED).next().is_none();
        if audience == Audience::Prometheus && is_unchanged && self.has_no_spans(&found, &cutovers)
        {
            return Ok(ordinary(selector));
        }
        if let Some(warning) = &found.warning {
            self.context.warn(warning.clone());
        }
        let mut ends = Ends::new();
        for (service, cutover) in cutovers.iter().filter(|(_, at)| at.time > self.old_range().from)
        {
            ends.insert(service.clone(), cutover.time);
        }
        let source = OldSource { conversion, found, metrics, ends };
        let spans = self.spans_after_cutovers(&migration, &source, spans).await?;
        Ok(Box::new(Cutover { spans, old: OldSeries(source), migration, cutovers, audience }))
    }

    /// Divides the spans of a selector by the cutovers of their services, so that each part counts
    /// from one time on.
    async fn spans_after_cutovers(
        &self,
        migration: &Migration,
        source: &OldSource,
        spans: &SpansFrom<'_>,
    ) -> Result<Tree, SourceError> {
        let selector = &source.conversion.selector;
        let label = &selector.naming.service;
        let names: BTreeSet<_> = source.ends.keys().map(|service| &*service.name).collect();
        let names: Vec<_> = names.into_iter().collect();
        if names.is_empty() {
            return Ok(spans(selector.clone(), self.set_cutover()));
        }

        // A span has samples for the idle time after it, and one before it. Both may be rollups.
        let from = self.range.from.max(Timestamp::EPOCH) - self.context.idle - Millis::HOUR;
        let to = self.range.to.min(self.context.now()).max(from) + Millis::HOUR;
        let senders = migration.senders(self.context, &names, TimeRange { from, to }).await?;
        let mut groups = BTreeMap::<_, Vec<&str>>::new();
        let mut waiting = BTreeSet::new();
        for namesakes in senders.chunk_by(|a, b| a.name == b.name) {
            let mut starts = Vec::new();
            for sender in namesakes {
                let replaced = sender.replaced(&source.found.services).into_iter();
                let start =
                    replaced.map(|service| source.ends.get(service).copied()).min().flatten();
                starts.push(start.or(self.set_cutover()));
            }
            let is_alike = starts.iter().all(|start| *start == starts[0]);
            for (sender, start) in namesakes.iter().zip(starts) {
                if start == Some(Timestamp::MAX) {
                    waiting.insert(sender.to_string());
                } else if start.is_none_or(|start| start <= self.range.to) {
                    let namespace = (!is_alike).then_some(&*sender.namespace);
                    groups.entry((start, namespace)).or_default().push(&sender.name);
                }
            }
        }
        let mut parts = Vec::new();
        for ((start, namespace), names) in groups {
            let mut matchers = vec![listing_matcher(label, MatchOp::Regex, names)?];
            matchers.extend(namespace.map(|value| Matcher::equal(SERVICE_NAMESPACE, value)));
            parts.push(spans(selector.narrowed(matchers), start));
        }
        // One part is needed in any case, since it tells the present bucket bounds.
        let mut named = selector.matchers_on(label).filter_map(Matcher::named_values);
        let has_all = named.any(|values| values.iter().all(|value| names.contains(&&**value)));
        if !has_all || parts.is_empty() {
            let others = listing_matcher(label, MatchOp::NotRegex, names.iter().copied())?;
            parts.insert(0, spans(selector.narrowed([others]), self.set_cutover()));
        }
        if !waiting.is_empty() && self.set_cutover().is_none() {
            self.context.inform([format!(
                "the spans of {} are not shown yet, because the old system's series have more calls: send all spans here, or set metrics.cutover in the tenant's file to a time",
                some_of(&waiting.into_iter().collect::<Vec<_>>())
            )]);
        }
        Ok(Union::boxed(parts))
    }

    async fn pattern(&self, selector: &Selector, pattern: &Pattern) -> Result<Tree, SourceError> {
        let context = self.context;
        if !pattern.left_out.is_empty() && context.shards.open().await?.has_deltas() {
            context.inform([format!(
                "the pattern reads each span metric under one name, so that no span counts twice, and some metrics only by their exact names. It has left out the span metrics {}",
                some_of(&pattern.left_out)
            )]);
        }
        let PatternParts { names, old_metrics, converted } =
            self.parts_of_pattern(selector, pattern).await?;
        let exact: Vec<_> = names.iter().map(|name| self.with_name(selector, name)).collect();
        let old_names: Vec<_> = old_metrics.iter().map(|old| &*old.name).collect();
        let mut taken = old_names.clone();
        taken.extend(converted.iter().map(|old| &*old.name));
        let mut trees = Vec::new();
        for selector in &exact {
            let Name::Exact(name, named) = &selector.name else { continue };
            trees.push(self.named(selector, named, &old_names).await?);
            taken.push(name);
        }
        for name in &old_names {
            let is_read = exact.iter().any(|selector| selector.exact_name() == Some(name));
            if !is_read && self.history == History::WithOldSeries {
                trees.push(self.only_old_series(self.with_name(selector, name), &old_names).await?);
            }
        }
        let mut rest = selector.clone();
        if !taken.is_empty() {
            rest.matchers.push(listing_matcher(METRIC_NAME, MatchOp::NotRegex, taken)?);
        }
        trees.push(deltas_and_stored(rest));
        Ok(Union::boxed(trees))
    }

    async fn parts_of_pattern(
        &self,
        selector: &Selector,
        pattern: &Pattern,
    ) -> Result<PatternParts, SourceError> {
        let names = pattern.separate.iter().cloned().collect();
        let mut parts = PatternParts { names, ..PatternParts::default() };
        let may_have_old_series =
            |name: &String| self.with_name(selector, name).may_have_old_series();
        if !selector.may_have_old_series() && !parts.names.iter().any(may_have_old_series) {
            return Ok(parts);
        }
        let mut with_old_series = pattern.with_old_series.clone();
        if !self.has_cutover() {
            with_old_series.retain(|name| self.context.views().usual.parse(name).is_none());
            if !with_old_series.is_empty() {
                let stored = self.old_metrics_of_all_time().await?;
                parts.names.extend(with_old_series.into_iter().filter(|name| stored.has(name)));
            }
            return Ok(parts);
        }
        let migration = self.migration(Subject::SpanMetrics);
        let found = migration.old_metrics(self.context, self.old_range()).await?;
        let has_name =
            |old: &OldMetric| selector.matchers_on(METRIC_NAME).all(|one| one.matches(&old.name));
        let keeps_name = |old: &OldMetric| {
            let naming = self.with_name(selector, &old.name).naming;
            old.content == Metric::Native || has_labels_of(&selector.matchers, &naming)
        };
        if found.metrics.is_empty() && self.set_cutover().is_none() {
            return Ok(parts);
        }
        // A native histogram is never read under another name.
        let mut convertible = found.metrics.iter().filter(|old| old.content != Metric::Native);
        let is_as_stored = !found.metrics.is_empty()
            && convertible.all(|old| has_name(old) && keeps_name(old))
            && self.has_no_spans(&found, &self.cutovers(&migration, &found, selector).await?);
        if is_as_stored {
            parts.names.retain(|name| !may_have_old_series(name));
        } else {
            parts.names.extend(with_old_series);
            let matched = found.metrics.iter().filter(|old| has_name(old)).cloned();
            (parts.old_metrics, parts.converted) = matched.partition(keeps_name);
        }
        Ok(parts)
    }

    /// The tree of an old metric up to the cutovers, without the spans after them.
    async fn only_old_series(
        &self,
        selector: Selector,
        elsewhere: &[&str],
    ) -> Result<Tree, SourceError> {
        let Some((_, metric)) = selector.span_metric() else { return Ok(ordinary(&selector)) };
        let migration = self.migration(Subject::SpanMetrics);
        let found = migration.old_metrics(self.context, self.old_range()).await?;
        // The others are either read under their own names too, or under that of the view.
        let others = found.metrics.iter().map(|old| &*old.name);
        let elsewhere: Vec<_> = elsewhere.iter().copied().chain(others).collect();
        let conversion = Conversion { subject: Subject::SpanMetrics, selector, metric };
        let nothing = |_, _| Union::boxed(Vec::new());
        Box::pin(self.migrated(conversion, &elsewhere, &nothing, Audience::Prometheus)).await
    }

    /// The cutovers of the services that a selector may match.
    async fn cutovers(
        &self,
        migration: &Migration,
        found: &OldMetrics,
        selector: &Selector,
    ) -> Result<Cutovers, SourceError> {
        let on_service = selector.matchers_on(migration.subject.service_label(&selector.naming));
        let mut services: Vec<_> = found.services.iter().collect();
        services.retain(|service| on_service.clone().all(|matcher| matcher.matches(&service.name)));
        let on_job: Vec<_> = selector.matchers_on(JOB).cloned().collect();
        if migration.subject == Subject::SpanMetrics && !on_job.iter().all(Matcher::matches_all) {
            let range = self.old_range();
            let names = Box::pin(found.service_names(self.context, range, &on_job)).await?;
            services.retain(|service| names.contains(&service.name));
        }
        migration.cutovers(self.context, &services, self.old_range().from).await
    }

    /// Whether there is nothing to join, as for a tenant that only stores the span metrics of
    /// another system.
    fn has_no_spans(&self, found: &OldMetrics, cutovers: &Cutovers) -> bool {
        let is_later = |time| time == Timestamp::MAX || time > self.range.to;
        !found.has_spans && cutovers.values().all(|cutover| is_later(cutover.time))
    }

    /// Without a cutover, a name stays with the stored series that have it, also on the days without
    /// any.
    async fn old_metrics_of_all_time(&self) -> Result<Arc<OldMetrics>, SourceError> {
        let always = TimeRange { from: Timestamp::EPOCH, to: self.context.now() };
        self.migration(Subject::SpanMetrics).old_metrics(self.context, always).await
    }

    /// The selector of one of the names that a pattern matches.
    fn with_name(&self, pattern: &Selector, name: &str) -> Selector {
        let mut matchers = pattern.matchers_without(&[METRIC_NAME]);
        matchers.push(Matcher::equal(METRIC_NAME, name));
        Selector::new(&matchers, self.context.views())
    }

    fn migration(&self, subject: Subject) -> Migration {
        Migration { subject, caches: Arc::clone(self.caches) }
    }

    /// The time in which old series are needed. A range across a cutover reads a little further back.
    fn old_range(&self) -> TimeRange {
        TimeRange { from: self.range.from.saturating_sub(RATE_PERIOD), ..self.range }
    }

    fn has_cutover(&self) -> bool {
        self.context.views().tenant.cutover != CutoverSetting::Disabled
    }

    /// The time that the tenant has set for its cutover, if it lies in the range or after it. No span
    /// counts before it.
    fn set_cutover(&self) -> Option<Timestamp> {
        match self.context.views().tenant.cutover {
            // The first range of a query may begin with the rollup before it.
            CutoverSetting::At(time) if time > self.range.from.saturating_sub(Millis::HOUR) => {
                Some(time)
            }
            _ => None,
        }
    }
}

/// The tree that takes the name of a span metric for that of an ordinary one.
fn ordinary(selector: &Selector) -> Tree {
    deltas_and_stored(Selector::ordinary(selector.matchers.clone()))
}

/// Lists the first few of some names, and says how many more there are.
fn some_of(names: &[String]) -> String {
    let listed = names[..names.len().min(MAX_LISTED)].join(", ");
    match names.len().saturating_sub(MAX_LISTED) {
        0 => listed,
        others => format!("{listed} and {others} more"),
    }
}
