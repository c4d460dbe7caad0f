//! Samples across the cutover. An old series ends there with a stale marker, so that no lookback
//! finds it beside the spans. If a series of spans has the same labels, that goes on from zero.

use std::collections::BTreeMap;

use tributary_model::SampleValue;
use tributary_query::pushdown::is_stale;
use tributary_query::source::{Series, SourceError};
use tributary_store::TimeRange;
use tributary_time::Timestamp;

use super::source::{Ends, OldSource};
use crate::context::Context;
use crate::migration::subject::OldMetric;
use crate::operators::pushdown::deltas_and_stored;
use crate::selector::LE;
use crate::series::retain_samples;

/// Reads the old series in the view. Several of them may have the same labels there.
pub(super) async fn read(
    source: &OldSource,
    context: Context<'_>,
    range: TimeRange,
) -> Result<Vec<Series>, SourceError> {
    let conversion = &source.conversion;
    let requested = conversion.selector.requested();
    // Two old systems may have counted the same spans, so each ends where a preferred one begins.
    let mut ends = source.ends.clone();
    let mut all = Vec::new();
    for metric in &source.metrics {
        let mut starts = BTreeMap::<&str, Timestamp>::new();
        for mut series in read_stored(source, metric, &ends, context, range).await? {
            let Some(service) = source.service(&series.labels) else { continue };
            end_at(&mut series, ends[service], range);
            let Some(first) = series.times.first() else { continue };
            let start = starts.entry(&service.name).or_insert(*first);
            *start = (*start).min(*first);
            let Some(labels) = conversion.labels(metric, series.labels) else { continue };
            if requested.has_bucket(labels.get(LE).unwrap_or_default()) {
                for value in series.values.iter_mut().filter(|value| !is_stale(**value)) {
                    *value *= conversion.scale(metric);
                }
                all.push(Series { labels, ..series });
            }
        }
        for (service, end) in &mut ends {
            *end = (*end).min(starts.get(&*service.name).copied().unwrap_or(Timestamp::MAX));
        }
    }
    Ok(all)
}

/// Reads the series of one metric as they are stored, up to the last of their ends.
async fn read_stored(
    source: &OldSource,
    metric: &OldMetric,
    ends: &Ends,
    context: Context<'_>,
    range: TimeRange,
) -> Result<Vec<Series>, SourceError> {
    let needed = ends.iter().filter(|(_, end)| **end > range.from);
    let to = needed.clone().map(|(_, end)| *end).max().unwrap_or_default().min(range.to);
    let selectors =
        source.counters(metric, needed.map(|(service, _)| service), None).selectors()?;
    let mut all = Vec::new();
    for (_, selector) in selectors {
        let stored = deltas_and_stored(selector);
        all.extend(stored.samples(context.without_notes(), TimeRange { to, ..range }).await?);
    }
    Ok(all)
}

/// Removes the samples from `end` on, and marks the end of the series.
fn end_at(series: &mut Series, end: Timestamp, range: TimeRange) {
    retain_samples(series, 0..series.times.partition_point(|time| *time < end));
    if !series.times.is_empty() && end <= range.to {
        series.times = series.times.iter().copied().chain([end]).collect();
        series.values.push(f64::from_bits(SampleValue::STALE_BITS));
    }
}

/// Makes one series of those with equal labels. Each goes on until the next one begins.
pub(crate) fn join_equal(all: &mut Vec<Series>) {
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
