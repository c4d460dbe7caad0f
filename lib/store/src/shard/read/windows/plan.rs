//! The plan of a read, which divides its groups into pages.

use std::sync::OnceLock;

use tributary_model::{GroupId, Tenant};

use super::read_range::{ReadRange, WindowRequest};
use super::sources::{PAGE_WINDOWS, Sources};
use crate::definition::SeriesRef;
use crate::run::SeriesKind;
use crate::shard::model::tombstones::SeriesTombstones;
use crate::shard::model::view::View;

/// The maximum number of groups in a page, however few slices they need.
const PAGE_GROUPS: usize = 1024;

pub(super) struct ReadPlan<'a> {
    pub(super) view: &'a View,
    pub(super) tenant: &'a Tenant,
    pub(super) request: &'a WindowRequest<'a>,
    pub(super) range: ReadRange,
    /// The sources of each [`SeriesKind`], without and with deletes. They are made when a group
    /// needs them.
    sources: [[OnceLock<Sources<'a>>; 2]; 4],
}

/// A group in a page of a read, with its deletes and the slices that it needs.
pub(super) struct PageGroup<'a> {
    /// The group's index among all groups of the read.
    pub(super) index: usize,
    pub(super) id: GroupId,
    pub(super) tombstones: SeriesTombstones<'a>,
    pub(super) sources: &'a Sources<'a>,
}

impl<'a> ReadPlan<'a> {
    pub(super) fn new(view: &'a View, tenant: &'a Tenant, request: &'a WindowRequest<'a>) -> Self {
        let range = ReadRange::new(request, view.cutoffs(tenant));
        ReadPlan { view, tenant, request, range, sources: Default::default() }
    }

    /// The groups of the next page: at least one, from the index `first` on.
    pub(super) fn next_groups(&self, groups: &[GroupId], first: usize) -> Vec<PageGroup<'_>> {
        let mut page = Vec::new();
        let mut windows = 0;
        for (index, &id) in groups.iter().enumerate().skip(first).take(PAGE_GROUPS) {
            let tombstones = self.view.deletes.for_series(self.tenant, SeriesRef::Group(id));
            let has_deletes = tombstones.ranges().next().is_some();
            let kind = SeriesKind::for_group(id);
            let sources = &self.sources[kind as usize - 1][usize::from(has_deletes)];
            let sources = sources.get_or_init(|| {
                let deleted = if has_deletes {
                    self.view.deletes.deleted_group_ranges(self.tenant)
                } else {
                    Vec::new()
                };
                let mut sources = Sources::new(self.request, self.range, deleted);
                sources.add_runs(self.view, self.tenant, kind);
                sources
            });
            windows += sources.windows;
            if windows > PAGE_WINDOWS && index > first {
                break;
            }
            page.push(PageGroup { index, id, tombstones, sources });
        }
        page
    }
}
