//! The parts of the evaluator that a source needs for pushdown: to compute a function or an
//! aggregation where the data lies, with exactly the engine's results.

use std::sync::Arc;

use tokio::task::yield_now;
use tributary_model::{Labels, Point};
use tributary_time::Timestamp;

use crate::annotations::Annotations;
use crate::error::Error;
pub use crate::eval::{AggregateRow, is_metadata, is_stale, order};
use crate::eval::{Evaluation, Frame, Instruction, Meter, Progress, Samples, SelectorRanges};
pub use crate::fine::{Pack, PackedSteps, StepSums};
use crate::memory::MemoryCheck;
use crate::native_column::NativeColumn;
pub use crate::native_column::points_of;
use crate::rollups::Rollups;
use crate::scan::Computation;
use crate::source::{AggregateOp, Series, SourceError};
use crate::warning::Warning;

/// The results of a function for a page of series: a row for each series, in their order.
pub struct EvaluatedPage(Frame);

impl EvaluatedPage {
    /// Whether the floats among these samples suffice for a computation. A count of series does not
    /// look at their values.
    pub fn is_possible(computation: &Computation, page: &[Vec<Point>]) -> bool {
        let aggregation = computation.aggregation.as_ref();
        let is_count = aggregation.is_some_and(|by| by.op == AggregateOp::Count);
        (is_count && computation.function.is_none())
            || !page.iter().flatten().any(|(_, value)| value.is_histogram())
    }

    /// Applies the function of a computation to the samples of each series.
    pub async fn evaluate(
        computation: &Computation,
        page: Vec<Vec<Point>>,
        max_points: usize,
        memory: &MemoryCheck,
    ) -> Result<Self, SourceError> {
        let ranges = selector_ranges(computation, Rollups::default());
        let function = computation.function;
        let program = vec![Instruction::Function { series: columns(page), ranges, function }];
        let meter = Meter::new(max_points, memory.clone());
        let mut evaluation = Evaluation::new(program, computation.steps, meter.clone());
        while evaluation.advance().map_err(source_error)? != Progress::Done {
            yield_now().await;
        }
        let (result, _) = evaluation.finish().map_err(source_error)?;
        Ok(EvaluatedPage(result.into_frame(&meter).map_err(source_error)?))
    }

    pub fn has_values(&self, row: usize) -> bool {
        !self.0.columns.is_empty_row(row)
    }

    /// The value of a series at each step, and whether it has one there.
    pub fn row(&self, row: usize) -> (&[f64], &[bool]) {
        self.0.columns.row(row)
    }
}

/// Computes Prometheus's `increase` of each series in the ranges of a computation.
pub fn increases(
    series: Vec<Series>,
    computation: &Computation,
    rollups: Rollups,
) -> Result<impl Iterator<Item = (Labels, Vec<Option<f64>>)> + use<>, SourceError> {
    let ranges = selector_ranges(computation, rollups);
    let prepared = crate::eval::prepare(series, true, &mut Annotations::default());
    Ok(prepared.map_err(source_error)?.into_iter().map(move |series| {
        let values = crate::eval::increases(&series, ranges);
        (series.labels, values)
    }))
}

/// The time at which deltas are evaluated for `time`: see [`Series::complete_to`].
pub fn as_of(complete_to: Option<Timestamp>, time: Timestamp) -> Timestamp {
    Samples::as_of(complete_to, time)
}

/// Prometheus's warning for a step that has both floats and histograms, in the named metric or in
/// an aggregation.
pub fn mixed_floats_and_histograms(metric: Option<&str>) -> Vec<Warning> {
    let mut notes = Annotations::default();
    notes.mixed_floats_and_histograms(metric);
    notes.into_parts().0
}

fn selector_ranges(computation: &Computation, rollups: Rollups) -> SelectorRanges {
    let Computation { steps, offset, range, .. } = *computation;
    SelectorRanges { steps, offset, at: None, length: range, rollups }
}

/// Converts a page to columns. Neighbours with equal timestamps share them, so that their ranges
/// are found once.
fn columns(page: Vec<Vec<Point>>) -> Arc<[Samples]> {
    let mut times: Arc<[Timestamp]> = Arc::default();
    let series = page.into_iter().map(|points| {
        let own_times = points.iter().map(|point| point.0);
        if !own_times.clone().eq(times.iter().copied()) {
            times = own_times.collect();
        }
        Samples {
            labels: Labels::default(),
            times: Arc::clone(&times),
            values: points.iter().map(|point| point.1.float()).collect(),
            natives: NativeColumn::default(),
            complete_to: None,
        }
    });
    series.collect()
}

fn source_error(error: Error) -> SourceError {
    match error {
        Error::Source(error) => error,
        Error::TooManySamples { .. } => SourceError::TooMuch(error.to_string()),
        _ => SourceError::Store(error.to_string()),
    }
}
