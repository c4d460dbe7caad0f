//! The encoded values of the attributes that the fast path has found in a span.
//!
//! Most spans have few of the attributes that are read, so nothing here takes time for those that
//! are absent.

use super::attribute_keys::MAX_ATTRIBUTE_KEYS;
use super::padded::PaddedBytes;

/// Indexes of keys, as a bit set.
#[derive(Debug, Default)]
pub(super) struct KeySet([u64; MAX_ATTRIBUTE_KEYS / 64]);

impl KeySet {
    /// Adds a key to the set, and returns true if it was not there yet.
    #[inline(always)]
    pub(super) fn insert(&mut self, key: usize) -> bool {
        let is_new = !self.has(key);
        self.0[key / 64] |= 1 << (key % 64);
        is_new
    }

    #[inline(always)]
    pub(super) fn has(&self, key: usize) -> bool {
        self.0[key / 64] & (1 << (key % 64)) != 0
    }
}

#[derive(Debug, Default)]
pub(super) struct FoundValues<'a> {
    keys: KeySet,
    /// The encoded values in the order of the span, each with the index of its key.
    values: Vec<(usize, PaddedBytes<'a>)>,
}

impl<'a> FoundValues<'a> {
    #[inline(always)]
    pub(super) fn clear(&mut self) {
        self.keys = Default::default();
        self.values.clear();
    }

    /// Stores the value of a key. If a key occurs several times, its first value counts.
    #[inline(always)]
    pub(super) fn add(&mut self, key: usize, value: PaddedBytes<'a>) {
        if self.keys.insert(key) {
            self.values.push((key, value));
        }
    }

    pub(super) fn has(&self, key: usize) -> bool {
        self.keys.has(key)
    }

    #[inline(always)]
    pub(super) fn has_any(&self, keys: &KeySet) -> bool {
        self.keys.0.iter().zip(keys.0).fold(0, |both, (found, wanted)| both | (found & wanted)) != 0
    }

    /// Removes the values of all keys whose index is `keys` or higher. No value can be added
    /// afterwards.
    #[inline(always)]
    pub(super) fn keep_keys_below(&mut self, keys: usize) {
        self.values.retain(|(key, _)| *key < keys);
    }

    #[inline(always)]
    pub(super) fn all(&self) -> &[(usize, PaddedBytes<'a>)] {
        &self.values
    }
}
