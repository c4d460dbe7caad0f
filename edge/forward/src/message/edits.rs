//! The edits that a destination's settings make to a request: items are dropped, attributes are
//! removed, hashed, renamed and added, and values are masked and then truncated.

use std::collections::{BTreeMap, BTreeSet};

use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use tributary_otlp::fields::{value, values};

use super::filter::{Filter, with_text};
use super::keys::{KeyLengths, is_plain_key, is_valid_name, selects};
use super::mask::Masks;

/// The filters and edits that are applied to the requests for one destination. The filters see the
/// attributes as they arrived. Profiles are not edited, so with masks they are dropped.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Edits {
    /// The filters of which an item has to match one to be forwarded. If there are none, all items
    /// pass.
    pub keep: Vec<Filter>,
    /// The filters that drop each item that matches one of them.
    pub drop: Vec<Filter>,
    pub attributes: AttributeEdits,
    pub masks: Masks,
    /// The length in bytes to which each text in an attribute's value is truncated, by attribute
    /// key. A key may end with `*`. If several entries match an attribute, the most specific one
    /// applies.
    pub truncate: BTreeMap<String, usize>,
}

/// The edits of attributes. They apply to the attributes of resources, scopes, items, events, links
/// and exemplars, and not to maps inside a value.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct AttributeEdits {
    /// Keys, before or after `rename`. One that ends with `*` stands for all that begin with the
    /// rest.
    remove: Vec<String>,
    /// Keys, as for `remove`, whose values are replaced by their SHA-256 in hexadecimal digits.
    hash: Vec<String>,
    /// A renamed attribute replaces one that has its new key.
    rename: BTreeMap<String, String>,
    /// Attributes of each resource, which replace those with the same key.
    pub(super) add: BTreeMap<String, String>,
}

impl Edits {
    pub fn is_empty(&self) -> bool {
        *self == Edits::default()
    }

    /// The keys of `truncate` that look like a pattern which is not supported.
    pub fn invalid_truncated_keys(&self) -> impl Iterator<Item = &str> {
        self.truncate.keys().map(String::as_str).filter(|name| !is_valid_name(name))
    }

    /// The lengths of the attribute keys that are removed, hashed, renamed or truncated. Outside a
    /// resource, and without masks, an attribute whose key has another length is copied unchanged.
    pub(super) fn edited_keys(&self) -> KeyLengths {
        let AttributeEdits { remove, hash, rename, .. } = &self.attributes;
        let renamed = rename.keys().chain(rename.values());
        KeyLengths::from_names(remove.iter().chain(hash).chain(renamed).chain(self.truncate.keys()))
    }

    /// The length in bytes to which the texts of an attribute with one of these keys are truncated,
    /// or `usize::MAX` if they are not.
    pub(super) fn keep_bytes(&self, keys: &[&[u8]]) -> usize {
        let selecting = self.truncate.iter().filter(|(name, _)| selects(name, keys));
        let most_specific = selecting.max_by_key(|(name, _)| (!name.ends_with('*'), name.len()));
        most_specific.map_or(usize::MAX, |(_, bytes)| *bytes)
    }
}

impl AttributeEdits {
    /// The keys that look like a pattern which is not supported, and so would silently match
    /// nothing.
    pub fn invalid_keys(&self) -> impl Iterator<Item = &str> {
        let names = self.remove.iter().chain(&self.hash).filter(|name| !is_valid_name(name));
        let keys = self.rename.keys().chain(self.rename.values()).filter(|key| !is_plain_key(key));
        names.chain(keys).map(String::as_str)
    }

    pub(super) fn removes(&self, keys: &[&[u8]]) -> bool {
        self.remove.iter().any(|name| selects(name, keys))
    }

    pub(super) fn hashes(&self, keys: &[&[u8]]) -> bool {
        self.hash.iter().any(|name| selects(name, keys))
    }

    pub(super) fn adds(&self, key: &[u8]) -> bool {
        self.add.keys().any(|added| added.as_bytes() == key)
    }

    pub(super) fn renamed(&self, key: &[u8]) -> Option<&[u8]> {
        self.rename.iter().find(|(old, _)| old.as_bytes() == key).map(|(_, new)| new.as_bytes())
    }

    /// Whether `key` is the target of a renaming, and is not renamed itself.
    pub(super) fn is_new_key(&self, key: &[u8]) -> bool {
        self.rename.values().any(|new| new.as_bytes() == key) && self.renamed(key).is_none()
    }

    /// The new keys of those attributes in the field `number` of `message` that are renamed.
    pub(super) fn new_keys(&self, message: &[u8], number: u32) -> BTreeSet<&[u8]> {
        let mut keys = BTreeSet::new();
        keys.extend(
            values(message, number).filter_map(|attribute| self.renamed(value(attribute, 1))),
        );
        keys
    }
}

/// The SHA-256 of an `AnyValue`, in hexadecimal digits.
pub(super) fn sha256_hex(any_value: &[u8]) -> Vec<u8> {
    let hash = with_text(any_value, |text| digest(&SHA256, text))
        .unwrap_or_else(|| digest(&SHA256, any_value));
    let digits = hash.as_ref().iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.map(|digit| b"0123456789abcdef"[usize::from(digit)]).collect()
}
