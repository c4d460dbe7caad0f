//! Reads the exemplars of the selected series.
//!
//! The exemplars of a group belong to its calls, sum and count series, and each also to the lowest
//! bucket that contains it. For long time ranges they are thinned out, since a graph cannot show
//! them all.

use std::collections::BTreeMap;

use futures::future::{try_join, try_join_all};
use tributary_model::{Exemplar, Exemplars, Family, GroupId, Labels, Metric, SampleExemplar};
use tributary_proto::query::request;
use tributary_query::source::{ExemplarSet, Selection, SeriesExemplars, SourceError};
use tributary_selection::Matcher;
use tributary_store::{GroupSelector, TimeRange, View};
use tributary_time::{Millis, Timestamp};

use crate::limits::store_error;
use crate::messages::answers;
use crate::reading::{ReadRequest, Reading};
use crate::selector::requested_series::{GroupSeries, RequestedSeries};
use crate::shards::shard_set::ShardSet;

/// The maximum number of exemplars in an answer, and so the maximum number of groups.
const MAX_EXEMPLARS: usize = 10_000;

/// The groups that were found in a shard, with the labels that all series of a group share.
type ShardGroups<'a> = (&'a View, Vec<(GroupId, Labels)>);

/// Reads the exemplars of a selection from the shards of all cores.
pub(crate) async fn read_exemplars(
    shards: ShardSet,
    selection: &Selection,
) -> Result<ExemplarSet, SourceError> {
    let read = ReadRequest { selection: selection.clone(), reading: shards.reading.clone() };
    let remote = shards.ask(
        || request::Kind::Exemplars(read.clone().into()),
        |answer| answers::read_exemplars(answer, &shards.limits.memory),
    );
    let (mut all, remote) = try_join(exemplars_in(&shards.views, &read), remote).await?;
    for part in remote {
        all.series.extend(part.series);
        all.infos.extend(part.infos);
    }
    Ok(all)
}

/// Reads the exemplars of a selection from some shards of this core.
pub(crate) async fn exemplars_in(
    views: &[View],
    ReadRequest { selection, reading }: &ReadRequest,
) -> Result<ExemplarSet, SourceError> {
    let mut answer = ExemplarSet::default();
    // Skip the time in which exemplars have expired, so that it does not cause the others to be
    // thinned out more.
    let cutoff = views.iter().map(|view| view.cutoffs(&selection.tenant).exemplars).max();
    let start = selection.start.max(cutoff.unwrap_or_default());
    let selection = &Selection { start, ..selection.clone() };
    add_stored(views, selection, &mut answer).await?;
    let requested = RequestedSeries::new(&selection.matchers, &reading.naming);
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
            "only the slowest exemplar of each {minutes} min is returned: select a shorter time \
             range or fewer series to see more"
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

/// Adds the exemplars that were ingested with stored samples. If there are too many, each series
/// gets an equal share of the limit, spread evenly over its exemplars.
async fn add_stored(
    views: &[View],
    Selection { tenant, matchers, start, end }: &Selection,
    answer: &mut ExemplarSet,
) -> Result<(), SourceError> {
    let (label, value) = SampleExemplar::LABEL;
    let marked = Matcher::equal(label, value);
    let matchers: Vec<_> = matchers.iter().chain([&marked]).collect();
    let found = views.iter().map(|view| view.find_series(tenant, &matchers, *start, *end));
    let found = try_join_all(found).await.map_err(store_error)?;
    let share = MAX_EXEMPLARS / found.iter().map(BTreeMap::len).sum::<usize>().max(1);
    if share == 0 {
        return Err(SourceError::TooMuch(format!("exemplars of more than {MAX_EXEMPLARS} series")));
    }
    let mut is_thinned = false;
    for (view, found) in views.iter().zip(found) {
        let (ids, labels): (Vec<_>, Vec<_>) = found.into_iter().unzip();
        let samples = view.samples(tenant, &ids, *start, *end).await.map_err(store_error)?;
        for (mut labels, points) in labels.into_iter().zip(samples) {
            is_thinned |= points.len() > share;
            let chosen = points.iter().step_by(points.len().div_ceil(share).max(1));
            let mut sample_exemplars = Vec::new();
            for (time, value) in chosen {
                if let Some(exemplar) = value.exemplar() {
                    sample_exemplars.push((*time, exemplar));
                }
            }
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
    if is_thinned {
        let info = "only some exemplars are returned: select a shorter time range or fewer series \
                    to see more";
        answer.infos.push(info.into());
    }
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
    for requested in metrics {
        let bucket = |exemplar: &Exemplar| {
            reading.bounds_ns.partition_point(|bound| *bound < exemplar.duration_ns)
        };
        let own = exemplars.iter().filter(|exemplar| {
            requested.metric != Metric::Buckets || bucket(exemplar) == requested.bucket
        });
        let exemplars: Vec<_> = own.copied().collect();
        if !exemplars.is_empty() {
            series.push(SeriesExemplars {
                labels: requested.labels(base),
                exemplars,
                unit_ns: if requested.metric == Metric::Native {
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
