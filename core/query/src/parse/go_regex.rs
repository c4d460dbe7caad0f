//! Translates a regular expression from the dialect of Go, which PromQL has, into that of Rust,
//! which the store has (decision 0114).
//!
//! | in Go | means | in Rust it would |
//! |---|---|---|
//! | `\d`, `\s`, `\w`, `\b` | ASCII only | include all of Unicode |
//! | `{id}`, `{,3}` | these characters | be an error |
//! | `\<`, `\>` | these characters | be the ends of a word |
//! | `[a&&b]`, `[[]` | a list of characters | be an intersection, and a nested class |
//! | `\Qa.b\E`, `\101`, `\p{^Greek}` | a text, an octal code, a negated class | be an error |

use regex_syntax::is_meta_character;

/// Translates a pattern from Go's dialect into a Rust pattern with the same meaning. A pattern that
/// only Rust accepts stays as it is, so that rules which release 0.1.0 has stored keep working.
pub(crate) fn from_go(pattern: &str) -> String {
    let translation = Translation { rest: pattern, out: String::with_capacity(pattern.len()) };
    translation.pattern().unwrap_or_else(|| pattern.to_owned())
}

/// The state of translating one pattern. Its methods return `None` for what is an error in Go.
struct Translation<'a> {
    rest: &'a str,
    out: String,
}

impl<'a> Translation<'a> {
    fn pattern(mut self) -> Option<String> {
        while !self.rest.is_empty() {
            if self.skip(r"\Q") {
                let text = self.until(r"\E").unwrap_or_else(|| std::mem::take(&mut self.rest));
                for c in text.chars() {
                    self.literal(c);
                }
            } else if let Some(boundary) =
                [r"\b", r"\B"].into_iter().find(|escape| self.skip(escape))
            {
                self.out.extend(["(?-u:", boundary, ")"]);
            } else if let Some(anchor) = [r"\A", r"\z"].into_iter().find(|escape| self.skip(escape))
            {
                self.out.push_str(anchor);
            } else if self.skip("[") {
                self.class()?;
            } else if has_flags_of_rust(self.rest) {
                return None;
            } else if let Some(length) = repetition_length(self.rest) {
                self.copy(length);
            } else if self.rest.starts_with(['\\', '{', '}', ']']) {
                if !self.escaped_class()? {
                    let c = self.character()?;
                    self.literal(c);
                }
            } else {
                self.copy(self.rest.chars().next()?.len_utf8());
            }
        }
        Some(self.out)
    }

    /// Translates a character class such as `[a-z]`, whose opening bracket has already been read.
    fn class(&mut self) -> Option<()> {
        let opening = if self.skip("^") { "[^" } else { "[" };
        self.out.push_str(opening);
        loop {
            if let Some(length) = posix_class_length(self.rest) {
                self.copy(length);
            } else if !self.escaped_class()? {
                let first = self.character()?;
                self.literal(first);
                if !self.rest.starts_with("-]") && self.skip("-") {
                    let last = self.character()?;
                    self.out.push('-');
                    self.literal(last);
                }
            }
            if self.skip("]") {
                self.out.push(']');
                return Some(());
            }
        }
    }

    /// Translates an escaped class such as `\d` or `\pL` if one comes next in the pattern, and
    /// returns whether one did.
    fn escaped_class(&mut self) -> Option<bool> {
        let [b'\\', letter, ..] = *self.rest.as_bytes() else { return Some(false) };
        let is_negated = letter.is_ascii_uppercase();
        let members = match letter.to_ascii_lowercase() {
            b'd' => "0-9",
            b's' => r"\t\n\f\r ",
            b'w' => "0-9A-Za-z_",
            b'p' if self.rest[2..].starts_with('{') => {
                self.rest = &self.rest[3..];
                let opening = if is_negated == self.skip("^") { r"\p{" } else { r"\P{" };
                let name = self.until("}")?;
                self.out.extend([opening, name, "}"]);
                return Some(true);
            }
            b'p' => {
                self.copy(2 + self.rest[2..].chars().next()?.len_utf8());
                return Some(true);
            }
            _ => return Some(false),
        };
        self.rest = &self.rest[2..];
        self.out.extend([if is_negated { "[^" } else { "[" }, members, "]"]);
        Some(true)
    }

    /// Reads a character, which may be escaped.
    fn character(&mut self) -> Option<char> {
        if !self.skip("\\") {
            return self.next();
        }
        let octal_digits = self.rest.bytes().take(3).take_while(|c| matches!(c, b'0'..=b'7'));
        let octal_digits = octal_digits.count();
        // A single digit would be a backreference.
        let (digits, radix) = if octal_digits > 1 || self.rest.starts_with('0') {
            (self.take(octal_digits)?, 8)
        } else if self.skip("x{") {
            (self.until("}")?, 16)
        } else if self.skip("x") {
            (self.take(2)?, 16)
        } else {
            return match self.next()? {
                'a' => Some('\x07'),
                'f' => Some('\x0c'),
                'n' => Some('\n'),
                'r' => Some('\r'),
                't' => Some('\t'),
                'v' => Some('\x0b'),
                other if other.is_ascii() && !other.is_ascii_alphanumeric() => Some(other),
                _ => None,
            };
        };
        char::from_u32(u32::from_str_radix(digits, radix).ok()?)
    }

    fn literal(&mut self, c: char) {
        if is_meta_character(c) {
            self.out.push('\\');
        }
        self.out.push(c);
    }

    fn copy(&mut self, bytes: usize) {
        self.out.push_str(&self.rest[..bytes]);
        self.rest = &self.rest[bytes..];
    }

    fn next(&mut self) -> Option<char> {
        let c = self.rest.chars().next()?;
        self.take(c.len_utf8())?;
        Some(c)
    }

    fn take(&mut self, bytes: usize) -> Option<&'a str> {
        let (taken, rest) = self.rest.split_at_checked(bytes)?;
        self.rest = rest;
        Some(taken)
    }

    /// Consumes the text up to and including `end`, and returns the part in front of `end`.
    fn until(&mut self, end: &str) -> Option<&'a str> {
        let (taken, rest) = self.rest.split_once(end)?;
        self.rest = rest;
        Some(taken)
    }

    fn skip(&mut self, start: &str) -> bool {
        self.rest.starts_with(start) && self.take(start.len()).is_some()
    }
}

/// The length of the `{2}`, `{2,}` or `{2,5}` with which a text begins.
fn repetition_length(text: &str) -> Option<usize> {
    let inner = text.strip_prefix('{')?;
    let (counts, rest) = inner.split_at(inner.find(|c: char| !c.is_ascii_digit() && c != ',')?);
    let (least, most) = counts.split_once(',').unwrap_or((counts, ""));
    let is_number = |count: &str| count == "0" || !(count.starts_with('0') || count.contains(','));
    let is_repetition = !least.is_empty() && is_number(least) && is_number(most);
    (is_repetition && rest.starts_with('}')).then_some(counts.len() + 2)
}

/// The length of the `[:alpha:]` or `[:^alpha:]` with which a text begins.
fn posix_class_length(text: &str) -> Option<usize> {
    let name = text.strip_prefix("[:")?;
    let rest = name.trim_start_matches(|c: char| c == '^' || c.is_ascii_lowercase());
    Some(text.len() - rest.strip_prefix(":]")?.len())
}

/// Whether a text begins with flags that Go lacks, such as `(?x)`.
fn has_flags_of_rust(text: &str) -> bool {
    let flags = text.strip_prefix("(?").unwrap_or_default();
    flags.trim_start_matches(['i', 'm', 's', 'U', '-']).starts_with(['x', 'u', 'R'])
}

#[cfg(test)]
mod tests {
    use tributary_selection::{MatchOp, Matcher};

    use super::*;

    #[test]
    fn patterns_match_what_they_match_in_go() {
        for (pattern, matched, other) in [
            ("GET /users/{id}", "GET /users/{id}", "GET /users/1"),
            (".*{.*", "a{b", "ab"),
            ("a{2}b{1,}c{0,1}", "aabb", "abb"),
            ("a{,2}b{01}c{1,2,3}", "a{,2}b{01}c{1,2,3}", "abc"),
            (r"\Qa.b\E+|\Q[", "a.bb", "axb"),
            (r"\w+", "cafe_1", "café"),
            (r"\W\D\S", "é٣\u{a0}", "é3a"),
            (r"[\d\s-]+", "1 -", "٣"),
            (r"[^\W\d]", "a", "é"),
            (r"é\ba\Bb", "éab", "éa"),
            (r"\<init\>", "<init>", "init"),
            ("[a&&b]+", "a&b", "c"),
            ("[[][]][^]]", "[]a", "[]]"),
            ("[+--a-c-e~~]+", ",b-e~", "d"),
            ("[[:alpha:][:^ascii:]]+", "aé", "1"),
            (r"\101\0\x41\x{e9}[\x41-\103]", "A\0AéB", "A0AéB"),
            (r"\pL\p{^Greek}\P{^Greek}", "éaα", "éαα"),
            (r"(?i)\A(?P<name>a)\z", "A", "b"),
        ] {
            let matcher = Matcher::new("a", MatchOp::Regex, from_go(pattern)).expect(pattern);
            assert!(matcher.matches(matched) && !matcher.matches(other), "{pattern}");
        }
    }

    #[test]
    fn usual_patterns_and_those_that_only_rust_has_stay_as_they_are() {
        for pattern in
            [r"(cart|pay\.v1|a\-b)", "^.*$", "5[0-9]{2}", r"\u{e9}\w", "(?x) \\w # [", "["]
        {
            assert_eq!(from_go(pattern), pattern);
        }
    }
}
