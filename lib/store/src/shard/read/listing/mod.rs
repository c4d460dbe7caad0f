//! Lists label names, label values and series from the index of each day (decision 0076).
//!
//! ```text
//! head's pending entries ─────────────────────────────────────────────────────┐
//! index part: matchers ─▶ postings ─┬─▶ terms that have a selected series ────┼─▶ Listing
//!                                   └─▶ their definitions ─┬──────────────────┤
//!                                                          └─▶ any data left? ┘
//! ```
//!
//! Names and values come from the terms. Definitions are read for whole series, and for labels
//! that several fields of a part compete for, such as a dimension and an external label that are
//! both called `region`. Samples and windows are read only to find out whether anything is left of
//! a series that a delete has touched, and only if it would add something to the listing.
//!
//! Without deletes, the names and values of some days only grow. So they are kept, and the same
//! request later adds only the new entries of the index.

mod collector;
mod deletes;
mod known;
mod part;
mod part_labels;
mod part_rows;
pub(crate) mod request;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use tokio::task::consume_budget;
use tributary_model::METRIC_NAME;
use tributary_selection::{Listing, ListingSubject, MatchOp, Matcher, ReadCounts};
use xxhash_rust::xxh3::xxh3_64;

use self::collector::Collector;
use self::deletes::ListedDeletes;
use self::known::{Depth, Known};
use self::part::PartListing;
use self::part_rows::PartRows;
use self::request::{ListedData, ListingRequest};
use super::find::metric_name;
use crate::delete::TimeRange;
use crate::family::Day;
use crate::index::Member;
use crate::run::Run;
use crate::shard::model::head::IndexEntry;
use crate::shard::model::kept_listing::{IndexPosition, KeptListing, ListedShard};
use crate::shard::model::view::View;

/// Number of index parts whose rows are in memory together.
const PARTS_PER_STEP: usize = 8;
/// Number of groups or series whose definitions are in memory together.
const DEFINITIONS_PER_STEP: usize = 128;

/// The groups or series whose definitions have been examined. The value is true if a delete may
/// have hidden the data on all days examined so far.
type SeenIds = BTreeMap<u128, bool>;

/// Lists the label names, label values or series of the matching groups or stored series in some
/// shards. Each shard comes with the time range of the windows or stored samples that give a series
/// samples in the request's range. The index of each day in that range is searched.
///
/// The shards are read one after the other, so that each skips what the earlier ones have found.
pub async fn list(
    shards: &[(&View, TimeRange)],
    request: ListingRequest<'_>,
) -> tributary_disk::Result<Listing> {
    let has_name = Matcher::new(METRIC_NAME, MatchOp::NotEqual, "").expect("it is no pattern");
    let mut matchers = request.matchers.to_vec();
    if matches!(request.data, ListedData::OtlpCounters) {
        // No other group has this label.
        matchers.push(&has_name);
    }
    let request = ListingRequest { matchers: &matchers, ..request };
    let (searches, mut shards): (Vec<_>, Vec<_>) =
        shards.iter().filter_map(|(view, range)| ShardSearch::new(view, request, *range)).unzip();
    let can_keep = *request.subject != ListingSubject::Series
        && searches.iter().all(|search| search.deletes.is_empty());
    let identity = request.identity();
    let hash = xxh3_64(identity.as_bytes());
    // The listings are spread over the caches of all shards.
    let cache = if can_keep {
        searches.get(hash as usize % searches.len().max(1)).map(|search| &search.view.index_cache)
    } else {
        None
    };
    let kept = cache.and_then(|cache| cache.listing(hash));
    let kept = kept.filter(|kept| kept.is_for(&identity, &shards));
    let is_current = |kept: &&Arc<KeptListing>| {
        let applied = kept.shards.iter().map(|shard| shard.position.applied);
        applied.eq(searches.iter().map(|search| search.view.applied))
    };
    if let Some(kept) = kept.as_ref().filter(is_current) {
        return Ok(kept.listing.clone());
    }

    let mut listing = match &kept {
        Some(kept) => kept.listing.clone(),
        None => Listing::new(request.subject.clone(), request.limit),
    };
    let mut known = Known::default();
    let mut id_ranges = None;
    for (at, ShardSearch { view, deletes }) in searches.into_iter().enumerate() {
        let listed = kept.as_ref().map(|kept| kept.shards[at].position);
        let ListedShard { days, position, .. } = &mut shards[at];
        if let Some(listed) = listed.filter(|listed| listed.applied == view.applied) {
            *position = listed;
            continue;
        }
        let listed = listed.unwrap_or_default();
        let parts = view.catalogue.index_parts(request.tenant, request.data.kind(), days);
        let checkpoint = parts.iter().map(|part| part.last_checkpoint).max().unwrap_or_default();
        *position = IndexPosition { checkpoint, applied: view.applied };
        let id_ranges = id_ranges.get_or_insert_with(|| known.id_ranges(request));
        let mut collector =
            Collector { view, request, deletes, listing: &mut listing, known: &mut known };
        let head = view.head.after(listed.applied);
        if matches!(request.data, ListedData::StoredSeries) {
            let entries = head.pending_series(request.tenant, metric_name(&matchers));
            collector.add_head(entries, days).await?;
        } else {
            collector.add_head(head.pending_groups(request.tenant, id_ranges), days).await?;
        }
        let new_parts =
            parts.iter().filter(|part| part.last_checkpoint > listed.checkpoint).collect();
        collector.add_index(new_parts).await?;
    }
    if let Some(cache) = cache {
        cache.keep_listing(
            hash,
            KeptListing { request: identity, listing: listing.clone(), shards },
        );
    }
    Ok(listing)
}

/// What a listing searches in one shard.
struct ShardSearch<'a> {
    view: &'a View,
    deletes: ListedDeletes<'a>,
}

impl<'a> ShardSearch<'a> {
    /// Prepares the search of one shard, and describes the days that it covers. Returns `None` if
    /// the shard can have no matching series.
    fn new(
        view: &'a View,
        request: ListingRequest<'a>,
        data_range: TimeRange,
    ) -> Option<(Self, ListedShard)> {
        let ListingRequest { tenant, data, matchers, .. } = request;
        if let ListedData::SpanMetrics { naming, .. } = data
            && !view.may_have_services(tenant, matchers.iter().copied(), naming)
        {
            return None;
        }
        let days = view.retained_days(tenant, data.kind(), data_range)?;
        let position = IndexPosition::default();
        let deletes = ListedDeletes::new(view, tenant, data.kind(), request.range, data_range);
        let listed = ListedShard { dir: Arc::downgrade(&view.dir), days, position };
        Some((ShardSearch { view, deletes }, listed))
    }
}

impl Collector<'_> {
    async fn add_head(
        &mut self,
        entries: impl Iterator<Item = IndexEntry<'_>>,
        days: &RangeInclusive<Day>,
    ) -> tributary_disk::Result<()> {
        let depth = Depth::new(self.listing.subject(), self.request.data);
        let mut doubtful = Vec::new();
        let mut counts = ReadCounts::default();
        let mut steps = 0;
        for entry in entries.filter(|entry| days.contains(&entry.day)) {
            if self.known.has_listed(&entry, depth) {
                continue;
            }
            counts.head_bytes += entry.definition.len() as u64;
            if self.deletes.may_hide(entry.series_ref.id(), entry.day) {
                doubtful.push((entry.definition(), true));
            } else if !self.may_add(&entry) || self.add_definition(entry.definition())? {
                self.known.note_listed(&entry);
            }
            steps += 1;
            if steps % DEFINITIONS_PER_STEP == 0 {
                self.add_definitions(std::mem::take(&mut doubtful)).await?;
            }
            if self.listing.is_complete() {
                break;
            }
        }
        if steps == 0 {
            return Ok(());
        }
        self.view.count(counts);
        self.add_definitions(doubtful).await
    }

    /// Whether an index entry in the head may add something to the listing, and so is worth
    /// decoding. In a listing of values, an entry is skipped if one with the same outline has been
    /// listed, and none of its fields has a value that the listing wants.
    fn may_add(&self, entry: &IndexEntry<'_>) -> bool {
        let ListingSubject::Values(label) = self.listing.subject() else { return true };
        let mut may_add =
            self.request.data.derives(label) || !self.known.has_listed(entry, Depth::Outline);
        entry.read_fields(|field, value| {
            may_add |= self.request.data.may_hold(label, field) && self.listing.wants_text(value);
        });
        may_add
    }

    async fn add_index(&mut self, mut parts: Vec<&Run>) -> tributary_disk::Result<()> {
        if matches!(self.request.data, ListedData::OtlpCounters) {
            parts.retain(|part| part.has_otlp_counters);
        }
        let mut seen = SeenIds::new();
        for parts in parts.chunks(PARTS_PER_STEP) {
            if self.listing.is_complete() {
                break;
            }
            self.add_parts(parts, &mut seen).await?;
        }
        Ok(())
    }

    /// Adds the matching series of some index parts. Each step reads the rows of all these parts in
    /// one scan.
    async fn add_parts(&mut self, runs: &[&Run], seen: &mut SeenIds) -> tributary_disk::Result<()> {
        let view = self.view;
        let directories = view.directories(runs).await?;
        let mut parts = Vec::new();
        for (run, directory) in runs.iter().zip(&directories) {
            parts.extend(PartListing::new(run, directory, self));
        }

        let wanted = parts.iter().map(|part| (part.run, part.selection_rows())).collect();
        let selection_rows = PartRows::read(view, wanted).await?;
        for (part, rows) in parts.iter_mut().zip(selection_rows) {
            part.select(&rows, self).map_err(|damage| view.damaged_part(part.run, damage))?;
        }

        let wanted = parts.iter().map(|part| (part.run, part.term_rows())).collect();
        let term_rows = PartRows::read(view, wanted).await?;
        for (part, rows) in parts.iter_mut().zip(term_rows) {
            part.add_terms(&rows, self).map_err(|damage| view.damaged_part(part.run, damage))?;
            view.charge(0)?;
            consume_budget().await;
        }

        for part in parts {
            if self.listing.is_complete() {
                break;
            }
            let run = part.run;
            let unsettled = part.unsettled();
            let mut members = Vec::new();
            view.each_member(run, &unsettled, |member| {
                members.push(member);
                Ok(())
            })
            .await?;
            let mut needed = part.add_members(unsettled, members, self);
            needed.retain(|(member, may_be_deleted)| {
                let is_new = seen.get(&member.id).is_none_or(|was| *was && !may_be_deleted);
                if is_new {
                    seen.insert(member.id, *may_be_deleted);
                }
                is_new
            });
            self.add_members(run, &needed).await?;
        }
        Ok(())
    }

    /// Decodes the definitions of a part's members, and adds those that match. Each member comes
    /// with a flag that is true if a delete may have hidden its data on the part's day.
    async fn add_members(
        &mut self,
        part: &Run,
        members: &[(Member, bool)],
    ) -> tributary_disk::Result<()> {
        for members in members.chunks(DEFINITIONS_PER_STEP) {
            if self.listing.is_complete() {
                break;
            }
            let mut definitions = Vec::new();
            let mut bytes = 0;
            for (member, may_be_deleted) in members {
                let (definition, size) = self.view.definition(part, member)?;
                definitions.push((definition, *may_be_deleted));
                bytes += size;
            }
            self.view.charge(bytes)?;
            self.add_definitions(definitions).await?;
        }
        Ok(())
    }
}
