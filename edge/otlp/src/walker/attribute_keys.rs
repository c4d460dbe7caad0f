//! The keys of the attributes that are read, and a fast lookup for them.

use super::padded::{PaddedBytes, WINDOW_BYTES};

#[derive(Debug)]
pub(super) struct AttributeKeys {
    keys: Vec<Key>,
    /// For each key length, the index of the first key of that length plus one, or zero if there is
    /// none.
    by_length: [u8; LENGTHS],
    /// A Bloom filter over the length and the last bytes of each key. It rules out nearly all other
    /// attributes.
    filter: Box<[bool; 1 << FILTER_BITS]>,
}

#[derive(Debug)]
struct Key {
    bytes: Box<[u8]>,
    /// The first bytes of the key as 64-bit words, for fast comparison. The masks select those of
    /// their bytes that belong to the key.
    words: [u64; WORDS],
    masks: [u64; WORDS],
    /// One more than the index of the next key of the same length, or zero.
    next: u8,
}

const WORDS: usize = 4;
/// The fast lookup finds keys that are shorter than this many bytes. Their length takes one byte.
const LENGTHS: usize = 128;
/// The maximum number of attributes that are read, including the service name.
pub const MAX_ATTRIBUTE_KEYS: usize = 192;
const FILTER_BITS: u32 = 12;
/// The size of a key's end that the filter looks at, in bytes.
const END_BYTES: usize = 4;

impl AttributeKeys {
    /// Builds the lookup for these keys. If a key occurs twice, only its first position is found.
    pub(super) fn new<'a>(keys: impl IntoIterator<Item = &'a str>) -> Self {
        let mut keys: Vec<Key> = keys.into_iter().map(|key| Key::new(key.as_bytes())).collect();
        assert!(keys.len() <= MAX_ATTRIBUTE_KEYS, "the configuration was checked for this");
        let mut by_length = [0; LENGTHS];
        for (at, key) in keys.iter_mut().enumerate().rev() {
            if let Some(first) = by_length.get_mut(key.bytes.len()) {
                key.next = std::mem::replace(first, at as u8 + 1);
            }
        }
        let mut filter = Box::new([false; 1 << FILTER_BITS]);
        for key in &keys {
            if let Some(end) = key.bytes.last_chunk() {
                filter[filter_index(*end, key.bytes.len())] = true;
            }
        }
        AttributeKeys { keys, by_length, filter }
    }

    /// Returns false if the Bloom filter rules out that an attribute's key of `length` bytes is a
    /// needed one. `last_at` is the position of the key's last four bytes in `window`, and is below
    /// `LENGTHS`.
    #[inline(always)]
    pub(super) fn may_have(
        &self,
        window: &[u8; WINDOW_BYTES],
        last_at: usize,
        length: usize,
    ) -> bool {
        let last = window[last_at % LENGTHS..].first_chunk().copied().unwrap_or_default();
        self.filter[filter_index(last, length)] || length < END_BYTES
    }

    /// Returns the index of a key, on the fast path. `wanted` must be shorter than `LENGTHS` bytes,
    /// and that many bytes after it must be readable.
    #[inline(always)]
    pub(super) fn find_short(&self, wanted: PaddedBytes<'_>) -> Option<usize> {
        let first = wanted.from.first_chunk()?;
        let mut next = usize::from(self.by_length[wanted.len % LENGTHS]);
        while let Some(key) = self.keys.get(next.wrapping_sub(1)) {
            if key.begins(first) && (wanted.len <= 8 * WORDS || *key.bytes == *wanted.bytes()) {
                return Some(next - 1);
            }
            next = usize::from(key.next);
        }
        None
    }

    /// Finds a key of any length.
    pub(super) fn find(&self, key: &[u8]) -> Option<usize> {
        self.keys.iter().position(|known| *known.bytes == *key)
    }

    pub(super) fn len(&self) -> usize {
        self.keys.len()
    }
}

#[inline(always)]
fn filter_index(last: [u8; END_BYTES], length: usize) -> usize {
    (u32::from_le_bytes(last).wrapping_add(length as u32).wrapping_mul(0x9e37_79b1)
        >> (u32::BITS - FILTER_BITS)) as usize
}

impl Key {
    fn new(bytes: &[u8]) -> Key {
        let mut words = [[0; 8]; WORDS];
        let mut masks = [[0; 8]; WORDS];
        let places = words.as_flattened_mut().iter_mut().zip(masks.as_flattened_mut());
        for (byte, (word, mask)) in bytes.iter().zip(places) {
            *word = *byte;
            *mask = u8::MAX;
        }
        let [words, masks] = [words, masks].map(|words| words.map(u64::from_le_bytes));
        Key { bytes: bytes.into(), words, masks, next: 0 }
    }

    #[inline(always)]
    fn begins(&self, first: &[u8; 8 * WORDS]) -> bool {
        let (words, _) = first.as_chunks();
        let differ = (0..WORDS).fold(0, |differ, at| {
            differ | ((u64::from_le_bytes(words[at]) ^ self.words[at]) & self.masks[at])
        });
        differ == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_compared_in_full() {
        let long = ["k".repeat(100), "k".repeat(99) + "i", "k".repeat(200)];
        let keys =
            AttributeKeys::new(["http.route", "http.riute", &long[0], &long[1], "", &long[2]]);
        let find = |key: &str| {
            let found = keys.find(key.as_bytes());
            if key.len() < LENGTHS {
                let mut window = [b'e'; WINDOW_BYTES];
                let end = END_BYTES + key.len();
                window[END_BYTES..end].copy_from_slice(key.as_bytes());
                let short = PaddedBytes { from: &window[END_BYTES..], len: key.len() };
                assert_eq!(keys.find_short(short), found, "{key}");
                assert!(found.is_none() || keys.may_have(&window, key.len(), key.len()), "{key}");
            }
            found
        };
        assert_eq!([find("http.route"), find("http.riute")], [Some(0), Some(1)]);
        assert_eq!(long.each_ref().map(|key| find(key)), [Some(2), Some(3), Some(5)]);
        assert_eq!([find(&long[0][1..]), find("http.rout"), find("http.raute")], [None; 3]);
        assert_eq!(find(""), Some(4));
        assert!(!keys.may_have(&[b'x'; WINDOW_BYTES], 10, 10));
        assert!(!keys.may_have(&[b'e'; WINDOW_BYTES], 11, 11));
    }

    #[test]
    fn duplicate_key_is_found_at_its_first_position() {
        let keys = AttributeKeys::new(["code", "code"]);
        assert_eq!(keys.find(b"code"), Some(0));
        let padded = [b"code".as_slice(), &[0; 28]].concat();
        assert_eq!(keys.find_short(PaddedBytes { from: &padded, len: 4 }), Some(0));
    }
}
