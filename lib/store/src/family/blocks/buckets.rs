//! The fine buckets of a block's windows, in chunks that can be decoded alone.
//!
//! ```text
//! chunk:  lowest bucket · bits of an offset · spread │ window │ window │ …      (empty if no window has buckets)
//! window: form · offset of its first bucket from the lowest one · content
//! ```
//!
//! Each window takes the shorter of two forms:
//!
//! - **By span:** the distances between the buckets of its sorted spans, in a Rice code. The lower
//!   bits of all distances come first, and then their upper parts in unary, so that decoding needs
//!   one step for each set bit. The number of lower bits follows from the number of spans and the
//!   chunk's spread, which is the mean distance between a window's first and last bucket.
//! - **By bucket:** the numbers of spans in eight buckets at a time, with as many bits each as the
//!   largest of the eight needs.

use tributary_model::Delta;
use tributary_model::codec::{DecodeError, Reader, Writer};

use super::bit_stream::{BitReader, BitWriter, PEEK_BITS, gamma_bits};

/// The number of windows in a chunk. A reader that needs five minutes of a block, which are 30
/// windows of 10 s, decodes at most two chunks.
pub(super) const CHUNK_WINDOWS: usize = 32;

// The forms of a window, which are written in unary.
const BY_SPAN: u32 = 0;
const BY_BUCKET: u32 = 1;
/// The tag of a window that is encoded by bucket, with each bucket's weighted count in place of its
/// number of spans. It is for windows whose spans have different weights.
const WEIGHTS_BY_BUCKET: u32 = 2;
const NO_BUCKETS: u32 = 3;

/// The maximum number of spans in a window that is encoded by span. A window with more is always
/// encoded by bucket.
const MAX_SINGLE_SPANS: u64 = 256;
/// The number of buckets in a pack, whose numbers are all written with the same bit width.
const PACK: usize = 8;

const INVALID: DecodeError = DecodeError::Bad("block: buckets");

/// The header that the windows of a chunk share.
#[derive(Clone, Copy, Default)]
struct Header {
    lowest: u16,
    offset_bits: u32,
    spread: u16,
}

pub(super) struct ChunkReader<'a> {
    header: Header,
    bits: BitReader<'a>,
    /// The number of buckets in the layout.
    buckets: usize,
}

pub(super) fn encode_chunk(deltas: &[&Delta]) -> Vec<u8> {
    let ends =
        deltas.iter().filter_map(|delta| Some((delta.buckets.first()?.0, delta.buckets.last()?.0)));
    let firsts = ends.clone().map(|(first, _)| first);
    let Some((lowest, highest)) = firsts.clone().min().zip(firsts.max()) else { return Vec::new() };
    let spreads = ends.map(|(first, last)| usize::from(last - first)).filter(|spread| *spread > 0);
    let spread = (spreads.clone().sum::<usize>() / spreads.count().max(1)) as u16;
    let header = Header { lowest, offset_bits: bit_width((highest - lowest).into()), spread };
    let mut w = Writer::new();
    w.varint(lowest);
    w.varint(u32::from(spread) << 4 | header.offset_bits);
    let mut bits = BitWriter::default();
    let mut numbers = Vec::new();
    for delta in deltas {
        header.write(delta, &mut numbers, &mut bits);
    }
    w.raw(&bits.into_bytes());
    w.into_bytes()
}

impl Header {
    /// Encodes the buckets of one window, in the shorter form. `numbers` is a scratch buffer.
    fn write(self, delta: &Delta, numbers: &mut Vec<u64>, bits: &mut BitWriter) {
        let Some(&(first, _)) = delta.buckets.first() else { return bits.unary(NO_BUCKETS) };
        let weight = delta.common_weight();
        numbers.clear();
        for &(bucket, units) in &delta.buckets {
            numbers.resize(usize::from(bucket - first), 0);
            numbers.push(units / weight.unwrap_or(1));
        }
        let is_complete = weight.is_some()
            && delta.spans <= MAX_SINGLE_SPANS
            && numbers.iter().map(|spans| u128::from(*spans)).sum::<u128>() == delta.spans.into();
        let low_bits = if is_complete { self.low_bits(delta.spans as u32) } else { 0 };
        let distances = delta.buckets.windows(2).map(|pair| u32::from(pair[1].0 - pair[0].0));
        let bits_by_span = || {
            (delta.spans as u32 - 1) * (low_bits + 1)
                + distances.map(|distance| distance >> low_bits).sum::<u32>()
        };
        let form = match weight {
            Some(_) if is_complete && bits_by_span() <= bits_by_bucket(numbers) + 1 => BY_SPAN,
            Some(_) => BY_BUCKET,
            None => WEIGHTS_BY_BUCKET,
        };
        bits.unary(form);
        bits.write((first - self.lowest).into(), self.offset_bits);
        if form == BY_SPAN {
            write_by_span(numbers, low_bits, bits);
        } else {
            write_by_bucket(numbers, bits);
        }
    }

    /// The parameter of the Rice code for a window with this many spans: the number of lower bits
    /// of each distance between the buckets of consecutive spans. The code is shortest if that is
    /// the logarithm of the mean distance.
    #[inline(always)]
    fn low_bits(self, spans: u32) -> u32 {
        // This is the logarithm of `spread / distances + 1/4`, without a division.
        let distances = spans.max(2) - 1;
        let dividend = 4 * u32::from(self.spread) + distances;
        let divisor = 4 * distances;
        let bits = dividend.ilog2().saturating_sub(divisor.ilog2());
        bits.saturating_sub(u32::from(divisor << bits > dividend))
    }
}

/// Encodes a window by span. `numbers` has the number of spans in each bucket, starting at the
/// window's first bucket.
fn write_by_span(numbers: &[u64], low_bits: u32, bits: &mut BitWriter) {
    let each_distance = |take: &mut dyn FnMut(u32)| {
        let mut previous = 0;
        for (bucket, spans) in (0..).zip(numbers) {
            for _ in u64::from(bucket == 0)..*spans {
                take(bucket - std::mem::replace(&mut previous, bucket));
            }
        }
    };
    each_distance(&mut |distance| bits.write(u64::from(distance % (1 << low_bits)), low_bits));
    each_distance(&mut |distance| bits.unary(distance >> low_bits));
}

fn write_by_bucket(numbers: &[u64], bits: &mut BitWriter) {
    bits.gamma(numbers.len().div_ceil(PACK) as u32 - 1);
    for pack in packs(numbers) {
        bits.gamma(pack.width_change);
        for at in 0..PACK {
            bits.write(pack.numbers.get(at).copied().unwrap_or(0), pack.width);
        }
    }
}

fn bits_by_bucket(numbers: &[u64]) -> u32 {
    let pack_bits: u32 =
        packs(numbers).map(|pack| gamma_bits(pack.width_change) + PACK as u32 * pack.width).sum();
    gamma_bits(numbers.len().div_ceil(PACK) as u32 - 1) + pack_bits
}

/// The numbers of up to [`PACK`] consecutive buckets, which are written with the same bit width.
struct Pack<'a> {
    numbers: &'a [u64],
    width: u32,
    /// The difference from the width of the previous pack, in zigzag encoding.
    width_change: u32,
}

fn packs(numbers: &[u64]) -> impl Iterator<Item = Pack<'_>> {
    let mut previous = 0;
    numbers.chunks(PACK).map(move |pack| {
        let width = bit_width(pack.iter().fold(0, |union, number| union | number));
        let change = width as i32 - std::mem::replace(&mut previous, width as i32);
        Pack { numbers: pack, width, width_change: (change << 1 ^ change >> 31) as u32 }
    })
}

fn bit_width(value: u64) -> u32 {
    u64::BITS - value.leading_zeros()
}

impl<'a> ChunkReader<'a> {
    /// Starts to read a chunk, for a layout with this number of `buckets`. Returns `None` if no
    /// window of the chunk has buckets.
    pub(super) fn new(chunk: &'a [u8], buckets: usize) -> Result<Option<Self>, DecodeError> {
        if chunk.is_empty() {
            return Ok(None);
        }
        let mut r = Reader::new(chunk);
        let lowest = u16::try_from(r.varint()?).map_err(|_| INVALID)?;
        let packed = r.varint()?;
        let spread = u16::try_from(packed >> 4).map_err(|_| INVALID)?;
        let header = Header { lowest, offset_bits: packed as u32 % 16, spread };
        Ok(Some(ChunkReader { header, bits: BitReader::new(r.raw(r.left())?), buckets }))
    }

    /// Decodes the buckets of the next window, whose spans have this mean weight. Inlined, its
    /// loops would run out of registers.
    #[inline(never)]
    pub(super) fn read(
        &mut self,
        spans: u64,
        weight: u64,
        into: &mut Vec<(u16, u64)>,
    ) -> Result<(), DecodeError> {
        let form = self.bits.unary(NO_BUCKETS);
        if form == NO_BUCKETS {
            into.clear();
            return Ok(());
        }
        let first =
            usize::from(self.header.lowest) + self.bits.read(self.header.offset_bits) as usize;
        let last = match form {
            BY_SPAN if (1..=MAX_SINGLE_SPANS).contains(&spans) => {
                let spans = spans as usize;
                // Each of the usual cases is compiled with constant shifts.
                match self.header.low_bits(spans as u32) {
                    0 => self.read_by_span(first, spans, weight, 0, into)?,
                    1 => self.read_by_span(first, spans, weight, 1, into)?,
                    low_bits => self.read_by_span(first, spans, weight, low_bits, into)?,
                }
            }
            BY_SPAN => return Err(INVALID),
            _ => self.read_by_bucket(first, if form == BY_BUCKET { weight } else { 1 }, into)?,
        };
        if last < self.buckets { Ok(()) } else { Err(INVALID) }
    }

    /// Decodes a window that is encoded by span, and returns its last bucket. Whether a span begins
    /// a new bucket cannot be predicted, so the loop does not branch on it.
    #[inline(always)]
    fn read_by_span(
        &mut self,
        first: usize,
        spans: usize,
        weight: u64,
        low_bits: u32,
        into: &mut Vec<(u16, u64)>,
    ) -> Result<usize, DecodeError> {
        const VALID: u64 = (1 << PEEK_BITS) - 1;
        let bits = &mut self.bits;
        let mut left = spans - 1;
        let mut low_at = bits.position;
        let mut word_at = bits.position + left * low_bits as usize;
        let mut word = bits.peek(word_at) & VALID;
        let mut next_at = word_at;
        into.resize(spans, (0, 0));
        let entries = &mut into[..];
        let mut bucket = first;
        let mut units = weight;
        let mut at = 0;
        entries[0] = (bucket as u16, units);
        while left > 0 {
            let mut lows = bits.peek(low_at);
            let now = left.min((PEEK_BITS / low_bits.max(1)) as usize);
            low_at += now * low_bits as usize;
            left -= now;
            for _ in 0..now {
                while word == 0 {
                    word_at += PEEK_BITS as usize;
                    if word_at > bits.len() {
                        return Err(INVALID);
                    }
                    word = bits.peek(word_at) & VALID;
                }
                let one_at = word_at + word.trailing_zeros() as usize;
                let distance =
                    (one_at - next_at) << low_bits | (lows & ((1 << low_bits) - 1)) as usize;
                word &= word - 1;
                next_at = one_at + 1;
                lows >>= low_bits;
                bucket += distance;
                at += usize::from(distance > 0);
                units =
                    std::hint::select_unpredictable(distance > 0, 0, units).wrapping_add(weight);
                entries[at] = (bucket as u16, units);
            }
        }
        into.truncate(at + 1);
        bits.position = next_at;
        Ok(bucket)
    }

    /// Decodes a window that is encoded by bucket, and returns its last bucket. Each number is
    /// multiplied by `unit`.
    fn read_by_bucket(
        &mut self,
        first: usize,
        unit: u64,
        into: &mut Vec<(u16, u64)>,
    ) -> Result<usize, DecodeError> {
        let bits = &mut self.bits;
        let end = first + PACK;
        let end = end + PACK * bits.gamma() as usize;
        if end >= self.buckets + PACK {
            return Err(INVALID);
        }
        into.resize(end - first, (0, 0));
        let mut width = 0u32;
        let mut at = 0;
        for pack in (first..end).step_by(PACK) {
            let change = bits.gamma();
            width = width.wrapping_add(change >> 1 ^ (change & 1).wrapping_neg());
            let mut add = |bucket: usize, number: u64| {
                into[at] = (bucket as u16, number.wrapping_mul(unit));
                at += usize::from(number > 0);
            };
            match width {
                0 => {}
                1..=7 => {
                    let word = bits.read(PACK as u32 * width);
                    for at in 0..PACK {
                        add(pack + at, word >> (at as u32 * width) & ((1 << width) - 1));
                    }
                }
                8..=PEEK_BITS => {
                    for bucket in pack..pack + PACK {
                        add(bucket, bits.read(width));
                    }
                }
                57..=u64::BITS => {
                    for bucket in pack..pack + PACK {
                        add(bucket, bits.read_wide(width));
                    }
                }
                _ => return Err(INVALID),
            }
        }
        into.truncate(at);
        into.last().map(|(bucket, _)| usize::from(*bucket)).ok_or(INVALID)
    }

    pub(super) fn finish(self) -> Result<(), DecodeError> {
        self.bits.finish()
    }
}
