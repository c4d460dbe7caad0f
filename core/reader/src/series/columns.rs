//! Computes the values of a group's counters at each timestamp. The sums are integers, and are only
//! converted to floats at the end.

use std::sync::Arc;

use tributary_model::{Labels, Metric, Naming, NativeHistogram, SPAN_WEIGHT};
use tributary_query::source::Series;
use tributary_query::{MemoryCheck, MemoryDenied, NativeColumn, SharedHistogram};
use tributary_store::{CounterSum, GroupHistory};
use tributary_time::Timestamp;

use crate::selector::requested_series::GroupSeries;

pub(super) struct CounterColumns<'a> {
    pub(super) history: &'a GroupHistory,
    pub(super) metrics: &'a [GroupSeries],
    /// The labels that all series of the group share.
    pub(super) base: &'a Labels,
    pub(super) naming: &'a Naming,
}

impl CounterColumns<'_> {
    /// Returns one series for each metric, all with the same timestamps.
    pub(super) fn series(
        self,
        times: &Arc<[Timestamp]>,
        complete_to: Option<Timestamp>,
        memory: &MemoryCheck,
    ) -> Result<Vec<Series>, MemoryDenied> {
        let columns = self.values(times, memory)?;
        // Without a watermark no data is known to be complete; the engine then steps back as far as
        // it can.
        let complete_to = Some(complete_to.unwrap_or(Timestamp::MIN));
        let mut series = Vec::with_capacity(columns.len());
        for (metric, (values, natives)) in self.metrics.iter().zip(columns) {
            let labels = metric.labels(self.base);
            series.push(Series { labels, times: times.clone(), values, natives, complete_to });
        }
        Ok(series)
    }

    fn values(
        &self,
        times: &[Timestamp],
        memory: &MemoryCheck,
    ) -> Result<Vec<(Vec<f64>, NativeColumn)>, MemoryDenied> {
        memory.check_more(self.metrics.len() * times.len() * size_of::<f64>())?;
        let layouts: Vec<_> = self.history.layouts.values().collect();
        let mut running: Vec<CounterSum> =
            layouts.iter().map(|history| history.opening.clone()).collect();
        // For each layout, how many of its windows and of its deleted windows are in `running`.
        let mut added = vec![[0; 2]; layouts.len()];
        let mut columns: Vec<_> = self
            .metrics
            .iter()
            .map(|_| (Vec::with_capacity(times.len()), NativeColumn::default()))
            .collect();
        for (index, &time) in times.iter().enumerate() {
            let mut has_changed = index == 0;
            for ((layout_history, running), added) in
                layouts.iter().zip(&mut running).zip(&mut added)
            {
                for (windows, added) in
                    [&layout_history.windows, &layout_history.hidden].into_iter().zip(added)
                {
                    let until = windows.until(time);
                    windows.add_to(*added..until, running);
                    has_changed |= *added != until;
                    *added = until;
                }
            }
            for (series, (values, natives)) in self.metrics.iter().zip(&mut columns) {
                values.push(self.value(series, &running));
                if series.metric == Metric::Native {
                    let histogram = if has_changed {
                        Some(SharedHistogram::new(histogram(&running), memory)?)
                    } else {
                        natives.get(index - 1).cloned()
                    };
                    natives.set(index, histogram);
                }
            }
        }
        Ok(columns)
    }

    fn value(&self, series: &GroupSeries, running: &[CounterSum]) -> f64 {
        if series.metric == Metric::Native {
            return f64::NAN;
        }
        let units = |totals: &CounterSum| match series.metric {
            Metric::Calls | Metric::Count | Metric::Native => totals.count,
            Metric::Seen => totals.spans,
            Metric::Sum | Metric::Total => totals.sum,
            Metric::Buckets => totals.buckets.iter().take(series.bucket + 1).sum(),
        };
        let total = running.iter().map(units).fold(0, u128::wrapping_add);
        series.metric.to_float(total) / self.naming.units(series.metric)
    }
}

/// Builds a native histogram from the running sums of all layouts. Their buckets have to be those
/// of the standard grid.
fn histogram(running: &[CounterSum]) -> NativeHistogram {
    let calls = |units: u128| units as f64 / SPAN_WEIGHT as f64;
    let buckets = running.iter().map(|totals| totals.buckets.len()).max().unwrap_or(0);
    let count =
        |bucket| calls(running.iter().filter_map(|totals| totals.buckets.get(bucket)).sum());
    let microseconds = calls(running.iter().map(|totals| totals.sum).fold(0, u128::wrapping_add));
    NativeHistogram::from_grid(
        (0..buckets).map(|bucket| (bucket, count(bucket))),
        microseconds / 1e6,
    )
}
