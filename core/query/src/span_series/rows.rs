//! Computed series in a form in which they can be added and relabelled.

use std::collections::BTreeMap;

use tributary_model::{Labels, METRIC_NAME};

use crate::source::AggregatedSeries;

/// The value of each series at each step.
#[derive(Default)]
pub(super) struct Rows(pub(super) BTreeMap<Labels, Vec<Option<f64>>>);

impl Rows {
    pub(super) fn add(&mut self, labels: Labels, values: Vec<Option<f64>>) {
        if values.iter().all(Option::is_none) {
            return;
        }
        let sums = self.0.entry(labels).or_insert_with(|| vec![None; values.len()]);
        for (sum, value) in sums.iter_mut().zip(values) {
            *sum = sum.iter().copied().chain(value).reduce(|a, b| a + b);
        }
    }

    /// Adds each series, and each bucket of a histogram, under the labels that `output` gives it.
    pub(super) fn add_all(
        &mut self,
        all: AggregatedSeries,
        steps: usize,
        output: impl Fn(&Labels) -> Labels,
    ) {
        let mut flat = AggregatedSeries::default();
        flat.append(all, steps);
        let cells = flat.values.chunks_exact(steps).zip(flat.present.chunks_exact(steps));
        for (labels, (values, present)) in flat.labels.iter().zip(cells) {
            let values = values.iter().zip(present).map(|(value, is)| is.then_some(*value));
            self.add(output(labels), values.collect());
        }
    }

    /// `metric` is the name of the metric from which the values were computed.
    pub(super) fn into_series(self, metric: &str) -> AggregatedSeries {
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
