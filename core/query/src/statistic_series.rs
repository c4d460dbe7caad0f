//! Computes a statistic of fine histograms for all steps of a request.

use std::collections::BTreeMap;

use tributary_model::Labels;

use crate::fine::Statistic;
use crate::source::{AggregateRequest, AggregatedSeries, SeriesSource, SourceError};

/// Returns `None` if the source has no fine buckets for the request.
///
/// Fine buckets take several times the memory of classic ones. If those of all steps are too much,
/// fewer steps are read at a time.
pub(crate) async fn statistic_series(
    source: &dyn SeriesSource,
    request: &AggregateRequest,
    statistic: Statistic,
    max_values: usize,
) -> Result<Option<AggregatedSeries>, SourceError> {
    let steps = request.steps.count();
    let mut answer = AggregatedSeries { metric: "_bucket".into(), ..AggregatedSeries::default() };
    let mut rows = BTreeMap::<Labels, (Vec<f64>, Vec<bool>)>::new();
    let mut first = 0;
    let mut at_once = steps;
    while first < steps {
        let part = first..steps.min(first + at_once);
        let found = source
            .fine_histograms(&AggregateRequest {
                steps: request.steps.part(part.clone()),
                ..request.clone()
            })
            .await;
        let found = match found {
            Err(SourceError::TooMuch(_)) if at_once > 1 => {
                at_once = at_once.div_ceil(4);
                continue;
            }
            found => found?,
        };
        let Some(found) = found else { return Ok(None) };
        for series in found.series {
            let computed = series.map_steps(|histogram| histogram.statistic(statistic));
            let (values, present) =
                rows.entry(series.labels).or_insert_with(|| (vec![0.0; steps], vec![false; steps]));
            values[part.clone()].copy_from_slice(&computed);
            present[part.clone()].copy_from_slice(&series.present);
            if rows.len() * steps > max_values {
                return Err(SourceError::TooMuch(format!(
                    "its result has more than {max_values} points, which depend on query.memory"
                )));
            }
            tokio::task::consume_budget().await;
        }
        answer.warnings.extend(found.warnings);
        answer.infos.extend(found.infos);
        first = part.end;
    }
    for (labels, (values, present)) in rows {
        answer.labels.push(labels);
        answer.values.extend(values);
        answer.present.extend(present);
    }
    Ok(Some(answer))
}
