//! Reads the exemplars of the selected series.
//!
//! The exemplars of a group belong to its calls, sum and count series, and each also to the lowest
//! bucket that contains it. For long time ranges fewer exemplars are returned, since a graph has no
//! capacity for more.

use std::collections::BTreeMap;

use futures::future::{try_join, try_join_all};
use tributary_model::{Exemplar, Exemplars, Family, GroupId, Labels, Metric, SampleExemplar};
use tributary_selection::{MatchOp, Matcher};
use tributary_store::{GroupSelector, TimeRange, View};
use tributary_time::{Millis, Timestamp};

use super::nodes::Wanted;
use super::reading::{ReadRequest, Reading};
use super::requested_series::{GroupSeries, RequestedSeries};
use super::{SpanSeries, store_error};
use crate::source::{ExemplarSet, Selection, SeriesExemplars, SourceError};

/// The maximum number of exemplars in an answer, and so the maximum number of groups.
const MAX_EXEMPLARS: usize = 10_000;

/// The groups that were found in a shard, with the labels that all series of a group share.
type ShardGroups<'a> = (&'a View, Vec<(GroupId, Labels)>);

impl SpanSeries {
    pub(super) async fn read_exemplars(
        &self,
        selection: &Selection,
    ) -> Result<ExemplarSet, SourceError> {
        let shards = self.open_shards(selection, Wanted::Anything).await?;
        let request = ReadRequest {
            selection: selection.clone(),
            reading: self.reading(&shards, &selection.tenant, None),
        };
        let (own, others) = try_join(
            exemplars_in(&shards.views, &request),
            self.exemplars_of_others(&shards.parts, request.clone()),
        )
        .await?;
        let mut answer = ExemplarSet { warnings: shards.warnings, ..own };
        for part in others {
            answer.series.extend(part.series);
            let is_new = |info: &String| !answer.infos.contains(info);
            let infos: Vec<_> = part.infos.into_iter().filter(is_new).collect();
            answer.infos.extend(infos);
        }
        Ok(answer)
    }
}

/// The exemplars in some shards of this node.
pub(super) async fn exemplars_in(
    views: &[View],
    ReadRequest { selection, reading }: &ReadRequest,
) -> Result<ExemplarSet, SourceError> {
    let mut answer = ExemplarSet::default();
    // Skip expired exemplars, so that they do not reduce the number of others.
    let cutoff = views.iter().map(|view| view.cutoffs(&selection.tenant).exemplars).max();
    let start = selection.start.max(cutoff.unwrap_or_default());
    let selection = &Selection { start, ..selection.clone() };
    add_stored(views, selection, &mut answer).await?;
    let requested = RequestedSeries::of(&selection.matchers, &reading.naming);
    let metrics = requested.series(&Family::Spans, reading);
    if metrics.is_empty() || selection.start >= selection.end {
        return Ok(answer);
    }
    let found = views.iter().map(|view| find_groups(view, selection, &requested, reading));
    let found = try_join_all(found).await?;
    let groups = found.iter().map(|(_, groups)| groups.len()).sum::<usize>().max(1);
    if groups > MAX_EXEMPLARS {
        return Err(SourceError::TooMuch(format!("exemplars of more than {MAX_EXEMPLARS} groups")));
    }
    let length = selection.end.saturating_since(selection.start);
    let interval = (length / (MAX_EXEMPLARS / groups) as i64).max(Millis::MINUTE);
    if interval > Millis::MINUTE {
        let minutes = interval / Millis::MINUTE;
        answer.infos.push(format!(
                "only the slowest exemplar of each {minutes} min is returned: select a shorter time range or fewer series to see more"
            ));
    }
    for (view, groups) in found {
        let ids: Vec<_> = groups.iter().map(|(id, _)| *id).collect();
        let to = selection.end.saturating_add(Millis::MINUTE);
        let histories = view.exemplars(&selection.tenant, &ids, selection.start, to).await;
        for ((_, base), exemplars) in groups.iter().zip(histories.map_err(store_error)?) {
            let exemplars = slowest_by_interval(&exemplars, selection, interval);
            add_series(base, &exemplars, &metrics, reading, &mut answer.series);
        }
    }
    Ok(answer)
}

/// Adds the exemplars that came with samples. If they are too many, each series gets its share,
/// spread over the time range.
async fn add_stored(
    views: &[View],
    Selection { tenant, matchers, start, end }: &Selection,
    answer: &mut ExemplarSet,
) -> Result<(), SourceError> {
    let (label, value) = SampleExemplar::LABEL;
    let marked = Matcher::new(label, MatchOp::Equal, value).expect("it is no pattern");
    let matchers = Vec::from_iter(matchers.iter().chain([&marked]));
    let found = views.iter().map(|view| view.find_series(tenant, &matchers, *start, *end));
    let found = try_join_all(found).await.map_err(store_error)?;
    let share = MAX_EXEMPLARS / found.iter().map(BTreeMap::len).sum::<usize>().max(1);
    if share == 0 {
        return Err(SourceError::TooMuch(format!("exemplars of more than {MAX_EXEMPLARS} series")));
    }
    let mut is_thinned = false;
    for (view, found) in views.iter().zip(found) {
        let (ids, labels): (Vec<_>, Vec<_>) = found.into_iter().unzip();
        for (mut labels, points) in labels
            .into_iter()
            .zip(view.samples(tenant, &ids, *start, *end).await.map_err(store_error)?)
        {
            is_thinned |= points.len() > share;
            let chosen = points.iter().step_by(points.len().div_ceil(share).max(1));
            let sample_exemplars =
                Vec::from_iter(chosen.filter_map(|(time, value)| Some((*time, value.exemplar()?))));
            if !sample_exemplars.is_empty() {
                labels.remove(label);
                answer.series.push(SeriesExemplars {
                    labels,
                    exemplars: Vec::new(),
                    unit_ns: 1,
                    sample_exemplars,
                });
            }
        }
    }
    answer.infos.extend(is_thinned.then(|| "only some exemplars are returned: select a shorter time range or fewer series to see more".into()));
    Ok(())
}

async fn find_groups<'v>(
    view: &'v View,
    Selection { tenant, start, end, .. }: &Selection,
    requested: &RequestedSeries<'_>,
    reading: &Reading,
) -> Result<ShardGroups<'v>, SourceError> {
    let naming = &reading.naming;
    let to = end.saturating_add(Millis::MINUTE);
    let selector = GroupSelector::new(&requested.store_matchers(), naming);
    let groups = view.find_groups(tenant, &selector, TimeRange { from: *start, to }).await;
    let groups =
        groups.map_err(store_error)?.into_iter().filter(|(_, group)| group.family == Family::Spans);
    let named = groups.map(|(id, group)| (id, naming.labels(&group)));
    Ok((view, named.filter(|(_, base)| requested.matches_group(base)).collect()))
}

fn add_series(
    base: &Labels,
    exemplars: &[Exemplar],
    metrics: &[GroupSeries],
    reading: &Reading,
    series: &mut Vec<SeriesExemplars>,
) {
    for of in metrics {
        let bucket = |exemplar: &Exemplar| {
            reading.bounds_ns.partition_point(|bound| *bound < exemplar.duration_ns)
        };
        let own = exemplars
            .iter()
            .filter(|exemplar| of.metric != Metric::Buckets || bucket(exemplar) == of.bucket);
        let exemplars = Vec::from_iter(own.copied());
        if !exemplars.is_empty() {
            series.push(SeriesExemplars {
                labels: of.labels(base),
                exemplars,
                unit_ns: if of.metric == Metric::Native {
                    1_000_000_000
                } else {
                    reading.naming.unit_ns
                },
                sample_exemplars: Vec::new(),
            });
        }
    }
}

/// Returns the slowest span of each `interval`.
fn slowest_by_interval(
    exemplars: &Exemplars,
    selection: &Selection,
    interval: Millis,
) -> Vec<Exemplar> {
    let mut slowest = BTreeMap::<Timestamp, Exemplar>::new();
    for (minute, exemplar) in exemplars.iter() {
        if selection.start < exemplar.end && exemplar.end <= selection.end {
            let current = slowest.entry(minute.floor(interval)).or_insert(*exemplar);
            *current = *exemplar.max(current);
        }
    }
    slowest.into_values().collect()
}
