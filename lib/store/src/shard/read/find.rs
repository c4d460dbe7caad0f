//! Finds the groups and series that match label matchers: through the index of each day in the
//! range, and through the index entries in the head, which no checkpoint has written yet.
//!
//! The result may contain groups without data in the range, and groups that do not match: which
//! field an `exported_…` label stands for depends on the group's other labels, and the few groups
//! of one service are not narrowed down further. A caller that needs exact matches checks the
//! labels itself.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use futures::future::BoxFuture;
use tributary_model::codec::{DecodeError, Reader};
use tributary_model::{
    Family, Field, Group, GroupId, Labels, METRIC_NAME, Naming, SeriesId, Tenant,
};
use tributary_selection::{MatchOp, Matcher, ReadCounts};
use tributary_time::{Millis, Timestamp};

use crate::definition::{EncodedGroups, Sighting};
use crate::delete::{DeleteCommand, DeleteRequest, TimeRange};
use crate::family::{self, Day};
use crate::group_selector::GroupSelector;
use crate::index::{Condition, MatchedOrdinals, Member, Search};
use crate::run::{Run, SeriesKind};
use crate::shard::model::head::IndexEntry;
use crate::shard::model::view::View;

/// Number of index parts that are searched together.
pub(super) const PARTS_PER_READ: usize = 32;
/// If the matcher on the service or the metric name leaves at most this many series in an index
/// part, the other matchers are not looked up there. Testing the labels of so few series takes less
/// time.
const MAX_UNFILTERED: u64 = 16;
/// The maximum number of named services for which a search works out the shards that have them.
/// More services have groups in nearly all shards.
const MAX_PLACED_SERVICES: usize = 32;

/// The kind of groups or series that a search looks for.
#[derive(Clone, Copy)]
pub(super) struct Wanted<'a> {
    pub(super) kind: SeriesKind,
    /// The families of the wanted groups. It is empty in a search for stored series.
    pub(super) families: &'a [Family],
    /// The service of all wanted groups, if they have the same one.
    pub(super) service: Option<&'a str>,
}

/// A search of the index, and of the head's pending index entries.
struct IndexSearch<'a, C> {
    wanted: Wanted<'a>,
    matchers: &'a [&'a Matcher],
    /// The label that is looked up first, since one value of it usually leaves few series in a
    /// shard. It is the service or the metric name.
    main_label: &'a str,
    /// A predicate that says whether a field of the index may carry the label of a matcher.
    carries: C,
    range: TimeRange,
}

/// A callback that gets the id and the encoded definition of a group or series, and returns whether
/// it has kept it.
trait Take: FnMut(u128, &[u8]) -> Result<bool, DecodeError> + Send {}

impl<F: FnMut(u128, &[u8]) -> Result<bool, DecodeError> + Send> Take for F {}

/// The groups and series that match a delete request, as found in an earlier view of the shard.
pub(crate) struct DeleteCandidates {
    found: DeleteCommand,
    /// The shard's folder at the time of the search. If it differs later, the shard's data has been
    /// replaced, and the candidates are useless.
    dir: Arc<str>,
    /// The last checkpoint that had written a part of the tenant's index at the time of the search.
    /// Only later parts have to be searched again.
    last_checkpoint: u64,
}

impl View {
    /// Whether this shard may have groups of spans that match. A service has its groups in only a
    /// few shards.
    pub fn may_have_services<'a>(
        &self,
        tenant: &Tenant,
        matchers: impl IntoIterator<Item = &'a Matcher>,
        naming: &Naming,
    ) -> bool {
        let is_here = |service: &String| {
            GroupId::shards_of(tenant, service, self.shards).contains(&self.shard.0)
        };
        matchers
            .into_iter()
            .filter(|matcher| matcher.name() == naming.service)
            .filter_map(Matcher::named_values)
            .all(|services| services.len() > MAX_PLACED_SERVICES || services.iter().any(is_here))
    }

    /// Returns the groups that may match and may have windows that end in the range. Aggregates are
    /// never returned.
    pub async fn find_groups(
        &self,
        tenant: &Tenant,
        selector: &GroupSelector<'_>,
        range: TimeRange,
    ) -> tributary_disk::Result<BTreeMap<GroupId, Arc<Group>>> {
        self.decode(&self.find_encoded_groups(tenant, selector, range).await?)
    }

    /// Finds groups as [`Self::find_groups`] does, without decoding them.
    pub async fn find_encoded_groups(
        &self,
        tenant: &Tenant,
        selector: &GroupSelector<'_>,
        range: TimeRange,
    ) -> tributary_disk::Result<EncodedGroups> {
        self.find_selected(tenant, SeriesKind::Groups, selector, range).await
    }

    /// Finds the label sets or the operation sums, depending on `kind`, that a selector may match.
    pub(super) async fn find_selected(
        &self,
        tenant: &Tenant,
        kind: SeriesKind,
        selector: &GroupSelector<'_>,
        range: TimeRange,
    ) -> tributary_disk::Result<EncodedGroups> {
        let Some(matchers) = selector.index_matchers() else { return Ok(EncodedGroups::default()) };
        let GroupSelector { naming, metrics, families, .. } = selector;
        let service = required_value(&matchers, &naming.service);
        let wanted = Wanted { kind, families, service };
        let is_selected = |family: &Family| !metrics.metrics(family).is_empty();
        self.find_by_fields(tenant, wanted, is_selected, &matchers, naming, range).await
    }

    pub(super) fn decode(
        &self,
        groups: &EncodedGroups,
    ) -> tributary_disk::Result<BTreeMap<GroupId, Arc<Group>>> {
        groups.decode().map_err(|damage| self.damaged(family::RECENT, &[], damage.into()))
    }

    /// Finds groups of spans by the labels that `naming` gives their fields. A matcher on the
    /// metric name is compared with the key of the family.
    pub(super) async fn find_by_fields(
        &self,
        tenant: &Tenant,
        wanted: Wanted<'_>,
        is_selected: impl Fn(&Family) -> bool + Send + Sync,
        matchers: &[&Matcher],
        naming: &Naming,
        range: TimeRange,
    ) -> tributary_disk::Result<EncodedGroups> {
        let mut groups = EncodedGroups::default();
        if !self.may_have_services(tenant, matchers.iter().copied(), naming) {
            return Ok(groups);
        }
        // Whether a group has an `exported_…` label depends on its other labels. So a matcher on
        // such a label that also accepts a missing one excludes no group here. No field has `job`.
        let is_usable = |matcher: &&Matcher| {
            let is_doubtful = Naming::is_exported_label(matcher.name()) && matcher.matches("");
            !is_doubtful && !naming.is_job(matcher.name())
        };
        let matchers: Vec<_> = matchers.iter().copied().filter(is_usable).collect();
        let carries = |matcher: &Matcher, field: &str| {
            let span_groups =
                Field::from_name(field).filter(|field| !matches!(field, Field::Label(_)));
            span_groups.is_some_and(|field| naming.carries(matcher.name(), field))
        };
        let take = |id, encoded: &[u8]| {
            let is_selected = is_selected(&Family::decode(&mut Reader::new(encoded))?);
            if is_selected {
                groups.push(GroupId(id), encoded);
            }
            Ok(is_selected)
        };
        let search = IndexSearch {
            wanted,
            matchers: &matchers,
            main_label: &naming.service,
            carries,
            range,
        };
        let sightings = self.find(tenant, search, take).await?;
        groups.finish(sightings);
        Ok(groups)
    }

    /// Returns the counters of OTLP's delta metrics that match, and may have windows that end in
    /// the range.
    pub async fn find_otlp_counters(
        &self,
        tenant: &Tenant,
        matchers: &[&Matcher],
        range: TimeRange,
    ) -> tributary_disk::Result<Vec<(GroupId, Labels)>> {
        // No other group has this label.
        let has_name = Matcher::new(METRIC_NAME, MatchOp::NotEqual, "").expect("it is no pattern");
        let name = metric_name(matchers);
        let mut matchers = matchers.to_vec();
        if name.is_none() {
            matchers.push(&has_name);
        }
        let carries = |matcher: &Matcher, field: &str| {
            Field::from_name(field) == Some(Field::Label(matcher.name()))
        };
        let wanted = Wanted { kind: SeriesKind::Groups, families: &[Family::Otlp], service: None };
        let text = name.unwrap_or(METRIC_NAME).as_bytes();
        let mut counters = Vec::new();
        let take = |id, encoded: &[u8]| {
            // Searching the bytes for the name is much quicker than decoding the group.
            if !encoded.windows(text.len()).any(|part| part == text) {
                return Ok(false);
            }
            let labels = Group::decode(&mut Reader::new(encoded))?.dimensions;
            let is_selected = Matcher::all_match(matchers.iter().copied(), &labels);
            if is_selected {
                counters.push((GroupId(id), labels));
            }
            Ok(is_selected)
        };
        let search =
            IndexSearch { wanted, matchers: &matchers, main_label: METRIC_NAME, carries, range };
        self.find(tenant, search, take).await?;
        counters.sort_by_key(|(id, _)| *id);
        Ok(counters)
    }

    /// Returns on how many days of the range the tenant's groups have data. Data that no checkpoint
    /// has written yet is not counted.
    pub fn days(&self, tenant: &Tenant, from: Timestamp, to: Timestamp) -> usize {
        if from >= to {
            return 0;
        }
        let days = Day::containing(from.saturating_add(Millis::ONE))..=Day::containing(to);
        let parts = self.catalogue.index_parts(tenant, SeriesKind::Groups, &days);
        parts.chunk_by(|part, next| part.start == next.start).count()
    }

    /// Returns the series of samples that match and may have samples in the range.
    pub async fn find_series(
        &self,
        tenant: &Tenant,
        matchers: &[&Matcher],
        from: Timestamp,
        to: Timestamp,
    ) -> tributary_disk::Result<BTreeMap<SeriesId, Labels>> {
        let carries = |matcher: &Matcher, field: &str| matcher.name() == field;
        let wanted = Wanted { kind: SeriesKind::Series, families: &[], service: None };
        let mut series = Vec::new();
        let mut labels = Labels::default();
        let take = |id, encoded: &[u8]| {
            labels.decode_over(&mut Reader::new(encoded))?;
            let is_selected = Matcher::all_match(matchers.iter().copied(), &labels);
            if is_selected {
                series.push((SeriesId(id), labels.clone()));
            }
            Ok(is_selected)
        };
        let range = TimeRange { from, to };
        let search = IndexSearch { wanted, matchers, main_label: METRIC_NAME, carries, range };
        self.find(tenant, search, take).await?;
        Ok(series.into_iter().collect())
    }

    /// Searches for the groups and series that a delete request matches, without holding up the
    /// shard. There may be a million of them; `find_to_delete` then only has to search what was
    /// added since.
    pub(crate) async fn find_delete_candidates(
        &self,
        deletion: &DeleteRequest,
    ) -> tributary_disk::Result<DeleteCandidates> {
        let found = self.matching(deletion).await?;
        let last_checkpoint = self.catalogue.last_index_checkpoint(&deletion.tenant);
        Ok(DeleteCandidates { found, dir: self.dir.clone(), last_checkpoint })
    }

    /// Returns the groups and series that a delete request matches exactly and that may have data
    /// in the range. With the `candidates` of an earlier search, it searches only the head and the
    /// index parts that were written since.
    pub(crate) async fn find_to_delete(
        &self,
        deletion: &DeleteRequest,
        candidates: Option<DeleteCandidates>,
    ) -> tributary_disk::Result<DeleteCommand> {
        // If the shard's data was replaced in the meantime, the earlier result is useless.
        let Some(candidates) = candidates.filter(|candidates| candidates.dir == self.dir) else {
            return self.matching(deletion).await;
        };
        let mut later = self.clone();
        later.data_mut().catalogue =
            self.catalogue.index_after(&deletion.tenant, candidates.last_checkpoint).into();
        let mut found = later.matching(deletion).await?;
        merge_ids(&mut found.groups, candidates.found.groups);
        merge_ids(&mut found.series, candidates.found.series);
        merge_ids(&mut found.services, candidates.found.services);
        Ok(found)
    }

    fn matching<'a>(
        &'a self,
        deletion: &'a DeleteRequest,
    ) -> BoxFuture<'a, tributary_disk::Result<DeleteCommand>> {
        Box::pin(async move {
            let DeleteRequest { id, tenant, groups, naming, series, range } = deletion;
            let TimeRange { from, to } = *range;
            let mut span_groups = BTreeMap::new();
            // A group without data since the day before may still have samples in the range.
            let since_day_before = TimeRange { from: from.saturating_sub(Millis::DAY), to };
            if let Some(matchers) = groups {
                let selector = GroupSelector::new(&matchers.iter().collect::<Vec<_>>(), naming);
                span_groups = self.find_groups(tenant, &selector, since_day_before).await?;
                let label_matchers: Vec<_> =
                    matchers.iter().filter(|matcher| matcher.name() != METRIC_NAME).collect();
                span_groups.retain(|_, group| {
                    Matcher::all_match(label_matchers.iter().copied(), &naming.labels(group))
                });
                span_groups.extend(
                    self.aggregates_to_delete(tenant, matchers, naming, since_day_before).await?,
                );
            }
            let services = aggregated_services(span_groups.values().map(Arc::as_ref));
            let mut group_ids: Vec<_> = span_groups.into_keys().collect();
            let matchers: Vec<_> = series.iter().collect();
            let counters = self.find_otlp_counters(tenant, &matchers, since_day_before).await?;
            merge_ids(&mut group_ids, counters.into_iter().map(|(id, _)| id).collect());
            let series = self.find_series(tenant, &matchers, from, to).await?;
            let series = series.into_keys().collect();
            Ok(DeleteCommand {
                id: *id,
                tenant: tenant.clone(),
                groups: group_ids,
                series,
                services,
                range: *range,
            })
        })
    }

    /// The days of a range that have not expired. Index parts of expired days may still exist, and
    /// contain series that have been removed.
    pub(super) fn retained_days(
        &self,
        tenant: &Tenant,
        kind: SeriesKind,
        TimeRange { from, to }: TimeRange,
    ) -> Option<RangeInclusive<Day>> {
        let from = from.max(kind.expired_to(self.cutoffs(tenant)));
        (from < to).then(|| Day::containing(from.saturating_add(Millis::ONE))..=Day::containing(to))
    }

    /// Passes the id and the encoded definition of each group or series that may match to `take`,
    /// once each. Returns one sighting for each call of `take`.
    async fn find(
        &self,
        tenant: &Tenant,
        search: IndexSearch<'_, impl Fn(&Matcher, &str) -> bool + Send + Sync>,
        mut take: impl Take,
    ) -> tributary_disk::Result<Vec<Sighting>> {
        let IndexSearch { wanted, matchers, main_label, carries, range } = search;
        let Some(days) = self.retained_days(tenant, wanted.kind, range) else {
            return Ok(Vec::new());
        };
        // Most series occur on every day.
        let mut known = self.find_in_head(tenant, wanted, matchers, &days, &mut take)?;
        let mut parts = self.catalogue.fewest_index_parts(tenant, wanted.kind, &days);
        if matches!(wanted.families, [Family::Otlp]) {
            parts.retain(|part| part.has_otlp_counters);
        }
        let family_ids: Vec<_> =
            wanted.families.iter().map(|family| GroupId::range_of(tenant, family, None)).collect();
        let has_family = |id: u128| {
            family_ids.iter().any(|ids| ids.contains(&GroupId(id & !SeriesKind::OPERATION_BIT)))
        };
        for parts in parts.chunks(PARTS_PER_READ) {
            for (part, matched) in self.search(parts, matchers, main_label, &carries).await? {
                // This sort is fast for input that consists of sorted sequences.
                known.sort_by_key(|sighting| sighting.id);
                let before = known.len();
                let lifetime = part.period();
                let mut bytes = 0;
                let add = |member: Member| {
                    if wanted.kind != SeriesKind::Series && !has_family(member.id) {
                        return Ok(());
                    }
                    if let Ok(at) =
                        known[..before].binary_search_by_key(&member.id, |sighting| sighting.id)
                    {
                        known[at].extend(lifetime);
                        return Ok(());
                    }
                    let damaged = |damage: DecodeError| self.damaged_part(part, damage.into());
                    let encoded = member.definition().map_err(damaged)?;
                    if take(member.id, encoded).map_err(damaged)? {
                        bytes += encoded.len();
                    }
                    known.push(Sighting { id: member.id, lifetime });
                    Ok(())
                };
                self.each_member(part, &matched, add).await?;
                self.charge(bytes)?;
            }
        }
        Ok(known)
    }

    /// Searches index parts by the main label first, and by all matchers only in the parts where
    /// that leaves many series.
    async fn search<'a>(
        &self,
        parts: &[&'a Run],
        matchers: &[&Matcher],
        main_label: &str,
        carries: &(impl Fn(&Matcher, &str) -> bool + Send + Sync),
    ) -> tributary_disk::Result<Vec<(&'a Run, MatchedOrdinals)>> {
        let (Some(main), 2..) = (equal_matcher(matchers, main_label), matchers.len()) else {
            return self.search_index(parts, matchers, carries).await;
        };
        let by_main = self.search_index(parts, &[main], carries).await?;
        let (mut few, many): (Vec<_>, Vec<_>) =
            by_main.into_iter().partition(|(_, found)| found.len() <= MAX_UNFILTERED);
        let parts: Vec<_> = many.into_iter().map(|(part, _)| part).collect();
        few.extend(self.search_index(&parts, matchers, carries).await?);
        Ok(few)
    }

    /// Passes the wanted groups or series among the head's pending index entries to `take`. Returns
    /// one sighting for each call of `take`.
    fn find_in_head(
        &self,
        tenant: &Tenant,
        wanted: Wanted<'_>,
        matchers: &[&Matcher],
        days: &RangeInclusive<Day>,
        take: &mut impl Take,
    ) -> tributary_disk::Result<Vec<Sighting>> {
        let is_in_range = |entry: &IndexEntry<'_>| days.contains(&entry.day);
        let mut id_ranges: Vec<_> = wanted
            .families
            .iter()
            .map(|family| GroupId::range_of(tenant, family, wanted.service))
            .collect();
        // The times of model calls have the same range of ids as the sums.
        id_ranges.dedup();
        let mut entries: Vec<_> = match wanted.kind {
            SeriesKind::Series => self
                .head
                .pending_series(tenant, metric_name(matchers))
                .filter(is_in_range)
                .collect(),
            SeriesKind::Groups | SeriesKind::Aggregates => {
                self.head.pending_groups(tenant, &id_ranges).filter(is_in_range).collect()
            }
            SeriesKind::Operations => Vec::new(),
        };
        entries.sort_by_key(|entry| entry.series_ref);
        let mut sightings = Vec::new();
        let mut bytes = 0;
        for series_entries in entries.chunk_by(|entry, next| entry.series_ref == next.series_ref) {
            let IndexEntry { series_ref, definition, day, .. } = series_entries[0];
            if take(series_ref.id(), definition).expect("it was checked when its batch was read") {
                bytes += definition.len();
            }
            let mut sighting = Sighting { id: series_ref.id(), lifetime: day.range() };
            for entry in series_entries {
                sighting.extend(entry.day.range());
            }
            sightings.push(sighting);
        }
        self.charge(bytes)?;
        self.count(ReadCounts { head_bytes: bytes as u64, ..ReadCounts::default() });
        Ok(sightings)
    }

    /// Returns each index part that has series which may match, with their ordinals. It first reads
    /// the directories of all parts, and then the rows for the matchers' values.
    async fn search_index<'a>(
        &self,
        parts: &[&'a Run],
        matchers: &[&Matcher],
        carries: &(impl Fn(&Matcher, &str) -> bool + Send + Sync),
    ) -> tributary_disk::Result<Vec<(&'a Run, MatchedOrdinals)>> {
        if parts.is_empty() {
            return Ok(Vec::new());
        }
        let directories = self.directories(parts).await?;
        let carried: Vec<_> =
            matchers.iter().map(|matcher| move |field: &str| carries(matcher, field)).collect();
        let mut searches = Vec::new();
        for (part, directory) in parts.iter().zip(&directories) {
            let conditions: Vec<_> = matchers
                .iter()
                .zip(&carried)
                .map(|(matcher, carries)| Condition { matcher, carries })
                .collect();
            searches.extend(Search::new(directory, &conditions).map(|search| (*part, search)));
        }
        let mut wanted = Vec::new();
        for (part, search) in &searches {
            wanted.extend(search.rows().iter().map(|row| (*part, *row)));
        }
        let rows = self.term_rows(&wanted).await?;
        let mut rows = rows.as_slice();
        let mut found = Vec::new();
        for (part, search) in &searches {
            let (own_rows, rest) = rows.split_at(search.rows().len());
            rows = rest;
            let matched = search.series_refs(own_rows);
            let matched = matched.map_err(|damage| self.damaged_part(part, damage))?;
            if matched.len() > 0 {
                found.push((*part, matched));
            }
        }
        Ok(found)
    }
}

/// The sorted services of those groups that are aggregates or members of one.
fn aggregated_services<'a>(groups: impl Iterator<Item = &'a Group>) -> Vec<String> {
    let aggregated =
        groups.filter(|group| group.family.is_aggregate() || group.family.aggregate().is_some());
    let services: BTreeSet<_> = aggregated.map(|group| &group.service).collect();
    services.into_iter().cloned().collect()
}

/// The metric name that an `=` matcher requires, if there is one.
pub(super) fn metric_name<'a>(matchers: &[&'a Matcher]) -> Option<&'a str> {
    required_value(matchers, METRIC_NAME)
}

pub(super) fn required_value<'a>(matchers: &[&'a Matcher], label: &str) -> Option<&'a str> {
    equal_matcher(matchers, label).map(Matcher::value)
}

/// A matcher that requires a label to have one value, which is not empty.
fn equal_matcher<'a>(matchers: &[&'a Matcher], label: &str) -> Option<&'a Matcher> {
    matchers.iter().copied().find(|matcher| {
        matcher.name() == label && matcher.op() == MatchOp::Equal && !matcher.value().is_empty()
    })
}

/// Adds `others` to `found`. The result is sorted and has no duplicates.
fn merge_ids<T: Ord>(found: &mut Vec<T>, others: Vec<T>) {
    found.extend(others);
    found.sort_unstable();
    found.dedup();
}
