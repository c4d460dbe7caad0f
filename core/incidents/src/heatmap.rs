//! The latencies of some spans over time, in the buckets of the grid.

use futures::future::BoxFuture;
use serde::Serialize;
use tributary_model::{Family, GRID_NS};
use tributary_query::FineHistogram;
use tributary_query::source::SourceError;
use tributary_time::Millis;
use ts_rs::TS;

use crate::reader::{Period, Reader, Scope, by};

#[derive(Debug, Default, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Heatmap {
    /// The latency bounds of the heatmap's rows, in milliseconds. There is one more bound than
    /// there are rows, and they cover the fastest request to the slowest.
    pub bounds_ms: Vec<f64>,
    /// For each row, the number of requests in each step.
    pub counts: Vec<Vec<f64>>,
}

/// Reads the latency heatmap of the spans that `reader` selects. The period is a whole number of
/// steps. Requests beyond the ends of the grid count in its first and its last bucket.
pub fn heatmap<'a>(
    reader: &'a Reader<'a>,
    period: Period,
    step: Millis,
) -> BoxFuture<'a, Result<Heatmap, SourceError>> {
    Box::pin(async move {
        let Some(series) =
            reader.latencies(&Scope::new(Family::Spans), by(&[]), period, step).await?.pop()
        else {
            return Ok(Heatmap::default());
        };
        let slower = |histogram: FineHistogram<'_>, bound: usize| match bound {
            0 => histogram.calls(),
            _ if bound == GRID_NS.len() - 1 => 0.0,
            _ => reader.slower(histogram, GRID_NS[bound]),
        };
        let row = |histogram: FineHistogram<'_>, row: usize| {
            slower(histogram, row) - slower(histogram, row + 1)
        };
        let filled = series.map_total(|total| {
            (0..GRID_NS.len() - 1).filter(|at| row(total, *at) > 0.0).collect::<Vec<_>>()
        });
        let (Some(&first), Some(&last)) = (filled.first(), filled.last()) else {
            return Ok(Heatmap::default());
        };
        let steps = series
            .map_steps(|histogram| (first..=last).map(|at| row(histogram, at)).collect::<Vec<_>>());
        Ok(Heatmap {
            bounds_ms: GRID_NS[first..=last + 1].iter().map(|ns| *ns as f64 / 1e6).collect(),
            counts: (0..=last - first)
                .map(|at| steps.iter().map(|step| step[at]).collect())
                .collect(),
        })
    })
}
