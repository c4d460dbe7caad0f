//! The edits that a destination's settings make to a request: items are dropped, and attributes are
//! removed, hashed, renamed and added.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use tributary_model::Signal;
use tributary_otlp::fields::{fields, put_level, put_message, put_nested, value, values};
use tributary_otlp::schema::{self, Kind, Schema};
use tributary_otlp::wire::BrokenWire;

use super::filter::{Filter, ResourceFilter, with_text};

/// Hashes and added attributes can make a request larger. This limits a hostile one.
const MAX_EDITED_BYTES: usize = 96 << 20;

/// The filters see the attributes as they arrived. Profiles are not edited.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Edits {
    /// Unless it is empty, an item has to match one of these.
    pub only: Vec<Filter>,
    /// An item must match none of these.
    pub leave_out: Vec<Filter>,
    pub attributes: AttributeEdits,
}

/// The edits of attributes. They apply to the attributes of resources, scopes, items, events, links
/// and exemplars, and not to maps inside a value.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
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
    add: BTreeMap<String, String>,
}

#[derive(Debug, PartialEq, thiserror::Error)]
pub(crate) enum EditError {
    #[error("the request is not valid protobuf: {0}")]
    Malformed(#[from] BrokenWire),
    #[error("the edits make the request larger than {MAX_EDITED_BYTES} bytes")]
    TooLarge,
}

type Result<T = ()> = std::result::Result<T, EditError>;

impl Edits {
    pub fn is_empty(&self) -> bool {
        self.only.is_empty()
            && self.leave_out.is_empty()
            && self.attributes == AttributeEdits::default()
    }

    pub(crate) fn apply(&self, signal: Signal, request: &[u8]) -> Result<Vec<u8>> {
        let Some([resource_block, scope_block, item]) = schema::levels(signal) else {
            return Ok(request.into());
        };
        let mut out = Vec::with_capacity(request.len() + request.len() / 8);
        let others = |schema| move |out: &mut Vec<u8>, field: &[u8]| self.put(out, field, schema);
        put_level(&mut out, request, 1, others(&[]), |out, block| {
            let resource = value(block, 1);
            let [only, leave_out] = [&self.only, &self.leave_out].map(|filters| {
                Vec::from_iter(filters.iter().map(|filter| filter.for_resource(resource)))
            });
            let is_kept = |item| {
                let matches = |filter: &ResourceFilter| filter.matches(signal, item);
                (only.is_empty() || only.iter().any(matches)) && !leave_out.iter().any(matches)
            };
            if !self.attributes.add.is_empty() && !fields(block).flatten().any(|field| field.is(1))
            {
                put_nested(out, 1, |out| self.put(out, &[], &schema::RESOURCE))?;
            }
            put_level(out, block, 2, others(resource_block), |out, block| {
                put_level(out, block, 2, others(scope_block), |out, message| {
                    if is_kept(message) {
                        self.put(out, message, item).map(|()| true)
                    } else {
                        Ok(false)
                    }
                })
            })
        })?;
        Ok(out)
    }

    /// Writes the fields of a message, with all attributes in it edited.
    fn put(&self, out: &mut Vec<u8>, message: &[u8], schema: Schema) -> Result {
        let is_resource = std::ptr::eq(schema, &schema::RESOURCE[..]);
        let renamed_to = OnceCell::new();
        for field in fields(message) {
            let field = field?;
            match field
                .number()
                .and_then(|number| schema.iter().find(|known| known.number == number))
            {
                Some(known) if matches!(known.kind, Kind::Attribute) => {
                    let edits = &self.attributes;
                    let key = value(field.value, 1);
                    let is_replaced = edits.rename.values().any(|new| new.as_bytes() == key)
                        && edits.renamed(key).is_none()
                        && renamed_to
                            .get_or_init(|| edits.new_keys(message, known.number))
                            .contains(key);
                    if !is_replaced {
                        edits.put(out, known.number, field.value, field.whole, is_resource);
                    }
                }
                Some(&schema::Field { number, kind: Kind::Message(inner), .. }) => {
                    put_nested(out, number, |out| self.put(out, field.value, inner))?;
                }
                _ => out.extend_from_slice(field.whole),
            }
            if out.len() > MAX_EDITED_BYTES {
                return Err(EditError::TooLarge);
            }
        }
        for (key, text) in self.attributes.add.iter().filter(|_| is_resource) {
            put_attribute(out, 1, key.as_bytes(), &string_value(text.as_bytes()));
        }
        Ok(())
    }
}

impl AttributeEdits {
    /// The keys that look like a pattern which is not supported, and so would silently match
    /// nothing.
    pub fn invalid_keys(&self) -> impl Iterator<Item = &str> {
        let prefixes = self
            .remove
            .iter()
            .chain(&self.hash)
            .map(|key| (key, key.strip_suffix('*').unwrap_or(key)));
        let exact = self.rename.keys().chain(self.rename.values()).map(|key| (key, key.as_str()));
        prefixes
            .chain(exact)
            .filter(|(_, plain)| plain.contains(['*', '\\', '^', '$', '|']))
            .map(|(key, _)| key.as_str())
    }

    fn renamed(&self, key: &[u8]) -> Option<&[u8]> {
        self.rename.iter().find(|(old, _)| old.as_bytes() == key).map(|(_, new)| new.as_bytes())
    }

    /// The keys that the attributes of a message are renamed to.
    fn new_keys(&self, message: &[u8], number: u32) -> BTreeSet<&[u8]> {
        let mut keys = BTreeSet::new();
        keys.extend(
            values(message, number).filter_map(|attribute| self.renamed(value(attribute, 1))),
        );
        keys
    }

    /// Writes the field `whole`, whose content is `attribute`.
    fn put(
        &self,
        out: &mut Vec<u8>,
        number: u32,
        attribute: &[u8],
        whole: &[u8],
        is_resource: bool,
    ) {
        let key = value(attribute, 1);
        let renamed = self.renamed(key);
        let new_key = renamed.unwrap_or(key);
        let is_named = |name: &String| {
            [key, new_key].iter().any(|key| match name.strip_suffix('*') {
                Some(prefix) => key.starts_with(prefix.as_bytes()),
                None => *key == name.as_bytes(),
            })
        };
        if self.remove.iter().any(is_named)
            || (is_resource && self.add.keys().any(|added| added.as_bytes() == new_key))
        {
            return;
        }
        if self.hash.iter().any(is_named) {
            let any_value = value(attribute, 2);
            let hash = with_text(any_value, |text| digest(&SHA256, text))
                .unwrap_or_else(|| digest(&SHA256, any_value));
            let digits = hash
                .as_ref()
                .iter()
                .flat_map(|byte| [byte >> 4, byte & 15])
                .map(|digit| b"0123456789abcdef"[usize::from(digit)]);
            put_attribute(out, number, new_key, &string_value(&Vec::from_iter(digits)));
        } else if renamed.is_some() {
            put_attribute(out, number, new_key, value(attribute, 2));
        } else {
            out.extend_from_slice(whole);
        }
    }
}

fn put_attribute(out: &mut Vec<u8>, number: u32, key: &[u8], any_value: &[u8]) {
    let mut attribute = Vec::new();
    put_message(&mut attribute, 1, key);
    put_message(&mut attribute, 2, any_value);
    put_message(out, number, &attribute);
}

fn string_value(text: &[u8]) -> Vec<u8> {
    let mut any_value = Vec::new();
    put_message(&mut any_value, 1, text);
    any_value
}
