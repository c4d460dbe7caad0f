//! Reads series from the store. This is the only place where span metric deltas become Prometheus series.
//!
//! A group's series have a sample at the end of every window, from one window before the group's first delta
//! (with the value zero, so that `rate()` includes the first increment) until the idle time after its last
//! delta. If a group has data again later, its old value is repeated one window earlier. Deleted windows have
//! no samples. Stored samples are returned as they are.
//!
//! ```text
//! matchers ─RequestedSeries─▶ groups, metrics, bounds ─▶ View::group_histories
//!                                                            │ sums before the range, and windows, by layout
//!                               timestamps ◀─Grid─ windows ◀─┤
//!                                   └─▶ CounterColumns ◀─────┘
//!                                             └─▶ series
//! ```
//!
//! Old windows are merged into wider ones of a minute or an hour. Samples are then as far apart, and an info
//! says so.
//!
//! All series of an answer are complete up to the same time: the lowest watermark of all live producers, over
//! all shards. A warning names each edge that lags by more than the engine can compensate for.

mod aggregate;
mod columns;
mod exemplars;
mod freshness;
mod grid;
mod lag;
mod nodes;
mod reading;
mod requested_series;
mod resolution;
mod statistics;
mod task;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures::future::{BoxFuture, try_join, try_join_all};
use thiserror::Error;
use tributary_journal::disk::{DiskError, ErrorKind};
use tributary_model::{Family, GroupId, Labels, METRIC_NAME, Metadata, Naming, SeriesId, Tenant};
use tributary_proto::{Clock, DAY_MS, EdgeId, OtherNodes};
use tributary_store::{
    GroupHistory, Matcher, Projection, ReadBudget, RetentionCutoffs, ShardFailure, StoreHandle,
    Tier, View,
};

use self::columns::CounterColumns;
pub use self::freshness::{EdgeWatermark, Freshness};
use self::grid::Grid;
use self::lag::Lag;
use self::nodes::with_retries;
use self::reading::{ReadRequest, Reading};
use self::requested_series::{GroupSeries, RequestedSeries};
use crate::fine::FineHistograms;
use crate::memory::{MEMORY_IS_SHORT, MemoryCheck, POINT_BYTES};
use crate::source::{
    AggregateRequest, AggregatedSeries, ExemplarSet, LabelVisitor, Selection, Series, SeriesSet,
    SeriesSource, SourceError, TimeMs,
};

#[derive(Clone)]
pub struct Options {
    pub naming: Naming,
    /// The bounds that are configured for a tenant. Without them it has those with which its edges send.
    pub bounds_ns: ConfiguredBounds,
    /// How long a group's series continue after its last delta.
    pub idle: Duration,
    /// The maximum number of points in an answer. Larger selections are rejected.
    pub max_points: usize,
    pub memory: MemoryCheck,
    /// The number of tasks on which one aggregation runs.
    pub parallel_tasks: usize,
    /// Whether answers wait for the data of an edge.
    pub is_awaited: IsAwaited,
    /// How warnings call an edge.
    pub edge_name: EdgeName,
    /// Wraps these tasks, for example to count their memory.
    pub wrap_task: WrapTask,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            naming: Naming::default(),
            bounds_ns: Arc::new(|_| None),
            idle: Duration::from_secs(3600),
            max_points: 50_000_000,
            memory: MemoryCheck::default(),
            parallel_tasks: 1,
            is_awaited: Arc::new(|_| true),
            edge_name: Arc::new(|edge| edge.to_string()),
            wrap_task: Arc::new(|task| task),
        }
    }
}

pub type ConfiguredBounds = Arc<dyn Fn(&Tenant) -> Option<Vec<u64>> + Send + Sync>;
pub type IsAwaited = Arc<dyn Fn(EdgeId) -> bool + Send + Sync>;
pub type EdgeName = Arc<dyn Fn(EdgeId) -> String + Send + Sync>;
pub type WrapTask = Arc<dyn Fn(BoxFuture<'static, ()>) -> BoxFuture<'static, ()> + Send + Sync>;

#[derive(Clone)]
pub struct SpanSeries {
    store: StoreHandle,
    options: Options,
    /// Used only for warnings about lagging edges.
    clock: Arc<dyn Clock>,
    /// `None` if this node has all shards.
    others: Option<Arc<dyn OtherNodes>>,
}

/// The series of some shards.
#[derive(Debug, PartialEq)]
struct PartOfSeries {
    series: Vec<Series>,
    /// The labels of all series, if another node was asked only for labels.
    labels: Vec<Labels>,
    /// Whether any of them are span metrics.
    has_span_metrics: bool,
}

/// The maximum number of groups whose histories are read together, for each shard.
const MAX_GROUPS_AT_ONCE: usize = 256;
/// The maximum number of windows that are read together. Each takes up to 200 bytes.
const MAX_WINDOWS_AT_ONCE: usize = 1 << 19;
/// The longest time range, in milliseconds, for which label requests check every window. For longer ranges
/// whole days are searched, without reading windows.
const MAX_EXACT_LABELS_MS: TimeMs = 6 * 3600 * 1000;

impl SpanSeries {
    pub fn new(store: StoreHandle, options: Options, clock: Arc<dyn Clock>) -> Self {
        SpanSeries { store, options, clock, others: None }
    }

    /// Lets the views of one selection load as many bytes of labels and samples as a query may have.
    fn limit_reads(&self, views: &mut [View]) {
        let Options { max_points, memory, .. } = self.options.clone();
        let (loaded, limit) = (AtomicUsize::new(0), max_points.saturating_mul(POINT_BYTES));
        let budget: ReadBudget = Arc::new(move |bytes| {
            let all = loaded.fetch_add(bytes, Ordering::Relaxed) + bytes;
            if all > limit {
                return Err(format!(
                    "it needs {all} bytes of labels and samples or more, and one query may have {limit}, which depend on query.memory"
                ));
            }
            memory.check(all / POINT_BYTES).map_err(|_| MEMORY_IS_SHORT.into())
        });
        views.iter_mut().for_each(|view| view.set_budget(budget.clone()));
    }

    async fn read(
        &self,
        selection: &Selection,
        visit: Option<LabelVisitor<'_>>,
    ) -> Result<SeriesSet, SourceError> {
        let shards = self.open_shards(selection).await?;
        let requested_to = selection.end.min(self.clock.now_ms());
        let lag = Lag::of(shards.completeness(), requested_to, &self.options);
        let request = ReadRequest {
            selection: selection.clone(),
            reading: self.reading(&shards, &selection.tenant, lag.complete_to),
        };
        let (own, others) = try_join(
            self.read_views(&shards.views, &request, visit),
            self.series_of_others(&shards.parts, request.clone(), visit.is_some()),
        )
        .await?;
        let (mut answer, mut has_span_metrics) = (SeriesSet::default(), false);
        for part in others.into_iter().chain([own]) {
            has_span_metrics |= part.has_span_metrics;
            part.labels.iter().for_each(|labels| {
                visit.inspect(|visit| visit(labels));
            });
            answer.series.extend(part.series);
        }
        answer.warnings = shards.warnings.clone();
        let of_spans = answer.series.iter().filter(|series| series.complete_to.is_some());
        let first = of_spans.filter_map(|series| series.times.first()).min();
        if let Some(first) = first {
            answer.infos = resolution::infos(shards.cutoffs(selection), *first, selection.end);
        }
        if has_span_metrics {
            answer.warnings.extend(lag.warnings);
        }
        Ok(answer)
    }

    /// Reads the shards of this node.
    async fn read_views(
        &self,
        views: &[View],
        ReadRequest { selection, reading }: &ReadRequest,
        visit: Option<LabelVisitor<'_>>,
    ) -> Result<PartOfSeries, SourceError> {
        let requested = RequestedSeries::of(&selection.matchers, &reading.naming);
        let points = &AtomicUsize::new(0);
        let has_span_metrics = AtomicBool::new(false);
        let shards = views.iter().map(|view| {
            let reader = ShardReader {
                view,
                cutoffs: view.cutoffs(&selection.tenant),
                selection,
                requested: &requested,
                options: &self.options,
                reading,
                visit,
                points,
                has_span_metrics: &has_span_metrics,
            };
            async move { reader.run().await }
        });
        let series = try_join_all(shards).await?.into_iter().flatten().collect();
        let has_span_metrics = has_span_metrics.into_inner();
        Ok(PartOfSeries { series, labels: Vec::new(), has_span_metrics })
    }
}

#[async_trait]
impl SeriesSource for SpanSeries {
    async fn select(&self, selection: &Selection) -> Result<SeriesSet, SourceError> {
        with_retries(|| Box::pin(self.read(selection, None))).await
    }

    async fn aggregate(
        &self,
        request: &AggregateRequest,
    ) -> Result<Option<AggregatedSeries>, SourceError> {
        with_retries(|| Box::pin(self.read_aggregate(request))).await
    }

    async fn fine_histograms(
        &self,
        request: &AggregateRequest,
    ) -> Result<Option<FineHistograms>, SourceError> {
        with_retries(|| Box::pin(self.read_fine_histograms(request))).await
    }

    async fn labels(
        &self,
        selection: &Selection,
        visit: LabelVisitor<'_>,
    ) -> Result<Vec<String>, SourceError> {
        let read = with_retries(|| Box::pin(self.read(selection, Some(visit))));
        Ok(read.await?.warnings)
    }

    async fn exemplars(&self, selection: &Selection) -> Result<ExemplarSet, SourceError> {
        with_retries(|| Box::pin(self.read_exemplars(selection))).await
    }
}

/// The matchers select some of a group's series, but not all of them.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error(
    "calls, sum, count and buckets of a group can only be selected together: leave out __name__ and le, \
     or match all of them"
)]
pub struct PartialGroupMatch;

/// Whether these matchers may select a span metric.
pub fn selects_span_metrics(matchers: &[Matcher], naming: &Naming) -> bool {
    RequestedSeries::of(matchers, naming).any_span_metric()
}

/// Returns the matchers for groups that select the same data as `matchers`. `None` if they select no series
/// of any group.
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

/// Reads one shard's part of an answer.
struct ShardReader<'a> {
    view: &'a View,
    cutoffs: RetentionCutoffs,
    selection: &'a Selection,
    requested: &'a RequestedSeries<'a>,
    options: &'a Options,
    reading: &'a Reading,
    /// Receives the labels if only labels are requested. The answer then contains no series.
    visit: Option<LabelVisitor<'a>>,
    /// The number of points in the answer so far, over all shards.
    points: &'a AtomicUsize,
    /// Whether any shard returned a span metric.
    has_span_metrics: &'a AtomicBool,
}

impl ShardReader<'_> {
    async fn run(&self) -> Result<Vec<Series>, SourceError> {
        let mut answer = Vec::new();
        if self.requested.any_span_metric() {
            let range = self.delta_range();
            for (family, groups) in self.groups(range).await? {
                self.read_family(
                    &self.requested.series(&family, self.reading),
                    groups,
                    range,
                    &mut answer,
                )
                .await?;
            }
        }
        let Selection { tenant, start, end, .. } = self.selection;
        let series =
            self.view.find_series(tenant, &self.requested.series_matchers(), *start, *end).await;
        let mut series: Vec<_> = series.map_err(store_error)?.into_iter().collect();
        if !self.requested.is_metadata() {
            series.retain(|(_, labels)| labels.get(METRIC_NAME) != Some(Metadata::SERIES));
        }
        for series in series.chunks(MAX_GROUPS_AT_ONCE) {
            self.read_samples(series, &mut answer).await?;
        }
        Ok(answer)
    }

    /// Adds these series of each group.
    async fn read_family(
        &self,
        metrics: &[GroupSeries],
        groups: Vec<(GroupId, Labels)>,
        range: (TimeMs, TimeMs),
        answer: &mut Vec<Series>,
    ) -> Result<(), SourceError> {
        let Selection { tenant, start, end, .. } = self.selection;
        let by_day = self.visit.filter(|_| end.saturating_sub(*start) > MAX_EXACT_LABELS_MS);
        let is_visible =
            |(id, _): &(GroupId, _)| by_day.is_some() && !self.view.has_deleted(tenant, *id);
        let (by_labels, by_history): (Vec<_>, Vec<_>) = groups.into_iter().partition(is_visible);
        for groups in by_labels.chunks(MAX_GROUPS_AT_ONCE) {
            self.add_groups_without_history(metrics, groups, answer);
            tokio::task::yield_now().await;
        }
        for groups in
            by_history.chunks(self.groups_at_once(range, MAX_GROUPS_AT_ONCE, MAX_WINDOWS_AT_ONCE))
        {
            self.read_groups(metrics, groups, range, answer).await?;
        }
        Ok(())
    }

    /// The time range of the deltas that affect samples in the selection. Earlier deltas have no samples
    /// after `start`, not even repeated ones; a delta right after the end still produces a sample one window
    /// before it.
    fn delta_range(&self) -> (TimeMs, TimeMs) {
        let Selection { tenant, start, end, .. } = self.selection;
        let widest = |tier: Tier| {
            let widths = self.view.layouts(tenant).map(|(_, layout)| tier.width_ms(layout));
            widths.max().unwrap_or_default()
        };
        let idle = self.reading.idle_ms;
        let hour = widest(Tier::Hours);
        let is_full_resolution =
            start.saturating_sub(idle).saturating_sub(hour) > self.cutoffs.raw_ms;
        let width = if is_full_resolution { widest(Tier::Raw) } else { hour };
        let from = start.saturating_sub(idle.max(width)).saturating_sub(width);
        // Groups whose data has expired have no series.
        (from.max(self.cutoffs.hours_ms), end.saturating_add(width))
    }

    /// The number of groups to read together, so that they have at most `max_windows` even if each group has data in
    /// every window.
    fn groups_at_once(
        &self,
        (from, to): (TimeMs, TimeMs),
        max_groups: usize,
        max_windows: usize,
    ) -> usize {
        let tenant = &self.selection.tenant;
        let widths = self.view.layouts(tenant).map(|(_, layout)| layout.window_ms());
        let a_day = (DAY_MS / widths.min().map_or(DAY_MS, i64::from)) as usize;
        let windows = a_day * self.view.days(tenant, from, to).max(1);
        (max_windows / windows).clamp(1, max_groups)
    }

    /// The groups that match by family, each with the labels that all its series share.
    async fn groups(
        &self,
        (from, to): (TimeMs, TimeMs),
    ) -> Result<BTreeMap<Family, Vec<(GroupId, Labels)>>, SourceError> {
        let (tenant, matchers, naming) =
            (&self.selection.tenant, self.requested.store_matchers(), &self.reading.naming);
        let mut by_family = BTreeMap::<_, Vec<_>>::new();
        for (id, group) in
            self.view.find_groups(tenant, &matchers, naming, from, to).await.map_err(store_error)?
        {
            let base = naming.labels(&group);
            if self.requested.matches_group(&base) {
                by_family.entry(group.family).or_default().push((id, base));
            }
        }
        Ok(by_family)
    }

    /// Adds the series of groups without reading their histories. Each group has data in the selected days,
    /// unless some of it was deleted.
    fn add_groups_without_history(
        &self,
        metrics: &[GroupSeries],
        groups: &[(GroupId, Labels)],
        answer: &mut Vec<Series>,
    ) {
        let history = GroupHistory::default();
        for (_, base) in groups {
            let columns =
                CounterColumns { history: &history, metrics, base, naming: &self.reading.naming };
            self.add_series(columns.series(&Arc::from([]), self.reading.complete_to, true), answer);
        }
    }

    fn add_series(&self, series: impl IntoIterator<Item = Series>, answer: &mut Vec<Series>) {
        for series in series {
            if series.complete_to.is_some() {
                self.has_span_metrics.store(true, Ordering::Relaxed);
            }
            match self.visit {
                Some(visit) => visit(&series.labels),
                None => answer.push(series),
            }
        }
    }

    async fn read_groups(
        &self,
        metrics: &[GroupSeries],
        groups: &[(GroupId, Labels)],
        (from, to): (TimeMs, TimeMs),
        answer: &mut Vec<Series>,
    ) -> Result<(), SourceError> {
        let (start, end) = (self.selection.start, self.selection.end);
        let idle = self.reading.idle_ms;
        let ids: Vec<_> = groups.iter().map(|(id, _)| *id).collect();
        let projection = if self.visit.is_some() {
            Projection::default()
        } else {
            self.requested.projection(self.reading)
        };
        let histories = self
            .view
            .group_histories(&self.selection.tenant, &ids, (from, to), &projection)
            .await
            .map_err(store_error)?;
        for ((_, base), history) in groups.iter().zip(histories) {
            let grid = Grid {
                start,
                end,
                idle,
                complete_to: self.reading.complete_to,
                cutoffs: self.cutoffs,
            };
            let times: Arc<[TimeMs]> = grid.times(&history).into();
            if times.is_empty() {
                continue;
            }
            let columns =
                CounterColumns { history: &history, metrics, base, naming: &self.reading.naming };
            let points = if self.visit.is_some() { 1 } else { times.len() };
            self.count(metrics.len() * (points + base.bytes() / POINT_BYTES))?;
            let series = columns.series(&times, self.reading.complete_to, self.visit.is_some());
            self.add_series(series, answer);
        }
        // The loop above never waits, so let other tasks run here.
        tokio::task::yield_now().await;
        Ok(())
    }

    async fn read_samples(
        &self,
        series: &[(SeriesId, Labels)],
        answer: &mut Vec<Series>,
    ) -> Result<(), SourceError> {
        let ids: Vec<_> = series.iter().map(|(id, _)| *id).collect();
        let Selection { tenant, start, end, .. } = self.selection;
        let points = self.view.samples(tenant, &ids, *start, *end).await.map_err(store_error)?;
        for ((_, labels), points) in series.iter().zip(points) {
            if points.is_empty() {
                continue;
            }
            self.count(points.len() + labels.bytes() / POINT_BYTES)?;
            let (times, values): (Vec<_>, _) =
                points.into_iter().map(|(time, value)| (time, f64::from(value))).unzip();
            let (labels, times) = (labels.clone(), times.into());
            self.add_series([Series { labels, times, values, complete_to: None }], answer);
        }
        Ok(())
    }

    /// Counts points before they are allocated. The limit applies to all shards together.
    fn count(&self, points: usize) -> Result<(), SourceError> {
        self.options
            .check_points(self.points.fetch_add(points, Ordering::Relaxed).saturating_add(points))
    }
}

impl Options {
    /// Whether one query may have so many points.
    fn check_points(&self, all: usize) -> Result<(), SourceError> {
        let limit = self.max_points;
        if all > limit {
            return Err(SourceError::TooMuch(format!(
                "it needs {all} points or more, and one query may have {limit}, which depend on query.memory"
            )));
        }
        self.memory.check(all)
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
