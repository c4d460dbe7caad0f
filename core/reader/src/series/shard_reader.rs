//! Reads the series in the shards of this core.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::future::try_join_all;
use tracing::{Instrument, debug, debug_span};
use tributary_model::{
    Family, GRID_NS, GroupId, Labels, METRIC_NAME, Metadata, Metric, NativeHistogram,
    SampleExemplar, SeriesId,
};
use tributary_query::POINT_BYTES;
use tributary_query::report::TARGET;
use tributary_query::source::{Selection, Series, SourceError};
use tributary_selection::{ListingSubject, Matcher};
use tributary_store::{
    GroupSelector, ListedData, ListingRequest, Projection, Tier, TimeRange, View, list,
};
use tributary_time::{Millis, Timestamp};

use super::columns::CounterColumns;
use super::grid::Grid;
use crate::limits::{Limits, store_error};
use crate::reading::{ReadRequest, Reading, Sources};
use crate::selector::requested_series::names_metadata;
use crate::selector::requested_series::{GroupSeries, RequestedSeries};

/// The maximum number of groups whose histories are read together, for each shard.
const MAX_GROUPS_AT_ONCE: usize = 256;
/// The maximum number of windows that are read together. Each takes up to 200 bytes.
const MAX_WINDOWS_AT_ONCE: usize = 1 << 19;
/// How many times as much memory a window can take if it is read for a native histogram, with all
/// buckets of the grid.
const NATIVE_WINDOW_FACTOR: usize = 12;

/// The series of some shards.
#[derive(Debug, PartialEq)]
pub(crate) struct PartOfSeries {
    pub(crate) series: Vec<Series>,
    /// Whether any of them are span metrics. Only a core of release 0.1.0 needs to know.
    pub(crate) has_span_metrics: bool,
}

/// Reads the series of one shard.
pub(crate) struct ShardReader<'a> {
    pub(crate) view: &'a View,
    pub(crate) selection: &'a Selection,
    pub(crate) requested: &'a RequestedSeries<'a>,
    pub(crate) limits: &'a Limits,
    pub(crate) reading: &'a Reading,
    /// The number of points in the answer so far, over all shards.
    pub(crate) points: &'a AtomicUsize,
}

/// Reads the selected series in some shards of this core.
pub(crate) async fn series_in(
    views: &[View],
    ReadRequest { selection, reading }: &ReadRequest,
    limits: &Limits,
) -> Result<PartOfSeries, SourceError> {
    let requested = &RequestedSeries::new(&selection.matchers, &reading.naming);
    // Every query of a span metric also looks for stored series with that name. Few tenants have
    // any, so a cheap check comes first.
    if reading.sources == Sources::STORED
        && let Some(name) = requested.built_in_name()
        && !Box::pin(has_stored_metric(views, selection, name)).await?
    {
        return Ok(PartOfSeries { series: Vec::new(), has_span_metrics: false });
    }
    let points = &AtomicUsize::new(0);
    let shards = views.iter().map(|view| {
        let reader = ShardReader { view, selection, requested, limits, reading, points };
        async move { reader.read().await }
    });
    let by_shard = try_join_all(shards).instrument(debug_span!(target: TARGET, "read")).await?;
    let series: Vec<_> = by_shard.into_iter().flatten().collect();
    let has_span_metrics = series.iter().any(|series| series.complete_to.is_some());
    Ok(PartOfSeries { series, has_span_metrics })
}

/// Whether the shards have stored samples of a metric on the days of a selection. The shards cache
/// the result like that of any listing, so a repeated call searches only the new entries of their
/// indexes.
async fn has_stored_metric(
    views: &[View],
    selection: &Selection,
    name: &str,
) -> Result<bool, SourceError> {
    let range = TimeRange { from: selection.start, to: selection.end };
    let request = ListingRequest {
        tenant: &selection.tenant,
        data: ListedData::StoredSeries,
        matchers: &[&Matcher::equal(METRIC_NAME, name)],
        range,
        subject: &ListingSubject::Values(METRIC_NAME.into()),
        limit: 1,
        selector: name,
    };
    let shards: Vec<_> = views.iter().map(|view| (view, range)).collect();
    Ok(!list(&shards, request).await.map_err(store_error)?.is_empty())
}

impl ShardReader<'_> {
    async fn read(&self) -> Result<Vec<Series>, SourceError> {
        let mut answer = Vec::new();
        if self.reading.sources != Sources::STORED {
            Box::pin(self.read_deltas(&mut answer)).await?;
        }
        if self.reading.sources.stored && !self.reading.with_ended_counters {
            self.read_stored(&mut answer).await?;
        }
        Ok(answer)
    }

    async fn read_deltas(&self, answer: &mut Vec<Series>) -> Result<(), SourceError> {
        let range = delta_range(self.view, self.selection, self.reading);
        if self.reading.sources.span_metrics && self.requested.any_span_metric() {
            let from = if self.reading.with_ended_counters { Timestamp::MIN } else { range.from };
            for (family, groups) in self.groups(TimeRange { from, ..range }).await? {
                debug!(target: TARGET, label_sets = groups.len(), "found");
                let metrics = self.requested.series(&family, self.reading);
                self.read_family(&metrics, groups, range, answer).await?;
            }
        }
        if !self.reading.sources.otlp_deltas || self.reading.with_ended_counters {
            return Ok(());
        }
        let tenant = &self.selection.tenant;
        let matchers = self.requested.series_matchers();
        let counters = self.view.find_otlp_counters(tenant, &matchers, range).await;
        self.read_otlp_counters(counters.map_err(store_error)?, answer).await
    }

    async fn read_stored(&self, answer: &mut Vec<Series>) -> Result<(), SourceError> {
        let series = stored_series(self.view, self.selection).await?;
        for series in series.chunks(MAX_GROUPS_AT_ONCE) {
            self.read_samples(series, answer).await?;
        }
        Ok(())
    }

    /// Adds the series of these counters. A part of a histogram gets one more sample, at the start
    /// of the selection, so that it has a value whenever another part has one.
    pub(crate) async fn read_otlp_counters(
        &self,
        counters: Vec<(GroupId, Labels)>,
        answer: &mut Vec<Series>,
    ) -> Result<(), SourceError> {
        let range = delta_range(self.view, self.selection, self.reading);
        let (pages, counters): (Vec<_>, Vec<_>) = counters.into_iter().partition(|(_, labels)| {
            labels.get(NativeHistogram::PART_LABEL).is_some_and(NativeHistogram::is_page)
        });
        self.read_family(&[GroupSeries::OTLP_PAGE], pages, range, answer).await?;
        self.read_family(&[GroupSeries::OTLP_COUNTER], counters, range, answer).await
    }

    /// Adds the series `metrics` of each group to the answer.
    async fn read_family(
        &self,
        metrics: &[GroupSeries],
        groups: Vec<(GroupId, Labels)>,
        range: TimeRange,
        answer: &mut Vec<Series>,
    ) -> Result<(), SourceError> {
        if groups.is_empty() {
            return Ok(());
        }
        let is_native = metrics.iter().any(|series| series.metric == Metric::Native);
        let max_windows = MAX_WINDOWS_AT_ONCE / if is_native { NATIVE_WINDOW_FACTOR } else { 1 };
        for groups in groups.chunks(self.groups_at_once(range, max_windows)) {
            self.read_groups(metrics, groups, range, answer).await?;
        }
        Ok(())
    }

    /// The number of groups to read together, so that they have at most `max_windows` even if each
    /// group has data in every window.
    fn groups_at_once(&self, range: TimeRange, max_windows: usize) -> usize {
        let tenant = &self.selection.tenant;
        let widths = self.view.layouts(tenant).map(|(_, layout)| layout.window_width());
        let windows_per_day = (Millis::DAY / widths.min().unwrap_or(Millis::DAY)) as usize;
        let windows = windows_per_day * self.view.days(tenant, range.from, range.to).max(1);
        (max_windows / windows).clamp(1, MAX_GROUPS_AT_ONCE)
    }

    /// Returns the matching groups, keyed by their family. Each comes with the labels that all its
    /// series share.
    async fn groups(
        &self,
        range: TimeRange,
    ) -> Result<BTreeMap<Family, Vec<(GroupId, Labels)>>, SourceError> {
        let tenant = &self.selection.tenant;
        let naming = &self.reading.naming;
        let selector = GroupSelector::new(&self.requested.store_matchers(), naming);
        let mut by_family = BTreeMap::<_, Vec<_>>::new();
        let found = self.view.find_groups(tenant, &selector, range).await.map_err(store_error)?;
        for (id, group) in found {
            let base = naming.labels(&group);
            if self.requested.matches_group(&base) {
                by_family.entry(group.family.clone()).or_default().push((id, base));
            }
        }
        Ok(by_family)
    }

    async fn read_groups(
        &self,
        metrics: &[GroupSeries],
        groups: &[(GroupId, Labels)],
        range: TimeRange,
        answer: &mut Vec<Series>,
    ) -> Result<(), SourceError> {
        let start = self.selection.start;
        let end = self.selection.end;
        let idle = self.reading.idle;
        let cutoffs = self.view.cutoffs(&self.selection.tenant);
        let ids: Vec<_> = groups.iter().map(|(id, _)| *id).collect();
        let projection = if metrics == [GroupSeries::OTLP_COUNTER] {
            Projection { sums: true, ..Projection::default() }
        } else if metrics == [GroupSeries::OTLP_PAGE] {
            Projection { bounds_ns: Some(GRID_NS.into()), ..Projection::default() }
        } else {
            self.requested.projection(self.reading)
        };
        let histories = self
            .view
            .group_histories(&self.selection.tenant, &ids, range, &projection)
            .await
            .map_err(store_error)?;
        for ((_, base), history) in groups.iter().zip(histories) {
            let grid = Grid { start, end, idle, complete_to: self.reading.complete_to, cutoffs };
            let mut times = grid.times(&history);
            if times.is_empty() && !self.reading.with_ended_counters {
                continue;
            }
            if self.reading.with_ended_counters {
                // Deleted windows normally produce no samples, but the value of the counter changes
                // at their ends.
                for layout_history in history.layouts.values() {
                    for window_end in layout_history.hidden.ends() {
                        let time = window_end.timestamp();
                        if start < time && time <= end {
                            times.push(time);
                        }
                    }
                }
                times.sort_unstable();
                times.dedup();
            }
            if self.reading.with_ended_counters || base.get(NativeHistogram::PART_LABEL).is_some() {
                times.insert(0, start);
            }
            let times: Arc<[Timestamp]> = times.into();
            let columns =
                CounterColumns { history: &history, metrics, base, naming: &self.reading.naming };
            self.count(metrics.len() * (times.len() + base.bytes() / POINT_BYTES))?;
            let series = columns.series(&times, self.reading.complete_to, &self.limits.memory)?;
            self.count(series.iter().map(|series| series.natives.points()).sum())?;
            answer.extend(series);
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
            let series = Series::from_points(labels.clone(), &points, &self.limits.memory)?;
            self.count(series.size() + labels.bytes() / POINT_BYTES)?;
            answer.push(series);
        }
        Ok(())
    }

    /// Counts points against the query's limit, which applies to all shards together.
    fn count(&self, points: usize) -> Result<(), SourceError> {
        self.limits
            .check_points(self.points.fetch_add(points, Ordering::Relaxed).saturating_add(points))
    }
}

/// Returns the matching stored series, sorted by id. It omits the internal series that hold
/// exemplars, and those that hold metadata unless they are requested by name.
pub(crate) async fn stored_series(
    view: &View,
    Selection { tenant, matchers, start, end }: &Selection,
) -> Result<Vec<(SeriesId, Labels)>, SourceError> {
    let borrowed_matchers: Vec<_> = matchers.iter().collect();
    let found = view.find_series(tenant, &borrowed_matchers, *start, *end).await;
    let mut series: Vec<_> = found.map_err(store_error)?.into_iter().collect();
    let shows_metadata = names_metadata(matchers);
    let is_hidden = |name: &str, value: &str| {
        (name, value) == SampleExemplar::LABEL
            || (name == METRIC_NAME && value == Metadata::SERIES && !shows_metadata)
    };
    // Both names sort before all that begin with a lowercase letter.
    series.retain(|(_, labels)| {
        let mut candidates = labels.iter().take_while(|(name, _)| *name < "a");
        !candidates.any(|(name, value)| is_hidden(name, value))
    });
    Ok(series)
}

/// The time range of the deltas that affect samples in the selection. Earlier deltas have no
/// samples after `start`, not even repeated ones; a delta right after the end still produces a
/// sample one window before it.
pub(crate) fn delta_range(
    view: &View,
    Selection { tenant, start, end, .. }: &Selection,
    reading: &Reading,
) -> TimeRange {
    let mut raw = Millis::ZERO;
    let mut hour = Millis::ZERO;
    for (_, layout) in view.layouts(tenant) {
        raw = Tier::Raw.width(layout).max(raw);
        hour = Tier::Hours.width(layout).max(hour);
    }
    let cutoffs = view.cutoffs(tenant);
    let idle = reading.idle;
    let is_full_resolution = start.saturating_sub(idle).saturating_sub(hour) > cutoffs.raw;
    let width = if is_full_resolution { raw } else { hour };
    let from = start.saturating_sub(idle.max(width)).saturating_sub(width);
    // Groups whose data has expired have no series.
    TimeRange { from: from.max(cutoffs.hours), to: end.saturating_add(width) }
}
