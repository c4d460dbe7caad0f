//! A stream of bits, the lowest bits of each byte first.

use tributary_model::codec::DecodeError;

/// The minimum number of valid bits that [`BitReader::peek`] returns.
pub(super) const PEEK_BITS: u32 = 56;

#[derive(Default)]
pub(super) struct BitWriter {
    bytes: Vec<u8>,
    held: u128,
    held_bits: u32,
}

/// A reader of a bit stream. It reads zeros after the end of the stream, so that only
/// [`BitReader::finish`] and loops have to check for the end.
pub(super) struct BitReader<'a> {
    bytes: &'a [u8],
    /// The number of bits that were read.
    pub(super) position: usize,
}

impl BitWriter {
    /// Writes a value that fits in `width` bits, at most 64.
    pub(super) fn write(&mut self, value: u64, width: u32) {
        self.held |= u128::from(value) << self.held_bits;
        self.held_bits += width;
        if self.held_bits >= u64::BITS {
            self.bytes.extend_from_slice(&(self.held as u64).to_le_bytes());
            self.held >>= u64::BITS;
            self.held_bits -= u64::BITS;
        }
    }

    /// Writes a number in unary code: `value` zeros, followed by a one.
    pub(super) fn unary(&mut self, value: u32) {
        for _ in 0..value / 32 {
            self.write(0, 32);
        }
        self.write(1 << (value % 32), value % 32 + 1);
    }

    /// Writes a small number in Elias's gamma code: 0 takes one bit, 1 and 2 take three, 3 to 6
    /// take five.
    pub(super) fn gamma(&mut self, value: u32) {
        let width = (value + 1).ilog2();
        self.unary(width);
        self.write(u64::from(value + 1 - (1 << width)), width);
    }

    pub(super) fn into_bytes(mut self) -> Vec<u8> {
        self.bytes
            .extend_from_slice(&self.held.to_le_bytes()[..self.held_bits.div_ceil(8) as usize]);
        self.bytes
    }
}

/// The number of bits that [`BitWriter::gamma`] writes.
pub(super) fn gamma_bits(value: u32) -> u32 {
    2 * (value + 1).ilog2() + 1
}

impl<'a> BitReader<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        BitReader { bytes, position: 0 }
    }

    /// Returns at least [`PEEK_BITS`] bits that start at a bit position, without consuming them.
    #[inline(always)]
    pub(super) fn peek(&self, position: usize) -> u64 {
        let rest = self.bytes.get(position / 8..).unwrap_or_default();
        let word = match rest.first_chunk() {
            Some(word) => u64::from_le_bytes(*word),
            None => rest.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte)),
        };
        word >> (position % 8)
    }

    /// Reads at most [`PEEK_BITS`] bits.
    #[inline(always)]
    pub(super) fn read(&mut self, width: u32) -> u64 {
        let value = self.peek(self.position) & ((1 << width) - 1);
        self.position += width as usize;
        value
    }

    /// Reads at most 64 bits.
    pub(super) fn read_wide(&mut self, width: u32) -> u64 {
        self.read(width / 2) | self.read(width - width / 2) << (width / 2)
    }

    /// Reads a number in unary code. The result is capped at `max`.
    #[inline(always)]
    pub(super) fn unary(&mut self, max: u32) -> u32 {
        let zeros = (self.peek(self.position) | 1 << max).trailing_zeros();
        self.position += zeros as usize + 1;
        zeros
    }

    #[inline(always)]
    pub(super) fn gamma(&mut self) -> u32 {
        let width = self.unary(16);
        (1 << width) + self.read(width) as u32 - 1
    }

    pub(super) fn len(&self) -> usize {
        8 * self.bytes.len()
    }

    /// Checks that the stream has ended with the last byte that was read.
    pub(super) fn finish(self) -> Result<(), DecodeError> {
        let has_ended = self.position.div_ceil(8) == self.bytes.len();
        if has_ended { Ok(()) } else { Err(DecodeError::Bad("block: the length of its buckets")) }
    }
}
