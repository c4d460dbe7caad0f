//! Blocks: the deltas of one group and layout in one time partition. A partition may have several blocks, whose
//! deltas are summed when they are read.
//!
//! ```text
//! rows · first end · gaps · shift │ counts │ which buckets are not empty · omitted bucket · other buckets … │ sums
//! ```
//!
//! Gaps, counts, buckets and sums are encoded by [`mod@column`]. Counts and buckets are stored without their common low
//! zero bits (`shift`): an unsampled span counts as 1024 units. The largest bucket is omitted if it follows from the
//! counts and the other buckets. A reader that needs only counts does not decode the rest.

mod block;
pub(crate) mod summary;
mod sums;

use std::ops::Range;

use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_model::{GroupId, Layout, LayoutId, Tenant, WindowEnd};

pub(crate) use self::block::Block;
use self::summary::Resolution;
use self::sums::EstimatedSums;
use super::partition::TimePartition;
use super::{Damaged, KeyReader, KeyWriter, MAX_WINDOWS, Tier, column};
use crate::family::delta_columns::{DeltaColumns, Projection};

/// The key of a block, in any tier. The sum of a raw block has the same key in the family `totals`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BlockKey {
    pub(crate) tenant: Tenant,
    pub(crate) tier: Tier,
    pub(crate) group: GroupId,
    /// The start of the partition.
    pub(crate) partition_ms: i64,
    pub(crate) layout: LayoutId,
}

impl BlockKey {
    /// The common prefix of all rows of a month, so that a month can be deleted as one key range. `month_ms` is its
    /// start.
    pub(crate) fn of_month(tenant: &Tenant, tier: Tier, month_ms: i64) -> KeyWriter {
        KeyWriter::tenant(tenant).u8(tier as u8).time(month_ms)
    }

    /// The key of the row with this version.
    pub(crate) fn row(&self, version: u64) -> Vec<u8> {
        self.prefix().u64(version).done()
    }

    /// The common prefix of all rows of the partition in this layout.
    pub(crate) fn prefix(&self) -> KeyWriter {
        let month_ms = TimePartition::Month.start(self.partition_ms.saturating_add(1));
        let of_month = Self::of_month(&self.tenant, self.tier, month_ms);
        of_month.u128(self.group.0).time(self.partition_ms).u64(self.layout.0)
    }

    /// The key of a summary is decoded as that of its block.
    pub(crate) fn decode(row: &[u8]) -> Option<(Self, u64)> {
        let (prefix, version) = row.split_last_chunk()?;
        Some((Self::decode_prefix(prefix)?, u64::from_be_bytes(*version)))
    }

    pub(crate) fn decode_prefix(prefix: &[u8]) -> Option<Self> {
        let (tenant, mut r) = KeyReader::tenant(prefix)?;
        let tag = r.u8()?;
        let tier = Tier::of_tag(tag).or(Resolution::is_tag(tag).then_some(Tier::Raw))?;
        r.time()?;
        let group = GroupId(r.u128()?);
        let partition_ms = r.time()?;
        Some(BlockKey { tenant, tier, group, partition_ms, layout: LayoutId(r.u64()?) })
    }
}

/// Version 1 is retired.
const BLOCK_V2: u8 = 2;

/// Encodes windows. There must be some, and their ends must be multiples of `width_ms` apart.
fn encode(windows: &DeltaColumns, layout: &Layout, width_ms: i64) -> Vec<u8> {
    super::seal(BLOCK_V2, |w| write(windows, layout, width_ms, w))
}

fn decode(value: &[u8], layout: &Layout, width_ms: i64) -> Result<DeltaColumns, Damaged> {
    let mut windows = DeltaColumns::new(layout.buckets());
    read_behind(value, layout, width_ms, Projection::Sums, &mut windows)?;
    Ok(windows)
}

/// Whether a block can be appended with [`read_behind`]: it has no deleted windows, and begins after the end of
/// `windows`.
pub(crate) fn is_lagging(value: &[u8], windows: &DeltaColumns) -> bool {
    let first_end = || {
        let mut r = Reader::new(value.strip_prefix(&[BLOCK_V2])?);
        rows(&mut r, MAX_WINDOWS).ok()?;
        r.signed().ok()
    };
    first_end().is_some_and(|end| windows.ends.last() < Some(&WindowEnd(end)))
}

/// Appends the windows of a block. Leaves `windows` unchanged on error.
pub(crate) fn read_behind(
    value: &[u8],
    layout: &Layout,
    width_ms: i64,
    projection: Projection,
    windows: &mut DeltaColumns,
) -> Result<(), Damaged> {
    super::open(BLOCK_V2, value, |r| read(r, layout, width_ms, MAX_WINDOWS, projection, windows))
}

/// Number of windows in a block, read from its first bytes only.
pub(crate) fn windows_of(value: &[u8]) -> u64 {
    let mut r = Reader::new(value.get(1..).unwrap_or_default());
    rows(&mut r, MAX_WINDOWS).map_or(0, |rows| rows as u64)
}

fn write(windows: &DeltaColumns, layout: &Layout, width_ms: i64, w: &mut Writer) {
    w.varint(windows.len() as u64);
    write_ends(windows.ends(), width_ms, w);
    let units = || windows.buckets().iter().flatten().chain(windows.counts());
    let shift = units().fold(0, |all, units| all | units).trailing_zeros() % u64::BITS;
    w.u8(shift as u8);
    write_units(windows.counts(), shift, w);
    write_buckets(windows, shift, w);
    let estimated = EstimatedSums::of(layout, windows.buckets(), 0..windows.len(), shift);
    estimated.write(&windows.sum_us, w);
}

/// Appends windows. Leaves `windows` unchanged on error.
fn read(
    r: &mut Reader<'_>,
    layout: &Layout,
    width_ms: i64,
    max_rows: u64,
    projection: Projection,
    windows: &mut DeltaColumns,
) -> Result<(), DecodeError> {
    let before = windows.len();
    let read = rows(r, max_rows)
        .and_then(|rows| read_columns(r, layout, width_ms, rows, projection, windows));
    read.inspect_err(|_| windows.truncate(before))
}

fn read_columns(
    r: &mut Reader<'_>,
    layout: &Layout,
    width_ms: i64,
    rows: usize,
    projection: Projection,
    windows: &mut DeltaColumns,
) -> Result<(), DecodeError> {
    let before = windows.len();
    read_ends(r, rows, width_ms, &mut windows.ends)?;
    reserve_rows(&mut windows.count, windows.ends.capacity());
    let shift = match u32::from(r.u8()?) {
        shift @ 0..u64::BITS => shift,
        _ => return Err(DecodeError::Bad("block: shift")),
    };
    column::read_into(r, rows, shift, &mut windows.count, before)?;
    windows.count.resize(before + rows, 0);
    if projection >= Projection::Buckets {
        read_buckets(r, before..before + rows, shift, windows)?;
    }
    if projection >= Projection::Sums {
        let estimated = EstimatedSums::of(layout, &windows.buckets, before..before + rows, shift);
        reserve_rows(&mut windows.sum_us, windows.ends.capacity());
        windows.sum_us.resize(before, 0);
        estimated.read(r, &mut windows.sum_us)?;
    } else {
        r.raw(r.left())?;
    }
    // Fill columns that earlier rows have and this read did not ask for.
    windows.level();
    Ok(())
}

fn rows(r: &mut Reader<'_>, most: u64) -> Result<usize, DecodeError> {
    match r.varint()? {
        rows if (1..=most).contains(&rows) => Ok(rows as usize),
        _ => Err(DecodeError::Bad("block: rows")),
    }
}

fn write_ends(ends: &[WindowEnd], width_ms: i64, w: &mut Writer) {
    w.signed(ends[0].0);
    let gap = |pair: &[WindowEnd]| ((pair[1].0 - pair[0].0) / width_ms - 1) as u64;
    column::write(&ends.windows(2).map(gap).collect::<Vec<_>>(), w);
}

fn read_ends(
    r: &mut Reader<'_>,
    rows: usize,
    width_ms: i64,
    ends: &mut Vec<WindowEnd>,
) -> Result<(), DecodeError> {
    let mut end = r.signed()?;
    let mut gaps = column::read(r, rows - 1)?;
    gaps.resize(rows - 1, 0);
    ends.reserve(rows);
    ends.push(WindowEnd(end));
    for gap in gaps {
        let windows = i64::try_from(gap).ok().and_then(|gap| gap.checked_add(1));
        let next = windows.and_then(|windows| end.checked_add(windows.checked_mul(width_ms)?));
        end = next.ok_or(DecodeError::Bad("block: window"))?;
        ends.push(WindowEnd(end));
    }
    Ok(())
}

fn write_buckets(windows: &DeltaColumns, shift: u32, w: &mut Writer) {
    let buckets = windows.buckets();
    let mut filled = vec![0u8; buckets.len().div_ceil(8)];
    let of = || buckets.iter().enumerate().filter(|(_, units)| !units.is_empty());
    of().for_each(|(bucket, _)| filled[bucket / 8] |= 1 << (bucket % 8));
    w.raw(&filled);
    let omitted = omittable_bucket(windows);
    w.varint(omitted.map_or(0, |bucket| bucket as u64 + 1));
    for (_, units) in of().filter(|(bucket, _)| Some(*bucket) != omitted) {
        write_units(units, shift, w);
    }
}

fn read_buckets(
    r: &mut Reader<'_>,
    rows: Range<usize>,
    shift: u32,
    windows: &mut DeltaColumns,
) -> Result<(), DecodeError> {
    let DeltaColumns { ends, count, buckets, .. } = windows;
    let filled = r.raw(buckets.len().div_ceil(8))?;
    let omitted = match r.varint()? {
        0 => None,
        bucket if bucket <= buckets.len() as u64 => Some(bucket as usize - 1),
        _ => return Err(DecodeError::Bad("block: bucket")),
    };
    let is_filled = |bucket: usize| filled[bucket / 8] & 1 << (bucket % 8) != 0;
    for (bucket, units) in buckets.iter_mut().enumerate() {
        if is_filled(bucket) && Some(bucket) != omitted {
            reserve_rows(units, ends.capacity());
            column::read_into(r, rows.len(), shift, units, rows.start)?;
        }
    }
    if let Some(bucket) = omitted {
        // A column that is too short for these rows is zero in all of them, and is not subtracted.
        let mut units = std::mem::take(&mut buckets[bucket]);
        reserve_rows(&mut units, ends.capacity());
        units.resize(rows.start, 0);
        units.extend_from_slice(&count[rows.clone()]);
        subtract(&mut units[rows.start..], buckets, rows);
        buckets[bucket] = units;
    }
    Ok(())
}

/// Reserves memory for all rows at once if the column is empty.
fn reserve_rows<T>(column: &mut Vec<T>, rows: usize) {
    if column.is_empty() {
        column.reserve_exact(rows);
    }
}

fn write_units(units: &[u64], shift: u32, w: &mut Writer) {
    column::write(&units.iter().map(|units| units >> shift).collect::<Vec<_>>(), w);
}

/// Returns the bucket with the most spans, if the buckets of each row add up to its count.
fn omittable_bucket(windows: &DeltaColumns) -> Option<usize> {
    let mut rest = windows.counts().to_vec();
    subtract(&mut rest, windows.buckets(), 0..windows.len());
    let nothing = rest.iter().all(|units| *units == 0);
    let spans = |units: &Vec<u64>| units.iter().map(|units| u128::from(*units)).sum::<u128>();
    let filled = windows.buckets().iter().enumerate().filter(|(_, units)| !units.is_empty());
    filled.max_by_key(|(_, units)| spans(units)).filter(|_| nothing).map(|(bucket, _)| bucket)
}

/// Subtracts all buckets from the counts of the given rows.
fn subtract(counts: &mut [u64], buckets: &[Vec<u64>], rows: Range<usize>) {
    for units in buckets.iter().filter_map(|units| units.get(rows.clone())) {
        counts.iter_mut().zip(units).for_each(|(rest, units)| *rest = rest.wrapping_sub(*units));
    }
}

#[cfg(test)]
#[path = "blocks_test.rs"]
mod tests;
