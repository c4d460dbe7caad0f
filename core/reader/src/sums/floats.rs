//! Builds float series from the sums of the outputs.

use std::sync::Arc;

use parking_lot::Mutex;
use tributary_model::{Labels, METRIC_NAME, Metric};
use tributary_query::Statistic;
use tributary_query::source::{AggregateOp, AggregatedSeries, SourceError, TopK};

use super::job::Finish;
use super::output_sums::OutputSums;
use super::reader::{Outputs, SumsReader};
use super::request::{Content, Target};
use super::table::Table;
use super::top_k::{Rows, TopKCandidates};
use crate::selector::requested_series::RequestedSeries;
use crate::span_source::AggregateRequest;

/// The columns of the table that become series.
struct Columns {
    indexes: Vec<usize>,
    /// Whether the aggregation combines them, as `sum without (le)` does.
    are_combined: bool,
}

impl SumsReader {
    pub(super) async fn floats(
        &mut self,
        request: AggregateRequest,
        target: Target,
        top_k: Option<TopK>,
    ) -> Result<AggregatedSeries, SourceError> {
        let mut wanted = Columns { indexes: vec![0], are_combined: false };
        let mut bounds = None;
        let requested = RequestedSeries::new(&request.matchers, &self.shards.reading.naming);
        match (target, requested.only_metric()) {
            (Target::Named, Some((family, Metric::Buckets))) => {
                let buckets = requested.series(&family, &self.shards.reading).into_iter();
                let (indexes, labels): (_, Vec<_>) =
                    buckets.map(|series| (series.bucket, series.le)).unzip();
                let aggregation = request.aggregation.as_ref();
                let keeps_bounds =
                    aggregation.is_none_or(|aggregation| aggregation.grouping.keeps("le"));
                wanted = Columns { indexes, are_combined: !keeps_bounds };
                bounds = keeps_bounds.then_some(labels);
            }
            // A matcher requires an `le`, which the metric does not have.
            (Target::Named, None) => wanted.indexes.clear(),
            _ => {}
        }
        if wanted.indexes.is_empty() {
            return Ok(AggregatedSeries::default());
        }
        if let Some(top_k) = top_k {
            return self.top_k_floats(request, target, wanted, top_k).await;
        }
        let finish: Finish<_> = Arc::new(move |_, sums, table| wanted.rows(sums, table));
        let request = self.request(request, target, Content::Values);
        let outputs = self.add_up(request, Outputs::Kept, finish).await?;
        Ok(AggregatedSeries { bounds, ..series(outputs) })
    }

    async fn top_k_floats(
        &mut self,
        request: AggregateRequest,
        target: Target,
        wanted: Columns,
        top_k: TopK,
    ) -> Result<AggregatedSeries, SourceError> {
        let candidates = Arc::new(Mutex::new(TopKCandidates::new(top_k)));
        let shared = Arc::clone(&candidates);
        let drops_name = !request.function.is_latest();
        let finish: Finish<()> = Arc::new(move |labels, sums, table| {
            // Labels break ties between equal values, so they have to be those that the PromQL
            // engine sees.
            let mut labels = labels.clone();
            labels.retain(|name| !drops_name || name != METRIC_NAME);
            let rows = wanted.rows(sums, table);
            shared.lock().add(labels, rows);
        });
        let request = self.request(request, target, Content::Values);
        self.add_up(request, Outputs::Dropped, finish).await?;
        Ok(series(candidates.lock().take()))
    }

    /// Computes a statistic of the fine buckets of each output.
    pub(super) async fn statistic(
        &mut self,
        request: AggregateRequest,
        statistic: Statistic,
    ) -> Result<AggregatedSeries, SourceError> {
        let bounds = self.fine_bounds();
        let finish: Finish<_> = Arc::new(move |_, sums, table| Rows {
            values: sums.fine.map_steps(&bounds, table.steps, |step| step.statistic(statistic)),
            present: sums.present(),
        });
        let request = self.request(request, Target::Named, Content::FineBuckets);
        Ok(series(self.add_up(request, Outputs::Kept, finish).await?))
    }
}

impl Columns {
    fn rows(&self, sums: &OutputSums, table: &mut Table) -> Rows {
        let steps = table.steps;
        let all =
            if table.extreme().is_some() { sums.extremes.clone() } else { table.values(sums) };
        let rows = self.indexes.iter().map(|column| &all[column * steps..][..steps]);
        let mut values: Vec<f64> = rows.flatten().copied().collect();
        let mut series_per_group = 1.0;
        if self.are_combined {
            let combine = table.extreme().unwrap_or(|a, b| a + b);
            let others = values.split_off(steps);
            for (step, other) in (0..steps).cycle().zip(others) {
                values[step] = combine(values[step], other);
            }
            series_per_group = self.indexes.len() as f64;
        }
        let op = table.request.aggregate.aggregation.as_ref().map(|aggregation| aggregation.op);
        for row in values.chunks_exact_mut(steps) {
            for (value, groups) in row.iter_mut().zip(sums.groups()) {
                let series = f64::from(groups) * series_per_group;
                if groups == 0 {
                    *value = 0.0;
                } else if op == Some(AggregateOp::Avg) {
                    *value /= series;
                } else if op == Some(AggregateOp::Count) {
                    *value = series;
                }
            }
        }
        values.shrink_to_fit();
        Rows { values, present: sums.present() }
    }
}

pub(super) fn series(outputs: Vec<(Labels, Rows)>) -> AggregatedSeries {
    let mut series = AggregatedSeries::default();
    series.values.reserve_exact(outputs.iter().map(|(_, rows)| rows.values.len()).sum());
    for (labels, Rows { values, present }) in outputs {
        series.labels.push(labels);
        series.values.extend(values);
        series.present.extend(present);
    }
    series
}
