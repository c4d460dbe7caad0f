//! The samples of a cost metric. Its last one is the increase over all time, and the earlier ones
//! follow from the samples of the tokens.

use std::collections::{BTreeMap, BTreeSet};

use tributary_model::{Labels, METRIC_NAME, TokenKind};
use tributary_time::{Millis, Timestamp};

use super::{Cost, parts_of};
use crate::eval::is_stale;
use crate::scan::ScanResult;
use crate::source::{AggregateRequest, SampleFunction, Selection, Series, SourceError};
use crate::span_series::nodes::with_retries;
use crate::steps::Steps;

/// No tokens are older.
const ALL_TIME: Millis = Millis::from_days(4096);

/// For each label set, its series of each of [`TokenKind::ALL`].
type Counters = BTreeMap<Labels, [Option<Series>; TokenKind::ALL.len()]>;

impl Cost {
    pub(in crate::span_series) async fn read_samples(
        &self,
        selection: Selection,
    ) -> Result<ScanResult, SourceError> {
        let mut result = ScanResult::default();
        let mut counters = Counters::new();
        for kind in self.kinds() {
            let of_kind = Selection { matchers: self.matchers_for(kind), ..selection.clone() };
            let found =
                with_retries(|| Box::pin(self.tokens.read_samples(of_kind.clone()))).await?;
            result.cutoffs = found.cutoffs;
            result.samples.infos.extend(found.samples.infos);
            for series in found.samples.series.into_iter().filter(|of| of.complete_to.is_some()) {
                let mut labels = series.labels.clone();
                labels.remove(METRIC_NAME);
                counters.entry(labels).or_default()[kind as usize] = Some(series);
            }
        }
        let all_time = AggregateRequest {
            tenant: selection.tenant.clone(),
            matchers: selection.matchers.clone(),
            steps: Steps::instant(selection.end),
            offset: Millis::ZERO,
            function: SampleFunction::Increase { range: ALL_TIME },
            aggregation: None,
            only_complete: false,
        };
        let (totals, mut unpriced) = self.rates(&all_time, &mut result.samples).await?;
        // This is no warning, since that would stop remote write.
        let active = BTreeSet::from_iter(counters.keys().map(|labels| self.model_name(labels)));
        unpriced.retain(|model| active.contains(model));
        result.samples.infos.extend(self.note_of_unpriced(&unpriced));
        for (of_tokens, counters) in &counters {
            let prices = self.prices_for(of_tokens);
            for (token_type, kind) in &self.types {
                let labels = self.labels_for(of_tokens.clone(), token_type);
                let Some(main) = &counters[*kind as usize] else { continue };
                let Some([Some(total)]) = totals.0.get(&labels).map(Vec::as_slice) else {
                    continue;
                };
                if !self.has_value(&prices, *kind, (selection.start, selection.end)) {
                    continue;
                }
                let mut rises = priced_rises(counters, *kind);
                for (end, rise) in &mut rises {
                    *rise = rise.max(0.0)
                        * self.weight(&prices, *kind, *end - Millis::ONE).unwrap_or(0.0);
                }
                let values = values_up_to(*total, main, rises);
                result.samples.series.push(Series { labels, values, ..main.clone() });
            }
            tokio::task::consume_budget().await;
        }
        Ok(result)
    }
}

/// The tokens that are paid at the price of a kind, by the ends of their windows.
fn priced_rises(counters: &[Option<Series>], priced: TokenKind) -> BTreeMap<Timestamp, f64> {
    let mut rises = BTreeMap::new();
    for (kind, sign) in parts_of(priced) {
        let Some(series) = &counters[kind as usize] else { continue };
        let samples = series.times.iter().zip(&series.values).filter(|(_, of)| !is_stale(**of));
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
