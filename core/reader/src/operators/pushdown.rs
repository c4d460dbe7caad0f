//! Lets the shards compute a function and an aggregation of stored samples (decision 0081). If they
//! find deltas or native histograms, the fallback reads the series instead.

use std::fmt;

use async_trait::async_trait;
use tributary_query::source::{
    Computation, ScanOptions, ScanRequest, ScanResult, Series, SourceError,
};
use tributary_selection::Listing;
use tributary_store::TimeRange;

use super::beside_stored::BesideStored;
use super::deltas::Deltas;
use super::equal_labels::EqualLabels;
use super::operator::Operator;
use super::stored::Stored;
use crate::context::Context;
use crate::listing::ListRequest;
use crate::reading::Sources;
use crate::samples::read_sample_aggregates;
use crate::selector::Selector;
use crate::shards::wanted::Wanted;
use crate::span_source::time_range;

pub(crate) struct Pushdown {
    fallback: BesideStored,
    /// All that the selector may match.
    sources: Sources,
}

/// Builds the tree for all that a selector matches in the shards, as it is stored.
pub(crate) fn deltas_and_stored(selector: Selector) -> Box<dyn Operator> {
    let deltas = Deltas::new(selector.clone());
    let sources = Sources { stored: true, ..deltas.sources };
    let computed: Box<dyn Operator> =
        if sources.span_metrics { Box::new(EqualLabels(deltas)) } else { Box::new(deltas) };
    let both = BesideStored { computed, stored: Stored(selector) };
    // A built-in name is known to have deltas, so the shards would try in vain.
    if sources.otlp_deltas {
        Box::new(Pushdown { fallback: both, sources })
    } else {
        Box::new(both)
    }
}

#[async_trait]
impl Operator for Pushdown {
    fn children(&self) -> Vec<&dyn Operator> {
        vec![&self.fallback]
    }

    async fn samples(
        &self,
        context: Context<'_>,
        range: TimeRange,
    ) -> Result<Vec<Series>, SourceError> {
        self.fallback.samples(context, range).await
    }

    async fn list(
        &self,
        context: Context<'_>,
        request: &ListRequest,
    ) -> Result<Listing, SourceError> {
        self.fallback.list(context, request).await
    }

    async fn scan(
        &self,
        context: Context<'_>,
        computation: &Computation,
    ) -> Result<ScanResult, SourceError> {
        if computation.options.computes_samples {
            let selector = &self.fallback.stored.0;
            // Stored samples are never moved back to complete data.
            let request = &ScanRequest {
                tenant: context.tenant().clone(),
                matchers: selector.matchers.clone(),
                computation: Computation { options: ScanOptions::default(), ..computation.clone() },
            };
            let wanted = Wanted {
                aggregation: computation.aggregation.as_ref(),
                ..Wanted::new(selector, self.sources, time_range(&request.computation))
            };
            let read = context.read(wanted, |shards| read_sample_aggregates(shards, request));
            if let Some(rows) = read.await? {
                return Ok(ScanResult { rows: vec![rows], ..ScanResult::default() });
            }
        }
        self.fallback.scan(context, computation).await
    }
}

impl fmt::Display for Pushdown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("pushdown to stored samples, or else")
    }
}
