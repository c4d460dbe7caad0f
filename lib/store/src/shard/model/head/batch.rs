//! One applied batch in the head, as it was encoded.
//!
//! A group takes the bytes of its deltas, 16 for its id and 4 for the end of its deltas. Queries
//! find a group by binary search; a checkpoint reads all of them in order.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use thiserror::Error;
use tributary_model::codec::DecodeError;
use tributary_model::{
    Delta, Deltas, Exemplars, ExemplarsByGroup, Family, GroupId, Layout, LayoutId, Limit,
    LimitExceeded, Point, REFERENCE_BYTES, Section, Tenant, WindowEnd, points_bytes, sections,
};
use tributary_time::Timestamp;

use super::pending_index::PendingIndex;
use super::samples::SampleBatch;
use crate::definition::SeriesRef;
use crate::family::Day;
use crate::family::samples::SampleKind;
use crate::shard::model::active_series::ActiveSeriesCache;
use crate::shard::model::ingested_samples::{SamplesByDay, samples_per_window};
use crate::shard::model::lateness::Lateness;

/// The data of one applied batch in the head, or of several that have been merged.
#[derive(Clone, Debug, Default)]
pub(crate) struct HeadBatch {
    /// Number of entries applied, up to and including this batch.
    until: u64,
    /// Each tenant's part of the batch, sorted by tenant. The parts are behind pointers, so that a
    /// search touches little memory, and a merge copies only those that change.
    tenants: Vec<(Tenant, Arc<TenantBatch>)>,
    bytes: usize,
}

/// One tenant's part of a [`HeadBatch`].
#[derive(Clone, Debug, Default)]
pub(crate) struct TenantBatch {
    /// The deltas of each layout, sorted by layout id.
    pub(crate) layouts: Vec<LayoutBatch>,
    originals: SampleBatch,
    corrections: SampleBatch,
    pub(crate) exemplars: BTreeMap<GroupId, Exemplars>,
    /// Number of samples that were dropped, since another value already existed for their time.
    pub(crate) conflicts: u64,
    pub(crate) pending_index: PendingIndex,
    pub(crate) ingested: SamplesByDay,
    /// An estimate of the memory that a checkpoint needs to decode the deltas of the largest group,
    /// in bytes. A bucket takes up to 16 times as many bytes decoded as encoded.
    decoded_bytes: usize,
}

/// Why a shard rejects the content of a batch.
#[derive(Debug, Error)]
pub(crate) enum InvalidBatch {
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error(transparent)]
    Limit(#[from] LimitExceeded),
}

/// The deltas of one tenant and layout in a batch, still encoded.
#[derive(Clone, Debug)]
pub(crate) struct LayoutBatch {
    pub(crate) id: LayoutId,
    pub(crate) layout: Arc<Layout>,
    /// When the last batch that was merged into this one was received.
    pub(crate) received: Timestamp,
    /// The end of the earliest window.
    pub(crate) first_end: WindowEnd,
    /// The end of the latest window.
    pub(crate) last_end: WindowEnd,
    /// The ids of the groups, in ascending order.
    groups: Vec<GroupId>,
    /// For each group, where its part of `deltas` ends.
    ends: Vec<u32>,
    deltas: Vec<u8>,
}

/// Approximate memory of a map entry, in bytes, without what it points to.
const NODE_BYTES: usize = 64;
/// The bytes that a batch is charged against [`Limit::INDEXED_BYTES`] for each day on which a
/// tenant has data in it, since each such day gets an index part. A batch with all days since 1970
/// still fits.
const DAY_BYTES: usize = 2 << 10;

impl HeadBatch {
    /// Decodes and checks the payload of a batch. Also returns the size of the batch as
    /// [`Limit::INDEXED_BYTES`] counts it.
    ///
    /// `is_home` says whether an id belongs to this shard. `active_series` has the series whose
    /// definitions and days need not be stored again. `wanted` gets the encoded labels and the
    /// samples of each series, and returns the samples that are to be stored. The labels of a
    /// reference are empty. `lateness` gets the times of all data.
    pub(crate) fn read(
        payload: &[u8],
        received: Timestamp,
        is_home: impl Fn(SeriesRef) -> bool,
        active_series: &ActiveSeriesCache,
        lateness: &mut Lateness,
        mut wanted: impl for<'p> FnMut(&Tenant, &[u8], &'p [Point]) -> &'p [Point],
    ) -> Result<(Self, usize), InvalidBatch> {
        Limit::BATCH_BYTES.check(payload.len())?;
        let mut tenants = Vec::<(Tenant, TenantBatch)>::new();
        let mut has_strays = false;
        let mut largest_group = 0;
        // This size must not depend on `active_series`, which differs between replicas.
        let mut indexed_bytes = payload.len();
        sections(payload, |section| {
            if let Section::Tenant(tenant) = section {
                lateness.begin_tenant(&tenant);
                tenants.push((tenant, TenantBatch::default()));
                return Ok(());
            }
            let (tenant, tenant_batch) =
                tenants.last_mut().expect("a tenant section precedes all others");
            match section {
                Section::Tenant(_) => {}
                Section::Layout(_, layout) if layout.window_width() < Layout::MIN_WINDOW => {
                    return Err(DecodeError::Bad("layout: its windows are shorter than a second"));
                }
                Section::Layout(id, layout) => {
                    tenant_batch.layouts.push(LayoutBatch::new(id, Arc::new(layout), received));
                }
                Section::Group { id, definition, deltas } => {
                    has_strays |= !is_home(SeriesRef::Group(id));
                    let layout_batch = tenant_batch
                        .layouts
                        .last_mut()
                        .expect("a layout section precedes its groups");
                    let family = Family::from_encoded(definition).unwrap_or_default();
                    let samples = samples_per_window(&family, &layout_batch.layout);
                    let (days, windows) = count_windows(deltas, layout_batch, |end, day| {
                        tenant_batch.ingested.add(day, samples);
                        if family == Family::Otlp {
                            lateness.add_sample(end);
                        } else {
                            lateness.add_spans(end);
                        }
                    })?;
                    let decoded_bytes = windows * 2 * size_of::<Delta>()
                        + deltas.bytes().len() * size_of::<(u16, u64)>();
                    tenant_batch.decoded_bytes = tenant_batch.decoded_bytes.max(decoded_bytes);
                    largest_group = largest_group.max(definition.len());
                    indexed_bytes += days.len().saturating_sub(1) * definition.len();
                    let group = SeriesRef::Group(id);
                    let is_indexed = |day| active_series.has(tenant, day, id.0);
                    tenant_batch.pending_index.insert(group, days, is_indexed, definition);
                    layout_batch.push(id, deltas.bytes());
                }
                Section::Series { id, labels, points } => {
                    has_strays |= !is_home(SeriesRef::Series(id));
                    let points = wanted(tenant, labels.unwrap_or_default(), points);
                    if points.is_empty() {
                        return Ok(());
                    }
                    tenant_batch.originals.push(id, points);
                    for (time, _) in points {
                        lateness.add_sample(*time);
                    }
                    let by_day =
                        || points.chunk_by(|a, b| Day::containing(a.0) == Day::containing(b.0));
                    for day_points in by_day() {
                        tenant_batch
                            .ingested
                            .add(Day::containing(day_points[0].0), day_points.len() as u64);
                    }
                    let Some(labels) = labels else {
                        indexed_bytes += REFERENCE_BYTES + points_bytes(points);
                        return Ok(());
                    };
                    let days: Vec<_> =
                        by_day().map(|day_points| Day::containing(day_points[0].0)).collect();
                    indexed_bytes += (days.len() - 1) * labels.len();
                    let series = SeriesRef::Series(id);
                    let is_indexed = |day| active_series.has(tenant, day, id.0);
                    tenant_batch.pending_index.insert(series, days, is_indexed, labels);
                }
            }
            Ok(())
        })?;
        if has_strays {
            return Err(
                DecodeError::Bad("batch: it contains groups or series of another shard").into()
            );
        }
        for (_, tenant_batch) in &tenants {
            indexed_bytes +=
                tenant_batch.decoded_bytes + tenant_batch.ingested.days().len() * DAY_BYTES;
        }
        Limit::SERIES_BYTES.check(largest_group)?;
        Limit::INDEXED_BYTES.check(indexed_bytes)?;
        tenants.retain(|(_, tenant_batch)| !tenant_batch.is_empty());
        for (_, tenant_batch) in &mut tenants {
            tenant_batch.shrink();
        }
        // A tenant's references follow the whole set.
        tenants.sort_by(|(a, _), (b, _)| a.cmp(b));
        tenants.dedup_by(|(later, references), (tenant, tenant_batch)| {
            let is_same = later == tenant;
            if is_same {
                *tenant_batch = tenant_batch.merged(references);
            }
            is_same
        });
        Ok((HeadBatch::new(tenants), indexed_bytes))
    }

    /// Turns the samples of a batch that was just read into corrections.
    pub(crate) fn into_corrections(mut self) -> Self {
        for (_, tenant_batch) in &mut self.tenants {
            let tenant_batch = Arc::make_mut(tenant_batch);
            tenant_batch.corrections = std::mem::take(&mut tenant_batch.originals);
        }
        self
    }

    pub(crate) fn from_exemplars(by_group: ExemplarsByGroup) -> Self {
        HeadBatch::new(
            by_group.into_iter().map(|(tenant, exemplars)| {
                (tenant, TenantBatch { exemplars, ..Default::default() })
            }),
        )
    }

    /// Makes a batch from the tenants' parts, which must be sorted by tenant. Empty parts are
    /// dropped.
    fn new(parts: impl IntoIterator<Item = (Tenant, TenantBatch)>) -> Self {
        let parts = parts.into_iter().filter(|(_, tenant_batch)| !tenant_batch.is_empty());
        let tenants = parts.map(|(tenant, part)| (tenant, Arc::new(part))).collect();
        let mut batch = HeadBatch { tenants, ..Default::default() };
        batch.measure();
        batch
    }

    /// Merges two batches. `later` was applied after this one.
    pub(crate) fn merged(&self, later: &HeadBatch) -> Self {
        let mut tenants = Vec::new();
        for (tenant, mine) in &self.tenants {
            let theirs = later.tenant(tenant);
            let merged = theirs.map_or_else(|| mine.clone(), |theirs| mine.merged(theirs).into());
            tenants.push((tenant.clone(), merged));
        }
        let only_later = later.tenants.iter().filter(|(tenant, _)| self.tenant(tenant).is_none());
        tenants.extend(only_later.cloned());
        tenants.sort_by(|(a, _), (b, _)| a.cmp(b));
        let mut merged = HeadBatch { until: later.until, tenants, ..Default::default() };
        merged.measure();
        merged
    }

    fn measure(&mut self) {
        self.bytes = self.tenants.iter().map(|(_, tenant_batch)| tenant_batch.bytes()).sum();
    }

    pub(crate) fn until(&self) -> u64 {
        self.until
    }

    pub(crate) fn set_until(&mut self, until: u64) {
        self.until = until;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.tenants.is_empty()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn tenant(&self, tenant: &Tenant) -> Option<&TenantBatch> {
        let at = self.tenants.binary_search_by(|(name, _)| name.cmp(tenant)).ok()?;
        Some(&self.tenants[at].1)
    }

    pub(crate) fn tenants(&self) -> impl Iterator<Item = (&Tenant, &TenantBatch)> {
        self.tenants.iter().map(|(tenant, tenant_batch)| (tenant, &**tenant_batch))
    }
}

/// Returns the days of a group's deltas (usually one), and the number of its windows. For each
/// window, it calls `visit` with its end and its day, and widens the time bounds of `layout_batch`.
fn count_windows(
    deltas: Deltas<'_>,
    layout_batch: &mut LayoutBatch,
    mut visit: impl FnMut(Timestamp, Day),
) -> Result<(Vec<Day>, usize), DecodeError> {
    let mut days = Vec::with_capacity(1);
    let mut windows = 0;
    deltas.each(None, &mut Delta::default(), |end, _| {
        let day = Day::containing(end.timestamp());
        visit(end.timestamp(), day);
        windows += 1;
        layout_batch.first_end = end.min(layout_batch.first_end);
        layout_batch.last_end = end.max(layout_batch.last_end);
        if days.last() != Some(&day) {
            days.push(day);
        }
    })?;
    Ok((days, windows))
}

impl TenantBatch {
    pub(crate) fn samples(&self, kind: SampleKind) -> &SampleBatch {
        match kind {
            SampleKind::Original => &self.originals,
            SampleKind::Correction => &self.corrections,
        }
    }

    fn is_empty(&self) -> bool {
        self.originals.is_empty()
            && self.corrections.is_empty()
            && self.exemplars.is_empty()
            && self.layouts.iter().all(|layout_batch| layout_batch.groups.is_empty())
    }

    pub(crate) fn has(&self, series_ref: SeriesRef) -> bool {
        match series_ref {
            SeriesRef::Group(id) => {
                self.exemplars.contains_key(&id)
                    || self
                        .layouts
                        .iter()
                        .any(|layout_batch| layout_batch.groups.binary_search(&id).is_ok())
            }
            SeriesRef::Series(id) => {
                self.originals.get(id).or_else(|| self.corrections.get(id)).is_some()
            }
        }
    }

    fn merged(&self, later: &TenantBatch) -> Self {
        let mut layouts: Vec<_> = self.layouts.iter().map(Cow::Borrowed).collect();
        for theirs in &later.layouts {
            match layouts.binary_search_by_key(&theirs.id, |mine| mine.id) {
                Ok(at) => layouts[at] = Cow::Owned(layouts[at].merged(theirs)),
                Err(at) => layouts.insert(at, Cow::Borrowed(theirs)),
            }
        }
        let (originals, conflicts) = self.originals.merged(&later.originals);
        let (corrections, _) = later.corrections.merged(&self.corrections);
        let mut exemplars = self.exemplars.clone();
        for (id, theirs) in &later.exemplars {
            exemplars.entry(*id).or_default().merge(theirs);
        }
        let mut pending_index = self.pending_index.clone();
        pending_index.add(&later.pending_index);
        let mut ingested = self.ingested.clone();
        ingested.merge(&later.ingested);
        TenantBatch {
            layouts: layouts.into_iter().map(Cow::into_owned).collect(),
            originals,
            corrections,
            exemplars,
            conflicts: self.conflicts + later.conflicts + conflicts,
            pending_index,
            ingested,
            decoded_bytes: self.decoded_bytes + later.decoded_bytes,
        }
    }

    fn shrink(&mut self) {
        self.originals.shrink();
        self.pending_index.sort();
        for layout_batch in &mut self.layouts {
            layout_batch.groups.shrink_to_fit();
            layout_batch.ends.shrink_to_fit();
            layout_batch.deltas.shrink_to_fit();
        }
    }

    pub(super) fn bytes(&self) -> usize {
        let exemplars = self.exemplars.values().map(|exemplars| NODE_BYTES * (1 + exemplars.len()));
        let deltas = self.layouts.iter().map(LayoutBatch::bytes);
        NODE_BYTES
            + deltas.chain(exemplars).sum::<usize>()
            + self.decoded_bytes
            + self.originals.bytes()
            + self.corrections.bytes()
            + self.pending_index.bytes()
    }
}

/// A cursor that finds the deltas of groups in a batch. It is fast if the groups are asked for in
/// ascending order.
pub(crate) struct BatchCursor<'a> {
    batch: &'a LayoutBatch,
    /// The index of the first group whose id is at least the one that was last asked for.
    at: usize,
}

impl<'a> BatchCursor<'a> {
    pub(crate) fn batch(&self) -> &'a LayoutBatch {
        self.batch
    }

    pub(crate) fn find(&mut self, id: GroupId) -> Option<Deltas<'a>> {
        let groups = &self.batch.groups;
        if self.at > 0 && groups[self.at - 1] >= id {
            self.at = 0;
        }
        // Look at the next groups first, at distances that double.
        let mut distance = 1;
        while groups.get(self.at + distance - 1).is_some_and(|group| *group < id) {
            self.at += distance;
            distance *= 2;
        }
        let end = groups.len().min(self.at + distance);
        self.at += groups[self.at..end].partition_point(|group| *group < id);
        (groups.get(self.at) == Some(&id)).then(|| self.batch.deltas(self.at))
    }
}

impl LayoutBatch {
    fn new(id: LayoutId, layout: Arc<Layout>, received: Timestamp) -> Self {
        LayoutBatch {
            id,
            layout,
            received,
            first_end: WindowEnd::at(Timestamp::MAX),
            last_end: WindowEnd::at(Timestamp::MIN),
            groups: Vec::new(),
            ends: Vec::new(),
            deltas: Vec::new(),
        }
    }

    fn push(&mut self, group: GroupId, deltas: &[u8]) {
        self.groups.push(group);
        self.deltas.extend_from_slice(deltas);
        self.ends
            .push(u32::try_from(self.deltas.len()).expect("a batch is far smaller than 4 GiB"));
    }

    fn merged(&self, later: &LayoutBatch) -> Self {
        let mut merged = LayoutBatch::new(self.id, self.layout.clone(), later.received);
        merged.first_end = self.first_end.min(later.first_end);
        merged.last_end = self.last_end.max(later.last_end);
        merged.deltas.reserve_exact(self.deltas.len() + later.deltas.len());
        let mut mine = self.groups().peekable();
        let mut theirs = later.groups().peekable();
        while let Some(id) = mine.peek().into_iter().chain(theirs.peek()).map(|(id, _)| *id).min() {
            let first = mine.next_if(|(mine, _)| *mine == id);
            let second = theirs.next_if(|(theirs, _)| *theirs == id);
            for (_, deltas) in first.iter().chain(&second) {
                merged.deltas.extend_from_slice(deltas.bytes());
            }
            merged.push(id, &[]);
        }
        merged
    }

    pub(crate) fn cursor(&self) -> BatchCursor<'_> {
        BatchCursor { batch: self, at: 0 }
    }

    pub(crate) fn groups(&self) -> impl Iterator<Item = (GroupId, Deltas<'_>)> {
        self.groups.iter().enumerate().map(|(at, id)| (*id, self.deltas(at)))
    }

    fn deltas(&self, at: usize) -> Deltas<'_> {
        let begin = at.checked_sub(1).map_or(0, |before| self.ends[before] as usize);
        Deltas::new(&self.deltas[begin..self.ends[at] as usize])
    }

    fn bytes(&self) -> usize {
        let group_bytes = size_of::<GroupId>() + size_of::<u32>();
        NODE_BYTES + self.groups.len() * group_bytes + self.deltas.len()
    }
}
