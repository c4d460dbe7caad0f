//! Instant selectors: the latest sample of each series within the lookback, unless it is a stale
//! marker.

use std::sync::Arc;

use super::samples::{Samples, by_shared_times, is_stale, shares_times};
use super::windows::SelectorRanges;
use crate::annotations::Annotations;
use crate::error::Error;
use crate::eval::frame::{Cell, Columns, Frame};
use crate::eval::meter::Meter;
use crate::eval::operator::{Operand, Operator};

/// Marks an evaluation time without a sample.
const NONE: usize = usize::MAX;

pub(crate) struct Lookup {
    series: Arc<[Samples]>,
    ranges: SelectorRanges,
    order: Vec<usize>,
    /// The index of the latest sample at each evaluation time. Series with the same timestamps
    /// share it.
    latest: Vec<usize>,
    /// Whether the time of the sample is returned, in seconds, instead of its value.
    returns_times: bool,
    out: Columns,
}

impl Lookup {
    pub(crate) fn new(
        series: Arc<[Samples]>,
        ranges: SelectorRanges,
        returns_times: bool,
        meter: &Meter,
    ) -> Result<Self, Error> {
        let out = Columns::absent(series.len(), ranges.steps.count(), meter)?;
        let order = by_shared_times(&series);
        Ok(Lookup { series, ranges, order, latest: Vec::new(), returns_times, out })
    }
}

impl Operator for Lookup {
    fn units(&self) -> usize {
        self.order.len()
    }

    fn run(&mut self, unit: usize) -> Result<usize, Error> {
        let row = self.order[unit];
        let series = &self.series[row];
        let shared = unit > 0 && shares_times(&self.series[self.order[unit - 1]], series);
        if !shared {
            let windows = self.ranges.over(&series.times, series.complete_to);
            self.latest.clear();
            self.latest.extend(windows.map(|w| if w.until > w.from { w.until - 1 } else { NONE }));
        }
        let (values, present) = self.out.row_mut(row);
        for (step, &at) in self.latest.iter().enumerate() {
            if at != NONE && !is_stale(series.values[at]) {
                values[step] = if self.returns_times {
                    series.times[at].as_secs_f64()
                } else {
                    series.values[at]
                };
                present[step] = true;
            }
        }
        if !series.natives.is_empty() && !self.returns_times {
            for (step, histogram) in self
                .latest
                .iter()
                .enumerate()
                .filter_map(|(step, at)| Some((step, series.natives.get(*at)?)))
            {
                self.out.set(row, step, Some(Cell::Histogram(histogram.clone())));
            }
        }
        Ok(self.latest.len() + if shared { 0 } else { series.times.len() })
    }

    fn finish(self: Box<Self>, _: &mut Annotations) -> Result<Operand, Error> {
        let labels = self.series.iter().map(|s| s.labels.clone()).collect();
        let frame = Frame { labels, columns: self.out };
        Ok(Operand::Vector(if self.returns_times { frame.without_names()? } else { frame }))
    }
}
