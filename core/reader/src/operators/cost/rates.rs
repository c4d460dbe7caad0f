//! `rate` and `increase` of a cost metric.

use std::collections::{BTreeMap, BTreeSet};

use tributary_model::{CostMetric, Labels, TokenKind};
use tributary_query::source::{Computation, SourceError};
use tributary_time::{Millis, Timestamp};

use super::pricing::{Pricing, parts_of, periods};
use crate::context::Context;
use crate::rows::{Rows, without_name};
use crate::span_source::time_range;

/// The function's values for each of [`TokenKind::ALL`].
type TokenRows = [Rows; TokenKind::ALL.len()];

/// What some tokens cost, and how many of them have a price.
#[derive(Clone, Copy, Default)]
struct Cell {
    dollars: f64,
    priced: f64,
    unpriced: f64,
}

impl Cell {
    /// `price` is that of a million tokens.
    fn for_token(price: Option<f64>) -> Self {
        match price {
            Some(dollars) => Cell { dollars: dollars / 1e6, priced: 1.0, unpriced: 0.0 },
            None => Cell { unpriced: 1.0, ..Cell::default() },
        }
    }
}

/// Computes a `rate` or an `increase`, and also returns the models that have tokens without a price.
/// The aggregation has to keep the labels that decide the price.
pub(super) async fn read(
    pricing: &Pricing,
    context: Context<'_>,
    mut request: Computation,
) -> Result<(Rows, BTreeSet<String>), SourceError> {
    let whole = time_range(&request);
    // The tokens are subtracted from each other, so all their reads have to end at the same time,
    // even if the shards are opened again.
    let complete_to = context.complete_to(whole.to).await?;
    request.options.held_at = request.options.held_at.into_iter().chain(complete_to).min();
    let all = read_tokens(pricing, context, &request, None).await?;
    let mut prices = BTreeMap::new();
    for labels in all.iter().flat_map(|rows| rows.0.keys()) {
        prices.entry(labels).or_insert_with(|| pricing.prices_for(labels));
        tokio::task::consume_budget().await;
    }
    let mut sums = BTreeMap::<(&Labels, usize), Vec<Cell>>::new();
    let starts: BTreeSet<_> = prices.values().flat_map(|prices| periods(prices, whole)).collect();
    for start in starts {
        let is_first = start == whole.from;
        let later;
        let since = if is_first {
            &all
        } else {
            later = read_tokens(pricing, context, &request, Some(start)).await?;
            &later
        };
        for (labels, prices) in &prices {
            for (at, (_, kind)) in pricing.types.iter().enumerate() {
                let Some(tokens) = priced_tokens(since, labels, *kind) else { continue };
                let before = prices.at(*kind, start - Millis::ONE);
                let before = if is_first { Cell::default() } else { Cell::for_token(before) };
                let after = Cell::for_token(prices.at(*kind, start));
                let row = sums.entry((labels, at)).or_default();
                row.resize(tokens.len(), Cell::default());
                for (sum, count) in row.iter_mut().zip(tokens) {
                    sum.dollars += (after.dollars - before.dollars) * count;
                    sum.priced += (after.priced - before.priced) * count;
                    sum.unpriced += (after.unpriced - before.unpriced) * count;
                }
            }
            tokio::task::consume_budget().await;
        }
    }
    let mut unpriced = BTreeSet::new();
    let mut result = Rows::default();
    for ((labels, at), sums) in sums {
        let (token_type, kind) = pricing.types[at];
        if sums.iter().any(|sum| sum.unpriced > 0.0) {
            unpriced.insert(pricing.model_name(labels));
        }
        let cells = sums.into_iter().zip(&all[kind as usize].0[labels]);
        let values = cells.zip(request.steps.iter()).map(|((sum, tokens), time)| {
            let (value, counted, others) = match pricing.metric {
                CostMetric::Dollars => (sum.dollars, sum.priced, sum.unpriced),
                CostMetric::UnpricedTokens => (sum.unpriced, sum.unpriced, sum.priced),
            };
            // Tokens without a price must not look free.
            let would_count =
                pricing.weight(&prices[labels], kind, time - request.offset - Millis::ONE);
            let has_value = counted > 0.0 || (others <= 0.0 && would_count.is_some());
            tokens.filter(|_| has_value).map(|_| value.max(0.0))
        });
        result.add(pricing.labels_for(labels.clone(), token_type), values.collect());
    }
    Ok((result, unpriced))
}

/// Computes the request for each kind of tokens. With `since`, earlier ones do not count.
async fn read_tokens(
    pricing: &Pricing,
    context: Context<'_>,
    request: &Computation,
    since: Option<Timestamp>,
) -> Result<TokenRows, SourceError> {
    let mut all = TokenRows::default();
    for (kind, tokens) in &pricing.tokens {
        let found = tokens.0.clone().counted_from(since).rows(context, request).await?;
        all[*kind as usize].add_all(found, request.steps.count(), without_name);
    }
    Ok(all)
}

/// The tokens of a row that are paid at the price of a kind, at each step.
fn priced_tokens(all: &TokenRows, labels: &Labels, priced: TokenKind) -> Option<Vec<f64>> {
    let mut sums = vec![0.0; all[priced as usize].0.get(labels)?.len()];
    for (kind, sign) in parts_of(priced) {
        let counts = all[kind as usize].0.get(labels).into_iter().flatten();
        for (sum, count) in sums.iter_mut().zip(counts) {
            *sum += sign * count.unwrap_or(0.0);
        }
    }
    Some(sums)
}
