//! The names by which edits select keys. A name is a key, or it ends with `*` and stands for all
//! keys that begin with the rest.

/// The key by which masks and truncation select the body of a log record.
pub(super) const BODY: &[u8] = b"body";

/// A bit set of the key lengths that a list of names can select. It rules out most attributes
/// without a comparison with each name.
#[derive(Clone, Copy)]
pub(super) struct KeyLengths(u64);

impl KeyLengths {
    pub(super) fn from_names<'a>(names: impl Iterator<Item = &'a String>) -> Self {
        let mut lengths = 0;
        for name in names {
            lengths |= match name.strip_suffix('*') {
                Some(prefix) => u64::MAX << prefix.len().min(63),
                None => 1 << name.len().min(63),
            };
        }
        KeyLengths(lengths)
    }

    #[inline]
    pub(super) fn may_select(self, key: &[u8]) -> bool {
        self.0 >> key.len().min(63) & 1 == 1
    }
}

/// Whether `name`, which is a key or a prefix followed by `*`, matches one of `keys`. There are two
/// keys for a renamed attribute: its old one and its new one.
pub(super) fn selects(name: &str, keys: &[&[u8]]) -> bool {
    keys.iter().any(|key| match name.strip_suffix('*') {
        Some(prefix) => key.starts_with(prefix.as_bytes()),
        None => *key == name.as_bytes(),
    })
}

/// Whether a key has no character that only a regular expression would have.
pub(super) fn is_plain_key(key: &str) -> bool {
    !key.contains(['*', '\\', '^', '$', '|'])
}

pub(super) fn is_valid_name(name: &str) -> bool {
    is_plain_key(name.strip_suffix('*').unwrap_or(name))
}
