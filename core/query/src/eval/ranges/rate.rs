//! `rate`, `increase` and `delta` of series. `extrapolation` has their arithmetic.

use std::sync::Arc;

use tributary_model::METRIC_NAME;

use super::extrapolation::{Extrapolation, RangeCoverage};
use super::samples::{Samples, by_shared_times, shares_times};
use super::windows::SelectorRanges;
use crate::annotations::Annotations;
use crate::error::Error;
use crate::eval::frame::{Columns, Frame};
use crate::eval::meter::Meter;
use crate::eval::operator::{Operand, Operator};
use crate::plan::RangeFunction;

pub(crate) struct Rate {
    series: Arc<[Samples]>,
    ranges: SelectorRanges,
    function: RangeFunction,
    order: Vec<usize>,
    /// The time ranges of the current series. Series with the same timestamps share them.
    windows: Vec<Option<RangeCoverage>>,
    /// Whether `windows` can be reused if the next series has the same timestamps. It cannot after
    /// stale markers were removed.
    reusable: bool,
    kernel: Extrapolation,
    out: Columns,
}

impl Rate {
    pub(crate) fn new(
        series: Arc<[Samples]>,
        ranges: SelectorRanges,
        function: RangeFunction,
        meter: &Meter,
    ) -> Result<Self, Error> {
        let out = Columns::absent(series.len(), ranges.steps.count(), meter)?;
        let order = by_shared_times(&series);
        let kernel = Extrapolation::new(function, ranges.length);
        let windows = Vec::new();
        Ok(Rate { series, ranges, function, order, windows, reusable: false, kernel, out })
    }

    fn find_windows(&mut self, series: &Samples) {
        let windows = self.ranges.over(&series.times, series.complete_to);
        self.windows.clear();
        self.windows.extend(windows.map(|window| RangeCoverage::new(window, &series.times)));
    }
}

impl Operator for Rate {
    fn units(&self) -> usize {
        self.order.len()
    }

    fn run(&mut self, unit: usize) -> Result<usize, Error> {
        let all_series = Arc::clone(&self.series);
        let row = self.order[unit];
        let series = &all_series[row];
        let cleaned = series.has_stale_markers().then(|| series.without_stale_markers());
        let shared = unit > 0 && shares_times(&all_series[self.order[unit - 1]], series);
        let series = cleaned.as_ref().unwrap_or(series);
        if cleaned.is_some() || !shared || !self.reusable {
            self.find_windows(series);
            self.reusable = cleaned.is_none();
        }
        let (values, present) = self.out.row_mut(row);
        self.kernel.fill(&series.values, &self.windows, values, present);
        Ok(self.windows.len() + series.values.len())
    }

    fn finish(self: Box<Self>, notes: &mut Annotations) -> Result<Operand, Error> {
        for (row, series) in self.series.iter().enumerate() {
            if self.function.expects_counter() && !self.out.is_empty_row(row) {
                notes.check_counter_name(series.labels.get(METRIC_NAME).unwrap_or_default());
            }
        }
        let labels = self.series.iter().map(|s| s.labels.clone()).collect();
        let frame = Frame { labels, columns: self.out };
        Ok(Operand::Vector(frame.without_names_strict()?))
    }
}

/// The `increase` of one series at each step.
pub(crate) fn increases(series: &Samples, ranges: SelectorRanges) -> Vec<Option<f64>> {
    let series = series.without_stale_markers();
    let windows = ranges.over(&series.times, series.complete_to);
    let windows: Vec<_> = windows.map(|window| RangeCoverage::new(window, &series.times)).collect();
    let mut values = vec![0.0; windows.len()];
    let mut present = vec![false; windows.len()];
    let mut kernel = Extrapolation::new(RangeFunction::Increase, ranges.length);
    kernel.fill(&series.values, &windows, &mut values, &mut present);
    values.into_iter().zip(present).map(|(value, is_present)| is_present.then_some(value)).collect()
}
