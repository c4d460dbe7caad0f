//! Blocks: the deltas of one group and layout in one time partition. A partition may have several
//! blocks, whose deltas are summed when they are read.
//!
//! ```text
//! rows · first end · gaps │ spans │ weights │ remainders │ sums │ the buckets of 32 windows │ of the next 32 │ …
//! ```
//!
//! Gaps, spans, weights and remainders are encoded by [`mod@column`]. A window's count is its
//! number of spans times their weight, plus a remainder if the weights differ; mostly the last two
//! columns take a few bytes. The [`sums`] and each chunk of [`buckets`] begin with their length, so
//! a reader skips what it does not need.

mod bit_stream;
mod block;
mod buckets;
mod reader;
pub(crate) mod summary;
mod sums;
mod windows;
pub(crate) mod with_sums;

use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_model::{Delta, GroupId, Layout, LayoutId, Tenant, WindowEnd};

pub(crate) use self::block::Block;
use self::buckets::{CHUNK_WINDOWS, encode_chunk};
pub(crate) use self::reader::{BlockReader, Wanted};
use self::summary::Resolution;
use self::sums::encode_sums;
pub(crate) use self::windows::Windows;
use super::partition::TimePartition;
use super::{KeyReader, KeyWriter, MAX_WINDOWS, Tier, column};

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

/// The end of the key of a block, which its summaries share. It tells the rows of a group apart,
/// and is faster to decode than the whole key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeySuffix {
    pub(crate) partition_ms: i64,
    pub(crate) layout: LayoutId,
    version: u64,
}

impl KeySuffix {
    pub(crate) fn of(row: &[u8]) -> Option<Self> {
        let (prefix, version) = row.split_last_chunk()?;
        let (partition_ms, layout) = Self::of_prefix(prefix)?;
        Some(KeySuffix { partition_ms, layout, version: u64::from_be_bytes(*version) })
    }

    /// The partition and the layout in a key without a version, such as that of a partition's sum.
    pub(crate) fn of_prefix(prefix: &[u8]) -> Option<(i64, LayoutId)> {
        let mut r = KeyReader::new(prefix.last_chunk::<16>()?);
        Some((r.time()?, LayoutId(r.u64()?)))
    }
}

/// Versions 1 to 5 are retired.
const BLOCK_V6: u8 = 6;

/// Encodes windows. There must be some, and their ends must be multiples of `width_ms` apart.
fn encode(windows: &Windows, layout: &Layout, width_ms: i64) -> Vec<u8> {
    super::seal(BLOCK_V6, |w| write(windows.iter(), layout, width_ms, w))
}

/// Whether a [`BlockReader`] can read the block, which requires that it has no deleted windows.
pub(crate) fn is_plain(value: &[u8]) -> bool {
    value.first() == Some(&BLOCK_V6)
}

/// Number of windows in a block, read from its first bytes only.
pub(crate) fn windows_of(value: &[u8]) -> u64 {
    let mut r = Reader::new(value.get(1..).unwrap_or_default());
    rows(&mut r, MAX_WINDOWS).map_or(0, |rows| rows as u64)
}

fn write<'a>(
    windows: impl Iterator<Item = (WindowEnd, &'a Delta)>,
    layout: &Layout,
    width_ms: i64,
    w: &mut Writer,
) {
    let (ends, deltas): (Vec<_>, Vec<_>) = windows.unzip();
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

#[cfg(test)]
#[path = "blocks_test.rs"]
mod tests;
