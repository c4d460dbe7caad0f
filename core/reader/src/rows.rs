//! Computed series in a form in which they can be added and relabelled.

use std::collections::BTreeMap;

use tributary_model::{Labels, METRIC_NAME};
use tributary_query::source::{AggregatedSeries, Aggregation, Computation};

use crate::selector::LE;

/// The value of each series at each step.
#[derive(Default)]
pub(crate) struct Rows(pub(crate) BTreeMap<Labels, Vec<Option<f64>>>);

impl Rows {
    /// Adds values to the series with these labels, step by step. Values that are all missing
    /// create no series.
    pub(crate) fn add(&mut self, labels: Labels, values: Vec<Option<f64>>) {
        if values.iter().all(Option::is_none) {
            return;
        }
        let sums = self.0.entry(labels).or_insert_with(|| vec![None; values.len()]);
        for (sum, value) in sums.iter_mut().zip(values) {
            let Some(value) = value else { continue };
            match sum {
                Some(sum) => *sum += value,
                None => *sum = Some(value),
            }
        }
    }

    /// Adds each series, and each bucket of a histogram, under the labels that `output` gives it.
    pub(crate) fn add_all(
        &mut self,
        all: AggregatedSeries,
        steps: usize,
        output: impl Fn(&Labels) -> Labels,
    ) {
        let mut flat = AggregatedSeries::default();
        flat.append(all, steps);
        let cells = flat.values.chunks_exact(steps).zip(flat.present.chunks_exact(steps));
        for (labels, (values, present)) in flat.labels.iter().zip(cells) {
            let values =
                values.iter().zip(present).map(|(value, is_present)| is_present.then_some(*value));
            self.add(output(labels), values.collect());
        }
    }

    /// Sums the rows by the grouping of a computation's aggregation. The label `le` is always kept,
    /// so the buckets of a histogram stay separate.
    pub(crate) fn summed(self, computation: &Computation) -> Rows {
        let Some(Aggregation { grouping, .. }) = &computation.aggregation else { return self };
        let mut outputs = Rows::default();
        for (mut labels, values) in self.0 {
            labels.retain(|label| label == LE || grouping.keeps(label));
            outputs.add(labels, values);
        }
        outputs
    }

    /// Converts the rows to series without the metric name label. `metric` is the name of the
    /// metric from which the values were computed.
    pub(crate) fn into_series(self, metric: &str) -> AggregatedSeries {
        let mut series = AggregatedSeries { metric: metric.into(), ..AggregatedSeries::default() };
        for (mut labels, values) in self.0 {
            labels.remove(METRIC_NAME);
            series.labels.push(labels);
            series.values.extend(values.iter().map(|value| value.unwrap_or_default()));
            series.present.extend(values.iter().map(Option::is_some));
        }
        series
    }
}

pub(crate) fn without_name(labels: &Labels) -> Labels {
    let mut labels = labels.clone();
    labels.remove(METRIC_NAME);
    labels
}
