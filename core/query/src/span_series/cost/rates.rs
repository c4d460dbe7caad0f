//! `rate` and `increase` of a cost metric.

use std::collections::{BTreeMap, BTreeSet};

use tributary_model::{CostMetric, Labels, METRIC_NAME, TokenKind};
use tributary_time::{Millis, Timestamp};

use super::{Cost, TOKEN_TYPE, parts_of, periods};
use crate::scan::{ScanResult, Stage};
use crate::source::{
    AggregateOp, AggregateRequest, AggregatedSeries, Aggregation, Grouping, SeriesSet, SourceError,
};
use crate::span_series::SpanSeries;
use crate::span_series::nodes::{Wanted, with_retries};
use crate::span_series::rows::Rows;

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

impl Cost {
    pub(super) async fn scan_rates(
        mut self,
        mut request: AggregateRequest,
        held_at: Option<Timestamp>,
    ) -> Result<ScanResult, SourceError> {
        request.aggregation = match request.aggregation {
            Some(Aggregation { op: op @ AggregateOp::Sum, grouping: Grouping::By(kept) }) => {
                let labels = kept.into_iter().filter(|label| label != TOKEN_TYPE);
                let labels = BTreeSet::from_iter(labels.chain(self.price_labels()));
                Some(Aggregation { op, grouping: Grouping::By(Vec::from_iter(labels)) })
            }
            _ => None,
        };
        // The tokens are subtracted from each other, so all their reads have to end at the same time.
        let selection = request.selection();
        let shards =
            with_retries(|| Box::pin(self.tokens.open_shards(&selection, Wanted::Anything)))
                .await?;
        self.tokens.held_at = held_at.into_iter().chain(shards.complete_to).min();
        drop(shards);
        let mut notes = SeriesSet::default();
        let (rows, unpriced) = self.rates(&request, &mut notes).await?;
        notes.warnings.extend(self.note_of_unpriced(&unpriced));
        let rows = rows.into_series(&self.name);
        let stage = if request.aggregation.is_some() { Stage::Partial } else { Stage::Series };
        Ok(ScanResult {
            has_rows_of_deltas: !rows.labels.is_empty(),
            rows: vec![AggregatedSeries { stage, ..rows }],
            ..notes.into()
        })
    }

    /// Also returns the models that have tokens without a price. The aggregation of the request has
    /// to keep the labels that decide the price.
    pub(super) async fn rates(
        &self,
        request: &AggregateRequest,
        notes: &mut SeriesSet,
    ) -> Result<(Rows, BTreeSet<String>), SourceError> {
        let selection = request.selection();
        let whole = (selection.start, selection.end);
        let all = self.read_tokens(request, None, notes).await?;
        let mut prices = BTreeMap::new();
        for labels in all.iter().flat_map(|rows| rows.0.keys()) {
            prices.entry(labels).or_insert_with(|| self.prices_for(labels));
            tokio::task::consume_budget().await;
        }
        let mut sums = BTreeMap::<(&Labels, usize), Vec<Cell>>::new();
        let starts = BTreeSet::from_iter(prices.values().flat_map(|of| periods(of, whole)));
        for start in starts {
            let is_first = start == selection.start;
            let later;
            let since = if is_first {
                &all
            } else {
                later = self.read_tokens(request, Some(start), notes).await?;
                &later
            };
            for (labels, prices) in &prices {
                for (at, (_, kind)) in self.types.iter().enumerate() {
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
            let (token_type, kind) = self.types[at];
            if sums.iter().any(|sum| sum.unpriced > 0.0) {
                unpriced.insert(self.model_name(labels));
            }
            let cells = sums.into_iter().zip(&all[kind as usize].0[labels]);
            let values = cells.zip(request.steps.iter()).map(|((sum, tokens), time)| {
                let (value, counted, others) = match self.metric {
                    CostMetric::Dollars => (sum.dollars, sum.priced, sum.unpriced),
                    CostMetric::UnpricedTokens => (sum.unpriced, sum.unpriced, sum.priced),
                };
                // Tokens without a price must not look free.
                let would_count =
                    self.weight(&prices[labels], kind, time - request.offset - Millis::ONE);
                let has_value = counted > 0.0 || (others <= 0.0 && would_count.is_some());
                tokens.filter(|_| has_value).map(|_| value.max(0.0))
            });
            result.add(self.labels_for(labels.clone(), token_type), values.collect());
        }
        Ok((result, unpriced))
    }

    /// Computes the request for each kind of tokens. With `since`, earlier ones do not count.
    async fn read_tokens(
        &self,
        request: &AggregateRequest,
        since: Option<Timestamp>,
        notes: &mut SeriesSet,
    ) -> Result<TokenRows, SourceError> {
        let source = SpanSeries { tokens_since: since, ..self.tokens.clone() };
        let mut all = TokenRows::default();
        for kind in self.kinds() {
            let request =
                &AggregateRequest { matchers: self.matchers_for(kind), ..request.clone() };
            let read =
                |source: SpanSeries| async move { source.read_aggregate(request, None).await };
            let mut found = Box::pin(source.read_sums(request, read)).await?;
            notes.warnings.append(&mut found.warnings);
            notes.infos.append(&mut found.infos);
            all[kind as usize].add_all(found, request.steps.count(), |labels| {
                Labels::from_pairs(labels.iter().filter(|(name, _)| *name != METRIC_NAME))
            });
        }
        Ok(all)
    }
}

/// The tokens of a row that are paid at the price of a kind, at each step.
fn priced_tokens(all: &TokenRows, labels: &Labels, priced: TokenKind) -> Option<Vec<f64>> {
    let mut sums = vec![0.0; all[priced as usize].0.get(labels)?.len()];
    for (kind, sign) in parts_of(priced) {
        let counts = all[kind as usize].0.get(labels).into_iter().flatten();
        sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum += sign * count.unwrap_or(0.0));
    }
    Some(sums)
}
