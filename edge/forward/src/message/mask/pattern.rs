//! The regular expression of a mask, whose matches are found in linear time.
//!
//! One search takes linear time, but may read far beyond the end of its match, and the next search
//! reads those bytes again. For `a(.*b)?` in a text of `a`s, finding all matches is quadratic. The
//! crate `regex` does not say how far it has read, so this module runs its lazy DFA and counts.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use regex_automata::hybrid::dfa::{self, DFA};
use regex_automata::hybrid::regex::{Cache, Regex};
use regex_automata::nfa::thompson::{NFA, WhichCaptures};
use regex_automata::util::pool::Pool;
use regex_automata::{Anchored, Input, MatchKind};
use regex_syntax::hir::{Hir, HirKind, Look};
use serde::{Deserialize, Serialize};

use super::MaskError;

const MAX_PATTERN_BYTES: usize = 4 << 10;
/// The maximum memory of a compiled pattern for each search direction, in bytes.
const MAX_COMPILED_BYTES: usize = 1 << 20;
/// The maximum number of times that the searches of one pattern may read each byte of a text, on
/// average. Beyond it masking fails, so that no pattern takes quadratic time.
pub(super) const MAX_READS_PER_BYTE: usize = 16;

#[derive(Clone, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(try_from = "String", into = "String")]
pub(super) struct MaskPattern {
    text: String,
    regex: Arc<Regex>,
    /// The states that the DFA has computed, for each thread that searches at the same time.
    caches: Arc<Pool<Option<Cache>>>,
}

/// The matches of a pattern in one text, from left to right. They do not overlap.
pub(super) struct Matches<'a> {
    pattern: &'a MaskPattern,
    text: &'a [u8],
    /// The offset in the text at which the next search begins, which is the end of the last match.
    from: usize,
    reads_left: usize,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidPattern {
    #[error("the pattern has {0} bytes; give at most {MAX_PATTERN_BYTES}")]
    TooLong(usize),
    #[error("the pattern is not a regular expression: {0}")]
    Syntax(String),
    #[error("the pattern has to match at least one character; write + in place of *, for example")]
    Empty,
    #[error(r"\b knows only the letters of ASCII; remove it, or the pattern's other characters")]
    WordBoundary,
    #[error(
        r"the compiled pattern is too large; divide it, or repeat [A-Za-z0-9_] in place of \w, which has the letters of all languages"
    )]
    TooLarge,
}

impl MaskPattern {
    pub(super) fn matches<'a>(&'a self, text: &'a [u8]) -> Matches<'a> {
        Matches { pattern: self, text, from: 0, reads_left: MAX_READS_PER_BYTE * text.len() }
    }
}

impl Matches<'_> {
    pub(super) fn next_match(&mut self) -> Result<Option<Range<usize>>, MaskError> {
        let pattern = self.pattern;
        let mut cache = pattern.caches.get();
        let cache = cache.get_or_insert_with(|| pattern.regex.create_cache());
        let (forward, reverse) = cache.as_parts_mut();
        let Some(end) = self.find_end(forward)? else { return Ok(None) };
        let before_end = Input::new(self.text).range(self.from..end).anchored(Anchored::Yes);
        let start = pattern.regex.reverse().try_search_rev(reverse, &before_end);
        let start = start.ok().flatten().ok_or(MaskError::Search)?;
        self.from = end;
        Ok(Some(start.offset()..end))
    }

    fn find_end(&mut self, cache: &mut dfa::Cache) -> Result<Option<usize>, MaskError> {
        let dfa = self.pattern.regex.forward();
        let rest = Input::new(self.text).range(self.from..);
        let mut state = dfa.start_state_forward(cache, &rest).map_err(|_| MaskError::Search)?;
        let mut end = None;
        for (at, byte) in (self.from..).zip(&self.text[self.from..]) {
            self.reads_left = self.reads_left.checked_sub(1).ok_or(MaskError::TooSlow)?;
            state = dfa.next_state(cache, state, *byte).map_err(|_| MaskError::Search)?;
            // The DFA reports a match when it has read the byte after it.
            if state.is_match() {
                end = Some(at);
            } else if state.is_dead() {
                return Ok(end);
            }
        }
        state = dfa.next_eoi_state(cache, state).map_err(|_| MaskError::Search)?;
        Ok(if state.is_match() { Some(self.text.len()) } else { end })
    }
}

impl TryFrom<String> for MaskPattern {
    type Error = InvalidPattern;

    fn try_from(text: String) -> Result<Self, InvalidPattern> {
        if text.len() > MAX_PATTERN_BYTES {
            return Err(InvalidPattern::TooLong(text.len()));
        }
        let hir = regex_syntax::parse(&text).map_err(|error| {
            // The lines before the last one mark the position of the error.
            let error = error.to_string();
            let reason = error.lines().last().unwrap_or_default();
            InvalidPattern::Syntax(reason.trim_start_matches("error: ").into())
        })?;
        if hir.properties().minimum_len().is_none_or(|bytes| bytes == 0) {
            return Err(InvalidPattern::Empty);
        }
        if hir.properties().look_set().contains_word_unicode() && !text.is_ascii() {
            return Err(InvalidPattern::WordBoundary);
        }
        let regex = compile(&with_ascii_boundaries(&hir)).ok_or(InvalidPattern::TooLarge)?;
        let no_cache: fn() -> Option<Cache> = || None;
        Ok(MaskPattern { text, regex: Arc::new(regex), caches: Arc::new(Pool::new(no_cache)) })
    }
}

/// Compiles a pattern into lazy DFAs for both directions. Returns `None` if it is too large.
fn compile(hir: &Hir) -> Option<Regex> {
    let build = |is_reverse, match_kind| {
        let config = NFA::config()
            .which_captures(WhichCaptures::None)
            .nfa_size_limit(Some(MAX_COMPILED_BYTES))
            .reverse(is_reverse);
        let nfa = NFA::compiler().configure(config).build_from_hir(hir).ok()?;
        DFA::builder().configure(DFA::config().match_kind(match_kind)).build_from_nfa(nfa).ok()
    };
    let forward = build(false, MatchKind::LeftmostFirst)?;
    let reverse = build(true, MatchKind::All)?;
    Some(Regex::builder().build_from_dfas(forward, reverse))
}

/// Replaces a pattern's Unicode word boundaries, which a DFA cannot find, by those of ASCII. The
/// Collector uses these too, and they find a number in Chinese text, which has no spaces.
fn with_ascii_boundaries(hir: &Hir) -> Hir {
    let convert = |parts: &[Hir]| parts.iter().map(with_ascii_boundaries).collect();
    match hir.kind() {
        HirKind::Look(look) => Hir::look(match *look {
            Look::WordUnicode => Look::WordAscii,
            Look::WordUnicodeNegate => Look::WordAsciiNegate,
            Look::WordStartUnicode => Look::WordStartAscii,
            Look::WordEndUnicode => Look::WordEndAscii,
            Look::WordStartHalfUnicode => Look::WordStartHalfAscii,
            Look::WordEndHalfUnicode => Look::WordEndHalfAscii,
            other => other,
        }),
        HirKind::Repetition(repetition) => {
            Hir::repetition(repetition.with(with_ascii_boundaries(&repetition.sub)))
        }
        HirKind::Capture(capture) => with_ascii_boundaries(&capture.sub),
        HirKind::Concat(parts) => Hir::concat(convert(parts)),
        HirKind::Alternation(parts) => Hir::alternation(convert(parts)),
        HirKind::Empty | HirKind::Literal(_) | HirKind::Class(_) => hir.clone(),
    }
}

impl From<MaskPattern> for String {
    fn from(pattern: MaskPattern) -> String {
        pattern.text
    }
}

impl PartialEq for MaskPattern {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl fmt::Debug for MaskPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.text, f)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn all_matches(pattern: &str, text: &str) -> Result<Vec<Range<usize>>, MaskError> {
        let pattern = MaskPattern::try_from(pattern.to_owned()).unwrap();
        let mut matches = pattern.matches(text.as_bytes());
        std::iter::from_fn(|| matches.next_match().transpose()).collect()
    }

    proptest! {
        #[test]
        fn matches_are_those_of_the_library(
            pattern in r"(\^|\\b)?[ab.ü](\+|\+\?)?(\(a\|ab\)\?|[ab.]\*\??|\|b |\\b|\$){0,3}",
            text in "[abü \n]{0,7}",
        ) {
            let pattern = pattern.replace('ü', r"\xfc");
            let library = regex::Regex::new(&pattern.replace(r"\b", r"(?-u:\b)")).unwrap();
            let expected: Vec<_> = library.find_iter(&text).map(|found| found.range()).collect();
            prop_assert_eq!(all_matches(&pattern, &text), Ok(expected));
        }
    }

    #[test]
    fn search_that_would_be_quadratic_fails() {
        let text = "a".repeat(100_000);
        assert_eq!(all_matches("a(.*b)?", &text), Err(MaskError::TooSlow));
        assert_eq!(all_matches("a", &text).unwrap().len(), text.len());
    }
}
