//! The cost of model calls, which is computed from their tokens and the tenant's prices when it is
//! queried (decision 0124).
//!
//! Cost is linear in the tokens. So `rate` and `increase` are computed from the same function of
//! the tokens, which the shards add up. If the price changes from 3 to 2 within a range, all its
//! tokens count at 3, and those since the change once more at −1.

mod pricing;
mod rates;
mod samples;

use std::fmt;

use async_trait::async_trait;
use tributary_model::{CostMetric, PriceList};
use tributary_query::Warning;
use tributary_query::source::{
    AggregatedSeries, Aggregation, Computation, ScanResult, Series, SourceError, Stage,
};
use tributary_selection::{Listing, ListingSubject};
use tributary_store::TimeRange;

use self::pricing::{Pricing, TOKEN_TYPE};
use super::operator::{Operator, scan_samples};
use crate::context::Context;
use crate::listing::ListRequest;
use crate::selector::Selector;
use crate::span_source::SampleFunction;

pub(crate) struct Cost(Pricing);

impl Cost {
    pub(crate) fn new(selector: &Selector, metric: CostMetric, prices: PriceList) -> Self {
        Cost(Pricing::new(selector, metric, prices))
    }
}

#[async_trait]
impl Operator for Cost {
    fn children(&self) -> Vec<&dyn Operator> {
        self.0.tokens.iter().map(|(_, tokens)| tokens as &dyn Operator).collect()
    }

    async fn samples(
        &self,
        context: Context<'_>,
        range: TimeRange,
    ) -> Result<Vec<Series>, SourceError> {
        samples::read(&self.0, context, range).await
    }

    async fn list(
        &self,
        context: Context<'_>,
        request: &ListRequest,
    ) -> Result<Listing, SourceError> {
        let pricing = &self.0;
        let mut listing = request.empty_listing();
        for (token_type, kind) in &pricing.types {
            for (_, tokens) in pricing.tokens.iter().filter(|(counted, _)| counted == kind) {
                let found = tokens.list(context, &request.for_all(ListingSubject::Series)).await?;
                for labels in found.into_series() {
                    if pricing.has_value(&pricing.prices_for(&labels), *kind, request.range) {
                        listing.add(&pricing.labels_for(labels, token_type));
                    }
                    tokio::task::consume_budget().await;
                }
            }
        }
        Ok(listing)
    }

    async fn scan(
        &self,
        context: Context<'_>,
        computation: &Computation,
    ) -> Result<ScanResult, SourceError> {
        if !SampleFunction::is_rate(computation) {
            return scan_samples(self, context, computation).await;
        }
        let pricing = &self.0;
        let aggregation = computation.summed_by().map(|kept| {
            let labels = kept.iter().filter(|label| *label != TOKEN_TYPE).cloned();
            Aggregation::sum_by(labels.chain(pricing.price_labels()))
        });
        let stage = if aggregation.is_some() { Stage::Partial } else { Stage::Series };
        let tokens = Computation { aggregation, ..computation.clone() };
        let (rows, unpriced) = rates::read(pricing, context, tokens).await?;
        if let Some(text) = pricing.note_of_unpriced(&unpriced) {
            context.warn(Warning::advice(text));
        }
        let rows = AggregatedSeries { stage, ..rows.into_series(&pricing.name) };
        let has_rows_of_deltas = !rows.labels.is_empty();
        Ok(ScanResult { rows: vec![rows], has_rows_of_deltas, ..ScanResult::default() })
    }
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "apply prices: {}", self.0.name)
    }
}
