//! Label matchers: `=`, `!=`, `=~`, `!~`, with Prometheus's meaning.
//!
//! A label that is absent has the empty value. Regular expressions are anchored at both ends, and a
//! dot matches a newline.

use std::fmt;
use std::sync::Arc;

use regex_automata::meta::Regex;
use regex_automata::nfa::thompson::WhichCaptures;
use regex_automata::util::syntax;
use regex_syntax::hir::literal::Extractor;
use regex_syntax::hir::{Dot, Hir, HirKind, Look, Repetition};
use regex_syntax::is_escapeable_character;
use thiserror::Error;
use tributary_model::Labels;
use tributary_model::codec::{DecodeError, Reader, Writer};

use crate::slow_searches::guarded_search;

#[derive(Debug, Error)]
#[error("invalid regular expression in matcher {name}=~{pattern:?}: {reason}")]
pub struct InvalidRegex {
    pub name: String,
    pub pattern: String,
    pub reason: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MatchOp {
    Equal,
    NotEqual,
    Regex,
    NotRegex,
}

/// All operators. The position of each is its code in the encoding of a matcher.
const MATCH_OPS: [MatchOp; 4] =
    [MatchOp::Equal, MatchOp::NotEqual, MatchOp::Regex, MatchOp::NotRegex];

#[derive(Clone, Debug)]
pub struct Matcher {
    name: String,
    op: MatchOp,
    value: String,
    pattern: Option<Pattern>,
    candidates: CandidateValues,
}

#[derive(Clone, Debug)]
enum Pattern {
    /// The sorted values of a pattern that is only a list of alternatives, such as `(cart|pay)`.
    /// Dashboards and the service map list thousands, for which an automaton would take long to
    /// build.
    Values(Arc<[String]>),
    /// A compiled expression, and its size in bytes.
    Regex(Regex, usize),
}

/// Says which label values a matcher must be tested with. All other values give the same result.
#[derive(Clone, Debug)]
pub struct CandidateValues {
    /// Whether the values that have none of the `prefixes` pass the matcher.
    pub others_pass: bool,
    /// The prefixes of the values that must be tested. They may overlap.
    pub prefixes: Vec<ValuePrefix>,
}

/// All values with a common prefix, or a single value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValuePrefix {
    /// The bytes of the prefix, which may end within a UTF-8 character.
    pub start: Vec<u8>,
    /// True if this stands only for the value `start`, and not for longer ones.
    pub is_exact: bool,
}

/// Limits the size of a pattern's compiled automaton. Larger patterns are rejected.
pub const REGEX_SIZE_LIMIT_BYTES: usize = 1 << 20;
/// Limits the values and prefixes that are extracted from one pattern. A dashboard's list of
/// selected values may be this long; the extraction time grows with the square of the number.
const MAX_PREFIXES: usize = 1000;

impl Matcher {
    pub fn encode(&self, w: &mut Writer) {
        w.str(&self.name);
        w.u8(MATCH_OPS.iter().position(|op| *op == self.op).expect("the list is complete") as u8);
        w.str(&self.value);
    }

    pub fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let name = r.str()?;
        let op = r.u8()?;
        let value = r.str()?;
        let op = MATCH_OPS.get(usize::from(op)).ok_or(DecodeError::Bad("matcher"))?;
        Matcher::new(name, *op, value).map_err(|_| DecodeError::Bad("matcher"))
    }

    pub fn new(
        name: impl Into<String>,
        op: MatchOp,
        value: impl Into<String>,
    ) -> Result<Self, InvalidRegex> {
        let name = name.into();
        let value = value.into();
        let (pattern, mut candidates) = match op {
            MatchOp::Equal | MatchOp::NotEqual => (None, CandidateValues::from_value(&value)),
            MatchOp::Regex | MatchOp::NotRegex => {
                if let Some(values) = listed_values(&value) {
                    let candidates = CandidateValues::from_values(&values);
                    (Some(Pattern::Values(values.into())), candidates)
                } else {
                    let (regex, pattern) = anchored(&value).map_err(|reason| InvalidRegex {
                        name: name.clone(),
                        pattern: value.clone(),
                        reason,
                    })?;
                    let bytes = regex.memory_usage();
                    (
                        Some(Pattern::Regex(regex, bytes)),
                        CandidateValues::from_pattern(&value, &pattern),
                    )
                }
            }
        };
        candidates.others_pass ^= matches!(op, MatchOp::NotEqual | MatchOp::NotRegex);
        Ok(Matcher { name, op, value, pattern, candidates })
    }

    /// The matcher `name="value"`.
    pub fn equal(name: impl Into<String>, value: impl Into<String>) -> Self {
        Matcher::new(name, MatchOp::Equal, value).expect("only a pattern can be invalid")
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn op(&self) -> MatchOp {
        self.op
    }

    pub fn value(&self) -> &str {
        &self.value
    }

    /// The memory of the compiled regular expression, if the matcher has one.
    pub fn regex_bytes(&self) -> usize {
        match &self.pattern {
            None => 0,
            Some(Pattern::Values(values)) => size_of_val(&**values) + self.value.len(),
            Some(Pattern::Regex(_, bytes)) => *bytes,
        }
    }

    /// All values that pass, if the matcher names them, as `="cart"` and `=~"cart|pay"` do.
    pub fn named_values(&self) -> Option<&[String]> {
        match self.op {
            MatchOp::Equal | MatchOp::Regex => self.listed_values(),
            MatchOp::NotEqual | MatchOp::NotRegex => None,
        }
    }

    /// The values that the matcher names exactly, be it to let them pass or to exclude them.
    pub fn listed_values(&self) -> Option<&[String]> {
        match (self.op, &self.pattern) {
            (MatchOp::Equal | MatchOp::NotEqual, _) => Some(std::slice::from_ref(&self.value)),
            (_, Some(Pattern::Values(values))) => Some(values),
            _ => None,
        }
    }

    /// Whether some value with this prefix may pass.
    pub fn may_start_with(&self, prefix: &str) -> bool {
        let prefix = prefix.as_bytes();
        let may_start = |ValuePrefix { start, is_exact }: &ValuePrefix| {
            start.starts_with(prefix) || (!is_exact && prefix.starts_with(start))
        };
        self.candidates.others_pass || self.candidates.prefixes.iter().any(may_start)
    }

    pub fn candidates(&self) -> &CandidateValues {
        &self.candidates
    }

    /// Whether a label with this value passes; an absent label has the empty value.
    pub fn matches(&self, value: &str) -> bool {
        let by_regex = || match &self.pattern {
            None => false,
            Some(Pattern::Values(values)) => {
                values.binary_search_by(|listed| (**listed).cmp(value)).is_ok()
            }
            Some(Pattern::Regex(regex, bytes)) => {
                guarded_search(*bytes, value, || regex.is_match(value))
            }
        };
        match self.op {
            MatchOp::Equal => value == self.value,
            MatchOp::NotEqual => value != self.value,
            MatchOp::Regex => by_regex(),
            MatchOp::NotRegex => !by_regex(),
        }
    }

    /// Whether the matcher is `=~".*"` in any usual spelling, such as `(.*)` or `^.*$`. Grafana
    /// sends these for a variable that is set to "All". If this is true, every value passes.
    pub fn matches_all(&self) -> bool {
        self.candidates.others_pass && self.candidates.prefixes.is_empty()
    }

    /// Whether the labels pass every matcher.
    pub fn all_match<'a>(matchers: impl IntoIterator<Item = &'a Matcher>, labels: &Labels) -> bool {
        matchers
            .into_iter()
            .all(|matcher| matcher.matches(labels.get(matcher.name()).unwrap_or_default()))
    }
}

/// Constructors that find which label values a matcher with `=` or `=~` has to be tested with. The
/// negated operators have the same prefixes, and the opposite `others_pass`.
impl CandidateValues {
    fn from_value(value: &str) -> Self {
        let prefixes = vec![ValuePrefix { start: value.into(), is_exact: true }];
        CandidateValues { others_pass: false, prefixes }
    }

    fn from_values(values: &[String]) -> Self {
        let prefixes = if values.len() <= MAX_PREFIXES {
            values
                .iter()
                .map(|value| ValuePrefix { start: value.clone().into(), is_exact: true })
                .collect()
        } else {
            vec![ValuePrefix { start: Vec::new(), is_exact: false }]
        };
        CandidateValues { others_pass: false, prefixes }
    }

    fn from_pattern(text: &str, pattern: &Hir) -> Self {
        if is_wildcard(pattern) {
            return CandidateValues { others_pass: true, prefixes: Vec::new() };
        }
        if text == ".+" {
            return CandidateValues { others_pass: true, ..CandidateValues::from_value("") };
        }
        let starts = Extractor::new().limit_total(MAX_PREFIXES).extract(pattern);
        let prefixes = match starts.literals() {
            Some(starts) => starts
                .iter()
                .map(|start| ValuePrefix {
                    start: start.as_bytes().into(),
                    is_exact: start.is_exact(),
                })
                .collect(),
            None => vec![ValuePrefix { start: Vec::new(), is_exact: false }],
        };
        CandidateValues { others_pass: false, prefixes }
    }
}

/// The sorted values of a pattern that consists of alternatives without any operator, and may be in
/// parentheses. `None` for all other patterns, and for one that is too large for a matcher.
fn listed_values(pattern: &str) -> Option<Vec<String>> {
    let inner = pattern.strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
    let mut characters = inner.unwrap_or(pattern).chars();
    let mut values = Vec::new();
    let mut value = String::new();
    while let Some(character) = characters.next() {
        match character {
            '|' => values.push(std::mem::take(&mut value)),
            '\\' => value.push(characters.next().filter(|next| is_escapeable_character(*next))?),
            '.' | '+' | '*' | '?' | '(' | ')' | '[' | ']' | '{' | '}' | '^' | '$' => return None,
            _ => value.push(character),
        }
        if pattern.len() + size_of_val(&values[..]) > REGEX_SIZE_LIMIT_BYTES {
            return None;
        }
    }
    values.push(value);
    values.sort_unstable();
    values.dedup();
    Some(values)
}

/// Whether the pattern is `.*`, apart from groups, anchors at its ends, and further alternatives.
/// The parser limits the depth of the recursion.
fn is_wildcard(pattern: &Hir) -> bool {
    match pattern.kind() {
        HirKind::Repetition(Repetition { min: 0, max: None, sub, .. }) => {
            **sub == Hir::dot(Dot::AnyChar)
        }
        HirKind::Capture(group) => is_wildcard(&group.sub),
        HirKind::Alternation(alternatives) => alternatives.iter().any(is_wildcard),
        HirKind::Concat(parts) => {
            let is_anchor = |part: &Hir, anchor| *part.kind() == HirKind::Look(anchor);
            let mut rest = parts.iter().skip_while(|part| is_anchor(part, Look::Start));
            rest.next().is_some_and(is_wildcard) && rest.all(|part| is_anchor(part, Look::End))
        }
        _ => false,
    }
}

fn anchored(pattern: &str) -> Result<(Regex, Hir), String> {
    let config = syntax::Config::new().dot_matches_new_line(true);
    let pattern =
        syntax::parse_with(&format!("^(?:{pattern})$"), &config).map_err(|e| e.to_string())?;
    // Each query compiles its patterns again. The lazy automaton is as quick as a complete one,
    // which takes long to build. A search with capture groups would take memory for each group in
    // each state.
    let config = Regex::config().dfa(false).which_captures(WhichCaptures::Implicit);
    let regex = Regex::builder()
        .configure(config.nfa_size_limit(Some(REGEX_SIZE_LIMIT_BYTES)))
        .build_from_hir(&pattern)
        .map_err(|error| match error.size_limit() {
            Some(bytes) => format!(
                "it takes more than the {bytes} bytes that one compiled expression may have: repeat less, or write [0-9A-Za-z_] for \\w"
            ),
            None => error.to_string(),
        })?;
    Ok((regex, pattern))
}

/// Matchers are equal if they are written alike.
impl PartialEq for Matcher {
    fn eq(&self, other: &Self) -> bool {
        (&self.name, self.op, &self.value) == (&other.name, other.op, &other.value)
    }
}

impl fmt::Display for Matcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let op = match self.op {
            MatchOp::Equal => "=",
            MatchOp::NotEqual => "!=",
            MatchOp::Regex => "=~",
            MatchOp::NotRegex => "!~",
        };
        write!(f, "{}{op}{:?}", self.name, self.value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matcher(op: MatchOp, value: &str) -> Matcher {
        Matcher::new("a", op, value).expect("valid")
    }

    #[test]
    fn regexes_are_anchored() {
        let m = matcher(MatchOp::Regex, "ab|cd");
        assert!(m.matches("ab") && m.matches("cd"));
        assert!(!m.matches("xab") && !m.matches("cdx") && !m.matches(""));
        assert!(matcher(MatchOp::Regex, ".*").matches("two\nlines"));
        assert!(matcher(MatchOp::NotRegex, "ab").matches("abc"));
    }

    #[test]
    fn wildcard_is_recognised_in_its_usual_spellings() {
        for pattern in [".*", "(.*)", "^.*$", "^(.*)$", "(^.*$)", "(?:.*?)", "(?i).*", "(a|.*)"] {
            assert!(matcher(MatchOp::Regex, pattern).matches_all(), "{pattern}");
            assert!(!matcher(MatchOp::NotRegex, pattern).matches_all(), "{pattern}");
            assert!(!matcher(MatchOp::Equal, pattern).matches_all(), "{pattern}");
            assert!(!matcher(MatchOp::NotEqual, pattern).matches_all(), "{pattern}");
        }
        for pattern in ["", ".+", ".?", "a*", "a.*", ".*a", "(?-s).*", "$.*", ".*^", r"\.*"] {
            assert!(!matcher(MatchOp::Regex, pattern).matches_all(), "{pattern}");
        }
    }

    proptest::proptest! {
        #[test]
        fn list_of_values_matches_what_its_automaton_matches(
            pattern in r"\(?([ab|é #&~<-]|\\[.|)\\d<-]|[.)]){0,8}\)?",
            values in proptest::collection::vec(r"[abé.|)\\<-]{0,2}", 50),
        ) {
            let Some(listed) = listed_values(&pattern) else { return Ok(()) };
            let (regex, _) = anchored(&pattern).expect("a list is a valid pattern");
            let matcher = matcher(MatchOp::Regex, &pattern);
            for value in values.iter().chain(&listed) {
                assert_eq!(matcher.matches(value), regex.is_match(value), "{pattern} {value}");
            }
        }
    }

    #[test]
    fn broken_regex_names_the_matcher() {
        let e = Matcher::new("svc", MatchOp::Regex, "(").expect_err("unclosed");
        assert!(e.to_string().starts_with("invalid regular expression in matcher svc=~\"(\""));
    }

    #[test]
    fn candidates_are_the_values_that_a_matcher_treats_unlike_others() {
        let candidates = |op, value: &str| {
            let candidates = matcher(op, value).candidates;
            let prefix = |prefix: ValuePrefix| {
                let start = String::from_utf8(prefix.start).expect("whole characters");
                if prefix.is_exact { start } else { start + "…" }
            };
            let prefixes: Vec<_> = candidates.prefixes.into_iter().map(prefix).collect();
            (candidates.others_pass, prefixes.join(" "))
        };
        let regex = |value| candidates(MatchOp::Regex, value);
        assert_eq!(candidates(MatchOp::Equal, "a"), (false, "a".into()));
        assert_eq!(candidates(MatchOp::NotEqual, "a"), (true, "a".into()));
        assert_eq!(regex("cart|GET /a|b(c|d)?"), (false, "cart GET /a bc bd b".into()));
        assert_eq!(candidates(MatchOp::NotRegex, "a|b"), (true, "a b".into()));
        assert_eq!(regex("GET /.*"), (false, "GET /…".into()));
        assert_eq!(regex("(?i)ab"), (false, "AB Ab aB ab".into()));
        assert_eq!(regex(".*x"), (false, "…".into()));
        assert_eq!(regex(".*"), (true, "".into()));
        assert_eq!(candidates(MatchOp::NotRegex, ".+"), (false, "".into()));
        assert_eq!(matcher(MatchOp::Regex, ".+").candidates.prefixes.len(), 1);
    }

    #[test]
    fn a_matcher_gives_all_other_values_the_same_result() {
        let patterns = [
            "a",
            "a|b",
            "^a$",
            "a$|b^",
            "(?i)ab|c",
            "a.*|ab",
            "[ab]+",
            "(a|b)c?",
            "",
            ".+",
            ".*",
            "a{2,}",
            "é|è",
            "[à-ü]",
            r"\bab\b|\Bb",
            "(?m)a$",
            "a??b",
            "(?s-u:a)",
            r"[^\s\S]",
            "b|",
            "(?x) a b ",
        ];
        let values = [
            "", "a", "b", "c", "ab", "AB", "aB", "ac", "bc", "aa", "aab", "abc", "é", "è", "ü",
            "a\n", "a\nb",
        ];
        for pattern in patterns {
            for op in [MatchOp::Equal, MatchOp::NotEqual, MatchOp::Regex, MatchOp::NotRegex] {
                let m = matcher(op, pattern);
                let is_candidate = |value: &str| {
                    m.candidates.prefixes.iter().any(|prefix| {
                        if prefix.is_exact {
                            value.as_bytes() == prefix.start
                        } else {
                            value.as_bytes().starts_with(&prefix.start)
                        }
                    })
                };
                for value in values.into_iter().filter(|value| !is_candidate(value)) {
                    assert_eq!(m.matches(value), m.candidates.others_pass, "{m} of {value:?}");
                }
            }
        }
    }

    #[test]
    fn a_pattern_with_too_many_values_has_shorter_prefixes() {
        let values: Vec<String> = (0..=MAX_PREFIXES).map(|n| format!("{n:04}-service")).collect();
        let few = matcher(MatchOp::Regex, &values[1..].join("|")).candidates.prefixes;
        assert!(few.len() == MAX_PREFIXES && few.iter().all(|prefix| prefix.is_exact));
        let many = matcher(MatchOp::Regex, &values.join("|")).candidates.prefixes;
        let has_prefix =
            |value: &&String| many.iter().any(|s| value.as_bytes().starts_with(&s.start));
        assert_eq!(values.iter().filter(has_prefix).count(), values.len());
    }
}
