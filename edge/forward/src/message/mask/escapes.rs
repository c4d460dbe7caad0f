//! The escapes of JSON inside a text. Prompts are usually JSON in a string, where
//! `josé@example.com` may be written as `jos\u00e9@example.com`.
//!
//! JSON inside JSON, as in the arguments of a tool call, doubles the backslashes. So an escape
//! begins with any number of them.

use std::ops::Range;

use tributary_otlp::escaped_code_unit;

/// Maps the matches of one search back to positions in the original text, which still has its
/// escapes. The matches must come in ascending order.
pub(super) struct Positions<'a> {
    text: &'a [u8],
    /// Whether the search reads the text without its escapes.
    is_unescaped: bool,
    next: Option<Escape>,
    /// The number of bytes by which the searched text is shorter than the original, counting only
    /// the JSON escapes before `next`.
    removed_bytes: usize,
}

struct Escape {
    range: Range<usize>,
    character: char,
}

/// The text with each escape replaced by its character, or `None` if it has no backslash.
pub(super) fn unescaped(text: &[u8]) -> Option<Vec<u8>> {
    let mut next = Some(next_escape(text, 0)?);
    let mut out = Vec::with_capacity(text.len());
    let mut copied_to = 0;
    while let Some(Escape { range, character }) = next {
        out.extend_from_slice(&text[copied_to..range.start]);
        out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        copied_to = range.end;
        next = next_escape(text, range.end);
    }
    out.extend_from_slice(&text[copied_to..]);
    Some(out)
}

impl<'a> Positions<'a> {
    pub(super) fn new(text: &'a [u8], is_unescaped: bool) -> Self {
        Positions { text, is_unescaped, next: next_escape(text, 0), removed_bytes: 0 }
    }

    /// The range of a match in the original text. It is widened to whole escapes, so that JSON
    /// stays valid.
    pub(super) fn original_range(&mut self, found: Range<usize>) -> Range<usize> {
        self.around(found.start).start..self.around(found.end).end
    }

    /// Maps a position in the searched text to the original text. Returns the range of the JSON
    /// escape inside which the position lies, or else an empty range at the mapped position.
    fn around(&mut self, position: usize) -> Range<usize> {
        while let Some(Escape { range, character }) = &self.next {
            let searched_bytes = if self.is_unescaped { character.len_utf8() } else { range.len() };
            let start = range.start - self.removed_bytes;
            if position <= start {
                break;
            }
            if position < start + searched_bytes {
                return range.clone();
            }
            self.removed_bytes += range.len() - searched_bytes;
            self.next = next_escape(self.text, range.end);
        }
        let position = position + self.removed_bytes;
        position..position
    }
}

fn next_escape(text: &[u8], from: usize) -> Option<Escape> {
    let start = from + text[from..].iter().position(|byte| *byte == b'\\')?;
    let letter = start + text[start..].iter().take_while(|byte| **byte == b'\\').count();
    let (character, bytes) = match &text[letter..] {
        [b'n', ..] => ('\n', 1),
        [b'r', ..] => ('\r', 1),
        [b't', ..] => ('\t', 1),
        [b'b', ..] => ('\u{8}', 1),
        [b'f', ..] => ('\u{c}', 1),
        [itself @ (b'"' | b'/'), ..] => (char::from(*itself), 1),
        _ => unicode_escape(&text[letter - 1..]).map_or(('\\', 0), |character| (character, 5)),
    };
    Some(Escape { range: start..letter + bytes, character })
}

/// The character of `\uXXXX`. Each half of a surrogate pair becomes U+FFFD.
fn unicode_escape(text: &[u8]) -> Option<char> {
    let unit = escaped_code_unit(text)?;
    Some(char::from_u32(unit.into()).unwrap_or(char::REPLACEMENT_CHARACTER))
}
