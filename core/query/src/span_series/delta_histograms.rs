//! Builds native histograms from the counters in which the deltas of exponential histograms are
//! added up (decision 0064).
//!
//! Each part is a group of its own, in any shard. A selection finds only those that have had a
//! delta lately, but a bucket keeps its count however long ago its last observation was. So if the
//! parts that were found do not add up to a histogram's count, a second pass reads all parts of
//! that histogram. It computes their ids from the labels, and searches no index.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use futures::future::try_join;
use tokio::task::{consume_budget, yield_now};
use tributary_model::{Family, Group, GroupId, HistogramPart, Labels, NativeHistogram, Tenant};
use tributary_store::View;
use tributary_time::Timestamp;

use super::nodes::Wanted;
use super::reading::{ReadRequest, Reading};
use super::requested_series::RequestedSeries;
use super::shard_reader::ShardReader;
use super::{SpanSeries, store_error};
use crate::native_column::{NativeColumn, points_of};
use crate::shared_histogram::SharedHistogram;
use crate::source::{Selection, Series, SeriesSet, SourceError};

const PART: &str = NativeHistogram::PART_LABEL;
/// The number of histograms whose parts are looked up together. Each has about 300 possible ids.
const HISTOGRAMS_AT_ONCE: usize = 64;

/// The parts of histograms, by the labels of each histogram. The first sample of a part is at the
/// start of the selection.
type PartsByHistogram = BTreeMap<Labels, Vec<Series>>;

impl SpanSeries {
    /// Reads the selected series, with one series of histograms in the place of its parts.
    pub(super) async fn read_with_delta_histograms(
        &self,
        selection: &Selection,
    ) -> Result<SeriesSet, SourceError> {
        let mut answer = self.read_with_service_graph(selection).await?;
        let is_part =
            |series: &mut Series| series.complete_to.is_some() && series.labels.get(PART).is_some();
        let found = by_histogram(answer.series.extract_if(.., is_part));
        let mut points = 0;
        let mut incomplete = Vec::new();
        for (labels, parts) in found {
            let is_count = |part: &&Series| name_of(part) == NativeHistogram::COUNT_PART;
            let Some(count) = parts.iter().find(is_count).cloned() else { continue };
            if are_all_parts(&parts, selection.start) && are_all_parts(&parts, selection.end) {
                answer.series.push(self.join_parts(&count, &parts, &mut points).await?);
            } else {
                incomplete.push((labels, count));
            }
        }
        if incomplete.is_empty() {
            return Ok(answer);
        }
        let shards = self.open_shards(selection, Wanted::Deltas).await?;
        // The counts have their timestamps already, so the completeness time does not matter.
        let reading = self.reading(&shards, &selection.tenant, None);
        let request = ReadRequest { selection: selection.clone(), reading };
        for incomplete in incomplete.chunks(HISTOGRAMS_AT_ONCE) {
            let histograms = Vec::from_iter(incomplete.iter().map(|(labels, _)| labels.clone()));
            let (mut series, others) = try_join(
                self.histogram_parts_in(&shards.views, &request, &histograms),
                self.histogram_parts_of_others(&shards.parts, request.clone(), &histograms),
            )
            .await?;
            series.extend(others.into_iter().flat_map(|other| other.series));
            let mut found = by_histogram(series.into_iter());
            for (labels, count) in incomplete {
                let parts = found.remove(labels).unwrap_or_default();
                answer.series.push(self.join_parts(count, &parts, &mut points).await?);
            }
        }
        Ok(answer)
    }

    /// Reads all parts of these histograms that are in the shards of this node.
    pub(super) async fn histogram_parts_in(
        &self,
        views: &[View],
        ReadRequest { selection, reading }: &ReadRequest,
        histograms: &[Labels],
    ) -> Result<Vec<Series>, SourceError> {
        let reading = &Reading { with_ended_counters: true, ..reading.clone() };
        let tenant = &selection.tenant;
        let names = NativeHistogram::part_names();
        let mut ids_by_shard = BTreeMap::<u16, Vec<_>>::new();
        for labels in histograms {
            for (id, name) in part_ids(tenant, labels, &names).into_iter().zip(&names) {
                let of_shard = ids_by_shard.entry(id.shard(self.store.shards())).or_default();
                of_shard.push((id, labels, name));
            }
            yield_now().await;
        }
        let requested = RequestedSeries::of(&[], &reading.naming);
        let points = AtomicUsize::new(0);
        let has_span_metrics = AtomicBool::new(false);
        let mut parts = Vec::new();
        for view in views {
            let Some(mut possible) = ids_by_shard.remove(&view.shard().0) else { continue };
            possible.sort_unstable_by_key(|(id, ..)| *id);
            let ids = Vec::from_iter(possible.iter().map(|(id, ..)| *id));
            let exist = view.have_deltas(tenant, &ids).await.map_err(store_error)?;
            let mut groups = Vec::new();
            for ((id, labels, name), _) in possible.into_iter().zip(exist).filter(|(_, is)| *is) {
                let mut labels = labels.clone();
                labels.set(PART, name);
                groups.push((id, labels));
            }
            let reader = ShardReader {
                view,
                selection,
                requested: &requested,
                options: &self.options,
                reading,
                points: &points,
                has_span_metrics: &has_span_metrics,
            };
            reader.read_otlp_counters(groups, &mut parts).await?;
        }
        Ok(parts)
    }

    /// Makes a histogram at each timestamp of the count. `points` is the size of all so far.
    async fn join_parts(
        &self,
        count: &Series,
        parts: &[Series],
        points: &mut usize,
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
            self.options.check_points(*points)?;
            natives.set(index, Some(SharedHistogram::new(histogram, &self.options.memory)?));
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

/// The ids that the groups of a histogram's parts with these names have, if they exist.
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
