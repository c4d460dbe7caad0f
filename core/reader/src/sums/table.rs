//! The rows and columns in which the windows of an output are added up, and the conversion of their
//! integer sums to the values of the function.

use std::sync::Arc;

use tributary_model::Metric;
use tributary_query::source::AggregateOp;
use tributary_time::{Millis, Timestamp};

use super::output_sums::OutputSums;
use super::request::{Content, SumsRequest, Target};
use super::step_ranges::StepRanges;
use crate::boundaries::Boundaries;
use crate::selector::requested_series::RequestedSeries;

/// The typical number of fine buckets that the latencies of one output spread over.
const USUAL_FINE_BUCKETS: usize = 96;
/// The maximum size of the sums that one read may process before the task yields, in bytes. A group
/// that is summed alone, or is the last of its output, takes time for each cell of the table,
/// however few windows it has, and a subquery may have millions of steps.
const MAX_BYTES_PER_READ: usize = 64 << 20;

/// The shape of an output's sums: a row for each step, and a column for each number that windows
/// add to. It is the same for all outputs of a request.
#[derive(Clone)]
pub(super) struct Table {
    pub(super) request: Arc<SumsRequest>,
    pub(super) steps: usize,
    /// The metric of each column.
    pub(super) columns: Arc<[Metric]>,
    /// The ranges of the steps, for each window width that was seen so far. Usually there is only
    /// one width.
    ranges: Vec<Arc<StepRanges>>,
}

impl Table {
    pub(super) fn new(request: Arc<SumsRequest>) -> Self {
        let metric = request.metric();
        let sum = if request.target == Target::Named { Metric::Sum } else { Metric::Total };
        let columns = match request.content {
            Content::Values => vec![metric; request.reading.rows_of(metric)],
            Content::FineBuckets => Vec::new(),
            Content::Histograms => vec![Metric::Calls, Metric::Seen, sum],
        };
        let steps = request.steps();
        Table { request, steps, columns: columns.into(), ranges: Vec::new() }
    }

    pub(super) fn has_fine_buckets(&self) -> bool {
        self.request.content != Content::Values
    }

    pub(super) fn has_classic_buckets(&self) -> bool {
        self.columns.first() == Some(&Metric::Buckets)
    }

    /// Whether the number of calls is all that windows add.
    pub(super) fn has_only_calls(&self) -> bool {
        !self.has_fine_buckets() && matches!(self.columns[..], [Metric::Calls | Metric::Count])
    }

    /// For `min` and `max`, the function that chooses between two values. It ignores NaN.
    pub(super) fn extreme(&self) -> Option<fn(f64, f64) -> f64> {
        match self.request.aggregate.aggregation.as_ref()?.op {
            AggregateOp::Min => Some(f64::min),
            AggregateOp::Max => Some(f64::max),
            AggregateOp::Sum | AggregateOp::Avg | AggregateOp::Count => None,
        }
    }

    /// Whether the request is a `count`, for which it only matters when groups have samples.
    pub(super) fn only_counts(&self) -> bool {
        let aggregation = self.request.aggregate.aggregation.as_ref();
        !self.has_fine_buckets()
            && aggregation.is_some_and(|aggregation| aggregation.op == AggregateOp::Count)
    }

    /// Whether the values of counters are needed, which include all their earlier windows.
    pub(super) fn needs_counters(&self) -> bool {
        self.request.aggregate.function.is_latest() && !self.only_counts()
    }

    /// Whether each group's sums are computed alone before they are added to its output. That is
    /// needed for `min` and `max`, and for counters, which add to their output only where they have
    /// samples.
    pub(super) fn sums_groups_alone(&self) -> bool {
        self.extreme().is_some() || self.needs_counters()
    }

    /// The maximum number of groups that are read without yielding. The store has its own limit
    /// too.
    pub(super) fn groups_per_read(&self) -> usize {
        (MAX_BYTES_PER_READ / self.output_bytes()).max(1)
    }

    /// The memory that the sums of one output usually take.
    pub(super) fn output_bytes(&self) -> usize {
        let fine = if self.has_fine_buckets() { USUAL_FINE_BUCKETS } else { 0 };
        let row =
            size_of::<u32>() + self.columns.len() * size_of::<u128>() + fine * size_of::<u64>();
        size_of::<OutputSums>() + (self.steps + 1) * row
    }

    /// The number of result series for one output. With classic buckets, it depends on which of
    /// them the query selects, and on whether it aggregates over `le`.
    pub(super) fn result_rows(&self) -> usize {
        let request = &self.request;
        let (Content::Values, Some((family, Metric::Buckets))) = (request.content, request.named())
        else {
            return self.columns.len().max(1);
        };
        if request.grouping().is_some_and(|grouping| !grouping.keeps("le")) {
            return 1;
        }
        let requested = RequestedSeries::new(&request.aggregate.matchers, &request.reading.naming);
        requested.series(&family, &request.reading).len()
    }

    /// Returns the ranges of the steps for windows of this width, and computes them on first use.
    pub(super) fn ranges(&mut self, window: Millis) -> &Arc<StepRanges> {
        let known = self.ranges.iter().position(|ranges| ranges.boundaries.window == window);
        let at = known.unwrap_or_else(|| {
            let SumsRequest { aggregate, reading, cutoffs, .. } = &*self.request;
            let boundaries = Boundaries { window, cutoffs: *cutoffs };
            let complete_to =
                reading.complete_to.min(Some(reading.held_at.unwrap_or(Timestamp::MAX)));
            let mut ranges = StepRanges::new(
                aggregate,
                self.request.ranges(),
                complete_to,
                boundaries,
                reading.fills_rollups,
            );
            if let Some(time) = reading.first_counted {
                ranges.begin_at(time);
            }
            self.ranges.push(Arc::new(ranges));
            self.ranges.len() - 1
        });
        &self.ranges[at]
    }

    /// Returns the function's value at each step, for a column that is not a classic bucket.
    pub(super) fn column(&mut self, sums: &OutputSums, column: usize) -> Vec<f64> {
        self.column_as(sums, column, StepRanges::value)
    }

    /// The rate at each step, whatever the request's function is.
    pub(super) fn rates(&mut self, sums: &OutputSums, column: usize) -> Vec<f64> {
        self.column_as(sums, column, StepRanges::rate)
    }

    fn column_as(
        &mut self,
        sums: &OutputSums,
        column: usize,
        function: impl Fn(&StepRanges, usize, f64) -> f64,
    ) -> Vec<f64> {
        let metric = self.columns[column];
        let columns = self.columns.len();
        let units = self.request.reading.naming.units(metric);
        let mut values = vec![0.0; self.steps];
        for (window, cells) in sums.by_width() {
            let ranges = self.ranges(window);
            let differences = cells[column..].iter().step_by(columns);
            let mut integer = 0u128;
            for ((step, value), difference) in values.iter_mut().enumerate().zip(differences) {
                integer = integer.wrapping_add(*difference);
                if integer > 0 {
                    *value += function(ranges, step, metric.to_float(integer) / units);
                }
            }
        }
        values
    }

    /// Returns the function's value at each step for all columns, one column after the other.
    /// Classic buckets are cumulative: each includes those below it.
    pub(super) fn values(&mut self, sums: &OutputSums) -> Vec<f64> {
        let columns = Arc::clone(&self.columns);
        if !self.has_classic_buckets() {
            let by_column: Vec<_> =
                (0..columns.len()).map(|column| self.column(sums, column)).collect();
            return by_column.concat();
        }
        let units = self.request.reading.naming.units(Metric::Buckets);
        let steps = self.steps;
        let mut values = vec![0.0; columns.len() * steps];
        for (window, cells) in sums.by_width() {
            let ranges = self.ranges(window);
            let mut running = vec![0u128; columns.len()];
            for (step, row) in cells.chunks_exact(columns.len()).take(steps).enumerate() {
                let mut below = 0;
                for (column, difference) in row.iter().enumerate() {
                    running[column] = running[column].wrapping_add(*difference);
                    let integer = running[column].wrapping_add(below);
                    below = integer;
                    if integer > 0 {
                        let sum = Metric::Buckets.to_float(integer) / units;
                        values[column * steps + step] += ranges.value(step, sum);
                    }
                }
            }
        }
        values
    }
}
