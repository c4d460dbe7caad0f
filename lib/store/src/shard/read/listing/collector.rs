//! Adds groups and series to a listing by their definitions, which come from the head or from the
//! index.

use std::sync::Arc;

use tokio::task::consume_budget;
use tributary_model::{Family, Labels, NativeHistogram};
use tributary_selection::{Listing, ListingSubject, Matcher};

use super::deletes::ListedDeletes;
use super::known::Known;
use super::request::{ListedData, ListingRequest};
use crate::definition::Definition;
use crate::shard::model::view::View;

/// The state of a listing in one shard.
pub(super) struct Collector<'a> {
    pub(super) view: &'a View,
    pub(super) request: ListingRequest<'a>,
    pub(super) deletes: ListedDeletes<'a>,
    pub(super) listing: &'a mut Listing,
    pub(super) known: &'a mut Known,
}

/// A group or a stored series that matches the request of a listing.
struct Member {
    id: u128,
    family: Option<Family>,
    labels: Labels,
    /// For each Prometheus series of this member, the labels that are added to `labels`.
    derived: Arc<[Labels]>,
}

impl Collector<'_> {
    /// Adds the definitions that match to the listing. Each comes with a flag that is true if a
    /// delete may have hidden all its data; these are added only if data is left.
    pub(super) async fn add_definitions(
        &mut self,
        definitions: Vec<(Definition, bool)>,
    ) -> tributary_disk::Result<()> {
        let mut doubtful = Vec::new();
        for (definition, may_be_deleted) in definitions {
            match self.member(definition) {
                Some(member) if may_be_deleted => doubtful.push(member),
                Some(member) => self.add(&member)?,
                None => {}
            }
        }
        doubtful.retain(|member| self.wants(member));
        let ids = doubtful.iter().map(|member| member.id).collect();
        let with_data = self.deletes.with_data(ids).await?;
        for member in doubtful {
            if with_data.contains(&member.id) {
                self.add(&member)?;
            }
        }
        consume_budget().await;
        // Names and values are not charged by size, but the budget may still end the read.
        self.view.charge(0)
    }

    /// Adds a definition that no delete touches, and returns whether it matches.
    pub(super) fn add_definition(
        &mut self,
        definition: Definition,
    ) -> tributary_disk::Result<bool> {
        let Some(member) = self.member(definition) else { return Ok(false) };
        self.add(&member)?;
        Ok(true)
    }

    fn member(&mut self, definition: Definition) -> Option<Member> {
        let id = definition.id();
        let (family, mut labels) = match (self.request.data, definition) {
            (ListedData::SpanMetrics { naming, .. }, Definition::Group(_, group)) => {
                let labels = naming.labels(&group);
                (Some(group.family.clone()), labels)
            }
            (_, Definition::Group(_, group)) => (None, group.dimensions.clone()),
            (_, Definition::Series(_, labels)) => (None, labels),
        };
        let derived = self.known.derived(self.request.data, family.clone());
        if derived.is_empty() || !Matcher::all_match(self.request.matchers.iter().copied(), &labels)
        {
            return None;
        }
        if self.request.data.hides(NativeHistogram::PART_LABEL) {
            labels.remove(NativeHistogram::PART_LABEL);
        }
        Some(Member { id, family, labels, derived })
    }

    fn wants(&self, member: &Member) -> bool {
        member.derived.iter().chain([&member.labels]).any(|labels| self.listing.wants(labels))
    }

    fn add(&mut self, member: &Member) -> tributary_disk::Result<()> {
        if *self.listing.subject() != ListingSubject::Series {
            self.listing.add(&member.labels);
            for text in self.known.unlisted(member.family.clone(), &member.derived, self.listing) {
                self.listing.add_text(text);
            }
            return Ok(());
        }
        let known = self.listing.series().len();
        for derived in member.derived.iter() {
            let mut labels = member.labels.clone();
            for (name, value) in derived.iter() {
                labels.set(name, value);
            }
            self.listing.add(&labels);
        }
        self.view.charge((self.listing.series().len() - known) * member.labels.bytes())
    }
}
