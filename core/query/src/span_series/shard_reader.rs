//! Reads one shard's part of an answer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tracing::debug;
use tributary_model::{
    Family, GRID_NS, GroupId, Labels, METRIC_NAME, Metadata, Metric, NativeHistogram,
    SampleExemplar, SeriesId,
};
use tributary_store::{GroupSelector, Projection, Tier, TimeRange, View};
use tributary_time::{Millis, Timestamp};

use super::columns::CounterColumns;
use super::grid::Grid;
use super::reading::Reading;
use super::requested_series::{GroupSeries, RequestedSeries};
use super::sums::exact_name;
use super::{Options, store_error};
use crate::memory::POINT_BYTES;
use crate::report::TARGET;
use crate::source::{Selection, Series, SourceError};

/// The maximum number of groups whose histories are read together, for each shard.
const MAX_GROUPS_AT_ONCE: usize = 256;
/// The maximum number of windows that are read together. Each takes up to 200 bytes.
const MAX_WINDOWS_AT_ONCE: usize = 1 << 19;
/// A window with all buckets of the grid takes up to this many times as much.
const NATIVE_WINDOW_FACTOR: usize = 12;

pub(super) struct ShardReader<'a> {
    pub(super) view: &'a View,
    pub(super) selection: &'a Selection,
    pub(super) requested: &'a RequestedSeries<'a>,
    pub(super) options: &'a Options,
    pub(super) reading: &'a Reading,
    /// The number of points in the answer so far, over all shards.
    pub(super) points: &'a AtomicUsize,
    /// Whether any shard returned a span metric.
    pub(super) has_span_metrics: &'a AtomicBool,
}

impl ShardReader<'_> {
    pub(super) async fn run(&self) -> Result<Vec<Series>, SourceError> {
        let mut answer = Vec::new();
        if !self.reading.only_stored {
            Box::pin(self.read_deltas(&mut answer)).await?;
        }
        if !self.reading.with_ended_counters {
            self.read_stored(&mut answer).await?;
        }
        Ok(answer)
    }

    async fn read_deltas(&self, answer: &mut Vec<Series>) -> Result<(), SourceError> {
        let range = delta_range(self.view, self.selection, self.reading);
        if self.requested.any_span_metric() {
            let from = if self.reading.with_ended_counters { Timestamp::MIN } else { range.from };
            for (family, groups) in self.groups(TimeRange { from, ..range }).await? {
                debug!(target: TARGET, label_sets = groups.len(), "found");
                self.read_family(
                    &self.requested.series(&family, self.reading),
                    groups,
                    range,
                    answer,
                )
                .await?;
            }
        }
        if self.reading.with_ended_counters {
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
    pub(super) async fn read_otlp_counters(
        &self,
        counters: Vec<(GroupId, Labels)>,
        answer: &mut Vec<Series>,
    ) -> Result<(), SourceError> {
        let range = delta_range(self.view, self.selection, self.reading);
        let is_page = |(_, labels): &(GroupId, Labels)| {
            labels.get(NativeHistogram::PART_LABEL).is_some_and(NativeHistogram::is_page)
        };
        let (pages, counters): (Vec<_>, Vec<_>) = counters.into_iter().partition(is_page);
        self.read_family(&[GroupSeries::OTLP_PAGE], pages, range, answer).await?;
        self.read_family(&[GroupSeries::OTLP_COUNTER], counters, range, answer).await
    }

    /// Adds these series of each group.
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
        let a_day = (Millis::DAY / widths.min().unwrap_or(Millis::DAY)) as usize;
        let windows = a_day * self.view.days(tenant, range.from, range.to).max(1);
        (max_windows / windows).clamp(1, MAX_GROUPS_AT_ONCE)
    }

    /// The groups that match by family, each with the labels that all its series share.
    async fn groups(
        &self,
        range: TimeRange,
    ) -> Result<BTreeMap<Family, Vec<(GroupId, Labels)>>, SourceError> {
        let tenant = &self.selection.tenant;
        let naming = &self.reading.naming;
        let selector = GroupSelector::new(&self.requested.store_matchers(), naming);
        let mut by_family = BTreeMap::<_, Vec<_>>::new();
        for (id, group) in
            self.view.find_groups(tenant, &selector, range).await.map_err(store_error)?
        {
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
                // These make no samples, but the value of the counter changes there.
                let deleted = history.layouts.values().flat_map(|of| of.hidden.ends());
                times.extend(
                    deleted
                        .map(|end| end.timestamp())
                        .filter(|time| (start + Millis::ONE..=end).contains(time)),
                );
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
            let series = columns.series(&times, self.reading.complete_to, &self.options.memory)?;
            self.count(series.iter().map(|series| series.natives.points()).sum())?;
            self.has_span_metrics.fetch_or(!series.is_empty(), Ordering::Relaxed);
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
            let series = Series::from_points(labels.clone(), &points, &self.options.memory)?;
            self.count(series.size() + labels.bytes() / POINT_BYTES)?;
            answer.push(series);
        }
        Ok(())
    }

    /// Counts points before they are allocated. The limit applies to all shards together.
    fn count(&self, points: usize) -> Result<(), SourceError> {
        self.options
            .check_points(self.points.fetch_add(points, Ordering::Relaxed).saturating_add(points))
    }
}

/// The stored series that match and that queries show, in the order of their ids.
pub(super) async fn stored_series(
    view: &View,
    Selection { tenant, matchers, start, end }: &Selection,
) -> Result<Vec<(SeriesId, Labels)>, SourceError> {
    let series = view.find_series(tenant, &Vec::from_iter(matchers), *start, *end).await;
    let mut series = Vec::from_iter(series.map_err(store_error)?);
    let shows_metadata = exact_name(matchers) == Some(Metadata::SERIES);
    let is_hidden = |label: (&str, &str)| {
        label == SampleExemplar::LABEL
            || (label == (METRIC_NAME, Metadata::SERIES) && !shows_metadata)
    };
    // Both names sort before all that begin with a lowercase letter.
    series.retain(|(_, labels)| !labels.iter().take_while(|(name, _)| *name < "a").any(is_hidden));
    Ok(series)
}

/// The time range of the deltas that affect samples in the selection. Earlier deltas have no
/// samples after `start`, not even repeated ones; a delta right after the end still produces a
/// sample one window before it.
pub(super) fn delta_range(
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
