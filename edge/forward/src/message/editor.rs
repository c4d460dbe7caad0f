//! Applies a destination's edits to one request.
//!
//! An item that cannot be edited is dropped, and the others go on. If a resource, a scope or a
//! metric cannot be edited, all items below it are dropped.
//!
//! With masks, no bytes are copied without being understood. Each occurrence of a field is masked,
//! also one that a later occurrence overrides. Unknown fields, and those of the wrong wire type,
//! are left out.

use std::cell::{Cell, OnceCell};

use tributary_model::Signal;
use tributary_otlp::fields::{Field, fields, put_level, put_message, put_nested, value};
use tributary_otlp::schema::{self, Kind, Schema};
use tributary_otlp::wire::BrokenWire;

use super::edits::{Edits, sha256_hex};
use super::filter::ResourceFilter;
use super::keys::{BODY, KeyLengths};
use super::mask::MaskSelection;
use super::value::{ENTRY_KEY, ENTRY_VALUE, ItemError, ValueEdits, max_end, put_fields};

/// The protobuf field numbers that lead from a message down to its items, such as spans or data
/// points. Each element has the possible numbers at one nesting level.
type Path = &'static [&'static [u32]];

const TO_ITEMS: Path = &[&[1], &[2], &[2]];
const TO_DATA_POINTS: Path = &[&[1], &[2], &[2], &[5, 7, 9, 10, 11], &[1]];

/// A request after its edits.
#[derive(Debug)]
pub(crate) struct Edited {
    pub(crate) request: Vec<u8>,
    /// The number of items that were dropped because they could not be edited.
    pub(crate) failed: u64,
    /// Why the last of the failed items could not be edited, or `None` if none failed.
    pub(crate) failure: Option<ItemError>,
}

/// Why a request cannot be edited at all.
#[derive(Debug, PartialEq, thiserror::Error)]
pub(crate) enum EditError {
    #[error("the request cannot be edited: {0}")]
    Malformed(ItemError),
    #[error("the edits make the request larger than a message")]
    TooLarge,
}

struct Editor<'a> {
    edits: &'a Edits,
    masks: MaskSelection<'a>,
    has_masks: bool,
    edited_keys: KeyLengths,
    max_bytes: usize,
    failed: Cell<u64>,
    failure: Cell<Option<ItemError>>,
}

enum Failure {
    Item(ItemError),
    /// The edited request is too large.
    TooLarge,
}

type Result<T = (), E = Failure> = std::result::Result<T, E>;

impl Edits {
    /// Applies the edits to an encoded request. Hashes, masks and added attributes can make it
    /// larger, and the call fails as soon as the result has more than `max_bytes`.
    pub(crate) fn apply(
        &self,
        signal: Signal,
        request: &[u8],
        max_bytes: usize,
    ) -> Result<Edited, EditError> {
        let editor = Editor {
            edits: self,
            masks: self.masks.selection(),
            has_masks: !self.masks.is_empty(),
            edited_keys: self.edited_keys(),
            max_bytes,
            failed: Cell::new(0),
            failure: Cell::new(None),
        };
        let mut out = Vec::with_capacity(max_bytes.min(request.len() + request.len() / 8));
        match editor.put_request(&mut out, request, signal) {
            Ok(()) if out.len() > max_bytes => Err(EditError::TooLarge),
            Ok(()) => Ok(Edited {
                request: out,
                failed: editor.failed.get(),
                failure: editor.failure.get(),
            }),
            Err(Failure::Item(error)) => Err(EditError::Malformed(error)),
            Err(Failure::TooLarge) => Err(EditError::TooLarge),
        }
    }
}

impl<'a> Editor<'a> {
    fn put_request(&self, out: &mut Vec<u8>, request: &[u8], signal: Signal) -> Result {
        let Some([resource_block, scope_block, item]) = schema::levels(signal) else {
            if self.has_masks {
                self.failed.set(count_below(request, TO_ITEMS));
                self.failure.set(Some(ItemError::Profile));
            } else {
                out.extend_from_slice(request);
            }
            return Ok(());
        };
        let edits = self.edits;
        let path = if signal == Signal::Metrics { TO_DATA_POINTS } else { TO_ITEMS };
        let put_other_fields = |schema: Schema| {
            move |out: &mut Vec<u8>, field: &[u8]| self.put(out, field, schema, &[])
        };
        put_level(out, request, 1, put_other_fields(&[]), |out, block| {
            let resource = value(block, 1);
            let [keep, drop] = [&edits.keep, &edits.drop].map(|filters| {
                filters.iter().map(|filter| filter.for_resource(resource)).collect::<Vec<_>>()
            });
            let is_kept = |item: &[u8]| {
                let matches = |filter: &ResourceFilter| filter.matches(signal, item);
                (keep.is_empty() || keep.iter().any(matches)) && !drop.iter().any(matches)
            };
            let put_item = |out: &mut Vec<u8>, message: &[u8]| {
                if !is_kept(message) {
                    return Ok(false);
                }
                let below = &path[3..];
                self.or_drop(message, below, || self.put(out, message, item, below).map(|()| true))
            };
            if !edits.attributes.add.is_empty() && !fields(block).flatten().any(|field| field.is(1))
            {
                put_nested(out, 1, |out| self.put(out, &[], &schema::RESOURCE, &[]))?;
            }
            self.or_drop(block, &path[1..], || {
                put_level(out, block, 2, put_other_fields(resource_block), |out, scope| {
                    self.or_drop(scope, &path[2..], || {
                        put_level(out, scope, 2, put_other_fields(scope_block), put_item)
                    })
                })
            })
        })
        .map(drop)
    }

    /// Runs `write`, which writes an edited copy of `message`, and returns whether that copy is
    /// kept. If editing fails, the items below the message are counted as failed, and the caller
    /// has to remove what was written.
    fn or_drop(
        &self,
        message: &[u8],
        path: Path,
        write: impl FnOnce() -> Result<bool>,
    ) -> Result<bool> {
        let before = self.failed.get();
        match write() {
            Ok(is_kept) => {
                let failed = self.failed.get() - before;
                Ok(is_kept && (failed == 0 || failed < count_below(message, path)))
            }
            Err(Failure::Item(error)) => {
                self.failed.set(before + count_below(message, path));
                self.failure.set(Some(error));
                Ok(false)
            }
            Err(Failure::TooLarge) => Err(Failure::TooLarge),
        }
    }

    /// Writes the fields of a message, with all edits applied. `path` leads to the data points
    /// inside a metric, and is empty for all other messages.
    fn put(&self, out: &mut Vec<u8>, message: &[u8], schema: Schema, path: Path) -> Result {
        let edits = &self.edits.attributes;
        let is_resource = std::ptr::eq(schema, &schema::RESOURCE[..]);
        let renamed_to = OnceCell::new();
        for field in fields(message) {
            let field = field?;
            let known = field
                .number()
                .and_then(|number| schema.iter().find(|known| known.number == number));
            match known.map(|known| (known.number, known.kind)) {
                Some((number, Kind::Attribute)) => {
                    let key = value(field.value, ENTRY_KEY);
                    let new_keys = || renamed_to.get_or_init(|| edits.new_keys(message, number));
                    if !(self.has_masks || is_resource || self.edited_keys.may_select(key)) {
                        out.extend_from_slice(field.whole);
                    } else if !(edits.is_new_key(key) && new_keys().contains(key)) {
                        self.put_attribute(out, field, key, is_resource)?;
                    }
                }
                Some((number, Kind::Message(inner))) => match path.split_first() {
                    Some((numbers, below)) if numbers.contains(&number) => {
                        let start = out.len();
                        let is_kept = self.or_drop(field.value, below, || {
                            put_nested(out, number, |out| {
                                self.put(out, field.value, inner, below).map(|()| true)
                            })
                        })?;
                        if !is_kept {
                            out.truncate(start);
                        }
                    }
                    _ => put_nested(out, number, |out| self.put(out, field.value, inner, &[]))?,
                },
                Some((_, Kind::Value)) => match self.value_edits(out, field, &[BODY]) {
                    Some(body) => body.put_value(out, field, 0)?,
                    None => out.extend_from_slice(field.whole),
                },
                _ if self.has_masks => self.put_masked_scalar(out, field, schema)?,
                _ => out.extend_from_slice(field.whole),
            }
            if out.len() > self.max_bytes {
                return Err(Failure::TooLarge);
            }
        }
        if is_resource {
            for (key, text) in &edits.add {
                put_string_attribute(out, 1, key.as_bytes(), text.as_bytes());
            }
        }
        if out.len() > self.max_bytes { Err(Failure::TooLarge) } else { Ok(()) }
    }

    fn put_attribute(
        &self,
        out: &mut Vec<u8>,
        attribute: Field,
        key: &[u8],
        is_resource: bool,
    ) -> Result {
        let edits = &self.edits.attributes;
        let number = attribute.key().field();
        let new_key = edits.renamed(key).unwrap_or(key);
        let keys = [key, new_key];
        if edits.removes(&keys) || (is_resource && edits.adds(new_key)) {
            return Ok(());
        }
        if edits.hashes(&keys) {
            put_string_attribute(
                out,
                number,
                new_key,
                &sha256_hex(value(attribute.value, ENTRY_VALUE)),
            );
        } else if let Some(value_edits) = self.value_edits(out, attribute, &keys) {
            // The fields keep their order, so that an attribute without a match keeps its bytes.
            let mut unwritten_key = Some(new_key);
            put_fields(out, attribute, |out, field| match field.number() {
                Some(ENTRY_KEY) => {
                    if let Some(key) = unwritten_key.take() {
                        put_message(out, ENTRY_KEY, key);
                    }
                    Ok(())
                }
                Some(ENTRY_VALUE) => value_edits.put_value(out, field, 0),
                _ => value_edits.put_unknown(out, field),
            })?;
        } else if new_key != key {
            put_key_value(out, number, new_key, value(attribute.value, ENTRY_VALUE));
        } else {
            out.extend_from_slice(attribute.whole);
        }
        Ok(())
    }

    /// Returns the masks and the truncation that apply to the value in `field`. `keys` are its
    /// attribute's keys before and after renaming, or the key of a log body. Returns `None` if the
    /// value can be copied without being read.
    fn value_edits(&self, out: &[u8], field: Field, keys: &[&[u8]]) -> Option<ValueEdits<'a>> {
        let keep_bytes = self.edits.keep_bytes(keys);
        if !self.has_masks && field.value.len() <= keep_bytes {
            return None;
        }
        Some(ValueEdits {
            masks: self.masks.below(keys),
            drops_unknown: self.has_masks,
            keep_bytes,
            max_end: max_end(out, field),
        })
    }

    /// Writes a field that is not a message, and masks it if it may contain text. An unknown field
    /// is dropped.
    fn put_masked_scalar(&self, out: &mut Vec<u8>, field: Field, schema: Schema) -> Result {
        match schema.iter().find(|known| known.accepts(field.key())).map(|known| known.kind) {
            None => {}
            // An id of another length is invalid, and may well be a text.
            Some(Kind::Id(bytes)) if field.value.len() == bytes => {
                out.extend_from_slice(field.whole);
            }
            Some(Kind::Text | Kind::Id(_) | Kind::Base64) => {
                let edits = ValueEdits {
                    masks: self.masks,
                    drops_unknown: true,
                    keep_bytes: usize::MAX,
                    max_end: max_end(out, field),
                };
                edits.put_text(out, field)?;
            }
            Some(_) => out.extend_from_slice(field.whole),
        }
        Ok(())
    }
}

impl From<ItemError> for Failure {
    fn from(error: ItemError) -> Self {
        Failure::Item(error)
    }
}

impl From<BrokenWire> for Failure {
    fn from(error: BrokenWire) -> Self {
        Failure::Item(error.into())
    }
}

fn count_below(message: &[u8], path: Path) -> u64 {
    let Some((numbers, below)) = path.split_first() else { return 1 };
    let leads_on = |field: &Field| numbers.iter().any(|number| field.is(*number));
    fields(message).flatten().filter(leads_on).map(|field| count_below(field.value, below)).sum()
}

fn put_string_attribute(out: &mut Vec<u8>, number: u32, key: &[u8], text: &[u8]) {
    let mut any_value = Vec::new();
    put_message(&mut any_value, 1, text);
    put_key_value(out, number, key, &any_value);
}

fn put_key_value(out: &mut Vec<u8>, number: u32, key: &[u8], any_value: &[u8]) {
    let mut attribute = Vec::new();
    put_message(&mut attribute, ENTRY_KEY, key);
    put_message(&mut attribute, ENTRY_VALUE, any_value);
    put_message(out, number, &attribute);
}
