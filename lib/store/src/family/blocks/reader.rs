//! Decodes those windows of a block that lie in some ranges of time.

use std::ops::Range;

use tributary_model::codec::{DecodeError, Reader};
use tributary_model::{Delta, Layout, WindowEnd};
use tributary_time::{Millis, Timestamp};

use super::IRREGULAR;
use super::buckets::{CHUNK_WINDOWS, ChunkReader};
use super::sums::Sums;
use crate::delete::TimeRange;
use crate::family::column;

/// The maximum number of rows that the decoder accepts in a block. A valid block has fewer: it has
/// the windows of one slice, and each delete adds at most one deleted window for each hour.
const MAX_ROWS: u64 = 1 << 20;

/// The windows of a block that a reader needs, and which of their values.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted<'a> {
    /// The time ranges whose windows are needed, in ascending order and without overlaps.
    pub(crate) ranges: &'a [TimeRange],
    /// Windows that end at this time or before are passed without their sum and buckets.
    pub(crate) values_after: Timestamp,
    /// Whether the sum of durations is decoded for windows after `values_after`. Their buckets are
    /// always decoded, since the sum is computed from them.
    pub(crate) sums: bool,
}

impl Wanted<'_> {
    pub(crate) const ALL: Wanted<'static> =
        Wanted { ranges: &[TimeRange::ALL], values_after: Timestamp::MIN, sums: true };
}

/// Some windows of a group, or sums of them, in ascending order and column by column. They lack
/// their sums of durations and their buckets.
#[derive(Clone, Copy, Debug)]
pub struct WindowCounts<'a> {
    /// The end of the first window of each sum. For single windows, these are the `ends`.
    pub firsts: &'a [WindowEnd],
    /// The end of each window, or of the last window of each sum. There is at least one.
    pub ends: &'a [WindowEnd],
    pub spans: &'a [u64],
    pub counts: &'a [u64],
}

impl WindowCounts<'_> {
    #[inline(always)]
    pub fn for_each(self, mut take: impl FnMut(WindowEnd, WindowEnd, &Delta)) {
        let mut delta = Delta::default();
        for (row, end) in self.ends.iter().enumerate() {
            delta.spans = self.spans[row];
            delta.count = self.counts[row];
            take(self.firsts[row], *end, &delta);
        }
    }

    #[must_use]
    pub fn part(self, rows: Range<usize>) -> Self {
        WindowCounts {
            firsts: &self.firsts[rows.clone()],
            ends: &self.ends[rows.clone()],
            spans: &self.spans[rows.clone()],
            counts: &self.counts[rows],
        }
    }
}

/// Receives the wanted windows of a block.
pub(crate) trait TakeWindows {
    /// Receives one window, or one sum of windows. `first` and `last` are the ends of its first and
    /// last window, and differ only for a sum.
    fn window(&mut self, first: WindowEnd, last: WindowEnd, delta: &Delta);

    /// Receives several windows at once, without their sums and buckets.
    fn counts(&mut self, windows: WindowCounts<'_>) {
        windows.for_each(|first, last, delta| self.window(first, last, delta));
    }
}

impl<F: FnMut(WindowEnd, WindowEnd, &Delta)> TakeWindows for F {
    #[inline(always)]
    fn window(&mut self, first: WindowEnd, last: WindowEnd, delta: &Delta) {
        self(first, last, delta);
    }
}

/// A decoder of blocks, which reuses its buffers from one block to the next.
#[derive(Default)]
pub(crate) struct BlockReader {
    firsts: Vec<WindowEnd>,
    ends: Vec<WindowEnd>,
    gaps: Vec<u64>,
    lengths: Vec<u64>,
    spans: Vec<u64>,
    weights: Vec<u64>,
    /// The weighted count of each window. It is stored as spans times weight plus a remainder, so
    /// the remainders are decoded into this buffer first, and the products are then added.
    counts: Vec<u64>,
    delta: Delta,
}

impl BlockReader {
    /// Passes the wanted windows in a part of a [block](super::EncodedBlock) to `take`, in
    /// ascending order. Returns their number. The wanted ranges must not divide the intervals of
    /// sums.
    #[inline]
    pub(crate) fn read(
        &mut self,
        bytes: &[u8],
        layout: &Layout,
        wanted: Wanted<'_>,
        mut take: impl TakeWindows,
    ) -> Result<usize, DecodeError> {
        if bytes.is_empty() {
            return Ok(0);
        }
        let r = &mut Reader::new(bytes);
        let all_rows = match r.varint()? {
            rows @ 1..=MAX_ROWS => rows as usize,
            _ => return Err(DecodeError::Bad("block: rows")),
        };
        let Some((first, last)) = wanted.ranges.first().zip(wanted.ranges.last()) else {
            return Ok(0);
        };
        let all_ranges = TimeRange { from: first.from, to: last.to };
        let (decoded, unit_ms) = self.read_ends(r, all_rows, all_ranges)?;
        let rows = decoded.len();
        let BlockReader { firsts, ends, lengths, spans, weights, counts, delta, .. } = self;
        let extent = TimeRange {
            from: ends[0].timestamp().saturating_sub(Millis::ONE),
            to: ends[rows - 1].timestamp(),
        };
        let ranges = extent.overlapping(wanted.ranges);
        let Some(last_range) = ranges.last() else { return Ok(0) };
        column::read_part(r, all_rows, decoded.clone(), lengths)?;
        for values in [&mut *spans, &mut *weights, &mut *counts] {
            column::read_part(r, all_rows, decoded.clone(), values)?;
            values.resize(rows, 0);
        }
        let encoded_sums = r.bytes()?;
        let needs_sums = wanted.sums && wanted.values_after < last_range.to.min(extent.to);
        let sums = if needs_sums {
            Some(Sums::decode(encoded_sums, all_rows, decoded.clone(), layout)?)
        } else {
            None
        };
        for ((count, spans), weight) in counts.iter_mut().zip(&*spans).zip(&*weights) {
            *count = count.wrapping_add(spans.wrapping_mul(*weight));
        }
        firsts.clear();
        firsts.extend(ends.iter().zip(&*lengths).map(|(end, length)| {
            WindowEnd(end.0.wrapping_sub_unsigned(length.wrapping_mul(unit_ms)))
        }));
        let firsts = if lengths.is_empty() { &*ends } else { &*firsts };
        let columns = WindowCounts { firsts, ends, spans, counts };
        let rows_until = |time: Timestamp| ends.partition_point(|end| end.timestamp() <= time);
        let first_with_values = rows_until(wanted.values_after);
        let mut chunks = Chunks::new(&mut *r, decoded.start, spans, weights, sums, layout);
        let mut passed = 0;
        for range in ranges {
            let mut first = rows_until(range.from);
            let until = rows_until(range.to).max(first);
            passed += until - first;
            let bare = first..first_with_values.min(until);
            if !bare.is_empty() {
                first = bare.end;
                take.counts(columns.part(bare));
            }
            delta.clear();
            for (row, end) in (first..).zip(&ends[first..until]) {
                delta.spans = spans[row];
                delta.count = counts[row];
                chunks.read(row, delta)?;
                take.window(firsts[row], *end, delta);
            }
        }
        Ok(passed)
    }

    /// Decodes window ends into `self.ends`, in whole chunks that cover at least the given range.
    /// Returns the rows that it decoded, and the unit of the distances between them.
    fn read_ends(
        &mut self,
        r: &mut Reader<'_>,
        all_rows: usize,
        range: TimeRange,
    ) -> Result<(Range<usize>, u64), DecodeError> {
        let from_ms = range.from.as_ms();
        let until_ms = range.to.as_ms();
        let mut end = r.signed()?;
        let unit_ms = r.varint()?;
        let least_gap = u64::from(unit_ms != IRREGULAR);
        let units = until_ms.max(end).abs_diff(end).checked_div(unit_ms).unwrap_or(u64::MAX);
        let unit_ms = unit_ms.max(1);
        let rows = units.min(all_rows as u64) as usize + 1;
        let rows = rows.next_multiple_of(CHUNK_WINDOWS).min(all_rows);
        column::read_part(r, all_rows - 1, 0..rows - 1, &mut self.gaps)?;
        self.gaps.resize(rows - 1, 0);
        let units: u128 =
            self.gaps.iter().map(|gap| u128::from(*gap) + u128::from(least_gap)).sum();
        if units.saturating_mul(unit_ms.into()) > i64::MAX.abs_diff(end).into() {
            return Err(DecodeError::Bad("block: window"));
        }
        let mut first_row = 0;
        for gaps in self.gaps.as_chunks::<CHUNK_WINDOWS>().0 {
            let units = gaps.iter().sum::<u64>() + least_gap * CHUNK_WINDOWS as u64;
            let next_chunk_end = end.wrapping_add_unsigned(units * unit_ms);
            if next_chunk_end > from_ms {
                break;
            }
            end = next_chunk_end;
            first_row += CHUNK_WINDOWS;
        }
        self.ends.clear();
        self.ends.push(WindowEnd(end));
        self.ends.extend(self.gaps[first_row..].iter().map(|gap| {
            end = end.wrapping_add_unsigned(gap.wrapping_add(least_gap).wrapping_mul(unit_ms));
            WindowEnd(end)
        }));
        let needed = self.ends.partition_point(|end| end.0 <= until_ms).max(1);
        self.ends.truncate(needed.next_multiple_of(CHUNK_WINDOWS));
        Ok((first_row..first_row + self.ends.len(), unit_ms))
    }
}

/// A cursor over the chunks of a block's buckets and sums. It skips chunks without a wanted window.
struct Chunks<'a, 'v> {
    r: &'a mut Reader<'v>,
    /// The number of chunks in `r` that have to be skipped because they lie before the decoded
    /// windows. Row numbers count from the first decoded window.
    earlier_chunks: usize,
    spans: &'a [u64],
    weights: &'a [u64],
    /// The decoder of the sums, or `None` if they are not wanted.
    sums: Option<Sums<'a>>,
    /// The number of buckets in the layout.
    buckets: usize,
    /// The chunk that was begun last. `None` if none of its windows has buckets.
    current: Option<ChunkReader<'v>>,
    /// The first window of the current chunk that has not been decoded.
    next_row: usize,
    /// The row after the last window of the current chunk.
    end_row: usize,
}

impl<'a, 'v> Chunks<'a, 'v> {
    fn new(
        r: &'a mut Reader<'v>,
        first_row: usize,
        spans: &'a [u64],
        weights: &'a [u64],
        sums: Option<Sums<'a>>,
        layout: &Layout,
    ) -> Self {
        Chunks {
            r,
            earlier_chunks: first_row / CHUNK_WINDOWS,
            spans,
            weights,
            sums,
            buckets: layout.buckets(),
            current: None,
            next_row: 0,
            end_row: 0,
        }
    }

    /// Decodes the buckets and the sum of a window. Windows must be asked for in ascending order.
    #[inline(always)]
    fn read(&mut self, row: usize, into: &mut Delta) -> Result<(), DecodeError> {
        if row >= self.end_row {
            let encoded = self.skip_to(row)?;
            self.current = ChunkReader::new(encoded, self.buckets)?;
        }
        // A window's bits begin where those of the window before it end.
        for row in self.next_row..=row {
            match &mut self.current {
                Some(chunk) => chunk.read(self.spans[row], self.weights[row], &mut into.buckets)?,
                None => into.buckets.clear(),
            }
            if let Some(sums) = &mut self.sums {
                into.sum = sums.read(row, &into.buckets);
            }
        }
        self.next_row = row + 1;
        Ok(())
    }

    /// Moves on to the chunk that has this window, and returns its bytes.
    fn skip_to(&mut self, row: usize) -> Result<&'v [u8], DecodeError> {
        let is_used_up = self.next_row == self.end_row;
        if let Some(chunk) = self.current.take()
            && is_used_up
        {
            chunk.finish()?;
        }
        for _ in 0..std::mem::take(&mut self.earlier_chunks) {
            self.next_chunk()?;
        }
        let mut encoded: &[u8] = &[];
        while self.end_row <= row {
            encoded = self.next_chunk()?;
            self.next_row = self.end_row;
            self.end_row = (self.end_row + CHUNK_WINDOWS).min(self.spans.len());
        }
        Ok(encoded)
    }

    fn next_chunk(&mut self) -> Result<&'v [u8], DecodeError> {
        if let Some(sums) = &mut self.sums {
            sums.next_chunk()?;
        }
        self.r.bytes()
    }
}
