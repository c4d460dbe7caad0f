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

mod collector;
mod deletes;
mod part;
mod part_labels;
mod part_rows;
pub(crate) mod request;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use tokio::task::yield_now;
use tributary_journal::disk;
use tributary_model::{Family, Field, GroupId, METRIC_NAME};

use self::collector::Collector;
use self::part::PartListing;
use self::part_rows::PartRows;
use self::request::{ListedData, ListingRequest};
use super::find::metric_name;
use crate::family::Day;
use crate::index::Member;
use crate::listing::{Listing, ListingSubject};
use crate::matcher::{MatchOp, Matcher};
use crate::run::Run;
use crate::shard::model::head::IndexEntry;
use crate::shard::model::read_counters::ReadCounts;
use crate::shard::model::view::View;

/// Number of index parts whose rows are in memory together.
const PARTS_PER_STEP: usize = 8;
/// Number of groups or series whose definitions are in memory together.
const DEFINITIONS_PER_STEP: usize = 128;

/// The groups or series whose definitions were looked at, each with whether a delete may have
/// hidden its data on all its days so far.
type SeenIds = BTreeMap<u128, bool>;

/// All that a listing of names or values can learn from a group of the head that has no new value.
/// Of the groups with the same outline, only one needs to be decoded.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Outline<'a> {
    family: Family,
    /// Only for a listing of names.
    fields: Vec<Field<'a>>,
}

impl View {
    /// Adds what the matching groups or series of the request's days have to a listing.
    pub async fn list(
        &self,
        request: ListingRequest<'_>,
        listing: &mut Listing,
    ) -> disk::Result<()> {
        let kind = request.data.kind();
        let range = (request.data_range.from_ms, request.data_range.to_ms);
        let Some(days) = self.retained_days(request.tenant, kind, range) else { return Ok(()) };
        let has_name = Matcher::new(METRIC_NAME, MatchOp::NotEqual, "").expect("it is no pattern");
        let mut matchers = request.matchers.to_vec();
        if matches!(request.data, ListedData::OtlpCounters) {
            // No other group has this label.
            matchers.push(&has_name);
        }
        let request = ListingRequest { matchers: &matchers, ..request };
        let mut collector = Collector::new(self, request, listing);
        collector.add_head(&days).await?;
        let mut parts = Vec::from_iter(self.catalogue.parts_of(request.tenant, kind, &days));
        if matches!(request.data, ListedData::OtlpCounters) {
            parts.retain(|part| part.has_otlp_counters);
        }
        let mut seen = SeenIds::new();
        for parts in parts.chunks(PARTS_PER_STEP) {
            if collector.listing.is_complete() {
                break;
            }
            collector.add_parts(parts, &mut seen).await?;
        }
        Ok(())
    }
}

impl<'a> Collector<'a> {
    async fn add_head(&mut self, days: &RangeInclusive<Day>) -> disk::Result<()> {
        let pending = self.pending_entries(days);
        let mut listed = BTreeSet::new();
        let mut outline = Outline::default();
        for entries in pending.chunks(DEFINITIONS_PER_STEP) {
            if self.listing.is_complete() {
                break;
            }
            let mut definitions = Vec::new();
            let mut counts = ReadCounts::default();
            for entry in entries {
                counts.head_bytes += entry.definition.len() as u64;
                let has_outline = self.read_outline(entry, &mut outline);
                if has_outline && listed.contains(&outline) {
                    continue;
                }
                let may_be_deleted = self.deletes.may_hide(entry.series_ref.id(), entry.day);
                if may_be_deleted || !has_outline {
                    definitions.push((entry.definition(), may_be_deleted));
                } else if self.add_definition(entry.definition())? {
                    listed.insert(outline.clone());
                }
            }
            self.view.count(counts);
            self.add_definitions(definitions).await?;
        }
        Ok(())
    }

    /// Returns false if the entry has no outline, as it may add something that no other does.
    fn read_outline(&self, entry: &IndexEntry<'a>, outline: &mut Outline<'a>) -> bool {
        let mut has_new_value = false;
        outline.fields.clear();
        let family = match self.listing.subject() {
            ListingSubject::Series => None,
            ListingSubject::Names => entry.read_fields(|field, _| outline.fields.push(field)),
            ListingSubject::Values(label) => entry.read_fields(|field, value| {
                has_new_value |=
                    self.request.data.may_hold(label, field) && self.listing.wants_text(value);
            }),
        };
        let Some(family) = family else { return false };
        outline.family = family;
        !has_new_value
    }

    fn pending_entries(&mut self, days: &RangeInclusive<Day>) -> Vec<IndexEntry<'a>> {
        let mut service = None;
        let families = match self.request.data {
            ListedData::SpanMetrics { naming, .. } => {
                service =
                    self.view.service_in_head(self.request.tenant, self.request.matchers, naming);
                let mut families = Vec::from(Family::BUILT_IN);
                families.retain(|family| !self.derived_labels(Some(family.clone())).is_empty());
                // One sum stands for all of them.
                families.push(Family::Sum(String::new()));
                families
            }
            ListedData::OtlpCounters => vec![Family::Otlp],
            ListedData::StoredSeries => Vec::new(),
        };
        let view = self.view;
        let is_in_range = |entry: &IndexEntry<'_>| days.contains(&entry.day);
        let ids = |family| GroupId::range_of(self.request.tenant, family, service);
        let id_ranges = Vec::from_iter(families.iter().map(ids));
        let mut entries = Vec::new();
        for head_batch in view.head.of_tenant(self.request.tenant) {
            let index = &head_batch.pending_index;
            for ids in &id_ranges {
                entries.extend(index.groups_among(ids).filter(is_in_range));
            }
            if matches!(self.request.data, ListedData::StoredSeries) {
                let metric = metric_name(self.request.matchers);
                entries.extend(index.series(metric).filter(is_in_range));
            }
        }
        entries
    }

    /// Each step reads the rows of all these parts in one scan.
    async fn add_parts(&mut self, runs: &[&Run], seen: &mut SeenIds) -> disk::Result<()> {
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
            yield_now().await;
        }

        for part in parts {
            if self.listing.is_complete() {
                break;
            }
            let run = part.run;
            let unsettled = part.unsettled();
            let mut members = Vec::new();
            let add = |member| {
                members.push(member);
                Ok(())
            };
            view.each_member(run, &unsettled, add).await?;
            let mut needed = part.add_members(unsettled, members, self);
            needed.retain(|(member, may_be_deleted)| {
                let is_news = seen.get(&member.id).is_none_or(|was| *was && !may_be_deleted);
                if is_news {
                    seen.insert(member.id, *may_be_deleted);
                }
                is_news
            });
            self.add_members(run, &needed).await?;
        }
        Ok(())
    }

    /// Each member comes with whether a delete may have hidden its data on the part's day.
    async fn add_members(&mut self, part: &Run, members: &[(Member, bool)]) -> disk::Result<()> {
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
