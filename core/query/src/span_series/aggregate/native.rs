//! Computes `sum(rate(…))` of the span latency's native histogram, without a histogram for each
//! group and window.
//!
//! It takes three of the usual aggregations: the count, the sum and the fine buckets. The buckets
//! are scaled to the count, which is extrapolated as in `rate`.

use std::collections::HashMap;

use futures::future::try_join3;
use tributary_model::{Family, GRID_NS, METRIC_NAME, Metric, NativeHistogram};
use tributary_store::{MatchOp, Matcher};

use crate::fine::FineHistogram;
use crate::native_column::{NativeColumn, points_of};
use crate::shared_histogram::SharedHistogram;
use crate::source::{AggregateOp, AggregateRequest, AggregatedSeries, SourceError};
use crate::span_series::SpanSeries;

impl SpanSeries {
    /// `None` if the histograms of the groups are needed for the request.
    pub(super) async fn read_native_aggregate(
        &self,
        request: &AggregateRequest,
        family: &Family,
    ) -> Result<Option<AggregatedSeries>, SourceError> {
        let is_sum = request
            .aggregation
            .as_ref()
            .is_none_or(|by| matches!(by.op, AggregateOp::Sum | AggregateOp::Avg));
        if request.function.is_latest() || !is_sum {
            return Ok(None);
        }
        let naming = &self.options.naming;
        let [of_sums, of_buckets] = [Metric::Sum, Metric::Buckets].map(|metric| {
            let mut request = request.clone();
            request.matchers.retain(|matcher| ![METRIC_NAME, "le"].contains(&matcher.name()));
            request.matchers.extend(Matcher::new(
                METRIC_NAME,
                MatchOp::Equal,
                naming.metric(family, metric),
            ));
            request
        });
        let (Some(mut answer), Some(sums), Some(fine)) = try_join3(
            self.read_floats(request, family, Metric::Native),
            self.read_floats(&of_sums, family, Metric::Sum),
            self.read_fine_histograms(&of_buckets),
        )
        .await?
        else {
            return Ok(None);
        };
        let steps = request.steps.count();
        let unit_ns = naming.unit_ns as f64;
        let sums: HashMap<_, _> = sums.labels.iter().zip(sums.values.chunks(steps)).collect();
        let fine: HashMap<_, _> =
            fine.series.iter().map(|series| (&series.labels, series)).collect();
        let grid_buckets = |histogram: FineHistogram<'_>| {
            let below = |upper: f64| {
                GRID_NS.partition_point(|bound| (*bound as f64) < (upper * unit_ns).round())
            };
            NativeHistogram::of_grid(
                histogram.buckets().map(|(upper, calls)| (below(upper), calls)),
                0.0,
            )
        };
        let mut natives = NativeColumn::default();
        let mut points = 0;
        for (row, labels) in answer.labels.iter().enumerate() {
            let (Some(sums), Some(fine)) = (sums.get(labels), fine.get(labels)) else {
                answer.present[row * steps..][..steps].fill(false);
                continue;
            };
            for (step, buckets) in fine.map_steps(grid_buckets).into_iter().enumerate() {
                let cell = row * steps + step;
                let calls = buckets.count;
                let count = std::mem::replace(&mut answer.values[cell], f64::NAN);
                let scaled =
                    buckets.map(|number| if calls > 0.0 { number / calls * count } else { 0.0 });
                points += points_of(&scaled);
                let histogram =
                    NativeHistogram { is_gauge: true, sum: sums[step] * unit_ns / 1e9, ..scaled };
                if answer.present[cell] {
                    natives.set(cell, Some(SharedHistogram::new(histogram, &self.options.memory)?));
                }
            }
            self.options.check_points(points)?;
            tokio::task::consume_budget().await;
        }
        Ok(Some(AggregatedSeries { natives, ..answer }))
    }
}
