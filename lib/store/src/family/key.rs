//! Keys that sort in the order of their fields: integers are big-endian, and times have their sign
//! bit flipped.

use tributary_disk::KeyRange;
use tributary_time::Timestamp;

#[derive(Debug)]
pub(crate) struct KeyWriter(Vec<u8>);

/// The length in bytes of the longest key, which is that of a chunk.
const LONGEST_KEY_BYTES: usize = 33;

impl KeyWriter {
    pub(crate) fn new() -> Self {
        KeyWriter(Vec::with_capacity(LONGEST_KEY_BYTES))
    }

    pub(crate) fn u8(mut self, value: u8) -> Self {
        self.0.push(value);
        self
    }

    pub(crate) fn u32(mut self, value: u32) -> Self {
        self.0.extend_from_slice(&value.to_be_bytes());
        self
    }

    pub(crate) fn u64(mut self, value: u64) -> Self {
        self.0.extend_from_slice(&value.to_be_bytes());
        self
    }

    pub(crate) fn u128(mut self, value: u128) -> Self {
        self.0.extend_from_slice(&value.to_be_bytes());
        self
    }

    pub(crate) fn time(self, time: Timestamp) -> Self {
        self.u64((time.as_ms() as u64) ^ (1 << 63))
    }

    pub(crate) fn done(self) -> Vec<u8> {
        self.0
    }
}

/// The range of all keys that begin with `prefix`.
pub(crate) fn prefix_range(prefix: Vec<u8>) -> KeyRange {
    let end = after_prefix(&prefix);
    (prefix, end)
}

/// The range that contains only this key.
pub(crate) fn single_key_range(key: Vec<u8>) -> KeyRange {
    let end = after_key(&key);
    (key, end)
}

/// Returns the smallest key that is greater than `key`.
pub(crate) fn after_key(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

/// The first key after all that begin with `prefix`. Empty if there is none.
pub(crate) fn after_prefix(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < 0xff {
            end.push(last + 1);
            break;
        }
    }
    end
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_sort_by_number_then_time() {
        let keys = [(1, -1), (1, 0), (1, i64::MAX), (2, i64::MIN), (256, 0)];
        let encoded = keys.map(|(number, time_ms)| {
            KeyWriter::new().u64(number).time(Timestamp::from_ms(time_ms)).done()
        });
        assert!(encoded.is_sorted());
    }

    #[test]
    fn a_prefix_ends_before_its_neighbour() {
        assert_eq!(after_prefix(b"a\0"), b"a\x01");
        assert_eq!(after_prefix(b"a\xff\xff"), b"b");
        assert_eq!(after_prefix(b"\xff"), b"");
    }
}
