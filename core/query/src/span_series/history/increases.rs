//! The increases of stored counters, which the shards compute where they can.

use tributary_model::{Labels, Tenant};
use tributary_selection::Matcher;
use tributary_time::Millis;

use super::name_matcher;
use super::old_metrics::OldService;
use crate::annotations::Annotations;
use crate::eval::{KeyOf, SelectorRanges, increases, prepare};
use crate::plan::RangeFunction;
use crate::scan::{ScanOptions, ScanRequest};
use crate::source::{AggregateOp, Aggregation, Grouping, SourceError};
use crate::span_series::SpanSeries;
use crate::span_series::rows::Rows;
use crate::steps::Steps;

/// Old series of one metric.
pub(super) struct Counters<'a> {
    pub(super) tenant: &'a Tenant,
    pub(super) name: &'a str,
    /// They are sorted.
    pub(super) services: &'a [&'a OldService],
    pub(super) matchers: Vec<Matcher>,
    /// The labels by which they are added up, besides that of the service. `None` keeps all.
    pub(super) kept: Option<Vec<String>>,
}

impl SpanSeries {
    /// Computes Prometheus's `increase` of counters. This source must not take them for span metrics.
    pub(super) async fn increases(
        &self,
        counters: &Counters<'_>,
        (steps, range): (Steps, Millis),
    ) -> Result<Rows, SourceError> {
        let mut rows = Rows::default();
        for (service_label, mut matchers) in OldService::selectors(counters.services) {
            matchers.push(name_matcher(counters.name));
            matchers.extend(counters.matchers.iter().cloned());
            let grouping = counters.kept.clone().map(|mut labels| {
                labels.push(service_label.into());
                labels.sort();
                labels.dedup();
                Grouping::By(labels)
            });
            let request = ScanRequest {
                tenant: counters.tenant.clone(),
                matchers,
                steps,
                offset: Millis::ZERO,
                range,
                function: Some(RangeFunction::Increase),
                aggregation: grouping
                    .clone()
                    .map(|grouping| Aggregation { op: AggregateOp::Sum, grouping }),
                options: ScanOptions {
                    computes_samples: true,
                    computes_deltas: true,
                    ..Default::default()
                },
            };
            let result = Box::pin(self.read_scan(&request, false)).await?;
            let key = grouping.as_ref().map_or(KeyOf::AllBut(&[]), KeyOf::from);
            let output = |labels: &Labels| Labels::from_pairs(key.key(labels));
            result.rows.into_iter().for_each(|part| rows.add_all(part, steps.count(), output));
            // The shards leave stored series that stand beside OTLP deltas to their caller.
            let samples = prepare(result.samples.series, true, &mut Annotations::default());
            let ranges = SelectorRanges {
                steps,
                offset: Millis::ZERO,
                at: None,
                length: range,
                cutoffs: result.cutoffs,
            };
            for series in samples.map_err(|error| SourceError::Store(error.to_string()))? {
                rows.add(output(&series.labels), increases(&series, ranges));
                self.options.check_points(rows.0.len() * steps.count())?;
                tokio::task::consume_budget().await;
            }
        }
        Ok(rows)
    }
}
