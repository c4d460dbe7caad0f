//! What a listing has learned in one shard, and does not work out again in the next.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use tributary_model::{Family, GroupId, Labels, METRIC_NAME};
use tributary_selection::{Listing, ListingSubject};

use super::request::{ListedData, ListingRequest};
use crate::shard::model::head::{IndexEntry, Outline};
use crate::shard::read::find::required_value;

/// What a listing has learned from the shards so far, and reuses in the next shard.
#[derive(Default)]
pub(super) struct Known {
    /// The outlines (hashes of the metric and label names) of the head's index entries that have
    /// been listed.
    outlines: BTreeSet<Outline>,
    /// The hash of the service of the entry that was listed last. The entries of a service are
    /// neighbours.
    last_service: u64,
    /// A cache of the labels that each metric family adds to those of its groups: `__name__` and
    /// `le`. The key is `None` for data other than span metrics.
    derived: BTreeMap<Option<Family>, Arc<[Labels]>>,
    /// For each family, the names or values in its derived labels that the listing still lacked at
    /// the last call of `unlisted`.
    unlisted: BTreeMap<Option<Family>, BTreeSet<String>>,
}

/// How closely an index entry in the head must match one that was already listed before a listing
/// may skip it, because it would add nothing.
#[derive(Clone, Copy)]
pub(super) enum Depth {
    Outline,
    OutlineAndService,
    Definition,
}

impl Depth {
    pub(super) fn new(subject: &ListingSubject, data: ListedData<'_>) -> Self {
        match (subject, data) {
            (ListingSubject::Names, _) => Depth::Outline,
            (ListingSubject::Values(label), _) if label == METRIC_NAME => Depth::Outline,
            (ListingSubject::Values(label), ListedData::SpanMetrics { naming, .. })
                if *label == naming.service =>
            {
                Depth::OutlineAndService
            }
            _ => Depth::Definition,
        }
    }
}

impl Known {
    #[inline]
    pub(super) fn has_listed(&self, entry: &IndexEntry<'_>, depth: Depth) -> bool {
        let has_outline = || self.outlines.contains(&entry.outline);
        match depth {
            Depth::Outline => has_outline(),
            Depth::OutlineAndService => entry.service == self.last_service && has_outline(),
            Depth::Definition => false,
        }
    }

    /// Records that the listing has all names or values of an entry.
    pub(super) fn note_listed(&mut self, entry: &IndexEntry<'_>) {
        self.outlines.insert(entry.outline);
        self.last_service = entry.service;
    }

    /// The ranges of ids in which the groups of a request lie.
    pub(super) fn id_ranges(
        &mut self,
        request: ListingRequest<'_>,
    ) -> Vec<RangeInclusive<GroupId>> {
        let ListingRequest { tenant, data, matchers, .. } = request;
        match data {
            ListedData::SpanMetrics { naming, .. } => {
                let mut families = Vec::from(Family::BUILT_IN);
                families.retain(|family| !self.derived(data, Some(family.clone())).is_empty());
                // One sum stands for all of them, and for the times of model calls.
                families.push(Family::Sum(String::new()));
                families.dedup_by_key(|family| family.tag());
                let service = required_value(matchers, &naming.service);
                families.iter().map(|family| GroupId::range_of(tenant, family, service)).collect()
            }
            ListedData::OtlpCounters => vec![GroupId::range_of(tenant, &Family::Otlp, None)],
            ListedData::StoredSeries => Vec::new(),
        }
    }

    /// Returns the labels that each selected Prometheus series of a family adds to those of its
    /// group: `__name__` and `le`. Without a family, the result is a single empty label set.
    pub(super) fn derived(
        &mut self,
        data: ListedData<'_>,
        family: Option<Family>,
    ) -> Arc<[Labels]> {
        let labels = self.derived.entry(family).or_insert_with_key(|family| match (data, family) {
            (ListedData::SpanMetrics { derived_labels, .. }, Some(family)) => {
                derived_labels(family)
            }
            _ => Arc::from([Labels::default()]),
        });
        labels.clone()
    }

    /// The names or values that a family's derived labels would add to the listing.
    pub(super) fn unlisted(
        &mut self,
        family: Option<Family>,
        derived: &[Labels],
        listing: &Listing,
    ) -> &BTreeSet<String> {
        let texts = self.unlisted.entry(family).or_insert_with(|| {
            derived.iter().flat_map(|labels| listing.texts_in(labels)).map(Into::into).collect()
        });
        texts.retain(|text| listing.wants_text(text));
        texts
    }
}
