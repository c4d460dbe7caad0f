//! A query whose text has been parsed already.

use std::sync::Arc;

use promql_parser::parser::Expr;
use tributary_selection::Matcher;
use tributary_time::Timestamp;

use crate::error::Error;
use crate::parse::parse;

/// A query that is parsed once and evaluated often, as that of a rule is.
#[derive(Clone, Debug)]
pub struct ParsedQuery {
    pub(crate) tree: Arc<Expr>,
    /// The selectors that are read at a fixed time.
    pub(crate) pinned: Option<(Vec<Vec<Matcher>>, Timestamp)>,
}

impl ParsedQuery {
    pub fn new(query: &str) -> Result<Self, Error> {
        Ok(ParsedQuery { tree: Arc::new(parse(query)?), pinned: None })
    }

    /// The query in which some selectors are read at a fixed time, as with the modifier `@`, unless they
    /// have an offset.
    #[must_use]
    pub fn pinned(self, selectors: Vec<Vec<Matcher>>, time: Timestamp) -> Self {
        ParsedQuery { pinned: Some((selectors, time)), ..self }
    }
}
