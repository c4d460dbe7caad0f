//! The tokens that a selector of a cost metric needs, and what each of them adds to it.

use std::collections::BTreeSet;

use tributary_model::{
    CostMetric, Field, Labels, METRIC_NAME, Metric, ModelLabel, Naming, PriceList, Prices,
    TokenKind,
};
use tributary_selection::Matcher;
use tributary_store::TimeRange;
use tributary_time::Timestamp;

use crate::operators::deltas::Deltas;
use crate::operators::equal_labels::EqualLabels;
use crate::selector::Selector;

pub(super) const TOKEN_TYPE: &str = "token_type";
/// The values of [`TOKEN_TYPE`], each with the tokens that have its price.
const TOKEN_TYPES: [(&str, TokenKind); 4] = [
    ("input", TokenKind::Input),
    ("cache_read", TokenKind::CacheRead),
    ("cache_write", TokenKind::CacheWrite),
    ("output", TokenKind::Output),
];
/// A warning names at most so many models.
const MAX_NAMED_MODELS: usize = 5;

pub(super) struct Pricing {
    pub(super) metric: CostMetric,
    pub(super) name: String,
    /// The selected values of [`TOKEN_TYPE`].
    pub(super) types: Vec<(&'static str, TokenKind)>,
    /// The counters of the kinds of tokens that these types need.
    pub(super) tokens: Vec<(TokenKind, EqualLabels)>,
    naming: Naming,
    prices: PriceList,
}

impl Pricing {
    pub(super) fn new(selector: &Selector, metric: CostMetric, prices: PriceList) -> Self {
        let naming = selector.naming.clone();
        let name = naming.metric(&metric.family(), Metric::Total);
        let (own, matchers): (Vec<_>, Vec<_>) = (selector.matchers.iter().cloned())
            .partition(|matcher| [METRIC_NAME, TOKEN_TYPE].contains(&matcher.name()));
        let mut types = TOKEN_TYPES.to_vec();
        types.retain(|(token_type, _)| {
            let labels = Labels::from_pairs([(METRIC_NAME, &*name), (TOKEN_TYPE, token_type)]);
            Matcher::all_match(&own, &labels)
        });
        let mut tokens = Vec::new();
        for kind in TokenKind::ALL {
            if types.iter().flat_map(|(_, priced)| parts_of(*priced)).any(|part| part.0 == kind) {
                let selector = Selector::for_span_metric(
                    &naming,
                    kind.family(),
                    Metric::Total,
                    matchers.clone(),
                );
                tokens.push((kind, EqualLabels(Deltas::new(selector))));
            }
        }
        Pricing { metric, name, types, tokens, naming, prices }
    }

    /// The labels of the provider, the requested model and the model that answered.
    pub(super) fn price_labels(&self) -> [String; 3] {
        ModelLabel::PRICE_DIMENSIONS.map(|name| self.naming.label(Field::Dimension(name)))
    }

    pub(super) fn prices_for(&self, labels: &Labels) -> Prices<'_> {
        let [provider, requested, answered] =
            self.price_labels().map(|name| labels.get(&name).unwrap_or_default());
        self.prices.for_model(provider, requested, answered)
    }

    pub(super) fn labels_for(&self, mut labels: Labels, token_type: &str) -> Labels {
        labels.set(METRIC_NAME, &self.name);
        labels.set(TOKEN_TYPE, token_type);
        labels
    }

    /// What one token adds to the metric if its call ends at this time.
    pub(super) fn weight(
        &self,
        prices: &Prices<'_>,
        kind: TokenKind,
        time: Timestamp,
    ) -> Option<f64> {
        let price = prices.at(kind, time);
        match self.metric {
            CostMetric::Dollars => price.map(|dollars| dollars / 1e6),
            CostMetric::UnpricedTokens => price.is_none().then_some(1.0),
        }
    }

    /// Whether the metric has tokens of some time in a range. Otherwise it has no value there, so
    /// that a model without a price does not look free.
    pub(super) fn has_value(&self, prices: &Prices<'_>, kind: TokenKind, range: TimeRange) -> bool {
        periods(prices, range).any(|start| self.weight(prices, kind, start).is_some())
    }

    pub(super) fn model_name(&self, labels: &Labels) -> String {
        let [_, requested, answered] = self.price_labels();
        labels.get(&requested).or(labels.get(&answered)).unwrap_or_default().to_owned()
    }

    pub(super) fn note_of_unpriced(&self, models: &BTreeSet<String>) -> Option<String> {
        let named: Vec<_> =
            models.iter().take(MAX_NAMED_MODELS).map(|name| format!("{name:?}")).collect();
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
pub(super) fn parts_of(priced: TokenKind) -> Vec<(TokenKind, f64)> {
    let mut parts = vec![(priced, 1.0)];
    if priced == TokenKind::Input {
        parts.extend([(TokenKind::CacheRead, -1.0), (TokenKind::CacheWrite, -1.0)]);
    }
    parts
}

/// The start of a range, and the times within it at which the prices change.
pub(super) fn periods(
    prices: &Prices<'_>,
    TimeRange { from, to }: TimeRange,
) -> impl Iterator<Item = Timestamp> {
    [from].into_iter().chain(prices.changes().filter(move |time| from < *time && *time < to))
}
