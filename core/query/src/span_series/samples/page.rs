//! Computes the function of a request for a page of series, with the engine's own operators.

use std::sync::Arc;

use tokio::task::yield_now;
use tributary_model::{Labels, Point};

use crate::error::Error;
use crate::eval::{Evaluation, Frame, Meter, Outcome, Progress, Samples, Selected};
use crate::native_column::NativeColumn;
use crate::plan::Plan;
use crate::source::{AggregateOp, SamplesRequest, SourceError, TimeMs};
use crate::span_series::Options;

/// Whether the floats among these samples suffice. A count of series does not look at their values.
pub(super) fn can_evaluate(request: &SamplesRequest, page: &[Vec<Point>]) -> bool {
    let is_count = request.aggregation.as_ref().is_some_and(|by| by.op == AggregateOp::Count);
    (is_count && request.function.is_none())
        || !page.iter().flatten().any(|(_, value)| value.is_histogram())
}

/// Returns a row for each series, in their order and without labels.
pub(super) async fn evaluate(
    request: &SamplesRequest,
    page: Vec<Vec<Point>>,
    options: &Options,
) -> Result<Frame, SourceError> {
    let plan = Plan::for_function(request.function, request.range_ms, request.offset);
    let data = vec![Selected::Samples(columns(page))];
    let meter = Meter::new(options.max_points, options.memory.clone());
    let mut evaluation = Evaluation::new(plan, data, request.steps, request.range_ms, meter);
    while evaluation.advance().map_err(source_error)? != Progress::Done {
        yield_now().await;
    }
    match evaluation.finish().map_err(source_error)? {
        (Outcome::Vector(frame), _) => Ok(frame),
        _ => Err(SourceError::Store("a function of samples returned no vector".into())),
    }
}

/// Neighbours with equal timestamps share them, so that their ranges are found once.
fn columns(page: Vec<Vec<Point>>) -> Arc<[Samples]> {
    let mut times: Arc<[TimeMs]> = Arc::default();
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
