//! Parses untrusted query text into a syntax tree.
//!
//! The grammar is that of the crate promql-parser. It checks types by walking whole subtrees at
//! every node, and frees and copies trees by recursion, so a long or deep query overflows the
//! stack, which aborts the process, or takes minutes. It also panics on some durations. Therefore:
//!
//! 1. [`guard`] counts the tokens of the parser's lexer, and rejects text that is too large for the
//!    parser. [`regex_budget`] does so for regular expressions, which [`go_regex`] translates;
//! 2. [`tree`] calls the parser, and turns a panic into an error;
//! 3. [`selector`] converts the parser's matchers to those of the store.

mod go_regex;
mod guard;
mod regex_budget;
mod selector;
mod tree;
mod trim;

pub(crate) use go_regex::from_go;
pub use regex_budget::RegexBudget;
pub(crate) use selector::matchers;
pub use selector::{parse_selector, parse_selectors, written_matchers};
pub(crate) use tree::{parse, parse_for_display};
pub(crate) use trim::{TRIM_LOWER, TRIM_UPPER};
