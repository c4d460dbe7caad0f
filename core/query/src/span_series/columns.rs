//! Computes a group's counters at all timestamps. Sums are integers, which are converted to floats
//! at the very end.

use std::sync::Arc;

use tributary_model::{Labels, Metric, Naming};
use tributary_store::{CounterSum, GroupHistory};

use super::requested_series::GroupSeries;
use crate::source::{Series, TimeMs};

pub(super) struct CounterColumns<'a> {
    pub(super) history: &'a GroupHistory,
    pub(super) metrics: &'a [GroupSeries],
    /// The labels that all series of the group share.
    pub(super) base: &'a Labels,
    pub(super) naming: &'a Naming,
}

impl CounterColumns<'_> {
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
        let series = |(of, values): (&GroupSeries, _)| Series {
            labels: of.labels(self.base),
            times: times.clone(),
            values,
            complete_to,
        };
        self.metrics.iter().zip(columns).map(series).collect()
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
            for (metric, column) in self.metrics.iter().zip(&mut columns) {
                column.push(self.value(metric, &running));
            }
        }
        columns
    }

    fn value(&self, series: &GroupSeries, running: &[CounterSum]) -> f64 {
        let units = |totals: &CounterSum| match series.metric {
            Metric::Calls | Metric::Count => totals.count,
            Metric::Seen => totals.spans,
            Metric::Sum | Metric::Total => totals.sum,
            Metric::Buckets => totals.buckets.iter().take(series.bucket + 1).sum(),
        };
        running.iter().map(units).fold(0, u128::wrapping_add) as f64
            / self.naming.units(series.metric)
    }
}
