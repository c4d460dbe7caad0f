//! Checks a query's text before it is parsed.
//!
//! It counts the tokens that the parser's own lexer finds, so the two cannot read a text
//! differently. It does not check the grammar: text that passes may be invalid, but it is small
//! enough for the parser. The depth of a syntax tree is at most the sum of the limits on nesting
//! and operators, and the parser recurses that deep. That is a small part of a 2 MiB stack, in a
//! debug build too.
//!
//! The text is changed where the parser differs from Prometheus:
//!
//! * Comments are removed, since the lexer recurses for each of them.
//! * Strings in backquotes become strings in double quotes. In PromQL a backslash in backquotes has
//!   no special meaning, but the parser treats it as an escape.
//! * The regular expressions of matchers are translated from Go's dialect.
//! * An offset of zero is removed, since the parser rejects it.

use std::collections::HashMap;
use std::ops::Range;

use lrpar::{Lexeme, Lexer};
use promql_parser::parser::lexer;
use promql_parser::parser::token::{self, TokenId, TokenType};
use promql_parser::util::{escape_string, unquote_string};
use tributary_model::Limit;

use super::go_regex::from_go;
use super::regex_budget::RegexBudget;
use super::trim::TrimOperators;
use crate::error::Error;

/// The maximum duration in seconds, about 300 years. It is far from overflow.
const MAX_DURATION_SECONDS: f64 = 1e10;
/// The number of arguments of `label_replace` in front of its regular expression.
const BEFORE_PATTERN: usize = 4;

/// A query that is within the limits, and was rewritten into the text that the parser gets.
#[derive(Debug)]
pub(super) struct CheckedQuery {
    pub(super) text: String,
    /// The positions of the operators `</` and `>/`, which the parser lacks.
    pub(super) trims: TrimOperators,
    /// Maps each regular expression that was translated to its original text in the query.
    pub(super) written_patterns: HashMap<String, String>,
}

pub(super) fn check(query: &str, regexes: &mut RegexBudget) -> Result<CheckedQuery, Error> {
    Limit::QUERY_BYTES.check(query.len())?;
    let mut trims = TrimOperators::default();
    let mut text = normalize(query, &mut trims)?;
    let mut guard = Guard::default();
    for lexeme in lexer(&text).map_err(Error::Parse)?.iter().flatten() {
        let span = lexeme.span().start()..lexeme.span().end();
        guard.token(lexeme.tok_id(), &text[span.clone()], span, regexes)?;
    }
    let Guard { replacements, written_patterns, .. } = guard;
    for (span, replacement) in replacements.into_iter().rev() {
        text.replace_range(span, &replacement);
    }
    Ok(CheckedQuery { text, trims, written_patterns })
}

#[derive(Default)]
struct Guard<'a> {
    /// The brackets that are open at the current token.
    open: Vec<Bracket>,
    operators: usize,
    /// True if a number at the current token is a duration, as after `[` or `offset`.
    in_duration: bool,
    /// Whether the last token can end an operand. Otherwise, `offset` is the name of a metric.
    is_after_operand: bool,
    /// The byte position of the `offset` keyword, while the duration of that modifier comes next.
    offset_start: Option<usize>,
    /// The texts of the two tokens before the current one, the nearer one last.
    before: [&'a str; 2],
    replacements: Vec<(Range<usize>, String)>,
    written_patterns: HashMap<String, String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Bracket {
    Matchers,
    /// The parentheses of a call of `label_replace`, with the number of its arguments that have
    /// been read completely.
    LabelReplace(usize),
    Other,
}

impl<'a> Guard<'a> {
    fn token(
        &mut self,
        id: TokenId,
        text: &'a str,
        span: Range<usize>,
        regexes: &mut RegexBudget,
    ) -> Result<(), Error> {
        let [label, previous] = self.before;
        let in_matchers = self.open.last() == Some(&Bracket::Matchers);
        match id {
            token::T_LEFT_BRACE => self.open.push(Bracket::Matchers),
            token::T_LEFT_PAREN if previous == "label_replace" => {
                self.open.push(Bracket::LabelReplace(0));
            }
            token::T_LEFT_PAREN | token::T_LEFT_BRACKET => self.open.push(Bracket::Other),
            token::T_RIGHT_BRACE | token::T_RIGHT_PAREN | token::T_RIGHT_BRACKET => {
                self.open.pop();
            }
            token::T_COMMA => {
                if let Some(Bracket::LabelReplace(ended)) = self.open.last_mut() {
                    *ended += 1;
                }
            }
            token::T_STRING if matches!(previous, "=~" | "!~") => {
                let written = unquote_string(text).map_err(Error::Parse)?;
                let pattern = from_go(&written);
                regexes.add(label, &pattern)?;
                if pattern != written {
                    let quoted = format!("\"{}\"", escape_string(&pattern));
                    self.replacements.push((span.clone(), quoted));
                    self.written_patterns.insert(pattern, written);
                }
            }
            // The plan compiles this pattern, and reports its errors.
            token::T_STRING if self.open.contains(&Bracket::LabelReplace(BEFORE_PATTERN)) => {
                regexes.add_capturing(&unquote_string(text).map_err(Error::Parse)?)?;
            }
            token::T_DURATION | token::T_NUMBER if id == token::T_DURATION || self.in_duration => {
                check_duration(text)?;
                if let Some(start) = self.offset_start
                    && is_zero(text)
                {
                    self.replacements.push((start..span.end, String::new()));
                }
            }
            token::T_OFFSET | token::T_AT | token::T_LOR => self.operators += 1,
            _ => self.operators += usize::from(TokenType::new(id).is_operator() && !in_matchers),
        }
        self.in_duration = match id {
            token::T_LEFT_BRACKET | token::T_COLON | token::T_OFFSET => true,
            token::T_ADD | token::T_SUB => self.in_duration,
            _ => false,
        };
        self.offset_start = match id {
            token::T_OFFSET => self.is_after_operand.then_some(span.start),
            token::T_ADD | token::T_SUB => self.offset_start,
            _ => None,
        };
        self.is_after_operand = !TokenType::new(id).is_operator()
            && ![token::T_LEFT_PAREN, token::T_COMMA].contains(&id);
        self.before = [previous, text];
        Limit::QUERY_NESTING.check(self.open.len())?;
        Ok(Limit::QUERY_OPERATORS.check(self.operators)?)
    }
}

/// Removes comments, and turns raw strings into quoted ones.
fn normalize(mut rest: &str, trims: &mut TrimOperators) -> Result<String, Error> {
    let mut text = String::with_capacity(rest.len());
    while let Some(at) = rest.find(['#', '"', '\'', '`']) {
        text.push_str(&trims.replace(&rest[..at]));
        rest = &rest[at..];
        if rest.starts_with('#') {
            rest = &rest[rest.find(['\r', '\n']).unwrap_or(rest.len())..];
            continue;
        }
        let (string, after) = rest.split_at(string_length(rest)?);
        rest = after;
        match string.strip_prefix('`') {
            Some(raw) => text.push_str(&double_quoted(&raw[..raw.len() - 1])),
            None => text.push_str(string),
        }
    }
    Ok(text + &trims.replace(rest))
}

/// The length of the string with which a text begins, including its quotes.
fn string_length(text: &str) -> Result<usize, Error> {
    let quote = text.as_bytes()[0];
    let mut end = 1;
    loop {
        match text.as_bytes().get(end) {
            None => return Err(Error::Parse("unterminated quoted string".into())),
            Some(&byte) if byte == quote => return Ok(end + 1),
            // The parser's own unquoting would split a multi-byte character here, and panic.
            Some(b'\\') if quote != b'`' && !text.is_char_boundary(end + 2) => {
                return Err(Error::Parse("unknown escape sequence".into()));
            }
            Some(b'\\') if quote != b'`' => end += 2,
            Some(_) => end += 1,
        }
    }
}

/// Checks a duration. The parser panics on plain numbers that a duration cannot hold, and silently
/// ignores a part that overflows 32 bits, such as `5000000000ms`.
fn check_duration(token: &str) -> Result<(), Error> {
    let lower = token.to_ascii_lowercase();
    let plain = match lower.strip_prefix("0x") {
        Some(digits) => u64::from_str_radix(digits, 16).ok().map(|seconds| seconds as f64),
        None => lower.parse::<f64>().ok(),
    };
    let fits = match plain {
        Some(seconds) => (0.0..=MAX_DURATION_SECONDS).contains(&seconds),
        None => token
            .split(|c: char| !c.is_ascii_digit())
            .all(|digits| digits.is_empty() || digits.parse::<u32>().is_ok()),
    };
    if fits { Ok(()) } else { Err(Error::Duration(token.into())) }
}

/// Whether a duration is zero, as `0`, `0.0` and `0h0m` are.
fn is_zero(duration: &str) -> bool {
    duration.starts_with('0') && duration.chars().all(|c| "0.ywdhms".contains(c))
}

fn double_quoted(raw: &str) -> String {
    let mut quoted = String::with_capacity(raw.len() + 2);
    quoted.push('"');
    for c in raw.chars() {
        match c {
            '\\' => quoted.push_str("\\\\"),
            '"' => quoted.push_str("\\\""),
            '\n' => quoted.push_str("\\n"),
            // Go drops carriage returns from raw strings, too.
            '\r' => {}
            c => quoted.push(c),
        }
    }
    quoted.push('"');
    quoted
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(query: &str) -> Result<String, Error> {
        check(query, &mut RegexBudget::default()).map(|checked| checked.text)
    }

    fn passes(query: &str) -> bool {
        checked(query).is_ok()
    }

    fn exceeded(query: &str) -> Option<Limit> {
        match checked(query) {
            Err(Error::TooComplex(exceeded)) => Some(exceeded.limit),
            _ => None,
        }
    }

    #[test]
    fn brackets_and_operators_in_strings_and_comments_do_not_count() {
        let many = "(+".repeat(600);
        assert!(passes(&format!(r#"{{a="{many}", b='\'{many}', c=`\`, d="{many}#"}} # {many}"#)));
        let deep = format!("{}b{}", "(".repeat(101), ")".repeat(101));
        assert_eq!(exceeded(&format!("a # comment\n + {deep}")), Some(Limit::QUERY_NESTING));
        assert_eq!(exceeded(&format!(r#""\\" + {deep}"#)), Some(Limit::QUERY_NESTING));
        assert!(!passes(r#"{a=~"\é"}"#) && !passes(r#"{a=~"\"#));
    }

    #[test]
    fn operators_of_all_kinds_count() {
        let signs = "+ - * / % ^ == != < <= > >= @ and or unless atan2 OR offset".split(' ');
        // In `:1e+`, the lexer reads the name `:1e` and a plus, and not a number with an exponent.
        for link in signs.map(|sign| format!("a {sign} ")).chain([":1e+".into()]) {
            assert!(passes(&(link.repeat(500) + "a")), "{link}");
            assert_eq!(exceeded(&(link.repeat(501) + "a")), Some(Limit::QUERY_OPERATORS), "{link}");
        }
    }

    #[test]
    fn regular_expressions_are_bounded_in_number_time_and_size() {
        let matchers =
            |pattern: &str, count| format!("{{{}}}", format!("a=~`{pattern}`,").repeat(count));
        assert!(passes(&matchers("b+c*", 128)) && passes(&matchers(r"(?i)[a-z]+\w+[\w-]", 4)));
        assert_eq!(exceeded(&matchers("b", 129)), Some(Limit::REGEXES));
        assert_eq!(exceeded(&matchers("x{20000}", 64)), Some(Limit::REGEX_BYTES));
        assert!(!passes(&matchers("(((a{50}){50}){50}){50}", 1)));
        for class in [r"\p{Any}", r"[\s\S]", r"[\x00-\x{10FFFF}]", "[[:^alpha:]]"] {
            let pattern = format!(")((?i){}", class.repeat(33));
            for query in
                [matchers(&pattern, 1), format!("label_replace(a, '', '', '', (`{pattern}`))")]
            {
                assert_eq!(exceeded(&query), Some(Limit::REGEX_CLASSES), "{query}");
            }
        }
    }

    #[test]
    fn raw_strings_become_quoted_ones() {
        let out = checked("{a=`\\d+\"`} ").expect("passes");
        assert_eq!(out, r#"{a="\\d+\""} "#);
    }

    #[test]
    fn offset_of_zero_is_removed() {
        let out =
            checked("a offset 0s + b[1m] offset -0 + offset - 0 + c offset 10").expect("passes");
        assert_eq!(out, "a  + b[1m]  + offset - 0 + c offset 10");
    }

    #[test]
    fn durations_that_do_not_fit_are_refused() {
        for query in [
            "a[1e30]",
            "a offset -inf",
            "a offset NaN",
            "a[5000000000ms]",
            "a[5m:1e20]",
            "a[0xffffffffffff]",
        ] {
            assert!(matches!(checked(query), Err(Error::Duration(_))), "{query}");
        }
        assert!(passes("a[4294967295ms] offset 1e9"));
        assert!(passes("a + 1e30"));
    }

    #[test]
    fn capture_groups_count_in_the_memory_of_a_pattern() {
        let checked = |groups: &str, count| {
            let query = format!("label_replace(a, `b`, `$1`, `c`, `{}`)", groups.repeat(count));
            check(&query, &mut RegexBudget::default())
        };
        assert!(checked(r"(\w+)-", 9).is_ok());
        assert!(checked("()", 10_000).unwrap_err().to_string().contains("regex_bytes"));
    }
}
