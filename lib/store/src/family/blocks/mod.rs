//! Blocks: the entries of a run of deltas. A block has the windows of one group in one slice, or
//! their sums.
//!
//! ```text
//! block:    length of the deleted windows │ the deleted windows │ the other windows
//! windows:  rows · first end · unit │ gaps │ lengths │ spans │ weights │ remainders │ sums │ the buckets of 32 windows │ of the next 32 │ …
//! ```
//!
//! Gaps, lengths, spans, weights and remainders are encoded by [`mod@column`]. The length of a sum
//! is the distance between its first and its last window, and that of a window is zero. A window's
//! count is its number of spans times their weight, plus a remainder if the weights differ; mostly
//! these two columns take a few bytes. The [`sums`] and each chunk of [`buckets`] begin with their
//! length, so a reader skips what it does not need.

mod bit_stream;
mod block;
mod buckets;
mod reader;
mod sums;
mod windows;

use tributary_model::codec::{Reader, Writer};
use tributary_model::{Delta, Layout};

pub(crate) use self::block::{Block, EncodedBlock};
use self::buckets::{CHUNK_WINDOWS, encode_chunk};
pub use self::reader::WindowCounts;
pub(crate) use self::reader::{BlockReader, TakeWindows, Wanted};
use self::sums::encode_sums;
pub(crate) use self::windows::{Window, Windows};
use super::column;

/// The marker that is written in place of a block's time unit if several rows end at the same time.
/// That happens if a sum is split because it would overflow. The gaps between rows are then in
/// milliseconds.
const IRREGULAR: u64 = 0;

/// How the times and counts of a long block are encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    /// Bit-packed columns, which are fast to decode. They are for the latest hours, which most
    /// queries read, and which compaction writes again.
    Fast,
    /// Columns that are compressed with pco where that saves space.
    Small,
}

/// Encodes a block. The ends of both lists of windows must ascend.
pub(crate) fn encode(
    visible: &[Window],
    hidden: &[Window],
    layout: &Layout,
    encoding: Encoding,
    w: &mut Writer,
) {
    let mut hidden_writer = Writer::new();
    write(hidden, layout, encoding, &mut hidden_writer);
    w.bytes(&hidden_writer.into_bytes());
    write(visible, layout, encoding, w);
}

/// Whether a block has so many windows that its [`Encoding`] makes a difference.
pub(crate) fn is_long(block: &[u8]) -> bool {
    count_windows(block) >= column::PCO_MIN_DELTAS_LEN as u64
}

/// The number of visible windows in a block, or 0 if the block cannot be decoded.
pub(crate) fn count_windows(block: &[u8]) -> u64 {
    let count =
        EncodedBlock::from_entry(block).and_then(|block| Reader::new(block.visible).varint());
    count.unwrap_or(0)
}

fn write(windows: &[Window], layout: &Layout, encoding: Encoding, w: &mut Writer) {
    let Some(first) = windows.first() else { return };
    w.varint_u64(windows.len() as u64);
    w.signed(first.end.0);
    let mut column = Vec::with_capacity(windows.len());
    write_times(windows, encoding, &mut column, w);
    let deltas: Vec<_> = windows.iter().map(|window| &window.delta).collect();
    let spans = |delta: &&Delta| delta.spans;
    let weight = |delta: &&Delta| delta.count.checked_div(delta.spans).unwrap_or(0);
    let remainder = |delta: &&Delta| delta.count.checked_rem(delta.spans).unwrap_or(delta.count);
    for value in [spans, weight, remainder] {
        column.clear();
        column.extend(deltas.iter().map(value));
        encoding.write(&column, w);
    }
    w.bytes(&encode_sums(&deltas, layout));
    for deltas in deltas.chunks(CHUNK_WINDOWS) {
        w.bytes(&encode_chunk(deltas));
    }
}

/// Encodes the times of a block's windows: a common unit, which usually is the width of a window,
/// then the gaps between consecutive ends, and then the length of each sum of windows. `column` is
/// a scratch buffer.
fn write_times(windows: &[Window], encoding: Encoding, column: &mut Vec<u64>, w: &mut Writer) {
    let gaps = windows.windows(2).map(|pair| pair[1].end.0.abs_diff(pair[0].end.0));
    let lengths = windows.iter().map(|window| window.end.0.abs_diff(window.first.0));
    let is_regular = gaps.clone().all(|gap| gap > 0);
    let distances = gaps.clone().chain(lengths.clone());
    let unit = if is_regular { distances.fold(0, common_divisor).max(1) } else { 1 };
    w.varint_u64(if is_regular { unit } else { IRREGULAR });
    column.extend(gaps.map(|gap| gap / unit - u64::from(is_regular)));
    encoding.write(column, w);
    column.clear();
    column.extend(lengths.map(|length| if length == 0 { 0 } else { length / unit }));
    encoding.write(column, w);
}

impl Encoding {
    fn write(self, values: &[u64], w: &mut Writer) {
        match self {
            Encoding::Fast => column::write_packed(values, w),
            Encoding::Small => column::write_for_deltas(values, w),
        }
    }
}

/// The greatest common divisor. It is fast if `divisor` divides `number`.
fn common_divisor(mut divisor: u64, mut number: u64) -> u64 {
    while divisor != 0 && divisor != number && number != 0 {
        (divisor, number) = (number % divisor, divisor);
    }
    divisor.max(number)
}

#[cfg(test)]
#[path = "blocks_test.rs"]
mod tests;
