//! Reads series from the store. This is the only place where span metric deltas become Prometheus
//! series.
//!
//! A group's series have a sample at the end of every window, from one window before the group's
//! first delta (with the value zero, so that `rate()` includes the first increment) until the idle
//! time after its last delta. If a group has data again later, its old value is repeated one window
//! earlier. Deleted windows have no samples. Stored samples are returned as they are.
//!
//! ```text
//! matchers ─RequestedSeries─▶ groups, metrics, bounds ─▶ View::group_histories
//!                                                            │ sums before the range, and windows, by layout
//!                               timestamps ◀─Grid─ windows ◀─┤
//!                                   └─▶ CounterColumns ◀─────┘
//!                                             └─▶ series
//! ```
//!
//! `rate` and `increase` need no series: `sums` computes them from the windows. `samples`
//! computes the functions and aggregations of stored samples.
//!
//! `views` chooses the names under which a selector reads, and `history` adds the series of an old
//! system for the time before the spans.
//!
//! Old windows are merged into wider ones of a minute or an hour. Samples are then as far apart,
//! and an info says so.
//!
//! All series of an answer are complete up to the same time: the lowest watermark of the live
//! producers, over all shards. `lag` says which edges do not count, and which of them a warning
//! names.

mod active_ranges;
mod boundaries;
mod call_exemplars;
mod columns;
mod cost;
mod day_counts;
mod delta_histograms;
mod ended_counters;
mod episodes;
mod equal_labels;
mod exemplars;
mod fed_series;
mod freshness;
mod grid;
mod history;
mod lag;
mod listing;
mod nodes;
mod reading;
mod requested_series;
mod resolution;
mod rows;
mod samples;
mod scan;
mod service_graph;
mod shard_reader;
mod sharing;
mod statistics;
mod sums;
mod task;
mod views;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures::future::{BoxFuture, try_join, try_join_all};
use thiserror::Error;
use tracing::{Instrument, Span, debug_span};
use tributary_disk::{DiskError, ErrorKind};
use tributary_model::{Cutover, Feed, METRIC_NAME, MetricViews, Naming, Tenant};
use tributary_proto::link::Levels;
use tributary_proto::{EdgeId, OtherNodes};
use tributary_runtime::Clock;
use tributary_selection::{ListingSubject, Matcher};
use tributary_store::{ReadBudget, ShardFailure, StoreHandle, View};
use tributary_time::Timestamp;

use self::cost::Cost;
pub use self::episodes::{ENVIRONMENTS, Episode, EpisodeSources, VERSION};
pub use self::fed_series::FedSeries;
pub use self::freshness::{EdgeWatermark, Freshness};
pub use self::history::WithOldSeries;
use self::history::{HistoryCaches, Route};
use self::listing::has_stored_metric;
#[cfg(feature = "fuzzing")]
pub use self::nodes::fuzzing;
use self::nodes::{OpenShards, Wanted, with_retries};
use self::reading::{ReadRequest, Reading};
use self::requested_series::RequestedSeries;
use self::shard_reader::ShardReader;
use self::sharing::HeavyAggregations;
use self::sums::{NeedsLabelSets, SharedRanges, exact_name};
pub use self::views::Views;
use crate::fine::{FineHistograms, Statistic, StepSums};
use crate::memory::{MemoryCheck, POINT_BYTES};
use crate::plan::SelectorText;
use crate::report::{TARGET, current_counters};
use crate::scan::Output;
use crate::source::{
    AggregateRequest, AggregatedSeries, ExemplarSet, LabelsRequest, ListedLabels, ScanRequest,
    ScanResult, Selection, Series, SeriesSet, SeriesSource, SourceError, SpanSource,
};

/// How long a sum of rates that is compared with a low number goes on after its last delta.
const SILENCE: Duration = Duration::from_secs(7 * 24 * 3600);

#[derive(Clone)]
pub struct Options {
    /// The view of the cluster's configuration, which a [`SpanSource`] always has.
    pub naming: Naming,
    pub views: ViewsOfTenant,
    /// Whether the calls between services also have the names that Grafana's service map reads.
    pub has_service_graph: bool,
    /// The metrics that are computed from episodes.
    pub episodes: EpisodeSources,
    /// The bounds that are configured for a tenant. Without them it has those with which its edges
    /// send.
    pub bounds_ns: ConfiguredBounds,
    /// How long a group's series continue after its last delta.
    pub idle: Duration,
    /// The maximum number of points in an answer. Larger selections are rejected.
    pub max_points: usize,
    pub memory: MemoryCheck,
    /// The most tasks on which one aggregation runs.
    pub parallel_tasks: usize,
    /// An aggregation that takes longer is shared with the other cores. With zero, each one is.
    pub heavy_after: Duration,
    /// The edges for whose data answers do not wait.
    pub not_awaited: NotAwaited,
    /// The edges whose scope lacks a tenant. Its answers never wait for them.
    pub outside_scope: EdgesOfTenant,
    /// Whether a shard that cannot be read is an error, and not only a warning.
    pub needs_all_shards: bool,
    /// How warnings call an edge.
    pub edge_name: EdgeName,
    /// What an edge may have sent lately.
    pub feed: EdgeFeed,
    /// The selectors from which rules compute the series of a selector, if they write them.
    pub recorded_from: RecordedFrom,
    /// The edges without which rules were evaluated, each with the time from which on.
    pub unhealed: UnhealedOutages,
    /// The warnings about data that the cluster has lost between two times.
    pub losses: LossWarnings,
    /// The cluster's format level.
    pub level: Arc<dyn Fn() -> u32 + Send + Sync>,
    /// Wraps these tasks, for example to count their memory.
    pub wrap_task: WrapTask,
    /// Is called by each query that reads shards, so that its CPU time counts for its tenant.
    pub charge: ChargeTenant,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            naming: Naming::default(),
            views: Arc::new(|_| MetricViews::default()),
            has_service_graph: false,
            episodes: EpisodeSources::new(),
            bounds_ns: Arc::new(|_| None),
            idle: Duration::from_secs(3600),
            max_points: 50_000_000,
            memory: MemoryCheck::default(),
            parallel_tasks: 1,
            heavy_after: Duration::from_millis(150),
            not_awaited: Arc::new(BTreeSet::new),
            outside_scope: Arc::new(|_| BTreeSet::new()),
            needs_all_shards: false,
            edge_name: Arc::new(|edge| edge.to_string()),
            feed: Arc::new(|_| Feed::unreported("").into()),
            recorded_from: Arc::new(|_, _| None),
            unhealed: Arc::new(|_| BTreeMap::new()),
            losses: Arc::new(|_, _, _| Vec::new()),
            level: Arc::new(|| Levels::SUPPORTED.newest),
            wrap_task: Arc::new(|task| task),
            charge: Arc::new(|_| {}),
        }
    }
}

pub type ConfiguredBounds = Arc<dyn Fn(&Tenant) -> Option<Vec<u64>> + Send + Sync>;
pub type ViewsOfTenant = Arc<dyn Fn(&Tenant) -> MetricViews + Send + Sync>;
pub type EdgesOfTenant = Arc<dyn Fn(&Tenant) -> BTreeSet<EdgeId> + Send + Sync>;
pub type NotAwaited = Arc<dyn Fn() -> BTreeSet<EdgeId> + Send + Sync>;
pub type EdgeName = Arc<dyn Fn(EdgeId) -> String + Send + Sync>;
pub type EdgeFeed = Arc<dyn Fn(EdgeId) -> Arc<Feed> + Send + Sync>;
pub type UnhealedOutages = Arc<dyn Fn(&Tenant) -> BTreeMap<EdgeId, Timestamp> + Send + Sync>;
pub type RecordedFrom = Arc<dyn Fn(&Tenant, &[Matcher]) -> Option<Vec<Vec<Matcher>>> + Send + Sync>;
pub type LossWarnings = Arc<dyn Fn(&Tenant, Timestamp, Timestamp) -> Vec<String> + Send + Sync>;
pub type ChargeTenant = Arc<dyn Fn(&Tenant) + Send + Sync>;
pub type WrapTask = Arc<dyn Fn(BoxFuture<'static, ()>) -> BoxFuture<'static, ()> + Send + Sync>;

#[derive(Clone)]
pub struct SpanSeries {
    store: StoreHandle,
    options: Options,
    /// Used only to tell which edges are lagging.
    clock: Arc<dyn Clock>,
    /// `None` if this node has all shards.
    others: Option<Arc<dyn OtherNodes>>,
    heavy: Arc<HeavyAggregations>,
    /// Whether each shard is read by its leader, even if this node could read it.
    is_shared: bool,
    /// See `ScanOptions::held_at`.
    held_at: Option<Timestamp>,
    history: Arc<HistoryCaches>,
    /// See [`SpanSeries::without_old_series`].
    ignores_old_series: bool,
    /// See [`SpanSeries::sharing_ranges`].
    shared_ranges: Option<Arc<SharedRanges>>,
    /// The cutover that applies to what this source reads.
    cutover: Cutover,
    /// Whether stored series are left out, because they have the name of a span metric.
    has_only_spans: bool,
    /// Sums of tokens leave out those before this time, at which a price changes.
    tokens_since: Option<Timestamp>,
}

/// The series of some shards.
#[derive(Debug, PartialEq)]
struct PartOfSeries {
    series: Vec<Series>,
    /// Whether any of them are span metrics. Only a core of release 0.1.0 needs to know.
    has_span_metrics: bool,
}

impl SpanSeries {
    pub fn new(store: StoreHandle, options: Options, clock: Arc<dyn Clock>) -> Self {
        SpanSeries {
            store,
            options,
            clock,
            others: None,
            heavy: Arc::default(),
            is_shared: false,
            held_at: None,
            history: Arc::default(),
            ignores_old_series: false,
            shared_ranges: None,
            cutover: Cutover::Disabled,
            has_only_spans: false,
            tokens_since: None,
        }
    }

    /// The check by which this source's reads end if their query has too much memory.
    pub fn memory_check(&self) -> &MemoryCheck {
        &self.options.memory
    }

    /// Computes a statistic of the fine buckets of each output, without holding all of them in
    /// memory. Returns `None` if the request selects any other deltas than one latency of spans.
    pub async fn statistic(
        &self,
        request: &AggregateRequest,
        statistic: Statistic,
    ) -> Result<Option<AggregatedSeries>, SourceError> {
        let output = Output::Statistic(statistic);
        let read = |source: Self| async move { source.read_fine_buckets(request, output).await };
        let span = read_span("fine buckets of ", &request.matchers);
        let Some(mut found) = self.read_sums(request, read).instrument(span).await? else {
            return Ok(None);
        };
        let warnings = found.samples.warnings;
        Ok(found.statistics.pop().map(|rows| AggregatedSeries { warnings, ..rows }))
    }

    /// Lets the views of one selection load as many bytes of labels and samples as a query may
    /// have, and has their reads counted in the query's report.
    fn limit_reads(&self, views: &mut [View]) {
        let budget = self.options.read_budget();
        views.iter_mut().for_each(|view| view.set_budget(budget.clone()));
        if let Some(counters) = current_counters() {
            views.iter_mut().for_each(|view| view.set_counters(counters.clone()));
        }
    }

    async fn select_directly(&self, selection: &Selection) -> Result<SeriesSet, SourceError> {
        with_retries(|| Box::pin(self.read_with_delta_histograms(selection))).await
    }

    async fn scan_directly(&self, request: &ScanRequest) -> Result<ScanResult, SourceError> {
        let mut source = SpanSeries { held_at: request.options.held_at, ..self.clone() };
        if request.options.keeps_silent_series {
            source.options.idle = self.options.idle.max(SILENCE);
        }
        let mut result = Box::pin(source.read_scan_of_equal_labels(request)).await?;
        result.samples.warnings.extend(Box::pin(self.warning_of_ended_counters(request)).await?);
        Ok(result)
    }

    async fn read(&self, selection: &Selection) -> Result<SeriesSet, SourceError> {
        // Only another system can have stored series with the name of episodes.
        if self.ignores_old_series && self.selects_episodes(&selection.matchers) {
            let series = self.read_episodes(selection).await?;
            return Ok(SeriesSet { series, ..SeriesSet::default() });
        }
        if selects_span_metrics(&selection.matchers, &self.options.naming) {
            NeedsLabelSets::Samples.report();
        }
        let shards = self.open_shards(selection, Wanted::Series).await?;
        let request = ReadRequest {
            selection: selection.clone(),
            reading: self.reading(&shards, &selection.tenant, shards.complete_to),
        };
        let series = self.read_shards(&shards, &request).await?;
        let mut answer = SeriesSet { series, warnings: shards.warnings.clone(), infos: Vec::new() };
        Box::pin(self.add_equal_series(&shards, request, &mut answer)).await?;
        self.apply_cutover(selection, &mut answer.series).await?;
        answer.series.extend(self.read_episodes(selection).await?);
        let of_spans = answer.series.iter().filter(|series| series.complete_to.is_some());
        // The parts of histograms also have a sample at the start, which is not in the range.
        let is_in_range = |time: &&Timestamp| **time > selection.start;
        let first = of_spans.filter_map(|series| series.times.iter().find(is_in_range)).min();
        if let Some(first) = first {
            answer.infos = resolution::infos(shards.cutoffs(selection), *first, selection.end);
        }
        Ok(answer)
    }

    /// Reads the selected series of stored samples.
    async fn read_stored(&self, selection: &Selection) -> Result<SeriesSet, SourceError> {
        if self.has_only_spans {
            return Ok(SeriesSet::default());
        }
        let shards = self.open_shards(selection, Wanted::Stored).await?;
        let reading = Reading::for_stored_series(&self.options.naming);
        let request = ReadRequest { selection: selection.clone(), reading };
        let mut series = self.read_shards(&shards, &request).await?;
        self.apply_cutover(selection, &mut series).await?;
        series.extend(self.read_episodes(selection).await?);
        Ok(SeriesSet { series, warnings: shards.warnings, infos: Vec::new() })
    }

    /// Reads the shards of all nodes.
    async fn read_shards(
        &self,
        shards: &OpenShards,
        request: &ReadRequest,
    ) -> Result<Vec<Series>, SourceError> {
        let (own, others) = try_join(
            self.read_views(&shards.views, request),
            self.series_of_others(&shards.parts, request.clone()),
        )
        .await?;
        Ok(others.into_iter().chain([own]).flat_map(|part| part.series).collect())
    }

    /// Reads the shards of this node.
    async fn read_views(
        &self,
        views: &[View],
        ReadRequest { selection, reading }: &ReadRequest,
    ) -> Result<PartOfSeries, SourceError> {
        let requested = RequestedSeries::of(&selection.matchers, &reading.naming);
        // Every query of a span metric asks for these, and few tenants have any.
        if reading.only_stored
            && requested.names_built_in_metric()
            && let Some(name) = exact_name(&selection.matchers)
            && !Box::pin(has_stored_metric(views, selection, name)).await?
        {
            return Ok(PartOfSeries { series: Vec::new(), has_span_metrics: false });
        }
        let points = &AtomicUsize::new(0);
        let has_span_metrics = AtomicBool::new(false);
        let shards = views.iter().map(|view| {
            let reader = ShardReader {
                view,
                selection,
                requested: &requested,
                options: &self.options,
                reading,
                points,
                has_span_metrics: &has_span_metrics,
            };
            async move { reader.run().await }
        });
        let of_shards =
            try_join_all(shards).instrument(debug_span!(target: TARGET, "read")).await?;
        let series = of_shards.into_iter().flatten().collect();
        let has_span_metrics = has_span_metrics.into_inner();
        Ok(PartOfSeries { series, has_span_metrics })
    }
}

#[async_trait]
impl SeriesSource for SpanSeries {
    async fn select(&self, selection: &Selection) -> Result<SeriesSet, SourceError> {
        let read = async {
            if let Some(cost) = Cost::for_selection(self, selection) {
                return Ok(Box::pin(cost.read_samples(selection.clone())).await?.samples);
            }
            match Box::pin(self.route(selection)).await? {
                Route::Direct(source) => source.select_directly(selection).await,
                Route::Joined(history) => Box::pin(history.select(selection)).await,
            }
        };
        read.instrument(read_span("", &selection.matchers)).await
    }

    async fn scan(&self, request: &ScanRequest) -> Result<ScanResult, SourceError> {
        if let Some(shared) = &self.shared_ranges
            && let Some(result) = Box::pin(shared.scan(self, request)).await?
        {
            return Ok(result);
        }
        let selection = request.selection();
        if let Some(cost) = Cost::for_selection(self, &selection) {
            return Box::pin(cost.scan(request)).await;
        }
        match Box::pin(self.route(&selection)).await? {
            Route::Direct(source) => source.scan_directly(request).await,
            Route::Joined(history) => Box::pin(history.scan(request)).await,
        }
    }

    async fn complete_to(&self, selection: &Selection) -> Result<Option<Timestamp>, SourceError> {
        let shards = with_retries(|| Box::pin(self.open_shards(selection, Wanted::Deltas))).await?;
        // Without a watermark, nothing is known to be complete.
        Ok(Some(shards.complete_to.unwrap_or(Timestamp::MIN)))
    }

    async fn labels(&self, request: &LabelsRequest) -> Result<ListedLabels, SourceError> {
        if let Some(cost) = Cost::for_selection(self, &request.selection) {
            return Box::pin(cost.list(request)).await;
        }
        let Selection { tenant, matchers, .. } = &request.selection;
        let list = async |source: Self| {
            let span = read_span("labels of ", matchers);
            with_retries(|| Box::pin(source.list_with_service_graph(request)))
                .instrument(span)
                .await
        };
        let views = self.views(tenant);
        let source = self.with_view(&views, matchers);
        let first = source.options.naming.clone();
        let mut listed = list(source).await?;
        if request.subject == ListingSubject::Values(METRIC_NAME.into()) {
            for naming in views.listed().into_iter().filter(|other| *other != first) {
                listed.listing.merge(list(self.with_naming(naming)).await?.listing);
            }
        }
        Ok(listed)
    }

    async fn exemplars(&self, selection: &Selection) -> Result<ExemplarSet, SourceError> {
        let span = read_span("exemplars of ", &selection.matchers);
        let source = self.with_view(&self.views(&selection.tenant), &selection.matchers);
        with_retries(|| Box::pin(source.read_exemplars(selection))).instrument(span).await
    }
}

#[async_trait]
impl SpanSource for SpanSeries {
    async fn aggregate(&self, request: &AggregateRequest) -> Result<AggregatedSeries, SourceError> {
        let read = |source: Self| async move { source.read_aggregate(request, None).await };
        let source = self.for_page(&request.tenant, &request.matchers);
        source.read_sums(request, read).instrument(read_span("sums of ", &request.matchers)).await
    }

    async fn fine_histograms(
        &self,
        request: &AggregateRequest,
        by_step: bool,
    ) -> Result<FineHistograms, SourceError> {
        let pack = if by_step { StepSums::packed } else { StepSums::packed_total };
        let read = |source: Self| async move { source.read_fine_histograms(request, pack).await };
        let span = read_span("fine buckets of ", &request.matchers);
        let source = self.for_page(&request.tenant, &request.matchers);
        source.read_sums(request, read).instrument(span).await
    }

    async fn call_exemplars(&self, selection: &Selection) -> Result<ExemplarSet, SourceError> {
        let span = read_span("exemplars of calls ", &selection.matchers);
        with_retries(|| Box::pin(self.read_call_exemplars(selection))).instrument(span).await
    }
}

/// The span by which the report of a query names a read of `what` of the series that match.
fn read_span(what: &str, matchers: &[Matcher]) -> Span {
    let selector = SelectorText(matchers);
    debug_span!(target: TARGET, "select", selector = %format_args!("{what}{selector}"))
}

/// The matchers select some of a group's series, but not all of them.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error(
    "the calls, sum, count and buckets of span metrics can only be deleted together: select them \
     without a metric name and without le, as in {{service_name=\"cart\"}}, or match all of them"
)]
pub struct PartialGroupMatch;

/// Whether these matchers may select a span metric.
pub fn selects_span_metrics(matchers: &[Matcher], naming: &Naming) -> bool {
    RequestedSeries::of(matchers, naming).any_span_metric()
}

/// Returns the matchers for groups that select the same data as `matchers`. `None` if they select
/// no series of any group.
pub fn whole_groups(
    matchers: &[Matcher],
    naming: &Naming,
) -> Result<Option<Vec<Matcher>>, PartialGroupMatch> {
    let requested = RequestedSeries::of(matchers, naming);
    if !requested.any_span_metric() {
        return Ok(None);
    }
    if !requested.is_all_or_nothing() {
        return Err(PartialGroupMatch);
    }
    Ok(Some(requested.store_matchers().into_iter().cloned().collect()))
}

impl Options {
    /// A budget of as many bytes of labels and samples as a query may have.
    fn read_budget(&self) -> ReadBudget {
        let memory = self.memory.clone();
        let loaded = AtomicUsize::new(0);
        let limit = self.max_points.saturating_mul(POINT_BYTES);
        Arc::new(move |bytes| {
            let all = loaded.fetch_add(bytes, Ordering::Relaxed) + bytes;
            if all > limit {
                return Err(format!(
                    "it needs {all} bytes of labels and samples or more, and one query may have {limit}, which depend on the setting memory"
                ));
            }
            memory.check().map_err(|denied| denied.0)
        })
    }

    /// Whether one query may have so many points.
    fn check_points(&self, all: usize) -> Result<(), SourceError> {
        let limit = self.max_points;
        if all > limit {
            return Err(SourceError::TooMuch(format!(
                "it needs {all} points or more, and one query may have {limit}, which depend on the setting memory"
            )));
        }
        Ok(self.memory.check()?)
    }
}

/// Warnings about the data that is missing from an answer.
fn missing(failed: &[ShardFailure]) -> Vec<String> {
    let warning = |failed| format!("the data of a shard is missing from this answer: {failed}");
    failed.iter().map(warning).collect()
}

fn store_error(error: DiskError) -> SourceError {
    match error.kind {
        ErrorKind::OverBudget => SourceError::TooMuch(error.reason),
        _ => SourceError::Store(error.to_string()),
    }
}

#[cfg(test)]
#[path = "span_series_test.rs"]
mod tests;
