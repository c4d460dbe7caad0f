//! A query whose text has been parsed already.

use std::sync::Arc;

use promql_parser::parser::Expr;
use tributary_selection::Matcher;
use tributary_time::{Millis, Timestamp};

use crate::error::Error;
use crate::parse::parse;
use crate::plan::{Plan, compile};
use crate::steps::Steps;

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

    /// How far before its time an evaluation reads at most. A selector without a range has the `lookback`.
    pub fn reach(&self, lookback: Millis) -> Result<Millis, Error> {
        Ok(reach(&compile(&self.tree, Steps::instant(Timestamp::EPOCH))?, lookback))
    }

    /// The query in which some selectors are read at a fixed time, as with the modifier `@`, unless they
    /// have an offset.
    #[must_use]
    pub fn pinned(self, selectors: Vec<Vec<Matcher>>, time: Timestamp) -> Self {
        ParsedQuery { pinned: Some((selectors, time)), ..self }
    }
}

fn reach(plan: &Plan, lookback: Millis) -> Millis {
    let reaches = plan.scans.iter().map(|scan| {
        let inner = scan.subquery.as_ref().map(|subquery| reach(&subquery.plan, lookback));
        let own = scan.range.unwrap_or(lookback).saturating_add(scan.offset);
        own.saturating_add(inner.unwrap_or_default())
    });
    reaches.fold(Millis::ZERO, Millis::max)
}
