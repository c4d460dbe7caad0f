//! The outputs of a request for stored samples. Each becomes one series of the result.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use tokio::task::consume_budget;
use tributary_model::{Labels, METRIC_NAME};

use super::PartialAggregates;
use crate::eval::{AggregateRow, Frame};
use crate::memory::POINT_BYTES;
use crate::source::{AggregateOp, AggregatedSeries, ScanRequest, SourceError};
use crate::span_series::Options;

pub(in crate::span_series) struct Outputs {
    op: AggregateOp,
    steps: usize,
    options: Options,
    /// Only outputs with values have a row.
    rows: HashMap<Labels, AggregateRow>,
    /// The number of points that would take as much memory as the rows and their labels.
    points: usize,
    /// See [`PartialAggregates`] for these two.
    metric: Option<Labels>,
    needs_series: bool,
}

impl Outputs {
    pub(in crate::span_series) fn new(request: &ScanRequest, options: &Options) -> Self {
        Outputs {
            // Without an aggregation an output has one series, which is also its maximum.
            op: request.aggregation.as_ref().map_or(AggregateOp::Max, |by| by.op),
            steps: request.steps.count(),
            options: options.clone(),
            rows: HashMap::new(),
            points: 0,
            metric: None,
            needs_series: false,
        }
    }

    pub(super) fn needs_series(&self) -> bool {
        self.needs_series
    }

    /// Leaves the result to the engine.
    pub(super) fn need_series(&mut self) {
        self.needs_series = true;
        self.rows = HashMap::new();
    }

    /// Notes the name, type and unit that the function drops from some series.
    pub(super) fn add_metric(&mut self, metric: Labels) {
        if self.metric.as_ref().is_some_and(|known| *known != metric) {
            self.need_series();
        }
        self.metric = Some(metric);
    }

    /// Adds some rows of a page's results, each to the output with its labels.
    pub(super) fn add_page(
        &mut self,
        results: &Frame,
        rows: Vec<(usize, Labels)>,
    ) -> Result<(), SourceError> {
        if self.needs_series {
            return Ok(());
        }
        for (row, output) in rows {
            let (values, present) = results.columns.row(row);
            self.row(output)?.add(values, present);
        }
        Ok(())
    }

    /// Adds what another core has computed.
    pub(in crate::span_series) async fn add_partial(
        &mut self,
        part: PartialAggregates,
    ) -> Result<(), SourceError> {
        if let Some(metric) = part.metric {
            self.add_metric(metric);
        }
        if part.needs_series || self.needs_series {
            self.need_series();
            return Ok(());
        }
        for (output, row) in part.rows {
            self.row(output)?.add_encoded(&row).map_err(|error| {
                SourceError::Store(format!("a core sent invalid aggregates for a query: {error}"))
            })?;
            self.options.memory.check()?;
            consume_budget().await;
        }
        Ok(())
    }

    pub(super) async fn into_partial(self) -> PartialAggregates {
        let mut rows = Vec::with_capacity(self.rows.len());
        for (output, row) in self.rows {
            rows.push((output, row.encode().into()));
            consume_budget().await;
        }
        PartialAggregates { rows, metric: self.metric, needs_series: self.needs_series }
    }

    /// The results in the order of their labels. `None` if the engine has to compute them.
    pub(in crate::span_series) async fn into_series(
        self,
    ) -> Result<Option<AggregatedSeries>, SourceError> {
        if self.needs_series {
            return Ok(None);
        }
        let mut rows = Vec::from_iter(self.rows);
        rows.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        let cells = rows.len() * self.steps;
        self.options.memory.check_more(cells * (size_of::<f64>() + size_of::<bool>()))?;
        let metric = self.metric.unwrap_or_default();
        let mut series = AggregatedSeries {
            metric: metric.get(METRIC_NAME).unwrap_or_default().into(),
            values: Vec::with_capacity(cells),
            present: Vec::with_capacity(cells),
            ..AggregatedSeries::default()
        };
        for (output, row) in rows {
            let first = series.add_row(output, self.steps);
            row.finish(&mut series.values[first..], &mut series.present[first..]);
            consume_budget().await;
        }
        Ok(Some(series))
    }

    /// The row of an output. A new one is counted before it is allocated.
    fn row(&mut self, output: Labels) -> Result<&mut AggregateRow, SourceError> {
        Ok(match self.rows.entry(output) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let points = AggregateRow::points(self.op, self.steps);
                // Its result has a point for each step, even if the row is smaller.
                self.points += points.max(self.steps) + new.key().bytes() / POINT_BYTES;
                self.options.check_points(self.points)?;
                self.options.memory.check_more(points * POINT_BYTES)?;
                new.insert(AggregateRow::new(self.op, self.steps))
            }
        })
    }
}
