//! The encoding of a column: a list of integers whose length the reader knows.
//!
//! The first byte is a tag:
//!
//! | tag | encoding | content |
//! |---|---|---|
//! | 0 | all zero | nothing |
//! | 1 | all equal | the value |
//! | 2 | packed: the differences from the minimum, with a fixed number of bits each | minimum, number of bits, packed bits |
//! | 3, 4, 5, 6 | compressed with pco, as integers of 16, 32, 64 or 8 bits | length, bytes including pco's header |
//! | 7 | sparse: mostly zero | number of nonzero values, a column with the number of zeros before each, a column of these values minus one |
//!
//! Short columns are packed. For them, pco's tables would take more space than they save. Most
//! short columns are also merged into longer ones soon, so the time for compression would be wasted
//! (decision 0011).

use std::cell::RefCell;
use std::ops::Range;

use pco::data_types::Number;
use pco::errors::PcoResult;
use pco::wrapped::{FileCompressor, FileDecompressor};
use pco::{ChunkConfig, DecompressorScratch, FULL_BATCH_N, PagingSpec};
use tributary_model::codec::{DecodeError, Reader, Writer};

use super::bits;

/// Minimum length of a column that is compressed with pco. A column of this length is nearly
/// complete, so it is seldom merged and written again.
pub(super) const PCO_MIN_LEN: usize = 256;
/// Minimum length of a column of deltas that is compressed with pco. An hour of windows stays
/// packed, as most queries read that, and pco takes microseconds to begin a column.
pub(super) const PCO_MIN_DELTAS_LEN: usize = 512;

/// Minimum length at which pco compresses the two columns inside the sparse encoding.
const PCO_MIN_SPARSE_LEN: usize = 32;
/// Maximum length of a column that pco compresses in one chunk.
const PCO_MAX_LEN: usize = 1 << 24;
/// The maximum number of values that a thread's decoding buffer keeps room for. After a longer
/// column, it shrinks to this at its next use.
const MAX_KEPT_BUFFER_LEN: usize = 1 << 16;
/// Compression level of pco, chosen by the measurements of decision 0011.
const PCO_LEVEL: usize = 8;
/// The sparse encoding is used if at most one value in `SPARSE_RATIO` is not zero.
const SPARSE_RATIO: usize = 8;

const ZERO: u8 = 0;
const SAME: u8 = 1;
const PACKED: u8 = 2;
const PCO_16: u8 = 3;
const PCO_32: u8 = 4;
const PCO_64: u8 = 5;
const PCO_8: u8 = 6;
const SPARSE: u8 = 7;

pub(super) fn write(values: &[u64], w: &mut Writer) {
    write_with_pco_from(PCO_MIN_LEN, values, w);
}

pub(super) fn write_for_deltas(values: &[u64], w: &mut Writer) {
    write_with_pco_from(PCO_MIN_DELTAS_LEN, values, w);
}

pub(super) fn write_packed(values: &[u64], w: &mut Writer) {
    write_with_pco_from(usize::MAX, values, w);
}

/// Writes a column, and considers pco if it has at least `pco_min_len` values.
fn write_with_pco_from(pco_min_len: usize, values: &[u64], w: &mut Writer) {
    let (min, max) = values.iter().fold((u64::MAX, 0), |(min, max), &v| (min.min(v), max.max(v)));
    if max == 0 {
        return w.u8(ZERO);
    }
    if min == max {
        w.u8(SAME);
        return w.varint_u64(min);
    }
    let bit_width = u64::BITS - (max - min).leading_zeros();
    let packed_bytes = bits::bytes(values.len(), bit_width);
    if (pco_min_len..=PCO_MAX_LEN).contains(&values.len()) {
        let nonzero = values.iter().filter(|value| **value > 0).count();
        if values.len() >= PCO_MIN_LEN && nonzero <= values.len() / SPARSE_RATIO {
            return write_sparse(values, nonzero, w);
        }
        let (tag, compressed) = match max {
            0..0x100 => (PCO_8, compress::<u8>(values, |v| v as u8)),
            0x100..0x1_0000 => (PCO_16, compress::<u16>(values, |v| v as u16)),
            0x1_0000..0x1_0000_0000 => (PCO_32, compress::<u32>(values, |v| v as u32)),
            _ => (PCO_64, compress::<u64>(values, |v| v)),
        };
        if compressed.len() < packed_bytes {
            w.u8(tag);
            return w.bytes(&compressed);
        }
    }
    w.u8(PACKED);
    w.varint_u64(min);
    w.u8(bit_width as u8);
    w.raw(&bits::pack(values, min, bit_width));
}

/// Writes a column in the sparse encoding. `nonzero` is the number of values that are not zero.
/// This encoding takes as much space as pco, but is decoded much faster.
fn write_sparse(values: &[u64], nonzero: usize, w: &mut Writer) {
    let mut zeros_before = Vec::with_capacity(nonzero);
    let mut minus_one = Vec::with_capacity(nonzero);
    let mut next = 0;
    for (index, value) in values.iter().enumerate().filter(|(_, value)| **value > 0) {
        zeros_before.push((index - next) as u64);
        minus_one.push(value - 1);
        next = index + 1;
    }
    w.u8(SPARSE);
    w.varint(nonzero as u64);
    write_with_pco_from(PCO_MIN_SPARSE_LEN, &zeros_before, w);
    write_with_pco_from(PCO_MIN_SPARSE_LEN, &minus_one, w);
}

/// Reads a column of `len` values. Returns an empty one if all values are zero.
pub(super) fn read(r: &mut Reader<'_>, len: usize) -> Result<Vec<u64>, DecodeError> {
    let mut column = Vec::new();
    read_part(r, len, 0..len, &mut column)?;
    Ok(column)
}

/// Reads only the `wanted` values of a column, into memory that is reused. They must lie within
/// `len`. The result is empty if the column has only zeros.
pub(super) fn read_part(
    r: &mut Reader<'_>,
    len: usize,
    wanted: Range<usize>,
    column: &mut Vec<u64>,
) -> Result<(), DecodeError> {
    column.clear();
    match r.u8()? {
        ZERO => {}
        SAME => column.resize(wanted.len(), r.varint()?),
        PACKED => {
            let min = r.varint()?;
            let bit_width = u32::from(r.u8()?);
            if bit_width > u64::BITS {
                return Err(DecodeError::Bad("column: more than 64 bits for each value"));
            }
            let packed = r.rest();
            r.raw(bits::bytes(len, bit_width))?;
            bits::unpack_into(packed, wanted, min, bit_width, column);
        }
        SPARSE => {
            let nonzero = usize::try_from(r.varint()?).unwrap_or(usize::MAX);
            if nonzero > len / SPARSE_RATIO {
                return Err(DecodeError::Bad("column: too many nonzero values"));
            }
            let zeros_before = read(r, nonzero)?;
            let minus_one = read(r, nonzero)?;
            column.resize(len, 0);
            let mut next = 0usize;
            for at in 0..nonzero {
                let zeros = zeros_before.get(at).copied().unwrap_or_default();
                let minus_one = minus_one.get(at).copied().unwrap_or_default();
                let index = usize::try_from(zeros).ok().and_then(|zeros| next.checked_add(zeros));
                let value = index.and_then(|index| column.get_mut(index));
                *value.ok_or(DecodeError::Bad("column: a nonzero value after its end"))? =
                    minus_one.wrapping_add(1);
                next = index.unwrap_or(next) + 1;
            }
            column.truncate(wanted.end);
            column.drain(..wanted.start);
        }
        PCO_8 => decompress::<u8>(r.bytes()?, len, wanted, column)?,
        PCO_16 => decompress::<u16>(r.bytes()?, len, wanted, column)?,
        PCO_32 => decompress::<u32>(r.bytes()?, len, wanted, column)?,
        PCO_64 => decompress::<u64>(r.bytes()?, len, wanted, column)?,
        _ => return Err(DecodeError::Bad("column: unknown tag")),
    }
    Ok(())
}

fn compress<T: Number>(values: &[u64], narrow: impl Fn(u64) -> T) -> Vec<u8> {
    let values: Vec<T> = values.iter().map(|value| narrow(*value)).collect();
    // A column is one page. By default, pco begins another one after 2^18 values.
    let config = ChunkConfig::default()
        .with_compression_level(PCO_LEVEL)
        .with_enable_8_bit(true)
        .with_paging_spec(PagingSpec::EqualPagesUpTo(PCO_MAX_LEN));
    compress_page(&values, &config)
        .expect("pco supports this level and length, and writing to memory cannot fail")
}

fn compress_page<T: Number>(values: &[T], config: &ChunkConfig) -> PcoResult<Vec<u8>> {
    let file = FileCompressor::default();
    let mut chunk = file.chunk_compressor(values, config)?;
    let out = file.write_header(Vec::with_capacity(chunk.meta_size_hint() + values.len()))?;
    chunk.write_page(0, chunk.write_meta(out)?)
}

/// An integer type that pco decodes. Each thread reuses one buffer for each type.
trait PcoInteger: Number + Default + Into<u64> {
    fn with_buffer<R>(decode: impl FnOnce(&mut Vec<Self>) -> R) -> R;
}

macro_rules! impl_pco_integer {
    ($($number:ty),+) => {
        $(impl PcoInteger for $number {
            fn with_buffer<R>(decode: impl FnOnce(&mut Vec<Self>) -> R) -> R {
                thread_local! {
                    static BUFFER: RefCell<Vec<$number>> = RefCell::default();
                }
                BUFFER.with_borrow_mut(decode)
            }
        })+
    };
}

impl_pco_integer!(u8, u16, u32, u64);

fn decompress<T: PcoInteger>(
    bytes: &[u8],
    len: usize,
    wanted: Range<usize>,
    column: &mut Vec<u64>,
) -> Result<(), DecodeError> {
    thread_local! {
        static SCRATCH: RefCell<DecompressorScratch> = RefCell::default();
    }
    T::with_buffer(|buffer| {
        // Only the last batch that pco decodes may be shorter.
        let decoded_len = wanted.end.next_multiple_of(FULL_BATCH_N).min(len);
        buffer.resize(decoded_len, T::default());
        buffer.shrink_to(MAX_KEPT_BUFFER_LEN);
        let values = &mut buffer[..decoded_len];
        let is_intact =
            SCRATCH.with_borrow_mut(|scratch| decompress_page::<T>(bytes, len, values, scratch));
        if !matches!(is_intact, Ok(true)) {
            return Err(DecodeError::Bad("column: pco cannot decompress it"));
        }
        column.extend(values[wanted].iter().map(|value| (*value).into()));
        Ok(())
    })
}

/// Fills `values` from the start of a page of `len` values. Returns `false` if the page ends too
/// early, or if something is left after all `len` values.
fn decompress_page<T: PcoInteger>(
    bytes: &[u8],
    len: usize,
    values: &mut [T],
    scratch: &mut DecompressorScratch,
) -> PcoResult<bool> {
    let (file, rest) = FileDecompressor::new(bytes)?;
    let (chunk, rest) = file.chunk_decompressor::<T, _>(rest)?;
    let mut page = chunk.page_decompressor_with_scratch(rest, len, scratch)?;
    let progress = page.read(values)?;
    let is_whole = || progress.finished && page.into_src().is_empty();
    Ok(progress.n_processed == values.len() && (values.len() < len || is_whole()))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// A version of pco that writes another format needs a format level (decision 0096).
    #[test]
    fn pco_writes_the_format_of_the_first_release() {
        assert_eq!(compress(&[1, 2, 3], |value| value)[..2], [4, 1]);
    }

    fn column() -> impl Strategy<Value = Vec<u64>> {
        let max = prop_oneof![Just(0), Just(1), Just(300), Just(1 << 20), Just(u64::MAX)];
        let short = max.prop_flat_map(|max| vec(0..=max, 1..40));
        let long = (0..5u64, any::<u64>()).prop_map(|(size, base)| {
            let mask = (1u64 << (size * 15)).saturating_sub(1);
            (0..PCO_MIN_LEN as u64 + 9).map(|at| (base & mask) / 2 + at * at % 7).collect()
        });
        let sparse = (0..PCO_MIN_LEN as u64).map(|at| if at % 20 == 3 { at } else { 0 }).collect();
        prop_oneof![8 => short, 2 => long, 1 => Just(sparse)]
    }

    fn written(values: &[u64]) -> Vec<u8> {
        let mut w = Writer::new();
        write(values, &mut w);
        w.into_bytes()
    }

    proptest! {
        #[test]
        fn columns_round_trip(values in column()) {
            let bytes = written(&values);
            let mut r = Reader::new(&bytes);
            let mut read = read(&mut r, values.len()).expect("it was just written");
            prop_assert_eq!(r.finish(), Ok(()));
            read.resize(values.len(), 0);
            prop_assert_eq!(read, values);
        }

        #[test]
        fn any_part_of_a_column_can_be_read(values in column(), ends: [usize; 2]) {
            let mut ends = ends.map(|end| end % (values.len() + 1));
            ends.sort_unstable();
            let wanted = ends[0]..ends[1];
            let bytes = written(&values);
            let mut r = Reader::new(&bytes);
            let mut part = Vec::new();
            prop_assert_eq!(read_part(&mut r, values.len(), wanted.clone(), &mut part), Ok(()));
            prop_assert_eq!(r.finish(), Ok(()));
            part.resize(wanted.len(), 0);
            prop_assert_eq!(&part[..], &values[wanted]);
        }

        #[test]
        fn any_bytes_are_rejected_or_decoded(bytes in vec(any::<u8>(), 0..60), len in 1..600usize) {
            if let Ok(values) = read(&mut Reader::new(&bytes), len) {
                prop_assert!(values.is_empty() || values.len() == len);
            }
        }
    }

    #[test]
    fn each_column_has_the_smallest_encoding() {
        let tag = |values: &[u64]| written(values)[0];
        assert_eq!(tag(&[0, 0]), ZERO);
        assert_eq!(written(&[7; 2880]), [SAME, 7]);
        assert_eq!(written(&[1000, 1001, 1003]), [PACKED, 0xe8, 7, 2, 0b11_01_00]);
        let long = |max: u64| -> Vec<u64> { (0..2880).map(|at| at * at % 7 * max / 7).collect() };
        assert_eq!(tag(&long(100)), PCO_8);
        assert_eq!(tag(&long(1000)), PCO_16);
        assert_eq!(tag(&long(1 << 20)), PCO_32);
        assert_eq!(tag(&long(1 << 40)), PCO_64);
    }

    #[test]
    fn columns_round_trip_around_each_length_at_which_the_encoding_changes() {
        // pco works in batches of 256 values, and in pages of 2^18 by default.
        let [pco_batch, pco_page] = [256, 1 << 18];
        let short = [1, 8, PCO_MIN_SPARSE_LEN, PCO_MIN_LEN, 2 * pco_batch, 1 << 16, pco_page];
        let all_widths =
            short.into_iter().flat_map(|len| [8, 16, 32, 64].map(|bits| (len, bits, 1)));
        // The two columns inside a sparse one reach these lengths.
        let sparse = [PCO_MIN_SPARSE_LEN, PCO_MIN_LEN, pco_page].map(|len| (9 * len, 8, 9));
        for (around, bits, every) in all_widths.chain(sparse).chain([(PCO_MAX_LEN, 8, 1)]) {
            for len in [around - every, around, around + every] {
                let value =
                    |at: u64| (u64::MAX >> (64 - bits)) / (1 + at.wrapping_mul(at) % 11 / 10);
                let values =
                    (0..len).map(|at| if at % every == 0 { value(at as u64 / 3) } else { 0 });
                let values: Vec<_> =
                    values.zip(0..).map(|(value, at)| value >> u64::from(at % 97 == 0)).collect();
                let bytes = written(&values);
                assert!(read(&mut Reader::new(&bytes), len) == Ok(values), "{len} of {bits} bits");
            }
        }
    }
}
