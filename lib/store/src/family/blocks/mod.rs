//! Blocks: the deltas of one group and layout in one time partition. A partition may have several
//! blocks, whose deltas are summed when they are read.
//!
//! ```text
//! rows · first end · gaps │ spans │ weights │ remainders │ sums │ the buckets of 128 windows │ of the next 128 │ …
//! ```
//!
//! Gaps, spans, weights and remainders are encoded by [`mod@column`]. A window's count is its
//! number of spans times their weight, plus a remainder if the weights differ; mostly the last two
//! columns take a few bytes. The [`sums`] and each chunk of [`buckets`] begin with their length, so
//! a reader skips what it does not need.

mod bit_stream;
mod block;
mod buckets;
pub(crate) mod summary;
mod sums;
mod windows;

use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_model::{Delta, GroupId, Layout, LayoutId, Tenant, WindowEnd};

pub(crate) use self::block::Block;
use self::buckets::{CHUNK_WINDOWS, ChunkReader, encode_chunk};
use self::summary::Resolution;
use self::sums::{Sums, encode_sums};
pub(crate) use self::windows::Windows;
use super::partition::TimePartition;
use super::{Damaged, KeyReader, KeyWriter, MAX_WINDOWS, Tier, column};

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
    /// The common prefix of all rows of a month, so that a month can be deleted as one key range.
    /// `month_ms` is its start.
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

/// Versions 1 to 3 are retired.
const BLOCK_V4: u8 = 4;

/// The parts of a block that a reader needs, beside the counts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted {
    /// Windows that end at this time or before may be left out.
    pub(crate) after_ms: i64,
    /// Later windows are left out.
    pub(crate) until_ms: i64,
    /// Windows that end at this time or before may lack their buckets.
    pub(crate) buckets_after_ms: i64,
    pub(crate) sums: bool,
}

impl Wanted {
    pub(crate) fn is_only_counts(self) -> bool {
        !self.sums && self.buckets_after_ms == i64::MAX
    }

    pub(crate) const ALL: Wanted =
        Wanted { after_ms: i64::MIN, until_ms: i64::MAX, buckets_after_ms: i64::MIN, sums: true };
}

/// The columns of a block that have no part of its histograms. All have the same length.
pub(crate) struct Counts {
    /// In ascending order.
    pub(crate) ends: Vec<WindowEnd>,
    pub(crate) count: Vec<u64>,
    pub(crate) spans: Vec<u64>,
}

/// Encodes windows. There must be some, and their ends must be multiples of `width_ms` apart.
fn encode(windows: &Windows, layout: &Layout, width_ms: i64) -> Vec<u8> {
    super::seal(BLOCK_V4, |w| write(windows, layout, width_ms, w))
}

/// Whether [`each_window`] can read the block, which requires that it has no deleted windows.
pub(crate) fn is_plain(value: &[u8]) -> bool {
    value.first() == Some(&BLOCK_V4)
}

/// Passes the windows of a block to `take`, in ascending order. `delta` is the memory into which
/// they are decoded.
#[inline]
pub(crate) fn each_window(
    value: &[u8],
    (layout, width_ms): (&Layout, i64),
    wanted: Wanted,
    delta: &mut Delta,
    take: impl FnMut(WindowEnd, &Delta),
) -> Result<(), Damaged> {
    super::open(BLOCK_V4, value, |r| read(r, (layout, width_ms), MAX_WINDOWS, wanted, delta, take))
}

/// Reads the counts of a block that [is plain](is_plain).
pub(crate) fn counts(value: &[u8], width_ms: i64) -> Result<Counts, Damaged> {
    super::open(BLOCK_V4, value, |r| {
        let (counts, _) = read_counts(r, width_ms, MAX_WINDOWS)?;
        r.raw(r.left()).map(|_| counts)
    })
}

/// Number of windows in a block, read from its first bytes only.
pub(crate) fn windows_of(value: &[u8]) -> u64 {
    let mut r = Reader::new(value.get(1..).unwrap_or_default());
    rows(&mut r, MAX_WINDOWS).map_or(0, |rows| rows as u64)
}

fn write(windows: &Windows, layout: &Layout, width_ms: i64, w: &mut Writer) {
    let (ends, deltas): (Vec<_>, Vec<_>) = windows.iter().unzip();
    w.varint(ends.len() as u64);
    write_ends(&ends, width_ms, w);
    let spans = |delta: &&Delta| delta.spans;
    let weight = |delta: &&Delta| delta.count.checked_div(delta.spans).unwrap_or(0);
    let remainder = |delta: &&Delta| delta.count.checked_rem(delta.spans).unwrap_or(delta.count);
    for value in [spans, weight, remainder] {
        column::write(&Vec::from_iter(deltas.iter().map(value)), w);
    }
    w.bytes(&encode_sums(&deltas, layout));
    deltas.chunks(CHUNK_WINDOWS).for_each(|deltas| w.bytes(&encode_chunk(deltas)));
}

#[inline]
fn read(
    r: &mut Reader<'_>,
    (layout, width_ms): (&Layout, i64),
    max_rows: u64,
    wanted: Wanted,
    delta: &mut Delta,
    mut take: impl FnMut(WindowEnd, &Delta),
) -> Result<(), DecodeError> {
    let (Counts { ends, count, spans }, weights) = read_counts(r, width_ms, max_rows)?;
    let sums = r.bytes()?;
    let sums = wanted.sums.then(|| Sums::decode(sums, ends.len(), layout)).transpose()?;
    for (first, ends) in (0..).step_by(CHUNK_WINDOWS).zip(ends.chunks(CHUNK_WINDOWS)) {
        let chunk = r.bytes()?;
        let until = ends.partition_point(|end| end.0 <= wanted.until_ms);
        if ends.last().is_some_and(|last| last.0 <= wanted.after_ms) {
            continue;
        }
        let needs_buckets = ends[..until]
            .last()
            .is_some_and(|last| wanted.sums || last.0 > wanted.buckets_after_ms);
        let mut buckets =
            if needs_buckets { ChunkReader::new(chunk, layout.buckets())? } else { None };
        delta.clear();
        for (row, end) in (first..).zip(&ends[..until]) {
            delta.spans = spans[row];
            delta.count = count[row];
            if let Some(buckets) = &mut buckets {
                buckets.read(spans[row], weights[row], &mut delta.buckets)?;
            }
            if let Some(sums) = &sums {
                delta.sum = sums.of(row, &delta.buckets);
            }
            take(*end, delta);
        }
        buckets.filter(|_| until == ends.len()).map_or(Ok(()), ChunkReader::finish)?;
    }
    Ok(())
}

/// Also returns the mean weight of each window's spans.
fn read_counts(
    r: &mut Reader<'_>,
    width_ms: i64,
    max_rows: u64,
) -> Result<(Counts, Vec<u64>), DecodeError> {
    let rows = rows(r, max_rows)?;
    let ends = read_ends(r, rows, width_ms)?;
    let mut whole_column = || {
        let mut values = column::read(r, rows)?;
        values.resize(rows, 0);
        Ok::<_, DecodeError>(values)
    };
    let spans = whole_column()?;
    let weights = whole_column()?;
    let mut count = whole_column()?;
    for ((count, spans), weight) in count.iter_mut().zip(&spans).zip(&weights) {
        *count = count.wrapping_add(spans.wrapping_mul(*weight));
    }
    Ok((Counts { ends, count, spans }, weights))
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
) -> Result<Vec<WindowEnd>, DecodeError> {
    let first = r.signed()?;
    let mut gaps = column::read(r, rows - 1)?;
    gaps.resize(rows - 1, 0);
    let windows: i128 = gaps.iter().map(|gap| i128::from(*gap) + 1).sum();
    if i64::try_from(i128::from(first) + windows * i128::from(width_ms)).is_err() {
        return Err(DecodeError::Bad("block: window"));
    }
    let mut end = first;
    let later = gaps.into_iter().map(|gap| {
        end = end.wrapping_add((gap as i64).wrapping_add(1).wrapping_mul(width_ms));
        WindowEnd(end)
    });
    Ok([WindowEnd(first)].into_iter().chain(later).collect())
}

#[cfg(test)]
#[path = "blocks_test.rs"]
mod tests;
