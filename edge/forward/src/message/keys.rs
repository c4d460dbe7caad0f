//! The names by which edits select keys. A name is a key, or it ends with `*` and stands for all
//! keys that begin with the rest.

/// The key by which masks and truncation select the body of a log record.
pub(super) const BODY: &[u8] = b"body";

/// The lengths of the keys that some names can select. Most attributes are ruled out by it, without
/// a comparison with each name.
#[derive(Clone, Copy)]
pub(super) struct KeyLengths(u64);

impl KeyLengths {
    pub(super) fn of<'a>(names: impl Iterator<Item = &'a String>) -> Self {
        let lengths = |name: &String| match name.strip_suffix('*') {
            Some(prefix) => u64::MAX << prefix.len().min(63),
            None => 1 << name.len().min(63),
        };
        KeyLengths(names.map(lengths).fold(0, |all, more| all | more))
    }

    #[inline]
    pub(super) fn may_select(self, key: &[u8]) -> bool {
        self.0 >> key.len().min(63) & 1 == 1
    }
}

/// Whether a name selects one of the keys. A renamed attribute has its old key and its new one.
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
