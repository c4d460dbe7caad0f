//! Computes the function of a request for a page of series, with the engine's own operators.

use std::sync::Arc;

use tokio::task::yield_now;
use tributary_model::{Labels, Point};
use tributary_time::Timestamp;

use crate::error::Error;
use crate::eval::{Evaluation, Frame, Instruction, Meter, Progress, Samples, SelectorRanges};
use crate::native_column::NativeColumn;
use crate::source::{AggregateOp, ScanRequest, SourceError};
use crate::span_series::Options;

/// Whether the floats among these samples suffice. A count of series does not look at their values.
pub(super) fn can_evaluate(request: &ScanRequest, page: &[Vec<Point>]) -> bool {
    let is_count = request.aggregation.as_ref().is_some_and(|by| by.op == AggregateOp::Count);
    (is_count && request.function.is_none())
        || !page.iter().flatten().any(|(_, value)| value.is_histogram())
}

/// Returns a row for each series, in their order and without labels.
pub(super) async fn evaluate(
    request: &ScanRequest,
    page: Vec<Vec<Point>>,
    options: &Options,
) -> Result<Frame, SourceError> {
    let ScanRequest { steps, offset, range, function, .. } = *request;
    let ranges =
        SelectorRanges { steps, offset, at: None, length: range, cutoffs: Default::default() };
    let program = vec![Instruction::Function { series: columns(page), ranges, function }];
    let meter = Meter::new(options.max_points, options.memory.clone());
    let mut evaluation = Evaluation::new(program, steps, meter.clone());
    while evaluation.advance().map_err(source_error)? != Progress::Done {
        yield_now().await;
    }
    evaluation.finish().and_then(|(result, _)| result.into_frame(&meter)).map_err(source_error)
}

/// Neighbours with equal timestamps share them, so that their ranges are found once.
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
