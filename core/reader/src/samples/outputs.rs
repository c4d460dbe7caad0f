//! The outputs of a request for stored samples. Each becomes one series of the result.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use tokio::task::consume_budget;
use tributary_model::{Labels, METRIC_NAME};
use tributary_query::POINT_BYTES;
use tributary_query::pushdown::{AggregateRow, EvaluatedPage};
use tributary_query::source::{AggregateOp, AggregatedSeries, Computation, SourceError};

use super::request::PartialAggregates;
use crate::limits::Limits;

pub(crate) struct Outputs {
    op: AggregateOp,
    steps: usize,
    limits: Limits,
    /// The partial aggregate of each output that has values.
    rows: HashMap<Labels, AggregateRow>,
    /// The number of points that would take as much memory as the rows and their labels.
    points: usize,
    /// See [`PartialAggregates::metric`].
    metric: Option<Labels>,
    /// See [`PartialAggregates::needs_series`].
    needs_series: bool,
}

impl Outputs {
    pub(crate) fn new(request: &Computation, limits: &Limits) -> Self {
        Outputs {
            // Without an aggregation an output has one series, which is also its maximum.
            op: request.aggregation.as_ref().map_or(AggregateOp::Max, |aggregation| aggregation.op),
            steps: request.steps.count(),
            limits: limits.clone(),
            rows: HashMap::new(),
            points: 0,
            metric: None,
            needs_series: false,
        }
    }

    pub(crate) fn needs_series(&self) -> bool {
        self.needs_series
    }

    /// Abandons the pushdown, so that the PromQL engine computes the result from all series.
    pub(crate) fn need_series(&mut self) {
        self.needs_series = true;
        self.rows = HashMap::new();
    }

    /// Records the name, type and unit that the function drops from some series. A second metric
    /// ends the pushdown, since two series may then have equal labels.
    pub(crate) fn add_metric(&mut self, metric: Labels) {
        if self.metric.as_ref().is_some_and(|known| *known != metric) {
            self.need_series();
        }
        self.metric = Some(metric);
    }

    /// Adds rows of a page's results to the outputs. `rows` has the index of each row, with the
    /// labels of its output.
    pub(crate) fn add_page(
        &mut self,
        results: &EvaluatedPage,
        rows: Vec<(usize, Labels)>,
    ) -> Result<(), SourceError> {
        if self.needs_series {
            return Ok(());
        }
        for (row, output) in rows {
            let (values, present) = results.row(row);
            self.row(output)?.add(values, present);
        }
        Ok(())
    }

    /// Merges the partial aggregates of another core.
    pub(crate) async fn add_partial(&mut self, part: PartialAggregates) -> Result<(), SourceError> {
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
            self.limits.memory.check()?;
            consume_budget().await;
        }
        Ok(())
    }

    pub(crate) async fn into_partial(self) -> PartialAggregates {
        let mut rows = Vec::with_capacity(self.rows.len());
        for (output, row) in self.rows {
            rows.push((output, row.encode().into()));
            consume_budget().await;
        }
        PartialAggregates { rows, metric: self.metric, needs_series: self.needs_series }
    }

    /// Returns the results sorted by their labels, or `None` if the PromQL engine has to compute
    /// them.
    pub(crate) async fn into_series(self) -> Result<Option<AggregatedSeries>, SourceError> {
        if self.needs_series {
            return Ok(None);
        }
        let mut rows: Vec<_> = self.rows.into_iter().collect();
        rows.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        let cells = rows.len() * self.steps;
        self.limits.memory.check_more(cells * (size_of::<f64>() + size_of::<bool>()))?;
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

    /// Returns the row of an output. A new row is checked against the query's limits before it is
    /// allocated.
    fn row(&mut self, output: Labels) -> Result<&mut AggregateRow, SourceError> {
        Ok(match self.rows.entry(output) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let points = AggregateRow::points(self.op, self.steps);
                // Its result has a point for each step, even if the row is smaller.
                self.points += points.max(self.steps) + new.key().bytes() / POINT_BYTES;
                self.limits.check_points(self.points)?;
                self.limits.memory.check_more(points * POINT_BYTES)?;
                new.insert(AggregateRow::new(self.op, self.steps))
            }
        })
    }
}
