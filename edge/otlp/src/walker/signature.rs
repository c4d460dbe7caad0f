//! The signature of a span: the encoded fields that decide its group, laid out so that it can be
//! hashed and compared in blocks.
//!
//! ```text
//! number (8 bytes) · lengths of the parts and indexes of keys (2 bytes each), padded to 8 bytes · parts, each padded to 8 bytes ·
//! padding to a block
//! ```
//!
//! Signatures with the same number have the same count of parts, so equal signatures have equal
//! parts. Calling the C library's `memcmp` or looping over bytes would cost more than all of this:
//! most parts have 4 to 40 bytes.

#[derive(Debug)]
pub(super) struct Signature {
    bytes: Vec<u8>,
    /// The position in `bytes` at which the next part is written.
    len: usize,
    parts: usize,
}

const BLOCK_BYTES: usize = 32;
/// The number of bytes that are copied into the signature for every part before its length is
/// checked.
const AHEAD_BYTES: usize = BLOCK_BYTES + 8;

const FIRST_BYTES: usize = 512;
const KEPT_BYTES: usize = 8 << 10;

/// The number of bytes after a part that must be readable. They are read, but do not become part of
/// the signature.
pub(super) const READ_BEHIND: usize = BLOCK_BYTES;

impl Signature {
    pub(super) fn new() -> Self {
        Signature { bytes: vec![0; FIRST_BYTES], len: 0, parts: 0 }
    }

    /// Frees the memory of a long signature.
    pub(super) fn shrink(&mut self) {
        if self.bytes.len() > KEPT_BYTES {
            *self = Signature::new();
        }
    }

    #[inline(always)]
    pub(super) fn begin(&mut self, number: u64, parts: usize) {
        self.parts = 0;
        self.len = 8 + ((2 * parts + 7) & !7);
        if let Some(head) = self.bytes.first_chunk_mut::<BLOCK_BYTES>()
            && self.len <= BLOCK_BYTES
        {
            head[..8].copy_from_slice(&number.to_le_bytes());
            head[8..].fill(0);
            return;
        }
        self.begin_long(number);
    }

    #[inline(never)]
    fn begin_long(&mut self, number: u64) {
        self.bytes.clear();
        self.bytes.extend(number.to_le_bytes());
        self.bytes.resize(self.len + FIRST_BYTES, 0);
    }

    /// Adds the first `len` of the bytes as a part of the signature. Returns false if the part is
    /// too long, or if `bytes` has fewer than [`READ_BEHIND`] bytes.
    #[inline(always)]
    #[must_use]
    pub(super) fn push(&mut self, bytes: &[u8], len: usize) -> bool {
        let Some(block) = bytes.first_chunk::<BLOCK_BYTES>() else { return false };
        let Some(free) = self.bytes.get_mut(self.len..).and_then(<[u8]>::first_chunk_mut) else {
            return self.grow(len) && self.push(bytes, len);
        };
        if len > BLOCK_BYTES {
            return self.push_long(bytes, len);
        }
        let free: &mut [u8; AHEAD_BYTES] = free;
        free[..BLOCK_BYTES].copy_from_slice(block);
        // A fixed size avoids a call of `memset`.
        if let Some(behind) = free[len..].first_chunk_mut() {
            *behind = [0u8; 8];
        }
        self.push_length(len as u16);
        self.len += (len + 7) & !7;
        true
    }

    #[inline(never)]
    fn push_long(&mut self, bytes: &[u8], len: usize) -> bool {
        if len > usize::from(u16::MAX) {
            return false;
        }
        let Some(part) = bytes.get(..len) else { return false };
        if self.bytes.len() < self.len + len + AHEAD_BYTES {
            self.grow(len);
        }
        let free = &mut self.bytes[self.len..][..len + 8];
        free[..len].copy_from_slice(part);
        free[len..].fill(0);
        self.push_length(len as u16);
        self.len += (len + 7) & !7;
        true
    }

    /// Adds a small number as a part of the signature. It is stored among the lengths, and has no
    /// content.
    #[inline(always)]
    pub(super) fn push_number(&mut self, number: u16) {
        self.push_length(number);
    }

    #[inline(always)]
    fn push_length(&mut self, length: u16) {
        let at = 8 + 2 * self.parts;
        if let Some(into) = self.bytes.get_mut(at..).and_then(<[u8]>::first_chunk_mut) {
            *into = length.to_le_bytes();
        }
        self.parts += 1;
    }

    #[cold]
    #[inline(never)]
    fn grow(&mut self, len: usize) -> bool {
        self.bytes.resize(2 * (self.len + len + AHEAD_BYTES), 0);
        true
    }

    /// Pads the signature to whole blocks, after the last part.
    #[inline(always)]
    pub(super) fn end(&mut self) {
        if self.bytes.len() < self.len + BLOCK_BYTES {
            self.grow(0);
        }
        self.bytes[self.len..][..BLOCK_BYTES].fill(0);
        self.len = self.len.next_multiple_of(BLOCK_BYTES);
    }

    /// Returns the finished signature as blocks.
    #[inline(always)]
    pub(super) fn blocks(&self) -> &[Block] {
        self.bytes[..self.len].as_chunks().0
    }
}

pub(super) type Block = [u8; BLOCK_BYTES];

#[inline(always)]
pub(super) fn hash(blocks: &[Block], seed: u64) -> u64 {
    let mut low_lane = seed;
    let mut high_lane = seed.rotate_left(32);
    let low_secret = seed.rotate_left(13) | 1;
    let high_secret = seed.rotate_left(51) | 1;
    for block in blocks {
        let [a, b, c, d] = words(block);
        low_lane = fold(low_lane ^ a, low_secret ^ b);
        high_lane = fold(high_lane ^ c, high_secret ^ d);
    }
    fold(low_lane ^ low_secret, high_lane ^ high_secret)
}

#[inline(always)]
pub(super) fn are_same(left: &[Block], right: &[Block]) -> bool {
    let differ = left.iter().zip(right).fold([0; 4], |differ, (left, right)| {
        let left = words(left);
        let right = words(right);
        std::array::from_fn(|at| differ[at] | (left[at] ^ right[at]))
    });
    differ == [0; 4] && left.len() == right.len()
}

#[inline(always)]
fn words(block: &Block) -> [u64; 4] {
    let (words, _) = block.as_chunks();
    std::array::from_fn(|at| u64::from_le_bytes(words[at]))
}

/// Multiplies two words and combines both halves of the product.
#[inline(always)]
fn fold(a: u64, b: u64) -> u64 {
    let product = u128::from(a) * u128::from(b);
    product as u64 ^ (product >> 64) as u64
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn signature(parts: &[Option<Vec<u8>>], behind: u8) -> Vec<Block> {
        let mut signature = Signature::new();
        // The contents of an earlier signature must not matter.
        signature.begin(u64::MAX, 1);
        assert!(signature.push(&[behind; 999], 900));
        signature.begin(3, parts.len());
        for part in parts {
            match part {
                Some(part) => {
                    let bytes = [part.as_slice(), &[behind; 64]].concat();
                    assert!(signature.push(&bytes, part.len()));
                }
                None => signature.push_number(u16::MAX),
            }
        }
        signature.end();
        signature.blocks().to_vec()
    }

    proptest! {
        #[test]
        fn signatures_are_equal_exactly_if_their_parts_are(
            parts in vec(proptest::option::of(vec(any::<u8>(), 0..90)), 0..9),
            alike in vec([proptest::option::of(vec(0u8..2, 0..20)), proptest::option::of(vec(0u8..2, 0..20))], 1..6),
            behind: u8,
        ) {
            let first = signature(&parts, behind);
            let second = signature(&parts, !behind);
            prop_assert!(are_same(&first, &second));
            prop_assert_eq!(hash(&first, 9), hash(&second, 9));
            let (first, second): (Vec<_>, Vec<_>) = alike.into_iter().map(|[a, b]| (a, b)).unzip();
            let first_signature = signature(&first, 1);
            let second_signature = signature(&second, 0);
            prop_assert_eq!(are_same(&first_signature, &second_signature), first == second);
        }
    }

    #[test]
    fn one_different_byte_changes_the_hash() {
        let hashes: std::collections::BTreeSet<u64> = (0..=255u8)
            .map(|byte| signature(&[Some([b"/api/v1/".as_slice(), &[byte]].concat())], 0))
            .map(|blocks| hash(&blocks, 7) >> 48)
            .collect();
        assert!(hashes.len() > 240, "{}", hashes.len());
    }

    #[test]
    fn part_that_is_too_long_is_rejected() {
        let bytes = vec![1; 70_000];
        let mut signature = Signature::new();
        signature.begin(0, 1);
        assert!(!signature.push(&bytes, 65_536));
        assert!(!signature.push(&bytes[..31], 1));
        assert!(signature.push(&bytes, 60_000));
    }
}
