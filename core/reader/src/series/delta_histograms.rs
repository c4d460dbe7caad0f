//! Builds native histograms from the counters in which the deltas of exponential histograms are
//! added up (decision 0064).
//!
//! A histogram is stored in **parts**, such as its count, its sum and pages of its buckets. Each
//! part is a group of its own, and may be in any shard. A selection finds only the parts that have
//! had a delta recently, but a bucket keeps its count however long ago its last observation was. So
//! if the parts that were found do not add up to a histogram's count, a second pass reads all parts
//! of that histogram. It computes their ids from the labels, and searches no index.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;

use futures::future::try_join;
use tokio::task::{consume_budget, yield_now};
use tributary_model::{Family, Group, GroupId, HistogramPart, Labels, NativeHistogram, Tenant};
use tributary_proto::query::{self as proto, request};
use tributary_query::pushdown::points_of;
use tributary_query::source::{Selection, Series, SourceError};
use tributary_query::{NativeColumn, SharedHistogram};
use tributary_store::View;
use tributary_time::Timestamp;

use super::shard_reader::{PartOfSeries, ShardReader};
use crate::limits::{Limits, store_error};
use crate::messages::answers;
use crate::reading::{ReadRequest, Reading};
use crate::selector::requested_series::RequestedSeries;
use crate::shards::shard_set::ShardSet;

const PART: &str = NativeHistogram::PART_LABEL;
/// The number of histograms whose parts are looked up together. Each has about 300 possible ids.
const HISTOGRAMS_AT_ONCE: usize = 64;

/// The parts of histograms, by the labels of each histogram. The first sample of a part is at the
/// start of the selection.
type PartsByHistogram = BTreeMap<Labels, Vec<Series>>;

/// Replaces the parts of each histogram in `series` with one series of native histograms.
pub(crate) async fn join_histogram_parts(
    shards: &ShardSet,
    selection: &Selection,
    series: &mut Vec<Series>,
) -> Result<(), SourceError> {
    let found = by_histogram(series.extract_if(.., |series| series.labels.get(PART).is_some()));
    let limits = &shards.limits;
    let mut points = 0;
    let mut incomplete = Vec::new();
    for (labels, parts) in found {
        let is_count = |part: &&Series| name_of(part) == NativeHistogram::COUNT_PART;
        let Some(count) = parts.iter().find(is_count).cloned() else { continue };
        if are_all_parts(&parts, selection.start) && are_all_parts(&parts, selection.end) {
            series.push(join_parts(&count, &parts, &mut points, limits).await?);
        } else {
            incomplete.push((labels, count));
        }
    }
    for incomplete in incomplete.chunks(HISTOGRAMS_AT_ONCE) {
        let histograms: Vec<_> = incomplete.iter().map(|(labels, _)| labels.clone()).collect();
        let mut found = read_all_parts(shards, selection, &histograms).await?;
        for (labels, count) in incomplete {
            let parts = found.remove(labels).unwrap_or_default();
            series.push(join_parts(count, &parts, &mut points, limits).await?);
        }
    }
    Ok(())
}

/// Reads all parts of these histograms that are in some shards of this core. `shard_count` is the
/// number of shards in the cluster.
pub(crate) async fn histogram_parts_in(
    views: &[View],
    shard_count: u16,
    ReadRequest { selection, reading }: &ReadRequest,
    histograms: &[Labels],
    limits: &Limits,
) -> Result<PartOfSeries, SourceError> {
    let reading = &Reading { with_ended_counters: true, ..reading.clone() };
    let tenant = &selection.tenant;
    let names = NativeHistogram::part_names();
    let mut ids_by_shard = BTreeMap::<u16, Vec<_>>::new();
    for labels in histograms {
        for (id, name) in part_ids(tenant, labels, &names).into_iter().zip(&names) {
            ids_by_shard.entry(id.shard(shard_count)).or_default().push((id, labels, name));
        }
        yield_now().await;
    }
    let requested = &RequestedSeries::new(&[], &reading.naming);
    let points = &AtomicUsize::new(0);
    let mut series = Vec::new();
    for view in views {
        let Some(mut possible) = ids_by_shard.remove(&view.shard().0) else { continue };
        possible.sort_unstable_by_key(|(id, ..)| *id);
        let ids: Vec<_> = possible.iter().map(|(id, ..)| *id).collect();
        let exist = view.have_deltas(tenant, &ids).await.map_err(store_error)?;
        let mut groups = Vec::new();
        for ((id, labels, name), exists) in possible.into_iter().zip(exist) {
            if !exists {
                continue;
            }
            let mut labels = labels.clone();
            labels.set(PART, name);
            groups.push((id, labels));
        }
        let reader = ShardReader { view, selection, requested, limits, reading, points };
        reader.read_otlp_counters(groups, &mut series).await?;
    }
    Ok(PartOfSeries { series, has_span_metrics: true })
}

async fn read_all_parts(
    shards: &ShardSet,
    selection: &Selection,
    histograms: &[Labels],
) -> Result<PartsByHistogram, SourceError> {
    // The counts have their timestamps already, so the completeness time does not matter.
    let reading = Reading { complete_to: None, ..shards.reading.clone() };
    let read = ReadRequest { selection: selection.clone(), reading };
    let request = || {
        request::Kind::HistogramParts(proto::HistogramPartsRequest {
            read: Some(read.clone().into()),
            histograms: Some(answers::write_label_sets(histograms.iter())),
        })
    };
    let limits = &shards.limits;
    let (own, remote) = try_join(
        histogram_parts_in(&shards.views, shards.open.shard_count, &read, histograms, limits),
        shards.ask(request, |answer| answers::read_series(answer, &limits.memory)),
    )
    .await?;
    Ok(by_histogram([own].into_iter().chain(remote).flat_map(|part| part.series)))
}

/// Builds a histogram at each timestamp of the count. `points` is the running size of all
/// histograms, which is checked against the query's limit.
async fn join_parts(
    count: &Series,
    parts: &[Series],
    points: &mut usize,
    limits: &Limits,
) -> Result<Series, SourceError> {
    let times = count.times.get(1..).unwrap_or_default();
    let counts = count.values.get(1..).unwrap_or_default();
    let mut natives = NativeColumn::default();
    for (index, time) in times.iter().enumerate() {
        if index > 0 && counts[index] == counts[index - 1] {
            natives.set(index, natives.get(index - 1).cloned());
            continue;
        }
        let histogram = NativeHistogram::from_parts(values_at(parts, *time).into_iter());
        *points += points_of(&histogram);
        limits.check_points(*points)?;
        natives.set(index, Some(SharedHistogram::new(histogram, &limits.memory)?));
        consume_budget().await;
    }
    Ok(Series {
        labels: without_part(&count.labels),
        times: times.into(),
        values: vec![f64::NAN; times.len()],
        natives,
        complete_to: count.complete_to,
    })
}

fn by_histogram(parts: impl Iterator<Item = Series>) -> PartsByHistogram {
    let mut by_histogram = PartsByHistogram::new();
    for part in parts {
        by_histogram.entry(without_part(&part.labels)).or_default().push(part);
    }
    by_histogram
}

fn are_all_parts(parts: &[Series], time: Timestamp) -> bool {
    NativeHistogram::are_all_parts(&values_at(parts, time))
}

/// The name of each part, with its latest value at this time.
fn values_at(parts: &[Series], time: Timestamp) -> Vec<(&str, HistogramPart)> {
    let value = |part: &Series| {
        let at = part.times.partition_point(|other| *other <= time).checked_sub(1)?;
        Some(match part.natives.get(at) {
            Some(page) => HistogramPart::Page(page.positive.clone()),
            None => HistogramPart::Total(part.values[at]),
        })
    };
    parts.iter().filter_map(|part| Some((name_of(part), value(part)?))).collect()
}

/// Computes the group id of each named part of a histogram, whether or not that group exists.
fn part_ids(tenant: &Tenant, labels: &Labels, names: &[String]) -> Vec<GroupId> {
    let mut group = Group { family: Family::Otlp, dimensions: labels.clone(), ..Group::default() };
    let id = |name: &String| {
        group.dimensions.set(PART, name);
        group.id(tenant)
    };
    names.iter().map(id).collect()
}

fn name_of(part: &Series) -> &str {
    part.labels.get(PART).unwrap_or_default()
}

fn without_part(labels: &Labels) -> Labels {
    let mut labels = labels.clone();
    labels.remove(PART);
    labels
}
