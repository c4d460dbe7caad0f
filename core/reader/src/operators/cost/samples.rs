//! The samples of a cost metric. Its last one is the increase over all time, and the earlier ones
//! follow from the samples of the tokens.

use std::collections::{BTreeMap, BTreeSet};

use tributary_model::{Labels, TokenKind};
use tributary_query::Steps;
use tributary_query::pushdown::is_stale;
use tributary_query::source::{Series, SourceError};
use tributary_store::TimeRange;
use tributary_time::{Millis, Timestamp};

use super::pricing::{Pricing, parts_of};
use super::rates;
use crate::context::Context;
use crate::operators::operator::Operator;
use crate::rows::without_name;
use crate::span_source::SampleFunction;

/// No tokens are older.
const ALL_TIME: Millis = Millis::from_days(4096);

/// For each label set, its series of each of [`TokenKind::ALL`].
type Counters = BTreeMap<Labels, [Option<Series>; TokenKind::ALL.len()]>;

pub(super) async fn read(
    pricing: &Pricing,
    context: Context<'_>,
    range: TimeRange,
) -> Result<Vec<Series>, SourceError> {
    let mut counters = Counters::new();
    for (kind, tokens) in &pricing.tokens {
        for series in tokens.samples(context, range).await? {
            let labels = without_name(&series.labels);
            counters.entry(labels).or_default()[*kind as usize] = Some(series);
        }
    }
    let all_time =
        SampleFunction::Increase { range: ALL_TIME }.computation(Steps::instant(range.to), None);
    let (totals, mut unpriced) = rates::read(pricing, context, all_time).await?;
    // Those tokens may be of any time, and need not change what the query computes.
    let active: BTreeSet<_> = counters.keys().map(|labels| pricing.model_name(labels)).collect();
    unpriced.retain(|model| active.contains(model));
    context.inform(pricing.note_of_unpriced(&unpriced));
    let mut all = Vec::new();
    for (token_labels, counters) in &counters {
        let prices = pricing.prices_for(token_labels);
        for (token_type, kind) in &pricing.types {
            let labels = pricing.labels_for(token_labels.clone(), token_type);
            let Some(main) = &counters[*kind as usize] else { continue };
            let Some([Some(total)]) = totals.0.get(&labels).map(Vec::as_slice) else {
                continue;
            };
            if !pricing.has_value(&prices, *kind, range) {
                continue;
            }
            let mut rises = priced_rises(counters, *kind);
            for (end, rise) in &mut rises {
                *rise = rise.max(0.0)
                    * pricing.weight(&prices, *kind, *end - Millis::ONE).unwrap_or(0.0);
            }
            let values = values_up_to(*total, main, rises);
            all.push(Series { labels, values, ..main.clone() });
        }
        tokio::task::consume_budget().await;
    }
    Ok(all)
}

/// The tokens that are paid at the price of a kind, by the ends of their windows.
fn priced_rises(counters: &[Option<Series>], priced: TokenKind) -> BTreeMap<Timestamp, f64> {
    let mut rises = BTreeMap::new();
    for (kind, sign) in parts_of(priced) {
        let Some(series) = &counters[kind as usize] else { continue };
        let samples =
            series.times.iter().zip(&series.values).filter(|(_, value)| !is_stale(**value));
        for ((_, before), (end, after)) in samples.clone().zip(samples.skip(1)) {
            *rises.entry(*end).or_default() += sign * (after - before);
        }
    }
    rises
}

/// The values, at the times of `main`, of a counter that has these rises and ends at `total`.
fn values_up_to(total: f64, main: &Series, rises: BTreeMap<Timestamp, f64>) -> Vec<f64> {
    let mut value = (total - rises.values().sum::<f64>()).max(0.0);
    let mut rises = rises.into_iter().peekable();
    let sample = |(time, tokens): (&Timestamp, &f64)| {
        while let Some((_, rise)) = rises.next_if(|(end, _)| end <= time) {
            value += rise;
        }
        if is_stale(*tokens) { *tokens } else { value }
    };
    main.times.iter().zip(&main.values).map(sample).collect()
}
