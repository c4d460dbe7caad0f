//! Reads JSON token by token, and checks its syntax. It allocates nothing, whatever the input is.

use std::borrow::Cow;

use super::JsonError;

/// The maximum nesting of a value that is skipped.
const MAX_LEVELS: usize = 500;

type Result<T> = std::result::Result<T, JsonError>;

pub(super) struct Scanner<'a> {
    json: &'a [u8],
    at: usize,
}

/// A scalar, or the opening bracket of an object or a list.
#[derive(Clone, Copy)]
pub(super) enum Token<'a> {
    Null,
    Bool(bool),
    Number(&'a [u8]),
    Text(Text<'a>),
    Object,
    List,
}

/// A string as it is written between its quotes. As in protobuf, it may be invalid UTF-8.
#[derive(Clone, Copy)]
pub(super) struct Text<'a> {
    pub(super) written: &'a [u8],
    pub(super) has_escapes: bool,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(json: &'a [u8]) -> Self {
        Scanner { json, at: 0 }
    }

    /// Returns the position of the next token.
    #[inline]
    pub(super) fn position(&mut self) -> usize {
        self.peek();
        self.at
    }

    /// The JSON from this position up to the end of the last token.
    pub(super) fn since(&self, position: usize) -> &'a [u8] {
        &self.json[position..self.at]
    }

    /// Formats a position as line and column, for an error message. Columns count bytes.
    pub(super) fn describe(&self, position: usize) -> String {
        let lines = || self.json[..position].rsplit(|byte| *byte == b'\n');
        let column = 1 + lines().next().map_or(0, <[u8]>::len);
        format!("line {}, column {column}", lines().count())
    }

    #[inline]
    pub(super) fn token(&mut self) -> Result<Token<'a>> {
        match self.peek() {
            Some(b'"') => self.text().map(Token::Text),
            Some(b'{') => self.word(b"{", Token::Object),
            Some(b'[') => self.word(b"[", Token::List),
            Some(b'n') => self.word(b"null", Token::Null),
            Some(b't') => self.word(b"true", Token::Bool(true)),
            Some(b'f') => self.word(b"false", Token::Bool(false)),
            _ => self.number().map(Token::Number),
        }
    }

    /// Reads the name of an object's next field with its colon, or the end of the object.
    #[inline]
    pub(super) fn next_name(&mut self, is_first: bool) -> Result<Option<Text<'a>>> {
        if !self.has_more(b'}', is_first)? {
            return Ok(None);
        }
        if self.peek() != Some(b'"') {
            return Err(self.syntax_error());
        }
        let name = self.text()?;
        self.peek();
        self.word(b":", Some(name))
    }

    /// Reads the comma before a list's next element, or the end of the list.
    #[inline]
    pub(super) fn has_element(&mut self, is_first: bool) -> Result<bool> {
        self.has_more(b']', is_first)
    }

    /// Skips the rest of the value that begins with `token`.
    pub(super) fn skip(&mut self, token: Token<'_>) -> Result<()> {
        self.skip_within(token, MAX_LEVELS)
    }

    pub(super) fn expect_end(&mut self) -> Result<()> {
        if self.peek().is_none() { Ok(()) } else { Err(self.syntax_error()) }
    }

    fn skip_within(&mut self, token: Token<'_>, levels: usize) -> Result<()> {
        let mut is_first = true;
        loop {
            let has_more = match token {
                Token::Object => self.next_name(is_first)?.is_some(),
                Token::List => self.has_element(is_first)?,
                _ => false,
            };
            if !has_more {
                return Ok(());
            }
            if levels == 0 {
                let problem = format!("the JSON is nested deeper than {MAX_LEVELS} levels");
                return Err(JsonError::Invalid(problem));
            }
            let inner = self.token()?;
            self.skip_within(inner, levels - 1)?;
            is_first = false;
        }
    }

    #[inline]
    fn has_more(&mut self, closing: u8, is_first: bool) -> Result<bool> {
        if self.peek() == Some(closing) {
            self.at += 1;
            return Ok(false);
        }
        if is_first { Ok(true) } else { self.word(b",", true) }
    }

    /// Skips white space, and returns the next byte.
    #[inline]
    fn peek(&mut self) -> Option<u8> {
        loop {
            match self.json.get(self.at) {
                Some(b' ' | b'\n' | b'\r' | b'\t') => self.at += 1,
                next => return next.copied(),
            }
        }
    }

    #[inline]
    fn word<T>(&mut self, word: &[u8], meaning: T) -> Result<T> {
        if !self.json[self.at..].starts_with(word) {
            return Err(self.syntax_error());
        }
        self.at += word.len();
        Ok(meaning)
    }

    #[inline]
    fn text(&mut self) -> Result<Text<'a>> {
        self.at += 1;
        let start = self.at;
        let mut has_escapes = false;
        loop {
            self.at += plain_bytes(&self.json[self.at..]);
            self.at += match &self.json[self.at..] {
                [b'"', ..] => break,
                [b'\\', b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't', ..] => 2,
                rest if escaped_code_unit(rest).is_some() => 6,
                _ => return Err(self.syntax_error()),
            };
            has_escapes = true;
        }
        let written = self.since(start);
        self.at += 1;
        Ok(Text { written, has_escapes })
    }

    fn number(&mut self) -> Result<&'a [u8]> {
        let start = self.at;
        self.skip_one_of(b"-");
        if !self.skip_one_of(b"0") {
            self.digits()?;
        }
        if self.skip_one_of(b".") {
            self.digits()?;
        }
        if self.skip_one_of(b"eE") {
            self.skip_one_of(b"+-");
            self.digits()?;
        }
        Ok(self.since(start))
    }

    fn digits(&mut self) -> Result<()> {
        let digits = self.json[self.at..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.at += digits;
        if digits > 0 { Ok(()) } else { Err(self.syntax_error()) }
    }

    #[inline]
    fn skip_one_of(&mut self, bytes: &[u8]) -> bool {
        let is_next = self.json.get(self.at).is_some_and(|next| bytes.contains(next));
        self.at += usize::from(is_next);
        is_next
    }

    #[cold]
    fn syntax_error(&self) -> JsonError {
        let is_at_end = self.at == self.json.len();
        let what = if is_at_end { "the JSON ends too early" } else { "invalid JSON" };
        JsonError::Invalid(format!("{what}, at {}", self.describe(self.at)))
    }
}

impl<'a> Text<'a> {
    #[inline]
    pub(super) fn unescaped(self) -> Cow<'a, [u8]> {
        if !self.has_escapes {
            return Cow::Borrowed(self.written);
        }
        let mut bytes = Vec::with_capacity(self.written.len());
        self.append_to(&mut bytes);
        Cow::Owned(bytes)
    }

    /// Appends the string without its escapes, which never makes it longer. Half of a surrogate
    /// pair becomes U+FFFD.
    pub(super) fn append_to(self, out: &mut Vec<u8>) {
        let mut rest = self.written;
        loop {
            let (plain, escaped) = rest.split_at(plain_bytes(rest));
            out.extend_from_slice(plain);
            let (character, length) = match escaped.get(1) {
                None => return,
                Some(b'u') => unicode_escape(escaped),
                Some(b'b') => ('\u{8}', 2),
                Some(b'f') => ('\u{c}', 2),
                Some(b'n') => ('\n', 2),
                Some(b'r') => ('\r', 2),
                Some(b't') => ('\t', 2),
                Some(itself) => (char::from(*itself), 2),
            };
            out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            rest = &escaped[length..];
        }
    }
}

/// The character of the escapes `\uXXXX` with which `text` begins, and their length.
fn unicode_escape(text: &[u8]) -> (char, usize) {
    let units = [escaped_code_unit(text), text.get(6..).and_then(escaped_code_unit)];
    let decoded =
        char::decode_utf16(units.into_iter().flatten()).next().and_then(std::result::Result::ok);
    let character = decoded.unwrap_or(char::REPLACEMENT_CHARACTER);
    (character, 6 * character.len_utf16())
}

/// The UTF-16 code unit of the JSON escape `\uXXXX` with which `text` begins.
pub fn escaped_code_unit(text: &[u8]) -> Option<u16> {
    let digits = text.strip_prefix(b"\\u")?.first_chunk::<4>()?;
    let mut unit = 0;
    for digit in digits {
        unit = unit << 4 | char::from(*digit).to_digit(16)? as u16;
    }
    Some(unit)
}

/// The number of bytes before the first quote, backslash or control character. Strings are most of
/// a request, so it tests eight bytes at a time.
#[inline]
fn plain_bytes(text: &[u8]) -> usize {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    // The lowest bit that is set in the result belongs to the first byte below `limit`.
    let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word & (ONES << 7);
    let equal = |word: u64, byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
    let (words, rest) = text.as_chunks::<8>();
    for (at, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        let special = equal(word, b'"') | equal(word, b'\\') | below(word, 0x20);
        if special != 0 {
            return 8 * at + special.trailing_zeros() as usize / 8;
        }
    }
    let is_plain = |byte: &&u8| !matches!(**byte, b'"' | b'\\' | ..0x20);
    8 * words.len() + rest.iter().take_while(is_plain).count()
}
