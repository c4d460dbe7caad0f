//! The reads of one query. Each resolves its selector to a tree, executes that, and adds the warnings
//! about the data that it lacks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use tracing::{Instrument, Span, debug_span};
use tributary_model::{METRIC_NAME, Tenant};
use tributary_query::pushdown::StepSums;
use tributary_query::report::TARGET;
use tributary_query::source::{
    AggregatedSeries, Computation, ExemplarSet, LabelsRequest, ListedLabels, Output, ScanRequest,
    ScanResult, Selection, SelectorText, SeriesSet, SeriesSource, SourceError, Stage,
};
use tributary_query::{FineHistograms, Statistic, Warning};
use tributary_selection::{ListingSubject, Matcher};
use tributary_store::TimeRange;
use tributary_time::{Millis, Timestamp};

use crate::call_exemplars::read_call_exemplars;
use crate::context::{Context, Notes};
use crate::deletion::{Deletion, DeletionError};
use crate::environment::Environment;
use crate::exemplars::read_exemplars;
use crate::listing::ListRequest;
use crate::migration::MigrationCaches;
use crate::operators::counter_difference::CounterDifference;
use crate::operators::operator::{Comparison, Operator, report_tree};
use crate::options::QueryOptions;
use crate::reading::Sources;
use crate::resolve::Resolver;
use crate::rows::{Rows, without_name};
use crate::selector::Selector;
use crate::selector::views::Views;
use crate::shards::tenant_shards::TenantShards;
use crate::shards::wanted::Wanted;
use crate::shared_reads::SharedReads;
use crate::span_source::{AggregateRequest, SpanSource, time_range};

/// How long a sum of rates that is compared with a low number goes on after its last delta.
pub const SILENCE: Duration = Duration::from_secs(7 * 24 * 3600);

/// The source of series for one query. It opens the shards once for each tenant, however many
/// selectors the query has.
pub struct QueryReads {
    environment: Arc<Environment>,
    caches: Arc<MigrationCaches>,
    options: QueryOptions,
    tenants: Arc<Mutex<BTreeMap<Tenant, Arc<TenantShards>>>>,
    shared: SharedReads,
}

/// The read of one selector.
struct SelectorRead<'a> {
    query: &'a QueryReads,
    shards: Arc<TenantShards>,
    selector: Selector,
    range: TimeRange,
    idle: Duration,
    notes: Mutex<Notes>,
}

/// How the matchers of a read become a selector.
type Classify = fn(&[Matcher], &Views) -> Selector;

impl QueryReads {
    pub(crate) fn new(
        environment: Arc<Environment>,
        caches: Arc<MigrationCaches>,
        options: QueryOptions,
    ) -> Self {
        let shared = SharedReads::default();
        QueryReads { environment, caches, options, tenants: Arc::default(), shared }
    }

    /// Begins the reads of another query on the same opening of the shards, and with the ranges that
    /// are shared so far.
    #[must_use]
    pub fn for_another_query(&self) -> Self {
        QueryReads {
            environment: Arc::clone(&self.environment),
            caches: Arc::clone(&self.caches),
            options: self.options.clone(),
            tenants: Arc::clone(&self.tenants),
            shared: self.shared.copy(),
        }
    }

    /// Like [`Self::for_another_query`], for a query that is repeated with more memory if it fails. A
    /// shared read that is too large for it stays available to other queries.
    #[must_use]
    pub fn for_small_query(&self) -> Self {
        let mut reads = self.for_another_query();
        reads.shared.are_required = true;
        reads
    }

    /// Lets later scans of these ranges share one read of the spans that `request` selects. The
    /// request has one evaluation time, adds up by some labels, and names no metric. Its function is
    /// ignored.
    pub fn share_ranges(&self, request: AggregateRequest, ranges: Vec<Millis>) {
        self.shared.add_ranges(request, ranges);
    }

    /// Computes a statistic of the fine buckets of each output, without holding all of them in
    /// memory. Returns `None` if the request selects anything else than one latency of spans.
    pub async fn statistic(
        &self,
        request: &AggregateRequest,
        statistic: Statistic,
    ) -> Result<Option<AggregatedSeries>, SourceError> {
        let mut computation = request.computation();
        computation.options.output = Output::Statistic(statistic);
        let span = read_span("fine buckets of ", &request.matchers);
        let mut found = self.analyse(request, &computation).instrument(span).await?;
        let warnings = found.samples.warnings;
        Ok(found.statistics.pop().map(|rows| AggregatedSeries { warnings, ..rows }))
    }

    /// Finds out what a delete of the series that match has to remove from the shards.
    pub async fn deletion(&self, selection: &Selection) -> Result<Deletion, DeletionError> {
        let read = self.begin_selection(selection, Selector::new);
        Box::pin(Deletion::new(read.context(), &selection.matchers, read.range)).await
    }

    /// A number that changes when late spans or a delete change a tenant's past. `None` if a shard
    /// does not tell. It is a hint: it misses the changes in a replica that is copied again.
    pub async fn history_revision(&self, tenant: &Tenant) -> Option<u64> {
        self.shards_of(tenant).open().await.ok()?.history_revision()
    }

    fn shards_of(&self, tenant: &Tenant) -> Arc<TenantShards> {
        Arc::clone(self.tenants.lock().entry(tenant.clone()).or_insert_with(|| {
            let environment = Arc::clone(&self.environment);
            Arc::new(TenantShards::new(environment, tenant.clone(), self.options.clone()))
        }))
    }

    fn begin(
        &self,
        tenant: &Tenant,
        matchers: &[Matcher],
        range: TimeRange,
        classify: Classify,
    ) -> SelectorRead<'_> {
        let shards = self.shards_of(tenant);
        shards.limits.charge(tenant);
        let selector = classify(matchers, &shards.views);
        let idle = self.environment.options.idle;
        SelectorRead { query: self, shards, selector, range, idle, notes: Mutex::default() }
    }

    fn begin_selection(&self, selection: &Selection, classify: Classify) -> SelectorRead<'_> {
        let range = TimeRange { from: selection.start, to: selection.end };
        self.begin(&selection.tenant, &selection.matchers, range, classify)
    }

    fn begin_analysis(&self, request: &AggregateRequest) -> SelectorRead<'_> {
        self.begin(&request.tenant, &request.matchers, request.time_range(), Selector::for_analysis)
    }

    /// Runs a scan for one of Tributary's own analyses.
    async fn analyse(
        &self,
        request: &AggregateRequest,
        computation: &Computation,
    ) -> Result<ScanResult, SourceError> {
        let read = self.begin_analysis(request);
        let tree = reported(read.resolver().resolve_analysis(&read.selector).await?);
        let mut result = tree.scan(read.context(), computation).await?;
        (result.samples.warnings, result.samples.infos) = read.finish();
        Ok(result)
    }
}

#[async_trait]
impl SeriesSource for QueryReads {
    async fn select(&self, selection: &Selection) -> Result<SeriesSet, SourceError> {
        let work = async {
            let read = self.begin_selection(selection, Selector::new);
            let tree = reported(read.resolver().resolve(&read.selector).await?);
            let series = tree.samples(read.context(), read.range).await?;
            let (warnings, infos) = read.finish();
            Ok(SeriesSet { series, warnings, infos })
        };
        work.instrument(read_span("", &selection.matchers)).await
    }

    fn announce(&self, scans: &[ScanRequest]) {
        self.shared.add_ratios(scans, &self.environment.options.naming.status);
    }

    async fn scan(&self, request: &ScanRequest) -> Result<ScanResult, SourceError> {
        let ScanRequest { tenant, matchers, computation } = request;
        let mut read = self.begin(tenant, matchers, time_range(computation), Selector::new);
        if computation.options.keeps_silent_series {
            read.idle = read.idle.max(SILENCE);
        }
        let mut resolver = read.resolver();
        let comparison = Comparison::from_computation(computation);
        let comparison = comparison.filter(|_| read.selector.reads_spans());
        if let Some(TimeRange { from, to }) = comparison.as_ref().map(Comparison::period) {
            resolver.range =
                TimeRange { from: from.min(read.range.from), to: to.max(read.range.to) };
        }
        let mut tree = resolver.resolve(&read.selector).await?;
        if let Some(comparison) = comparison {
            tree = Box::new(CounterDifference { counters: tree, comparison });
        }
        let mut result = reported(tree).scan(read.context(), computation).await?;
        (result.samples.warnings, result.samples.infos) = read.finish();
        Ok(result)
    }

    async fn complete_to(&self, selection: &Selection) -> Result<Option<Timestamp>, SourceError> {
        let read = self.begin_selection(selection, Selector::new);
        // Without a watermark, nothing is known to be complete.
        Ok(Some(read.context().complete_to(selection.end).await?.unwrap_or(Timestamp::MIN)))
    }

    async fn labels(&self, request: &LabelsRequest) -> Result<ListedLabels, SourceError> {
        let LabelsRequest { selection, subject, limit } = request;
        let work = async {
            let read = self.begin_selection(selection, Selector::new);
            let tree = if *subject == ListingSubject::Values(METRIC_NAME.into()) {
                read.resolver().resolve_names(&read.selector).await?
            } else {
                read.resolver().resolve(&read.selector).await?
            };
            let request =
                ListRequest { range: read.range, subject: subject.clone(), limit: *limit };
            let listing = reported(tree).list(read.context(), &request).await?;
            let (warnings, infos) = read.finish();
            Ok(ListedLabels { listing, warnings, infos })
        };
        work.instrument(read_span("labels of ", &selection.matchers)).await
    }

    /// Exemplars are examples and not counts, so both systems give theirs at all times.
    async fn exemplars(&self, selection: &Selection) -> Result<ExemplarSet, SourceError> {
        let read = self.begin_selection(selection, Selector::new);
        let found =
            read.context().read(read.everything(), |shards| read_exemplars(shards, selection));
        let mut found = found.instrument(read_span("exemplars of ", &selection.matchers)).await?;
        found.infos.dedup();
        Ok(ExemplarSet { warnings: read.finish().0, ..found })
    }
}

#[async_trait]
impl SpanSource for QueryReads {
    async fn aggregate(&self, request: &AggregateRequest) -> Result<AggregatedSeries, SourceError> {
        let computation = request.computation();
        let span = read_span("sums of ", &request.matchers);
        let ScanResult { mut rows, samples, .. } =
            self.analyse(request, &computation).instrument(span).await?;
        let all = if matches!(&rows[..], [only] if only.stage != Stage::Partial) {
            rows.remove(0)
        } else {
            let metric = rows.first().map(|part| part.metric.clone()).unwrap_or_default();
            let mut all = Rows::default();
            for part in rows {
                all.add_all(part, request.steps.count(), without_name);
            }
            all.summed(&computation).into_series(&metric)
        };
        Ok(AggregatedSeries { warnings: samples.warnings, infos: samples.infos, ..all })
    }

    async fn fine_histograms(
        &self,
        request: &AggregateRequest,
        by_step: bool,
    ) -> Result<FineHistograms, SourceError> {
        let pack = if by_step { StepSums::packed } else { StepSums::packed_total };
        let work = async {
            let read = self.begin_analysis(request);
            let tree = reported(read.resolver().resolve_analysis(&read.selector).await?);
            let found = tree.fine_histograms(read.context(), &request.computation(), pack).await?;
            let (warnings, infos) = read.finish();
            Ok(FineHistograms { warnings, infos, ..found })
        };
        work.instrument(read_span("fine buckets of ", &request.matchers)).await
    }

    async fn call_exemplars(&self, selection: &Selection) -> Result<ExemplarSet, SourceError> {
        let read = self.begin_selection(selection, Selector::for_analysis);
        let found =
            read.context().read(read.everything(), |shards| read_call_exemplars(shards, selection));
        let found = found.instrument(read_span("exemplars of calls ", &selection.matchers)).await?;
        Ok(ExemplarSet { warnings: read.finish().0, ..found })
    }
}

impl SelectorRead<'_> {
    fn context(&self) -> Context<'_> {
        Context {
            shards: &self.shards,
            shared: &self.query.shared,
            root: &self.selector,
            idle: Millis::from_duration(self.idle),
            notes: Some(&self.notes),
        }
    }

    fn resolver(&self) -> Resolver<'_> {
        Resolver {
            context: self.context(),
            caches: &self.query.caches,
            spans: self.query,
            history: self.query.options.history,
            range: self.range,
        }
    }

    /// A read of all shards in which the selector may match anything.
    fn everything(&self) -> Wanted<'_> {
        Wanted::new(&self.selector, Sources::ALL, self.range)
    }

    /// Returns the warnings and the infos of the result.
    fn finish(&self) -> (Vec<Warning>, Vec<String>) {
        let notes = std::mem::take(&mut *self.notes.lock());
        let mut warnings = self.shards.warnings(&self.selector, self.range);
        warnings.extend(notes.warnings);
        (warnings, notes.infos.into_iter().collect())
    }
}

fn reported(tree: Box<dyn Operator>) -> Box<dyn Operator> {
    report_tree(&*tree, 0);
    tree
}

/// The span by which the report of a query names a read of `what` of the series that match.
fn read_span(what: &str, matchers: &[Matcher]) -> Span {
    let selector = SelectorText(matchers);
    debug_span!(target: TARGET, "select", selector = %format_args!("{what}{selector}"))
}
