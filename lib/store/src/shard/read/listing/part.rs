//! The steps of a listing in one index part. They do no IO: each says which rows the next needs.

use std::collections::BTreeSet;

use roaring::RoaringBitmap;
use tributary_model::{Family, Field};
use tributary_selection::{Listing, ListingSubject};

use super::collector::Collector;
use super::part_labels::PartLabels;
use super::part_rows::PartRows;
use super::request::ListedData;
use crate::family::Damaged;
use crate::index::{Directory, MatchedOrdinals, Member, Search, TermScan};
use crate::run::Run;

/// A listing's progress in one part. As in the index, "series" also stands for groups here.
pub(super) struct PartListing<'a> {
    pub(super) run: &'a Run,
    directory: &'a Directory,
    labels: PartLabels<'a>,
    search: Search<'a>,
    /// The term scan that tells the metric family of each group. `None` unless span metrics are
    /// listed, and the part has a family other than that of spans.
    families: Option<TermScan>,
    /// Whether the terms alone show both which series match and their listed names or values, so
    /// that no definitions are needed.
    has_exact_terms: bool,
    selected: RoaringBitmap,
    /// The term scans that find label names or values among the selected series. A scan that comes
    /// with a label's name finds the series that lack that label. A scan without a name finds
    /// values.
    scans: Vec<(Option<String>, TermScan)>,
    /// Names or values that the listing lacks, each with the selected series that have it.
    candidates: Vec<(String, RoaringBitmap)>,
}

impl<'a> PartListing<'a> {
    /// Begins the listing of an index part. Returns `None` if no series in it can match.
    pub(super) fn new<'c: 'a>(
        run: &'a Run,
        directory: &'a Directory,
        collector: &Collector<'c>,
    ) -> Option<Self> {
        let request = collector.request;
        let labels = PartLabels::new(directory, request.data);
        let (ambiguous, clear): (Vec<_>, Vec<_>) = request
            .matchers
            .iter()
            .copied()
            .partition(|matcher| labels.is_ambiguous(matcher.name()));
        let with_fields = clear
            .into_iter()
            .map(|matcher| (matcher, labels.field(matcher.name()).into_iter().collect()));
        let search = Search::from_fields(directory, with_fields)?;
        let has_exact_terms = ambiguous.is_empty()
            && match collector.listing.subject() {
                ListingSubject::Names => !labels.has_ambiguous(),
                ListingSubject::Values(label) => !labels.is_ambiguous(label),
                ListingSubject::Series => false,
            };
        let family = Field::Family.name();
        let has_families = matches!(request.data, ListedData::SpanMetrics { .. })
            && directory.fields().iter().any(|field| field.name == family);
        Some(PartListing {
            run,
            directory,
            labels,
            search,
            families: has_families.then(|| TermScan::for_field(directory, &family)),
            has_exact_terms,
            selected: RoaringBitmap::new(),
            scans: Vec::new(),
            candidates: Vec::new(),
        })
    }

    /// The term rows that [`select`](Self::select) needs.
    pub(super) fn selection_rows(&self) -> BTreeSet<u32> {
        let family_rows = self.families.iter().flat_map(TermScan::rows);
        self.search.rows().iter().copied().chain(family_rows).collect()
    }

    /// Selects the series of this index part that match the request. If the terms are exact, it
    /// also notes the names or values of their derived labels (`__name__` and `le`) as candidates.
    pub(super) fn select(
        &mut self,
        rows: &PartRows,
        collector: &mut Collector<'_>,
    ) -> Result<(), Damaged> {
        let data = collector.request.data;
        let search_rows = rows.rows(self.search.rows().iter().copied());
        let matching = self.search.series_refs(&search_rows)?.into_ordinals();
        if matching.is_empty() {
            return Ok(());
        }
        let by_family: Vec<_> = if let Some(scan) = &self.families {
            let postings = scan.postings(&rows.rows(scan.rows()), &matching, |_| true)?;
            let known = postings.into_iter().map(|(key, series)| (Family::from_key(&key), series));
            known.filter(|(family, _)| family.is_some()).collect()
        } else {
            let lists_spans = matches!(data, ListedData::SpanMetrics { .. });
            vec![(lists_spans.then_some(Family::Spans), matching)]
        };
        for (family, series) in by_family {
            let derived = collector.known.derived(data, family.clone());
            if derived.is_empty() {
                continue;
            }
            self.selected |= &series;
            if self.has_exact_terms {
                let texts = collector.known.unlisted(family, &derived, collector.listing);
                self.candidates.extend(texts.iter().map(|text| (text.clone(), series.clone())));
            }
        }
        if self.has_exact_terms && !self.selected.is_empty() {
            self.plan_scans(data, collector.listing);
        }
        Ok(())
    }

    fn plan_scans(&mut self, data: ListedData<'_>, listing: &Listing) {
        for (label, field) in self.labels.fields.iter().filter(|(label, _)| !data.hides(label)) {
            match listing.subject() {
                ListingSubject::Names if listing.wants_text(label) => {
                    let absence = TermScan::for_absence(self.directory, &field.name);
                    self.scans.push((Some(label.to_string()), absence));
                }
                ListingSubject::Values(wanted) if wanted.as_str() == &**label => {
                    let bound = listing.text_bound();
                    self.scans
                        .push((None, TermScan::for_values(self.directory, &field.name, bound)));
                }
                _ => {}
            }
        }
    }

    /// The term rows that [`add_terms`](Self::add_terms) needs.
    pub(super) fn term_rows(&self) -> BTreeSet<u32> {
        self.scans.iter().flat_map(|(_, scan)| scan.rows()).collect()
    }

    /// Finds the label names or values of the selected series in the term rows. They are added to
    /// the listing at once if no delete touches the part's day, and otherwise remain candidates.
    pub(super) fn add_terms(
        &mut self,
        rows: &PartRows,
        collector: &mut Collector<'_>,
    ) -> Result<(), Damaged> {
        let listing = &mut *collector.listing;
        for (name, scan) in std::mem::take(&mut self.scans) {
            let rows = rows.rows(scan.rows());
            let is_wanted = |value: &str| name.is_some() || listing.wants_text(value);
            let mut postings = scan.postings(&rows, &self.selected, is_wanted)?;
            match name {
                Some(name) => {
                    let lacking = postings.pop().map(|(_, series)| series).unwrap_or_default();
                    self.candidates.push((name, &self.selected - lacking));
                }
                None => self.candidates.append(&mut postings),
            }
        }
        self.candidates.retain(|(text, series)| !series.is_empty() && listing.wants_text(text));
        if !collector.deletes.touch(self.run.day()) {
            for (text, _) in std::mem::take(&mut self.candidates) {
                listing.add_text(&text);
            }
        }
        Ok(())
    }

    /// The selected series for which the index terms are not enough, because their labels are
    /// needed or they may be deleted. [`add_members`](Self::add_members) needs their member rows.
    pub(super) fn unsettled(&self) -> MatchedOrdinals {
        let mut ordinals = RoaringBitmap::new();
        if self.has_exact_terms {
            for (_, series) in &self.candidates {
                ordinals |= series;
            }
        } else {
            ordinals.clone_from(&self.selected);
        }
        MatchedOrdinals::from_ordinals(self.directory, ordinals)
    }

    /// Adds each candidate name or value to the listing if at least one series with it is untouched
    /// by deletes. `members` are the series in `unsettled`. Returns the members whose definitions
    /// are still needed, each with a flag that is true if it may be deleted.
    pub(super) fn add_members(
        self,
        unsettled: MatchedOrdinals,
        members: Vec<Member>,
        collector: &mut Collector<'_>,
    ) -> Vec<(Member, bool)> {
        let day = self.run.day();
        let may_hide = |member: &Member| collector.deletes.may_hide(member.id, day);
        if !self.has_exact_terms {
            return members
                .into_iter()
                .map(|member| {
                    let may_be_deleted = may_hide(&member);
                    (member, may_be_deleted)
                })
                .collect();
        }
        let ordinals = unsettled.into_ordinals();
        let deleted: Vec<_> =
            ordinals.iter().zip(members).filter(|(_, member)| may_hide(member)).collect();
        let deleted_ordinals: RoaringBitmap = deleted.iter().map(|(at, _)| *at).collect();
        let mut doubtful = RoaringBitmap::new();
        for (text, series) in &self.candidates {
            if series.is_subset(&deleted_ordinals) {
                doubtful |= series;
            } else {
                collector.listing.add_text(text);
            }
        }
        let needed = deleted.into_iter().filter(|(at, _)| doubtful.contains(*at));
        needed.map(|(_, member)| (member, true)).collect()
    }
}
