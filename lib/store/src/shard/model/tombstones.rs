//! The deletes of a shard, as queries and compaction apply them.
//!
//! A delete hides the data that was applied before it. For data in the head, the number of applied
//! entries shows what came first; for a run, its version does. The checkpoint that contains the
//! delete leaves the deleted data out of its own runs, and so does compaction from then on. So only
//! runs of earlier versions have to be filtered.
//!
//! ```text
//! head   until < at            hidden          runs of versions before the delete's      hidden
//! ───────────────── delete ─▶ ───────          ──── the delete's checkpoint ─▶ ─────────────────
//! head   until > at            visible         runs of that version and later ones       visible
//! ```
//!
//! Deleted windows become **silent**: they give no samples any more, but counters still include
//! them, so that no counter falls. The silent windows of an hour are merged into one. It counts
//! from the start of the hour, or of the deleted range if that is later.
//!
//! The data of an **expired** series (`is_expired_series`) is hidden in the same way, but counters
//! do not include it any more. None of it is retained, so the tombstone itself is removed once no
//! run contains such data. The deletion of a tenant **erases** its counters too.

use std::collections::BTreeMap;

use tributary_model::{Exemplars, Point, Tenant, WindowEnd};
use tributary_time::{Millis, Timestamp};

use crate::definition::SeriesRef;
use crate::delete::{DeleteCommand, DeleteId, TimeRange};
use crate::family::blocks::{Block, Windows};
use crate::family::commit::CheckpointRow;
use crate::family::tombstone::Tombstone;
use crate::family::{HOUR, RetentionCutoffs, Tier};
use crate::run::{Content, Run};

/// How far the highest watermark of a shard is behind the present at most.
const WATERMARK_LAG: Millis = Millis::from_secs(30);

/// All deletes of a shard, in the order in which they were applied.
#[derive(Clone, Debug, Default)]
pub(crate) struct TombstoneSet {
    all: Vec<Tombstone>,
    /// For each tenant, the indexes into `all` of its deletes that match a series of this shard. So
    /// a read does not look at the deletes of other tenants.
    matching: BTreeMap<Tenant, Vec<usize>>,
}

/// Says when data was written, in a form that tells whether that was before or after a delete. A
/// delete hides only earlier data.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WriteVersion {
    /// The data is in the head. The value is the number of log entries that had been applied up to
    /// and including it.
    Entry(u64),
    /// The data is in a run of this version.
    Run(u64),
}

/// The deletes that match one group or series.
#[derive(Clone, Debug, Default)]
pub(crate) struct SeriesTombstones<'a> {
    tombstones: Vec<&'a Tombstone>,
}

impl TombstoneSet {
    pub(crate) fn push(&mut self, tombstone: Tombstone) {
        if !tombstone.delete.groups.is_empty() || !tombstone.delete.series.is_empty() {
            self.matching.entry(tombstone.delete.tenant.clone()).or_default().push(self.all.len());
        }
        self.all.push(tombstone);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Tombstone> {
        self.all.iter()
    }

    pub(crate) fn contains_id(&self, id: DeleteId) -> bool {
        self.all.iter().any(|tombstone| tombstone.is(id))
    }

    /// Removes the deletes of a tenant whose whole range has expired.
    pub(crate) fn remove_expired(&mut self, tenant: &Tenant, cutoffs: RetentionCutoffs) {
        self.retain(|tombstone| {
            tombstone.delete.tenant != *tenant || !tombstone.is_expired(cutoffs)
        });
    }

    /// Removes the tombstones of expired series up to the log entry `cleared`, whose data no run
    /// contains any more.
    pub(crate) fn remove_cleared(&mut self, cleared: u64) {
        self.retain(|tombstone| !tombstone.is_done(cleared));
    }

    fn retain(&mut self, stays: impl Fn(&Tombstone) -> bool) {
        if !self.all.iter().all(&stays) {
            let before = std::mem::take(self).all;
            for tombstone in before.into_iter().filter(stays) {
                self.push(tombstone);
            }
        }
    }

    /// The deletes that no checkpoint contains yet.
    pub(crate) fn fresh(&self) -> impl Iterator<Item = &Tombstone> {
        self.all.iter().filter(|tombstone| tombstone.commit.is_none())
    }

    /// Notes which deletes a durable checkpoint contains.
    pub(crate) fn written(&mut self, row: CheckpointRow) {
        for tombstone in &mut self.all {
            if tombstone.commit.is_none() && tombstone.at <= row.applied {
                tombstone.commit = Some(row.id);
            }
        }
    }

    /// Whether a delete lies between two batches: it was applied after entry `first`, and no later
    /// than entry `second`.
    pub(crate) fn separates(&self, first: u64, second: u64) -> bool {
        self.all.iter().rev().any(|tombstone| first < tombstone.at && tombstone.at <= second)
    }

    /// The log entry of the last delete that matches a group or series of a tenant, or else 0.
    pub(crate) fn last_entry(&self, tenant: &Tenant) -> u64 {
        let last = self.matching.get(tenant).and_then(|indexes| indexes.last());
        last.map_or(0, |index| self.all[*index].at)
    }

    /// The deletes that clients have requested, and that match a group of a tenant.
    pub(crate) fn for_groups(&self, tenant: &Tenant) -> impl Iterator<Item = &Tombstone> {
        let requested = self.for_tenant(tenant).filter(|tombstone| !tombstone.is_expired_series);
        requested.filter(|tombstone| !tombstone.delete.groups.is_empty())
    }

    /// The ranges in which windows of any group of a tenant were deleted.
    pub(crate) fn deleted_group_ranges(&self, tenant: &Tenant) -> Vec<TimeRange> {
        self.for_groups(tenant).map(|tombstone| tombstone.delete.range).collect()
    }

    /// The deletes that match one group or series of a tenant.
    pub(crate) fn for_series(
        &self,
        tenant: &Tenant,
        series_ref: SeriesRef,
    ) -> SeriesTombstones<'_> {
        let tombstones = self
            .for_tenant(tenant)
            .filter(|tombstone| match series_ref {
                SeriesRef::Group(id) => tombstone.delete.groups.binary_search(&id).is_ok(),
                SeriesRef::Series(id) => tombstone.delete.series.binary_search(&id).is_ok(),
            })
            .collect();
        SeriesTombstones { tombstones }
    }

    fn for_tenant(&self, tenant: &Tenant) -> impl Iterator<Item = &Tombstone> + use<'_> {
        let indexes = self.matching.get(tenant).into_iter().flatten();
        indexes.map(|index| &self.all[*index])
    }
}

impl SeriesTombstones<'_> {
    pub(crate) fn is_empty(&self) -> bool {
        self.tombstones.is_empty()
    }

    pub(crate) fn ranges(&self) -> impl Iterator<Item = TimeRange> {
        let deletes = self.tombstones.iter().filter(|tombstone| !tombstone.is_expired_series);
        deletes.map(|tombstone| tombstone.delete.range)
    }

    /// The ranges in which these deletes can have removed results of rules. A delete without an end
    /// reaches into the future, where there were none yet.
    pub(crate) fn ranges_of_results(&self) -> impl Iterator<Item = TimeRange> {
        let deletes = self.tombstones.iter().filter(|tombstone| !tombstone.is_expired_series);
        deletes.map(|Tombstone { delete, applied_at, .. }| {
            let last = applied_at.map_or(Timestamp::MAX, |time| time.saturating_add(WATERMARK_LAG));
            TimeRange { to: delete.range.to.min(last), ..delete.range }
        })
    }

    /// Whether any of these deletes may hide data of this version in this range.
    pub(crate) fn affect(&self, version: WriteVersion, range: TimeRange) -> bool {
        self.tombstones.iter().any(|tombstone| tombstone.affects(version, range))
    }

    /// Whether the series has expired or was erased after its data was written to `run`.
    pub(crate) fn have_expired(&self, run: &Run) -> bool {
        let mut expired = self.tombstones.iter().filter(|tombstone| tombstone.erases());
        expired.any(|tombstone| tombstone.affects(WriteVersion::Run(run.version), run.period()))
    }

    /// Hides the deleted windows of a block.
    pub(crate) fn hide(&self, version: WriteVersion, block: &mut Block) {
        for tombstone in &self.tombstones {
            if tombstone.applies_to(version) {
                tombstone.hide(block);
            }
        }
    }

    /// The samples that are not deleted.
    pub(crate) fn visible_points(
        &self,
        version: WriteVersion,
        points: impl Iterator<Item = Point>,
    ) -> impl Iterator<Item = Point> {
        let hides = move |tombstone: &Tombstone, time| {
            tombstone.applies_to(version) && tombstone.delete.range.contains(time)
        };
        points.filter(move |(time, _)| {
            !self.tombstones.iter().any(|tombstone| hides(tombstone, *time))
        })
    }

    /// Removes the exemplars whose minute lies in a range that was deleted after they were written.
    /// A group has one exemplar for each minute.
    pub(crate) fn hide_exemplars(&self, version: WriteVersion, exemplars: &mut Exemplars) {
        for tombstone in self.tombstones.iter().filter(|tombstone| tombstone.applies_to(version)) {
            exemplars.retain(|minute| !tombstone.delete.range.contains(minute));
        }
    }
}

impl Tombstone {
    /// Whether the delete was applied after the data of that version.
    fn applies_to(&self, version: WriteVersion) -> bool {
        match version {
            WriteVersion::Entry(entries) => entries < self.at,
            WriteVersion::Run(version) => self.commit.is_none_or(|commit| version < commit),
        }
    }

    /// Whether the delete also takes its data out of the counters.
    fn erases(&self) -> bool {
        self.is_expired_series || self.delete.id.erases()
    }

    fn affects(&self, version: WriteVersion, range: TimeRange) -> bool {
        self.applies_to(version) && !self.delete.range.intersection(range).is_empty()
    }

    /// Whether a run of the delete's tenant may still have data that the delete hides.
    pub(crate) fn may_affect(&self, run: &Run) -> bool {
        let DeleteCommand { groups, series, .. } = &*self.delete;
        let may_have_ids = match run.content {
            Content::Samples => run.may_have(series, |id| id.0),
            Content::Deltas { .. } | Content::Exemplars => run.may_have(groups, |id| id.0),
            // A group is never read from the sums of a day in which it has deletes.
            Content::Index(_) | Content::MonthIndex(_) | Content::DaySums(_) => false,
            // Operation sums that a delete affects are dropped, and made again.
            Content::OperationSums { .. } => false,
        };
        may_have_ids && self.affects(WriteVersion::Run(run.version), run.period())
    }

    /// The ids whose data the delete hides in `run`: those of its series if the run has samples,
    /// and otherwise those of its groups.
    pub(crate) fn ids_in(&self, run: &Run) -> Vec<u128> {
        match run.content {
            Content::Samples => self.delete.series.iter().map(|id| id.0).collect(),
            _ => self.delete.groups.iter().map(|id| id.0).collect(),
        }
    }

    /// Whether a client requested this delete under that id.
    pub(crate) fn is(&self, id: DeleteId) -> bool {
        !self.is_expired_series && self.delete.id == id
    }

    /// Whether the whole range has expired, so that there is nothing left to hide.
    pub(crate) fn is_expired(&self, cutoffs: RetentionCutoffs) -> bool {
        let expired_to = cutoffs.hours.min(cutoffs.exemplars).min(cutoffs.samples);
        !self.is_expired_series && self.delete.range.to <= expired_to
    }

    /// Whether this is a tombstone of expired series that is no longer needed, because no run
    /// contains their data any more. `cleared` is the log entry of the last purged tombstone.
    pub(crate) fn is_done(&self, cleared: u64) -> bool {
        self.is_expired_series && self.commit.is_some() && self.at <= cleared
    }

    fn hide(&self, block: &mut Block) {
        let range = self.delete.range;
        if self.erases() {
            for windows in [&mut block.visible, &mut block.hidden] {
                windows
                    .move_to(&mut Windows::default(), |window| window.end.timestamp() <= range.to);
            }
            return;
        }
        block.visible.move_to(&mut block.hidden, |window| {
            let is_deleted = range.contains(self.cutoffs.window(window.end).timestamp());
            if is_deleted {
                window.end = self.silent_end(window.end);
                window.first = window.end;
            }
            is_deleted
        });
    }

    /// The end to which a deleted window is moved, and from which counters include it: just after
    /// the start of its hour, or of the deleted range if that is later. A window that is
    /// downsampled already keeps its end.
    fn silent_end(&self, end: WindowEnd) -> WindowEnd {
        if self.cutoffs.tier(end) != Some(Tier::Raw) {
            return end;
        }
        WindowEnd::at(HOUR.start(end.timestamp()).max(self.delete.range.from) + Millis::ONE)
    }
}
