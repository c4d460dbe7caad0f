//! Reads an encoded [`DeltaSet`](crate::DeltaSet) section by section, in place, and checks all of
//! it.
//!
//! A shard may receive a million groups in each window. It needs only their ids and the bytes of
//! their deltas, so building maps would be a waste.
//!
//! A batch is either a set, or a set followed by [references](crate::batches::references):
//!
//! ```text
//! 4 · length of the set · the set · number of tenants · for each, its name and its references
//! ```

use crate::batches::references::ReferenceCoder;
use crate::batches::request_samples::read_series;
use crate::codec::{DecodeError, Reader};
use crate::id_hasher::IdHasher;
use crate::sample::{Point, SeriesId};
use crate::spans::delta::Delta;
use crate::spans::group::{Group, GroupId};
use crate::spans::layout::{Layout, LayoutId};
use crate::spans::window::WindowEnd;
use crate::tenant::Tenant;

/// The first byte of an encoded set: the version of its format.
pub(crate) const DELTA_SET_V1: u8 = 3;
/// The first byte of a batch that has references: series that are named by their id, without
/// labels.
pub(crate) const WITH_REFERENCES: u8 = 4;
/// The byte in front of a batch from which a core has removed rows. It needs format level 2.
pub(crate) const FILTERED: u8 = 5;

/// One element of an encoded batch, as it is read. A group or a series belongs to the tenant that
/// was read last, and a group also to the last layout. A tenant can occur twice: for its groups and
/// series with labels, and for its references, the series that are named only by id.
#[derive(Debug)]
pub enum Section<'a> {
    Tenant(Tenant),
    Layout(LayoutId, Layout),
    Group {
        id: GroupId,
        definition: &'a [u8],
        deltas: Deltas<'a>,
    },
    /// A series with its samples, whose times ascend. `labels` are encoded, and absent in a
    /// reference.
    Series {
        id: SeriesId,
        labels: Option<&'a [u8]>,
        points: &'a [Point],
    },
}

/// The encoded deltas of one group and layout, each after its window's end.
#[derive(Clone, Copy, Debug)]
pub struct Deltas<'a>(&'a [u8]);

impl<'a> Deltas<'a> {
    /// Wraps encoded deltas. `bytes` are those of one or several [`Deltas`], concatenated.
    pub fn new(bytes: &'a [u8]) -> Self {
        Deltas(bytes)
    }

    pub fn bytes(self) -> &'a [u8] {
        self.0
    }

    /// Passes each window's end and delta to `take`, in the order of the bytes. Without a layout
    /// the deltas have no buckets, which is faster. `delta` is the memory into which they are
    /// decoded.
    #[inline]
    pub fn each(
        self,
        layout: Option<&Layout>,
        delta: &mut Delta,
        take: impl FnMut(WindowEnd, &Delta),
    ) -> Result<(), DecodeError> {
        self.each_with(|_| layout, delta, take)
    }

    /// Passes each window's end and delta to `take`, with the buckets of only those windows for
    /// which `layout_for` returns the layout.
    #[inline]
    pub fn each_with<'l>(
        self,
        layout_for: impl Fn(WindowEnd) -> Option<&'l Layout>,
        delta: &mut Delta,
        mut take: impl FnMut(WindowEnd, &Delta),
    ) -> Result<(), DecodeError> {
        let mut r = Reader::new(self.0);
        while !r.is_empty() {
            let end = WindowEnd(r.signed()?);
            delta.read(&mut r, layout_for(end))?;
            take(end, delta);
        }
        Ok(())
    }
}

/// Reads all of `bytes` and passes each section to `take`. After an error, the sections that `take`
/// received must be discarded.
pub fn sections(
    bytes: &[u8],
    mut take: impl FnMut(Section<'_>) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    let bytes = bytes.strip_prefix(&[FILTERED]).unwrap_or(bytes);
    let [WITH_REFERENCES, rest @ ..] = bytes else { return set(bytes, &mut take) };
    let mut r = Reader::new(rest);
    set(r.bytes()?, &mut take)?;
    references(&mut r, &mut take)?;
    r.finish()
}

/// Whether [`filter_batch`](crate::filter_batch) has written a batch. Its digest is then that of
/// the original, so that a shard recognises a retry although the filter has changed.
pub fn is_filtered(batch: &[u8]) -> bool {
    batch.first() == Some(&FILTERED)
}

/// Whether at least three quarters of a batch are references, so that it is not worth compressing.
pub fn is_mostly_references(batch: &[u8]) -> bool {
    let [WITH_REFERENCES, rest @ ..] = batch else { return false };
    Reader::new(rest).bytes().is_ok_and(|set| set.len() <= batch.len() / 4)
}

fn set(
    bytes: &[u8],
    take: &mut impl FnMut(Section<'_>) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    let mut r = Reader::new(bytes);
    match r.u8()? {
        DELTA_SET_V1 => {}
        other => return Err(DecodeError::UnknownVersion(other)),
    }
    let mut tenants = Ascending::default();
    for _ in 0..r.varint()? {
        let tenant = Tenant::new(r.str()?).map_err(|_| DecodeError::Bad("tenant"))?;
        tenants.next(tenant.clone())?;
        take(Section::Tenant(tenant.clone()))?;
        let mut layouts = Ascending::default();
        let mut ids = GroupId::hasher(&tenant);
        for _ in 0..r.varint()? {
            let layout = Layout::decode(&mut r)?;
            let id = layout.id();
            layouts.next(id)?;
            take(Section::Layout(id, layout.clone()))?;
            groups(&mut r, bytes, &layout, &mut ids, take)?;
        }
        series(&mut r, &tenant, take)?;
    }
    r.finish()
}

fn groups<'a>(
    r: &mut Reader<'a>,
    bytes: &'a [u8],
    layout: &Layout,
    ids: &mut IdHasher,
    take: &mut impl FnMut(Section<'a>) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    let width_ms = layout.window_width().as_ms();
    let mut groups = Ascending::default();
    let mut delta = Delta::default();
    let at = |r: &Reader<'_>| bytes.len() - r.left();
    for _ in 0..r.varint()? {
        let begin = at(r);
        Group::skip(r)?;
        let definition = &bytes[begin..at(r)];
        let id = GroupId::from_encoded(ids, definition);
        groups.next(id)?;
        let count = r.varint()?;
        let begin = at(r);
        let mut ends = Ascending::default();
        for _ in 0..count {
            let end = r.signed()?;
            if end % width_ms != 0 {
                return Err(DecodeError::Bad("window: its layout does not have it"));
            }
            ends.next(end)?;
            delta.read(r, Some(layout))?;
        }
        take(Section::Group { id, definition, deltas: Deltas(&bytes[begin..at(r)]) })?;
    }
    Ok(())
}

fn series(
    r: &mut Reader<'_>,
    tenant: &Tenant,
    take: &mut impl FnMut(Section<'_>) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    let mut series = Ascending::default();
    let mut ids = SeriesId::hasher(tenant);
    let mut points = Vec::new();
    for _ in 0..r.varint()? {
        let labels = read_series(r, &mut points)?;
        let id = SeriesId::from_encoded(&mut ids, labels);
        let mut times = Ascending::default();
        series.next(id)?;
        for (time, _) in &points {
            times.next(*time)?;
        }
        take(Section::Series { id, labels: Some(labels), points: &points })?;
    }
    Ok(())
}

fn references(
    r: &mut Reader<'_>,
    take: &mut impl FnMut(Section<'_>) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    let mut tenants = Ascending::default();
    let mut points = Vec::new();
    let mut decoded_bytes = 0;
    for _ in 0..r.varint()? {
        let tenant = Tenant::new(r.str()?).map_err(|_| DecodeError::Bad("tenant"))?;
        tenants.next(tenant.clone())?;
        take(Section::Tenant(tenant))?;
        let mut series = Ascending::default();
        let mut coder = ReferenceCoder::default();
        for _ in 0..r.varint()? {
            let id = coder.read(r, &mut points, &mut decoded_bytes)?;
            let mut times = Ascending::default();
            series.next(id)?;
            for (time, _) in &points {
                times.next(*time)?;
            }
            take(Section::Series { id, labels: None, points: &points })?;
        }
    }
    Ok(())
}

/// Checks that keys are strictly ascending, as the canonical encoding requires.
struct Ascending<K>(Option<K>);

impl<K> Default for Ascending<K> {
    fn default() -> Self {
        Ascending(None)
    }
}

impl<K: Ord> Ascending<K> {
    fn next(&mut self, key: K) -> Result<(), DecodeError> {
        if self.0.as_ref().is_some_and(|last| *last >= key) {
            return Err(DecodeError::Bad("order of entries"));
        }
        self.0 = Some(key);
        Ok(())
    }
}
