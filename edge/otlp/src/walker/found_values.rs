//! The encoded values of the attributes that the fast path has found in a span.
//!
//! Most spans have few of the attributes that are read, so nothing here takes time for those that are absent.

use super::padded::PaddedBytes;

#[derive(Debug, Default)]
pub(super) struct FoundValues<'a> {
    /// The indexes of the keys that were found, as a bit set.
    keys: u128,
    /// Each value with the index of its key, in the order of the span.
    values: Vec<(usize, PaddedBytes<'a>)>,
}

impl<'a> FoundValues<'a> {
    #[inline(always)]
    pub(super) fn clear(&mut self) {
        self.keys = 0;
        self.values.clear();
    }

    /// If a key occurs several times, its first value counts.
    #[inline(always)]
    pub(super) fn add(&mut self, key: usize, value: PaddedBytes<'a>) {
        if self.keys >> key & 1 == 0 {
            self.keys |= 1 << key;
            self.values.push((key, value));
        }
    }

    #[inline(always)]
    pub(super) fn all(&self) -> &[(usize, PaddedBytes<'a>)] {
        &self.values
    }
}
