//! Warns of a difference of counters that misses spans, because series have begun or ended between
//! its two times (decision 0116). It is the root of the tree, so it covers all ways to a counter.

use std::fmt;

use async_trait::async_trait;
use tributary_query::Warning;
use tributary_query::source::{Computation, ScanResult, SelectorText, Series, SourceError};
use tributary_selection::Listing;
use tributary_store::TimeRange;

use super::operator::{Comparison, Operator};
use crate::context::Context;
use crate::listing::ListRequest;

pub(crate) struct CounterDifference {
    pub(crate) counters: Box<dyn Operator>,
    pub(crate) comparison: Comparison,
}

#[async_trait]
impl Operator for CounterDifference {
    fn children(&self) -> Vec<&dyn Operator> {
        vec![&*self.counters]
    }

    async fn samples(
        &self,
        context: Context<'_>,
        range: TimeRange,
    ) -> Result<Vec<Series>, SourceError> {
        self.counters.samples(context, range).await
    }

    async fn list(
        &self,
        context: Context<'_>,
        request: &ListRequest,
    ) -> Result<Listing, SourceError> {
        self.counters.list(context, request).await
    }

    async fn scan(
        &self,
        context: Context<'_>,
        computation: &Computation,
    ) -> Result<ScanResult, SourceError> {
        if !self.counters.has_lasting_counters(context, self.comparison).await? {
            let root = context.root;
            let metric = root
                .exact_name()
                .map_or_else(|| SelectorText(&root.matchers).to_string(), Into::into);
            context.warn(Warning::advice(format!(
                "series of {metric} have begun or ended in the time over which this query takes a difference of counters, so it may be wrong: use increase({metric}[…]) or rate, which count every span"
            )));
        }
        self.counters.scan(context, computation).await
    }
}

impl fmt::Display for CounterDifference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("check for counters that begin or end")
    }
}
