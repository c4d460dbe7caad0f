//! The encoded values of the attributes that the fast path has found in a span.
//!
//! Most spans have few of the attributes that are read, so nothing here takes time for those that
//! are absent.

use super::attribute_keys::MAX_ATTRIBUTE_KEYS;
use super::padded::PaddedBytes;

#[derive(Debug, Default)]
pub(super) struct FoundValues<'a> {
    /// The indexes of the keys that were found, as a bit set.
    keys: [u64; MAX_ATTRIBUTE_KEYS / 64],
    /// Each value with the index of its key, in the order of the span.
    values: Vec<(usize, PaddedBytes<'a>)>,
}

impl<'a> FoundValues<'a> {
    #[inline(always)]
    pub(super) fn clear(&mut self) {
        self.keys = Default::default();
        self.values.clear();
    }

    /// If a key occurs several times, its first value counts.
    #[inline(always)]
    pub(super) fn add(&mut self, key: usize, value: PaddedBytes<'a>) {
        let word = &mut self.keys[key / 64];
        let bit = 1 << (key % 64);
        if *word & bit == 0 {
            *word |= bit;
            self.values.push((key, value));
        }
    }

    pub(super) fn has(&self, key: usize) -> bool {
        self.keys[key / 64] & (1 << (key % 64)) != 0
    }

    /// Removes the values of all keys from this one on. No value can be added afterwards.
    #[inline(always)]
    pub(super) fn keep_keys_below(&mut self, keys: usize) {
        self.values.retain(|(key, _)| *key < keys);
    }

    #[inline(always)]
    pub(super) fn all(&self) -> &[(usize, PaddedBytes<'a>)] {
        &self.values
    }
}
