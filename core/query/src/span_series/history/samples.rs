//! Samples across the cutover. An old series ends there with a stale marker, so that no lookback
//! finds it beside the spans. If a series of spans has the same labels, that goes on from zero.

use std::collections::{BTreeMap, BTreeSet};

use tributary_model::{Cutover, Family, METRIC_NAME, SampleValue};
use tributary_time::Timestamp;

use super::old_metrics::{OldMetric, OldService};
use super::{History, name_matcher};
use crate::eval::is_stale;
use crate::source::{Selection, Series, SeriesSet, SourceError};
use crate::span_series::SpanSeries;
use crate::span_series::requested_series::RequestedSeries;
use crate::span_series::service_graph::LE;

impl History {
    pub(in crate::span_series) async fn select(
        &self,
        selection: &Selection,
    ) -> Result<SeriesSet, SourceError> {
        let mut answer = self.spans.select_directly(selection).await?;
        self.add_old_samples(selection, &mut answer).await?;
        answer.warnings.extend_from_slice(&self.warnings);
        Ok(answer)
    }

    /// Adds the old series to those of the spans.
    pub(super) async fn add_old_samples(
        &self,
        selection: &Selection,
        answer: &mut SeriesSet,
    ) -> Result<(), SourceError> {
        let requested = RequestedSeries::of(&selection.matchers, &self.spans.options.naming);
        // Two old systems may have counted the same spans, so each ends where a preferred one begins.
        let mut ends = self.cutovers.clone();
        let mut old_series = Vec::new();
        for old in &self.old_metrics {
            let mut starts = BTreeMap::<String, Timestamp>::new();
            for mut series in self.read_old(old, selection, &ends).await? {
                let Some(service) = OldService::of(&series.labels) else { continue };
                let Some(end) = ends.get(&service) else { continue };
                end_at(&mut series, *end, selection);
                let Some(first) = series.times.first() else { continue };
                let start = starts.entry(service.name().into()).or_insert(*first);
                *start = (*start).min(*first);
                let Some(labels) = self.converted(old, series.labels.clone()) else { continue };
                if requested.has_bucket(labels.get(LE).unwrap_or_default()) {
                    let values = series.values.iter_mut().filter(|value| !is_stale(**value));
                    values.for_each(|value| *value *= self.scale(old));
                    old_series.push(Series { labels, ..series });
                }
            }
            for (service, end) in &mut ends {
                *end = (*end).min(starts.get(service.name()).copied().unwrap_or(Timestamp::MAX));
            }
        }
        if !old_series.is_empty() {
            answer.series.append(&mut old_series);
            join_equal(&mut answer.series);
        }
        Ok(())
    }

    async fn read_old(
        &self,
        old: &OldMetric,
        selection: &Selection,
        ends: &BTreeMap<OldService, Timestamp>,
    ) -> Result<Vec<Series>, SourceError> {
        let needed = ends.iter().filter(|(_, end)| **end > selection.start);
        let end = needed.clone().map(|(_, end)| *end).max().unwrap_or_default().min(selection.end);
        let mut all = Vec::new();
        for (_, mut matchers) in OldService::selectors(&Vec::from_iter(needed.map(|of| of.0))) {
            matchers.push(name_matcher(&old.name));
            matchers.extend(self.unconverted_matchers());
            let selection = Selection { matchers, end, ..selection.clone() };
            all.extend(self.ordinary.select_directly(&selection).await?.series);
        }
        Ok(all)
    }
}

impl SpanSeries {
    /// Applies the cutover to the series that a read has found. A selector without an exact name
    /// finds old series under their own names.
    pub(in crate::span_series) async fn apply_cutover(
        &self,
        selection: &Selection,
        all: &mut Vec<Series>,
    ) -> Result<(), SourceError> {
        if self.has_only_spans {
            all.retain(|series| series.complete_to.is_some());
        }
        if self.cutover == Cutover::Disabled {
            return Ok(());
        }
        let views = (self.options.views)(&selection.tenant);
        let mut is_old = BTreeMap::new();
        let mut old = Vec::new();
        for series in all.iter_mut() {
            let name = series.labels.get(METRIC_NAME).unwrap_or_default();
            let is_of_spans =
                || self.options.naming.parse(name).is_some_and(|of| of.0 == Family::Spans);
            if series.complete_to.is_some() {
                if let Some(counted) = self.first_counted().filter(|_| is_of_spans()) {
                    let first = series.times.partition_point(|time| *time < counted);
                    retain_samples(series, first..series.times.len());
                }
            } else {
                if !is_old.contains_key(name) {
                    is_old.insert(name.to_owned(), OldMetric::has_name(name, &views));
                }
                let service = is_old[name].then(|| OldService::of(&series.labels)).flatten();
                old.extend(service.map(|service| (service, series)));
            }
        }
        if !old.is_empty() {
            let names =
                BTreeSet::from_iter(old.iter().map(|(service, _)| service.name().to_owned()));
            let names = names.iter().map(String::as_str).collect();
            let cutovers = Box::pin(self.cutovers(self.cutover, names, selection)).await?;
            for (service, series) in old {
                end_at(series, cutovers[service.name()], selection);
            }
            join_equal(all);
        }
        all.retain(|series| !series.times.is_empty());
        Ok(())
    }
}

/// Removes the samples from `end` on, and marks the end of the series.
fn end_at(series: &mut Series, end: Timestamp, selection: &Selection) {
    retain_samples(series, 0..series.times.partition_point(|time| *time < end));
    if !series.times.is_empty() && end <= selection.end {
        series.times = series.times.iter().copied().chain([end]).collect();
        series.values.push(f64::from_bits(SampleValue::STALE_BITS));
    }
}

fn retain_samples(series: &mut Series, kept: std::ops::Range<usize>) {
    if kept.len() < series.times.len() {
        series.times = series.times[kept.clone()].into();
        series.values = series.values[kept.clone()].into();
        series.natives = series.natives.select(kept);
    }
}

/// Makes one series of those with equal labels. Each goes on until the next one begins.
fn join_equal(all: &mut Vec<Series>) {
    all.retain(|series| !series.times.is_empty());
    let order = |series: &Series| series.times[0];
    all.sort_by(|a, b| a.labels.cmp(&b.labels).then_with(|| order(a).cmp(&order(b))));
    all.dedup_by(|later, first| {
        if later.labels != first.labels {
            return false;
        }
        let begins = later.times[0];
        retain_samples(first, 0..first.times.partition_point(|time| *time < begins));
        for (index, histogram) in later.natives.iter() {
            first.natives.set(first.times.len() + index, Some(histogram.clone()));
        }
        first.times = first.times.iter().chain(&*later.times).copied().collect();
        first.values.append(&mut later.values);
        first.complete_to = later.complete_to;
        true
    });
}
