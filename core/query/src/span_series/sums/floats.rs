//! Makes series of floats from the sums of the outputs.

use std::sync::Arc;

use parking_lot::Mutex;
use tributary_model::{Labels, METRIC_NAME, Metric};

use super::job::Finish;
use super::output_sums::OutputSums;
use super::reader::SumsReader;
use super::request::{Content, Target};
use super::table::Table;
use super::top_k::TopKCandidates;
use crate::fine::Statistic;
use crate::scan::TopK;
use crate::source::{AggregateOp, AggregateRequest, AggregatedSeries, SourceError};
use crate::span_series::requested_series::RequestedSeries;

/// The series of one output: one, or the buckets of a classic histogram.
pub(super) struct Rows {
    pub(super) values: Vec<f64>,
    pub(super) present: Vec<bool>,
}

/// The columns of the table that become series.
struct Wanted {
    columns: Vec<usize>,
    /// Whether the aggregation combines them, as `sum without (le)` does.
    are_combined: bool,
}

impl SumsReader<'_> {
    pub(in crate::span_series) async fn floats(
        &mut self,
        request: AggregateRequest,
        target: Target,
    ) -> Result<AggregatedSeries, SourceError> {
        let mut wanted = Wanted { columns: vec![0], are_combined: false };
        let mut bounds = None;
        let requested = RequestedSeries::of(&request.matchers, &self.reading.naming);
        match (target, requested.only_metric()) {
            (Target::Named, Some((family, Metric::Buckets))) => {
                let buckets = requested.series(&family, &self.reading).into_iter();
                let (columns, labels): (_, Vec<_>) =
                    buckets.map(|one| (one.bucket, one.le)).unzip();
                let by = request.aggregation.as_ref();
                let keeps_bounds = by.is_none_or(|by| by.grouping.keeps("le"));
                wanted = Wanted { columns, are_combined: !keeps_bounds };
                bounds = keeps_bounds.then_some(labels);
            }
            // A matcher requires an `le`, which the metric does not have.
            (Target::Named, None) => wanted.columns.clear(),
            _ => {}
        }
        if wanted.columns.is_empty() {
            return Ok(AggregatedSeries::default());
        }
        if let Some(top_k) = self.top_k {
            return self.top_k_floats(request, target, wanted, top_k).await;
        }
        let finish: Finish<_> = Arc::new(move |_, sums, table| wanted.rows(sums, table));
        let outputs = self.add_up(request, (target, Content::Values), finish).await?;
        Ok(AggregatedSeries { bounds, ..series(outputs) })
    }

    async fn top_k_floats(
        &mut self,
        request: AggregateRequest,
        target: Target,
        wanted: Wanted,
        top_k: TopK,
    ) -> Result<AggregatedSeries, SourceError> {
        let candidates = Arc::new(Mutex::new(TopKCandidates::new(top_k)));
        let shared = Arc::clone(&candidates);
        let drops_name = !request.function.is_latest();
        let finish: Finish<()> = Arc::new(move |labels, sums, table| {
            // Labels decide between equal values, so they have to be those that the engine sees.
            let mut labels = labels.clone();
            labels.retain(|name| !drops_name || name != METRIC_NAME);
            let rows = wanted.rows(sums, table);
            shared.lock().add(labels, rows);
        });
        self.add_up(request, (target, Content::Values), finish).await?;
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
            values: sums.fine.map_steps(&bounds, table.steps, |of| of.statistic(statistic)),
            present: sums.present(),
        });
        Ok(series(self.add_up(request, (Target::Named, Content::FineBuckets), finish).await?))
    }
}

impl Wanted {
    fn rows(&self, sums: &OutputSums, table: &mut Table) -> Rows {
        let steps = table.steps;
        let all =
            if table.extreme().is_some() { sums.extremes.clone() } else { table.values(sums) };
        let rows = self.columns.iter().map(|column| &all[column * steps..][..steps]);
        let mut values = Vec::from_iter(rows.flatten().copied());
        let mut series_of_group = 1.0;
        if self.are_combined {
            let combine = table.extreme().unwrap_or(|a, b| a + b);
            let others = values.split_off(steps);
            for (step, other) in (0..steps).cycle().zip(others) {
                values[step] = combine(values[step], other);
            }
            series_of_group = self.columns.len() as f64;
        }
        let op = table.request.aggregate.aggregation.as_ref().map(|aggregation| aggregation.op);
        for row in values.chunks_exact_mut(steps) {
            for (value, groups) in row.iter_mut().zip(sums.groups()) {
                let series = f64::from(groups) * series_of_group;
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

fn series(outputs: Vec<(Labels, Rows)>) -> AggregatedSeries {
    let mut series = AggregatedSeries::default();
    series.values.reserve_exact(outputs.iter().map(|(_, rows)| rows.values.len()).sum());
    for (labels, Rows { values, present }) in outputs {
        series.labels.push(labels);
        series.values.extend(values);
        series.present.extend(present);
    }
    series
}
