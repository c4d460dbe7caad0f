//! Computes a group's counters at all timestamps. Sums are integers, which are converted to floats
//! at the very end.

use std::sync::Arc;

use tributary_model::{Labels, Naming, SPAN_WEIGHT};
use tributary_store::{CounterSum, GroupHistory};

use super::reading::Reading;
use super::requested_series::RequestedSeries;
use crate::source::{Series, TimeMs};

pub(super) struct CounterColumns<'a> {
    history: &'a GroupHistory,
    metrics: Vec<(Labels, Metric)>,
    naming: &'a Naming,
}

#[derive(Clone, Debug)]
enum Metric {
    Calls,
    Sum,
    /// The index of a classic bucket. The counter includes those below it.
    Bucket(usize),
}

impl<'a> CounterColumns<'a> {
    pub(super) fn of(
        history: &'a GroupHistory,
        requested: &RequestedSeries<'_>,
        base: &Labels,
        Reading { naming, bounds_ns, .. }: &'a Reading,
    ) -> Self {
        let mut metrics = Vec::new();
        if requested.calls {
            metrics.push((naming.calls_labels(base), Metric::Calls));
        }
        if requested.count {
            metrics.push((naming.count_labels(base), Metric::Calls));
        }
        if requested.sum {
            metrics.push((naming.sum_labels(base), Metric::Sum));
        }
        if requested.buckets {
            for (bucket, bound) in bounds_ns.iter().copied().map(Some).chain([None]).enumerate() {
                if requested.has_bucket(&naming.le(bound)) {
                    metrics.push((naming.bucket_labels(base, bound), Metric::Bucket(bucket)));
                }
            }
        }
        CounterColumns { history, metrics, naming }
    }

    pub(super) fn metrics(&self) -> usize {
        self.metrics.len()
    }

    /// Returns one series for each metric, all with the same timestamps. `labels_only` leaves out
    /// the values.
    pub(super) fn series(
        self,
        times: &Arc<[TimeMs]>,
        complete_to: Option<TimeMs>,
        labels_only: bool,
    ) -> Vec<Series> {
        let columns =
            if labels_only { vec![Vec::new(); self.metrics.len()] } else { self.values(times) };
        let times = if labels_only { Arc::from([]) } else { times.clone() };
        // Without a watermark no data is known to be complete; the engine then steps back as far as
        // it can.
        let complete_to = Some(complete_to.unwrap_or(TimeMs::MIN));
        let series =
            |((labels, _), values)| Series { labels, times: times.clone(), values, complete_to };
        self.metrics.into_iter().zip(columns).map(series).collect()
    }

    fn values(&self, times: &[TimeMs]) -> Vec<Vec<f64>> {
        let layouts: Vec<_> = self.history.layouts.values().collect();
        let mut running: Vec<CounterSum> = layouts.iter().map(|l| l.opening.clone()).collect();
        let mut added = vec![[0; 2]; layouts.len()];
        let mut columns = vec![Vec::with_capacity(times.len()); self.metrics.len()];
        for &time in times {
            for ((of_layout, running), added) in layouts.iter().zip(&mut running).zip(&mut added) {
                for (windows, added) in
                    [&of_layout.windows, &of_layout.hidden].into_iter().zip(added)
                {
                    let until = windows.until(time);
                    windows.add_to(*added..until, running);
                    *added = until;
                }
            }
            for ((_, metric), column) in self.metrics.iter().zip(&mut columns) {
                column.push(self.value(metric, &running));
            }
        }
        columns
    }

    fn value(&self, metric: &Metric, running: &[CounterSum]) -> f64 {
        match metric {
            Metric::Calls => spans(running.iter().map(|totals| totals.count).sum()),
            Metric::Sum => {
                self.naming.sum(running.iter().map(|totals| totals.sum).fold(0, u128::wrapping_add))
            }
            Metric::Bucket(bucket) => spans(
                running.iter().flat_map(|totals| totals.buckets.iter().take(bucket + 1)).sum(),
            ),
        }
    }
}

fn spans(units: u128) -> f64 {
    units as f64 / SPAN_WEIGHT as f64
}
