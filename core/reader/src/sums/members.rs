//! Finds the groups that a request reads, and the output to which each adds.

use std::ops::Range;

use futures::future::try_join_all;
use tributary_model::{Family, GroupId, Labels, METRIC_NAME, NativeHistogram};
use tributary_query::source::SourceError;
use tributary_selection::{MatchOp, Matcher};
use tributary_store::{EncodedGroups, GroupSelector, Precision, TimeRange, View};
use tributary_time::{Millis, Timestamp};

use super::deleted::Periods;
use super::output_index::{GroupFields, OutputIndex, Outputs};
use super::planner::allows_operation_sums;
use super::reason::NeedsLabelSets;
use super::request::{Origin, SumsRequest, Target};
use crate::limits::store_error;
use crate::selector::requested_series::RequestedSeries;

/// The number of shards that one task searches at the same time. Their groups are in memory
/// together.
pub(super) const SHARDS_AT_ONCE: usize = 4;
/// The maximum number of services in the matcher for those that deletes affect. With more, the
/// label sets of all services are looked up, and then filtered.
const MAX_SERVICES_IN_PATTERN: usize = 100;
/// How many times as long as a group's lifetime the requested range has to be, for the read to be
/// narrowed to that lifetime.
const MIN_NARROWING: i64 = 4;

/// A group whose windows in some range of time add to an output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Member {
    pub(super) output: u32,
    /// The index of its shard among the views.
    pub(super) view: u32,
    /// The start and the end of the range that is read.
    pub(super) time: (Timestamp, Timestamp),
    pub(super) id: GroupId,
}

/// The members and the outputs that one task has found.
#[derive(Debug, Default)]
pub(super) struct Members {
    /// The index of the first shard that was searched.
    first_view: usize,
    outputs: Outputs,
    members: Vec<Member>,
}

/// Searches the shards of one task.
struct Search<'a> {
    request: &'a SumsRequest,
    requested: &'a RequestedSeries<'a>,
    periods: &'a Periods<'a>,
    precision: Precision<'a>,
    /// The family of the aggregates, if they are read.
    aggregates: Option<Family>,
    /// The matchers with which aggregates are looked up.
    aggregate_matchers: Vec<&'a Matcher>,
    label_set_selector: GroupSelector<'a>,
}

impl Members {
    /// Finds the members in the shards `views[searched]`.
    pub(super) async fn find(
        request: &SumsRequest,
        periods: &Periods<'_>,
        cuts: &[Timestamp],
        views: &[View],
        searched: Range<usize>,
    ) -> Result<Self, SourceError> {
        let mut found = Members { first_view: searched.start, ..Members::default() };
        let requested = RequestedSeries::new(&request.aggregate.matchers, &request.reading.naming);
        let touched = touched_services(request, periods);
        let search = Search::new(request, &requested, periods, cuts, touched.as_ref());
        let named = request.keeps_name().then(|| request.metric());
        let mut index =
            OutputIndex::new(&request.reading.naming, &requested, request.grouping(), named);
        for first in searched.clone().step_by(SHARDS_AT_ONCE) {
            let views = &views[first..searched.end.min(first + SHARDS_AT_ONCE)];
            if request.target == Target::OtlpDeltas {
                let counters = try_join_all(views.iter().map(|view| search.counters(view))).await;
                found.add_counters(&search, first, counters.map_err(store_error)?);
            } else {
                let groups = try_join_all(views.iter().map(|view| search.groups(view))).await;
                for (view, parts) in (first..).zip(groups.map_err(store_error)?) {
                    for (part, groups) in &parts {
                        found.add_groups(&search, view, *part, groups, &mut index)?;
                    }
                }
            }
        }
        Ok(found)
    }

    /// Merges the results of several searches. Returns the labels of the outputs, and the members
    /// sorted by output. The outputs are in the order in which their first members are stored, so
    /// that neighbouring outputs read neighbouring rows.
    pub(super) fn joined(mut all: Vec<Members>) -> (Vec<Labels>, Vec<Member>) {
        all.sort_unstable_by_key(|found| found.first_view);
        let mut all = all.into_iter();
        let Members { mut outputs, mut members, .. } = all.next().unwrap_or_default();
        for found in all {
            let labels = found.outputs.into_labels().into_iter();
            let numbers: Vec<_> = labels.map(|labels| outputs.index(labels) as u32).collect();
            let moved =
                |member: Member| Member { output: numbers[member.output as usize], ..member };
            members.extend(found.members.into_iter().map(moved));
        }
        members.sort_unstable();
        (outputs.into_labels(), members)
    }

    fn add_groups(
        &mut self,
        search: &Search<'_>,
        view: usize,
        part: TimeRange,
        groups: &EncodedGroups,
        index: &mut OutputIndex<'_>,
    ) -> Result<(), SourceError> {
        let needs_labels = !index.has_one_output()
            || search.aggregates.is_some()
            || search.request.target != Target::Named;
        let mut group = GroupFields::default();
        for ((id, encoded), lifetime) in groups.iter().zip(groups.lifetimes()) {
            if !needs_labels && let Some(&Member { output, .. }) = self.members.last() {
                let time = search.time_of(search.periods.all(), part, *lifetime);
                self.push(output as usize, view, time, id);
                continue;
            }
            let invalid = |error| SourceError::Store(format!("the labels of group {id}: {error}"));
            group.read(encoded).map_err(invalid)?;
            let is_sum = matches!(group.family, Family::Sum(_));
            if search.request.target == Target::AttributeSums && !is_sum {
                continue;
            }
            let periods = search.periods_of(&group);
            if !periods.is_empty()
                && let Some(output) = index.output(&group, &mut self.outputs)
            {
                for periods in periods {
                    self.push(output, view, search.time_of(periods, part, *lifetime), id);
                }
            }
        }
        Ok(())
    }

    fn add_counters(
        &mut self,
        search: &Search<'_>,
        first: usize,
        all: Vec<Vec<(GroupId, Labels)>>,
    ) {
        let request = search.request;
        let is_kept = |label: &str| match label {
            METRIC_NAME => request.keeps_name(),
            NativeHistogram::PART_LABEL => true,
            _ => request.grouping().is_none_or(|grouping| grouping.keeps(label)),
        };
        for (view, counters) in (first..).zip(all) {
            for (id, mut labels) in counters {
                labels.retain(is_kept);
                let output = self.outputs.index(labels);
                self.push(output, view, search.periods.time_of(search.periods.all()), id);
            }
        }
    }

    fn push(&mut self, output: usize, view: usize, time: TimeRange, id: GroupId) {
        let time = (time.from, time.to);
        self.members.push(Member { output: output as u32, view: view as u32, time, id });
    }
}

impl<'a> Search<'a> {
    fn new(
        request: &'a SumsRequest,
        requested: &'a RequestedSeries<'a>,
        periods: &'a Periods<'a>,
        cuts: &'a [Timestamp],
        touched: Option<&'a Matcher>,
    ) -> Self {
        let aggregates = match request.origin {
            Origin::Aggregates(_) => request.named().and_then(|(family, _)| family.aggregate()),
            Origin::LabelSets => None,
        };
        let mut aggregate_matchers = requested.group_matchers().to_vec();
        aggregate_matchers.retain(|matcher| !matcher.matches_all());
        let mut matchers = requested.store_matchers();
        matchers.retain(|matcher| !matcher.matches_all());
        matchers.extend(touched);
        let label_set_selector = GroupSelector::new(&matchers, &request.reading.naming);
        let precision = Precision { cuts, idle: request.reading.idle };
        Search {
            request,
            requested,
            periods,
            precision,
            aggregates,
            aggregate_matchers,
            label_set_selector,
        }
    }

    /// Returns the groups of a shard that may match, as lists. Each list comes with the time range
    /// for which its groups are read.
    async fn groups(&self, view: &View) -> tributary_disk::Result<Vec<(TimeRange, EncodedGroups)>> {
        let request = self.request;
        let matchers = &self.aggregate_matchers;
        let selector = &self.label_set_selector;
        let tenant = &request.aggregate.tenant;
        let whole = self.periods.time_of(self.periods.all());
        let mut label_set_range = Some(whole);
        let mut found = Vec::new();
        if let Some(family) = &self.aggregates {
            let naming = &request.reading.naming;
            let aggregates = view.find_encoded_aggregates(tenant, family, matchers, naming, whole);
            found.push((whole, aggregates.await?));
            label_set_range = self.periods.touched_time();
        } else if allows_operation_sums(request) {
            let parts = view.find_operations(tenant, selector, whole, self.precision).await?;
            if parts.len() > 1 {
                NeedsLabelSets::PartsOfDays.report();
            }
            return Ok(parts);
        }
        if let Some(range) = label_set_range {
            found.push((whole, view.find_encoded_groups(tenant, selector, range).await?));
        }
        Ok(found)
    }

    async fn counters(&self, view: &View) -> tributary_disk::Result<Vec<(GroupId, Labels)>> {
        let range = self.periods.time_of(self.periods.all());
        let matchers = self.requested.series_matchers();
        view.find_otlp_counters(&self.request.aggregate.tenant, &matchers, range).await
    }

    /// Returns the periods in which a group is read. If the request is for aggregates, label sets
    /// are read where a delete affects their service, and aggregates everywhere else.
    fn periods_of(&self, group: &GroupFields<'_>) -> Vec<Range<usize>> {
        if self.aggregates.is_some() {
            self.periods.for_service(group.service(), !group.family.is_aggregate())
        } else {
            Vec::from([self.periods.all()])
        }
    }

    /// Returns the time range for which a group is read: the overlap of `periods` and `part`,
    /// narrowed to the group's lifetime if that is much shorter. After a year of daily deployments,
    /// most groups have lived for a day or two, and must not be looked up on all the other days.
    fn time_of(&self, periods: Range<usize>, part: TimeRange, lifetime: TimeRange) -> TimeRange {
        let whole = self.periods.time_of(periods).intersection(part);
        let length = |range: TimeRange| range.to.abs_diff(range.from);
        let rounded = rounded(lifetime);
        // The value of a counter includes all its earlier windows in any case.
        let is_counter = self.request.aggregate.function.is_latest();
        if is_counter || length(rounded) > length(whole) / MIN_NARROWING {
            return whole;
        }
        let within = |time: Timestamp| time.clamp(whole.from, whole.to);
        TimeRange { from: within(rounded.from), to: within(rounded.to) }
    }
}

/// Widens a lifetime so that both ends are multiples of 1, 2, 4, 8, … days, depending on its
/// length. Only groups with the same range are read together, so each day should lie in few
/// distinct ranges.
fn rounded(TimeRange { from, to }: TimeRange) -> TimeRange {
    let days = (to.abs_diff(from) / Millis::DAY) as u64;
    let unit = Millis::from_days(days.next_power_of_two() as i64);
    TimeRange { from: from.floor(unit), to: to.ceil(unit) }
}

/// Returns a matcher for the services that deletes affect, or `None` if there are none or too many.
fn touched_services(request: &SumsRequest, periods: &Periods<'_>) -> Option<Matcher> {
    let services = periods.touched_services(MAX_SERVICES_IN_PATTERN)?;
    if services.is_empty() {
        return None;
    }
    let names: Vec<_> = services.into_iter().map(|name| regex_syntax::escape(name)).collect();
    Matcher::new(&*request.reading.naming.service, MatchOp::Regex, names.join("|")).ok()
}
