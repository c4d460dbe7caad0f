//! The cost of model calls, which is computed from their tokens and the tenant's prices when it is
//! queried (decision 0124). Only a selector that has the exact name gets it.
//!
//! Cost is linear in the tokens. So `rate` and `increase` are computed from the same function of
//! the tokens, which the shards add up. If the price changes from 3 to 2 within a range, all its
//! tokens count at 3, and those since the change once more at −1.

mod rates;
mod samples;

use std::collections::BTreeSet;

use tributary_model::{
    CostMetric, Field, Labels, METRIC_NAME, Metric, ModelLabel, PriceList, Prices, TokenKind,
};
use tributary_selection::{Listing, ListingSubject, MatchOp, Matcher};
use tributary_time::Timestamp;

use super::SpanSeries;
use super::nodes::with_retries;
use super::sums::exact_name;
use crate::scan::{ScanRequest, ScanResult};
use crate::source::{LabelsRequest, ListedLabels, Selection, SourceError};

const TOKEN_TYPE: &str = "token_type";
/// The values of [`TOKEN_TYPE`], each with the tokens that have its price.
const TOKEN_TYPES: [(&str, TokenKind); 4] = [
    ("input", TokenKind::Input),
    ("cache_read", TokenKind::CacheRead),
    ("cache_write", TokenKind::CacheWrite),
    ("output", TokenKind::Output),
];
/// A warning names at most so many models.
const MAX_NAMED_MODELS: usize = 5;

/// A selection of a cost metric.
pub(super) struct Cost {
    /// It has the selection's view.
    tokens: SpanSeries,
    metric: CostMetric,
    name: String,
    prices: PriceList,
    /// The selected values of [`TOKEN_TYPE`].
    types: Vec<(&'static str, TokenKind)>,
    /// The matchers on the labels that tokens have too.
    matchers: Vec<Matcher>,
}

impl Cost {
    /// Returns `None` unless the selection names a cost metric.
    pub(super) fn for_selection(source: &SpanSeries, selection: &Selection) -> Option<Self> {
        let name = exact_name(&selection.matchers).filter(|name| name.contains("model_"))?;
        let views = source.views(&selection.tenant);
        let tokens = source.with_view(&views, &selection.matchers);
        let (family, _) = tokens.options.naming.parse(name)?;
        let metric = CostMetric::ALL.into_iter().find(|metric| metric.family() == family)?;
        let (own, matchers): (Vec<_>, Vec<_>) = (selection.matchers.iter().cloned())
            .partition(|matcher| [METRIC_NAME, TOKEN_TYPE].contains(&matcher.name()));
        let is_selected = |(token_type, _): &(&str, TokenKind)| {
            let labels = Labels::from_pairs([(METRIC_NAME, name), (TOKEN_TYPE, token_type)]);
            Matcher::all_match(&own, &labels)
        };
        let types = TOKEN_TYPES.into_iter().filter(is_selected).collect();
        let prices = views.of_tenant.prices;
        Some(Cost { tokens, metric, name: name.into(), prices, types, matchers })
    }

    pub(super) async fn scan(self, request: &ScanRequest) -> Result<ScanResult, SourceError> {
        match request.for_deltas().filter(|of| !of.function.is_latest()) {
            Some(rates) => self.scan_rates(rates, request.options.held_at).await,
            None => self.read_samples(request.selection()).await,
        }
    }

    pub(super) async fn list(&self, request: &LabelsRequest) -> Result<ListedLabels, SourceError> {
        let Selection { start, end, .. } = request.selection;
        let listing = Listing::new(request.subject.clone(), request.limit);
        let mut answer = ListedLabels { listing, warnings: Vec::new() };
        for (token_type, kind) in &self.types {
            let selection =
                Selection { matchers: self.matchers_for(*kind), ..request.selection.clone() };
            let of_tokens =
                LabelsRequest { selection, subject: ListingSubject::Series, limit: usize::MAX };
            let found = with_retries(|| Box::pin(self.tokens.list(&of_tokens))).await?;
            for labels in found.listing.into_series() {
                if self.has_value(&self.prices_for(&labels), *kind, (start, end)) {
                    answer.listing.add(&self.labels_for(labels, token_type));
                }
                tokio::task::consume_budget().await;
            }
            answer.warnings = found.warnings;
        }
        Ok(answer)
    }

    /// The kinds of tokens that the selected types need.
    fn kinds(&self) -> Vec<TokenKind> {
        let is_needed = |kind: &TokenKind| {
            self.types
                .iter()
                .any(|(_, priced)| parts_of(*priced).iter().any(|part| part.0 == *kind))
        };
        TokenKind::ALL.into_iter().filter(is_needed).collect()
    }

    fn matchers_for(&self, kind: TokenKind) -> Vec<Matcher> {
        let name = self.tokens.options.naming.metric(&kind.family(), Metric::Total);
        let name = Matcher::new(METRIC_NAME, MatchOp::Equal, name).expect("it is no pattern");
        self.matchers.iter().cloned().chain([name]).collect()
    }

    /// The labels of the provider, the requested model and the model that answered.
    fn price_labels(&self) -> [String; 3] {
        ModelLabel::PRICE_DIMENSIONS
            .map(|name| self.tokens.options.naming.label(Field::Dimension(name)))
    }

    fn prices_for(&self, labels: &Labels) -> Prices<'_> {
        let [provider, requested, answered] =
            self.price_labels().map(|name| labels.get(&name).unwrap_or_default());
        self.prices.for_model(provider, requested, answered)
    }

    fn labels_for(&self, mut of_tokens: Labels, token_type: &str) -> Labels {
        of_tokens.set(METRIC_NAME, &self.name);
        of_tokens.set(TOKEN_TYPE, token_type);
        of_tokens
    }

    /// What one token adds to the metric if its call ends at this time.
    fn weight(&self, prices: &Prices<'_>, kind: TokenKind, time: Timestamp) -> Option<f64> {
        let price = prices.at(kind, time);
        match self.metric {
            CostMetric::Dollars => price.map(|dollars| dollars / 1e6),
            CostMetric::UnpricedTokens => price.is_none().then_some(1.0),
        }
    }

    /// Whether the metric has tokens of some time in a range. Otherwise it has no value there, so
    /// that a model without a price does not look free.
    fn has_value(
        &self,
        prices: &Prices<'_>,
        kind: TokenKind,
        range: (Timestamp, Timestamp),
    ) -> bool {
        periods(prices, range).any(|start| self.weight(prices, kind, start).is_some())
    }

    fn model_name(&self, labels: &Labels) -> String {
        let [_, requested, answered] = self.price_labels();
        labels.get(&requested).or(labels.get(&answered)).unwrap_or_default().to_owned()
    }

    fn note_of_unpriced(&self, models: &BTreeSet<String>) -> Option<String> {
        let named =
            Vec::from_iter(models.iter().take(MAX_NAMED_MODELS).map(|name| format!("{name:?}")));
        let others = match models.len() - named.len() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        (self.metric == CostMetric::Dollars && !models.is_empty()).then(|| {
        format!(
            "the cost lacks tokens of {}{others}, which have no price for their day or their type: run 'tributary ctl price import', or add them to metrics.prices in the tenant's file",
            named.join(", ")
        )
    })
    }
}

/// The tokens that are paid at the price of a kind, as a sum of counters with their signs.
fn parts_of(priced: TokenKind) -> Vec<(TokenKind, f64)> {
    let mut parts = vec![(priced, 1.0)];
    if priced == TokenKind::Input {
        parts.extend([(TokenKind::CacheRead, -1.0), (TokenKind::CacheWrite, -1.0)]);
    }
    parts
}

/// The start of a range, and the times within it at which the prices change.
fn periods(
    prices: &Prices<'_>,
    (start, end): (Timestamp, Timestamp),
) -> impl Iterator<Item = Timestamp> {
    [start].into_iter().chain(prices.changes().filter(move |time| start < *time && *time < end))
}
