//! The names by which edits select keys. A name is a key, or it ends with `*` and stands for all
//! keys that begin with the rest.

/// The key by which masks and truncation select the body of a log record.
pub(super) const BODY: &[u8] = b"body";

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
