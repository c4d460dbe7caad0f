//! Replaces the parts of a text that match a pattern.
//!
//! All masks search the text as it arrived, and matches that overlap or touch become one
//! replacement. If each mask searched the result of the one before, a mask for digits would break
//! up an e-mail address, and the mask for addresses would then miss the rest of it. A text with
//! the escapes of JSON is searched a second time without them.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use self::escapes::{Positions, unescaped};
use self::pattern::{MAX_READS_PER_BYTE, MaskPattern};
use super::keys::{is_valid_name, selects};

mod escapes;
mod pattern;

/// The maximum number of masks for one destination. Each has one bit in a [`MaskSelection`].
const MAX_MASKS: usize = u32::BITS as usize;
const MAX_REPLACEMENT_BYTES: usize = 64;
/// The character that patterns see in place of a byte that is not valid UTF-8. Like U+FFFD, which
/// a destination would show there, it is neither a letter nor a space.
const SUBSTITUTE: u8 = 0x1a;

/// The masks of a destination.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(try_from = "Vec<Mask>")]
pub struct Masks(Vec<Mask>);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct Mask {
    /// A regular expression for the part of a text that is replaced.
    pattern: MaskPattern,
    #[serde(default = "default_replacement")]
    replacement: String,
    /// The keys to whose values the mask applies, at any depth. Without them, it applies to all
    /// text.
    keys: Option<Vec<String>>,
    /// The keys to whose values the mask does not apply.
    #[serde(default)]
    except: Vec<String>,
}

/// The masks that apply to the text at one place in an OTLP message, given the attribute and map
/// keys that enclose it. Each set of masks is a bit set.
#[derive(Clone, Copy)]
pub(super) struct MaskSelection<'a> {
    masks: &'a [Mask],
    /// The masks without `keys`, which apply to all text.
    general: u32,
    /// The masks whose `keys` select one of the keys that enclose this place.
    named: u32,
    /// The masks whose `except` selects one of the keys that enclose this place.
    excepted: u32,
}

/// Why a text cannot be masked.
#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
pub(crate) enum MaskError {
    #[error(
        "a mask would read a text more than {MAX_READS_PER_BYTE} times; limit the repetitions in its pattern, such as .*"
    )]
    TooSlow,
    #[error("the masks make a value too large; use a shorter replacement")]
    Growth,
    #[error("the search for a mask's pattern has failed; report this as a bug")]
    Search,
}

impl Masks {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The masks for text that has no key, such as the name of a span.
    pub(super) fn selection(&self) -> MaskSelection<'_> {
        let general = bits(&self.0, |mask| mask.keys.is_none());
        MaskSelection { masks: &self.0, general, named: 0, excepted: 0 }
    }
}

impl TryFrom<Vec<Mask>> for Masks {
    type Error = String;

    fn try_from(masks: Vec<Mask>) -> Result<Self, String> {
        if masks.len() > MAX_MASKS {
            return Err(format!("there are {} masks; give at most {MAX_MASKS}", masks.len()));
        }
        for (at, mask) in masks.iter().enumerate() {
            mask.check().map_err(|problem| format!("in mask[{at}], {problem}"))?;
        }
        Ok(Masks(masks))
    }
}

impl Mask {
    /// Validates a mask's settings. It rejects a replacement that is too long or refers to a
    /// capture group, an empty `keys`, and keys that look like regular expressions.
    fn check(&self) -> Result<(), String> {
        let bytes = self.replacement.len();
        if bytes > MAX_REPLACEMENT_BYTES {
            return Err(format!(
                "the replacement has {bytes} bytes; give at most {MAX_REPLACEMENT_BYTES}"
            ));
        }
        let is_group = |rest: &str| rest.starts_with(|c: char| c == '{' || c.is_ascii_digit());
        if self.replacement.split('$').skip(1).any(is_group) {
            return Err("the replacement refers to a group of the pattern; give plain text".into());
        }
        if self.keys.as_ref().is_some_and(Vec::is_empty) {
            return Err("keys is empty; give at least one, or no such field for all text".into());
        }
        match self.keys.iter().flatten().chain(&self.except).find(|name| !is_valid_name(name)) {
            Some(name) => Err(format!("{name} is not accepted; give a key, which can end with *")),
            None => Ok(()),
        }
    }
}

impl MaskSelection<'_> {
    /// The selection of masks inside a nested value that has these keys.
    pub(super) fn below(self, keys: &[&[u8]]) -> Self {
        let is_selected = |name: &String| selects(name, keys);
        let named = bits(self.masks, |mask| mask.keys.iter().flatten().any(is_selected));
        let excepted = bits(self.masks, |mask| mask.except.iter().any(is_selected));
        MaskSelection { named: self.named | named, excepted: self.excepted | excepted, ..self }
    }

    /// The selection of masks for an integer value. Masking turns it into text, so only masks that
    /// name its key apply.
    pub(super) fn for_integer(self) -> Self {
        MaskSelection { general: 0, ..self }
    }

    pub(super) fn is_empty(self) -> bool {
        self.active() == 0
    }

    /// Appends the masked text, and returns whether it has a match. Once more than `keep_bytes` are
    /// written, the rest may be left out. Fails if a replacement ends beyond `max_end` in `out`.
    pub(super) fn put(
        self,
        out: &mut Vec<u8>,
        text: &[u8],
        keep_bytes: usize,
        max_end: usize,
    ) -> Result<bool, MaskError> {
        let searched = if self.is_empty() { Cow::Borrowed(text) } else { with_substitutes(text) };
        let unescaped = if self.is_empty() { None } else { unescaped(&searched) };
        let views = [(Some(&*searched), false), (unescaped.as_deref(), true)];
        // Each search that has another match, with that match and its mask.
        let mut pending = Vec::new();
        for (at, mask) in self.masks.iter().enumerate() {
            for (view, is_unescaped) in views {
                if let Some(view) = view
                    && self.active() & (1 << at) != 0
                {
                    let mut matches = mask.pattern.matches(view);
                    if let Some(found) = matches.next_match()? {
                        let mut positions = Positions::new(text, is_unescaped);
                        pending.push((positions.original_range(found), mask, matches, positions));
                    }
                }
            }
        }
        let start = out.len();
        let mut masked_to: Option<usize> = None;
        while let Some(first) = (0..pending.len()).min_by_key(|at| pending[*at].0.start) {
            let (found, mask, matches, positions) = &mut pending[first];
            if masked_to.is_none_or(|end| found.start > end) {
                out.extend_from_slice(&text[masked_to.unwrap_or(0)..found.start]);
                out.extend_from_slice(mask.replacement.as_bytes());
                if out.len() - start > keep_bytes {
                    return Ok(true);
                }
                if out.len() > max_end {
                    return Err(MaskError::Growth);
                }
            }
            masked_to = masked_to.max(Some(found.end));
            match matches.next_match()? {
                Some(next) => *found = positions.original_range(next),
                None => {
                    pending.remove(first);
                }
            }
        }
        let rest = &text[masked_to.unwrap_or(0)..];
        out.extend_from_slice(&rest[..rest.len().min(keep_bytes.saturating_add(1))]);
        Ok(masked_to.is_some())
    }

    fn active(self) -> u32 {
        (self.general | self.named) & !self.excepted
    }
}

fn default_replacement() -> String {
    "****".into()
}

fn bits(masks: &[Mask], is_set: impl Fn(&Mask) -> bool) -> u32 {
    masks.iter().enumerate().map(|(at, mask)| u32::from(is_set(mask)) << at).sum()
}

/// Makes a text valid UTF-8 without moving any of its bytes. Otherwise `\S+` would end at an
/// invalid byte, and leave the rest of a secret.
fn with_substitutes(text: &[u8]) -> Cow<'_, [u8]> {
    if str::from_utf8(text).is_ok() {
        return Cow::Borrowed(text);
    }
    let mut valid = Vec::with_capacity(text.len());
    for chunk in text.utf8_chunks() {
        valid.extend_from_slice(chunk.valid().as_bytes());
        valid.resize(valid.len() + chunk.invalid().len(), SUBSTITUTE);
    }
    Cow::Owned(valid)
}

#[cfg(test)]
mod mask_test;
