//! Divides a span name into the values for which a template can have a wildcard, and the separators
//! between them.
//!
//! | name | its values |
//! |---|---|
//! | `GET /users/a.smith?tab=1&x` | `GET`, `users`, `a.smith`, `tab=1&x` |
//! | `… WHERE name = 'a b' AND id IN (1, 2)` | `WHERE`, `name`, `'a b'`, `AND`, `id`, `IN`, `1, 2` |
//! | `sync-job_8841` | `sync`, `job`, `8841` |

pub(crate) const WILDCARD: &str = "*";
/// The maximum number of tokens into which a name is divided. The rest of a longer name is one
/// value.
const MAX_TOKENS: usize = 400;
/// The number of digits from which a word counts as an id. `oauth2` and `v1beta1` have fewer.
const MIN_ID_DIGITS: usize = 3;
/// The separators that, outside of paths, join neighbouring ids into one value: a list, a date or
/// an address.
const ID_JOINERS: [&str; 7] = [", ", ",", ".", "-", ":", "), (", "),("];
const UUID_FORM: &str = "00000000-0000-0000-0000-000000000000";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Token<'a> {
    pub(crate) text: &'a str,
    pub(crate) kind: TokenKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TokenKind {
    Separator,
    Word,
    /// A value whose form shows that it is data: a number, a UUID, a quoted text or a query string.
    Id,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Syntax {
    Plain,
    /// Inside a URL's path: from a slash to the next space.
    Path,
    /// Inside a query string: from a question mark in a path to the next space.
    QueryString,
}

/// Divides a span name into tokens, whose texts add up to the name.
pub(crate) fn tokens(name: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::with_capacity(16);
    let mut syntax = Syntax::Plain;
    let mut rest = name;
    while !rest.is_empty() {
        let token = match syntax.pass_separators(rest) {
            0 if tokens.len() >= MAX_TOKENS => Token { text: rest, kind: TokenKind::Word },
            0 => syntax.value(rest),
            length => Token { text: &rest[..length], kind: TokenKind::Separator },
        };
        rest = &rest[token.text.len()..];
        tokens.push(token);
    }
    tokens
}

/// Whether a name has a number, a UUID or the like in it.
pub fn has_id(name: &str) -> bool {
    tokens(name).iter().any(|token| token.kind == TokenKind::Id)
}

/// Checks a template that an operator has written. An error says what is wrong with it.
pub fn check_wildcards(template: &str) -> Result<(), String> {
    let is_partial = |token: &Token<'_>| token.text != WILDCARD && token.text.contains(WILDCARD);
    match tokens(template).into_iter().find(is_partial) {
        Some(Token { text, .. }) => Err(format!(
            "a wildcard stands for one whole path segment, word or quoted text: write * in place of {text}"
        )),
        None if template.is_empty() => Err("a template cannot be empty".into()),
        None => Ok(()),
    }
}

impl Syntax {
    fn is_separator(self, byte: u8) -> bool {
        byte.is_ascii_whitespace()
            || match self {
                Syntax::Plain => byte.is_ascii_punctuation() && !b"'*$?%".contains(&byte),
                Syntax::Path => matches!(byte, b'/' | b':' | b'?'),
                Syntax::QueryString => false,
            }
    }

    /// Returns the number of separator bytes at the start of `text`, and changes `self` to the
    /// syntax that applies after them.
    fn pass_separators(&mut self, text: &str) -> usize {
        for (at, byte) in text.bytes().enumerate() {
            match byte {
                _ if !self.is_separator(byte) => return at,
                _ if byte.is_ascii_whitespace() => *self = Syntax::Plain,
                b'/' => *self = Syntax::Path,
                b'?' => *self = Syntax::QueryString,
                _ => {}
            }
        }
        text.len()
    }

    fn value(self, text: &str) -> Token<'_> {
        let mut value = self.single_value(text);
        let can_join = |part: Token<'_>| part.kind == TokenKind::Id && part.text != WILDCARD;
        while self == Syntax::Plain
            && can_join(value)
            && let rest = &text[value.text.len()..]
            && let Some(joiner) = ID_JOINERS.iter().find(|joiner| rest.starts_with(**joiner))
            && let next = self.single_value(&rest[joiner.len()..])
            && can_join(next)
        {
            value.text = &text[..value.text.len() + joiner.len() + next.text.len()];
        }
        value
    }

    fn single_value(self, text: &str) -> Token<'_> {
        let undivided = match self {
            Syntax::Plain if text.starts_with('\'') => quoted_length(text),
            Syntax::Plain if starts_with_uuid(text) => UUID_FORM.len(),
            _ => 0,
        };
        let more = text.bytes().skip(undivided).take_while(|byte| !self.is_separator(*byte));
        let text = &text[..undivided + more.count()];
        let is_id = undivided > 0 || self == Syntax::QueryString || looks_like_id(text);
        Token { text, kind: if is_id { TokenKind::Id } else { TokenKind::Word } }
    }
}

/// Whether a value is a number, has many digits, or is a placeholder. `$1` and `?` are the
/// placeholders of SQL, of which a list can have any number.
fn looks_like_id(text: &str) -> bool {
    let digits = text.bytes().filter(u8::is_ascii_digit).count();
    digits >= MIN_ID_DIGITS
        || (digits > 0 && digits == text.trim_start_matches('$').len())
        || matches!(text, WILDCARD | "?")
}

fn starts_with_uuid(text: &str) -> bool {
    text.len() >= UUID_FORM.len()
        && UUID_FORM
            .bytes()
            .zip(text.bytes())
            .all(|(form, byte)| byte == form || (form == b'0' && byte.is_ascii_hexdigit()))
}

/// The length of a string literal of SQL. It may lack its end, if the name was shortened.
fn quoted_length(text: &str) -> usize {
    let mut at = 1;
    loop {
        match text.as_bytes()[at..] {
            [] => return at,
            [b'\\', _, ..] | [b'\'', b'\'', ..] => at += 2,
            [b'\'', ..] => return at + 1,
            _ => at += 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_found_in_paths_statements_and_plain_words() {
        for marked in [
            "[GET] /[v1]/[users]/[a.smith]/<8841>:[cancel]?<tab=a&b> [now]",
            r"[SELECT] <*> [FROM] [t] [WHERE] [a] = <'it''s \' ä/b'> [AND] [b] [IN] (<1, 2,3>)",
            "[INSERT] [INTO] [t] [VALUES] (<$1, $2), ($3, ?>) <'cut off>",
            "[sync]-[job]_<88> [at] <10.0.0.1:80> #<abcdefab-abcd-4bcd-abcd-abcdefabcdef>",
            "<*>, <*>, <1>",
        ] {
            let name = marked.replace(['[', ']', '<', '>'], "");
            let mark = |Token { text, kind }| match kind {
                TokenKind::Separator => text.to_owned(),
                TokenKind::Word => format!("[{text}]"),
                TokenKind::Id => format!("<{text}>"),
            };
            assert_eq!(tokens(&name).into_iter().map(mark).collect::<String>(), marked);
        }
    }

    #[test]
    fn the_number_of_tokens_is_limited() {
        assert_eq!(tokens(&"a ".repeat(1000)).len(), MAX_TOKENS + 1);
    }
}
