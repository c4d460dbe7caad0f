//! The general way: makes the series of one group, and evaluates them as the engine does.
//!
//! This is for groups with deleted data, and for data that was merged into wider windows.

use std::sync::Arc;

use tributary_model::{Labels, Naming};
use tributary_store::GroupHistory;

use super::rows::Rows;
use crate::eval::{Extrapolation, RangeCoverage, SelectorRanges};
use crate::memory::{MemoryCheck, MemoryDenied};
use crate::plan::RangeFunction;
use crate::source::{AggregateRequest, TimeMs};
use crate::span_series::columns::CounterColumns;
use crate::span_series::grid::Grid;
use crate::span_series::requested_series::GroupSeries;

pub(super) struct SeriesAdder<'a> {
    pub(super) request: &'a AggregateRequest,
    /// The requested metric with all of its buckets.
    pub(super) metrics: Vec<GroupSeries>,
    pub(super) naming: &'a Naming,
    pub(super) memory: &'a MemoryCheck,
    pub(super) grid: Grid,
    /// The number of units in which rows count that make one unit of a series.
    pub(super) units: f64,
}

impl SeriesAdder<'_> {
    /// `times` are those of the group's samples.
    pub(super) fn add(
        &self,
        history: &GroupHistory,
        times: &Arc<[TimeMs]>,
        rows: &mut Rows,
    ) -> Result<(), MemoryDenied> {
        let columns = CounterColumns {
            history,
            metrics: &self.metrics,
            base: &Labels::default(),
            naming: self.naming,
        };
        let series = columns.series(times, self.grid.complete_to, false, self.memory)?;
        let complete_to = series
            .first()
            .and_then(|series| series.complete_to)
            .filter(|_| self.request.only_complete);
        let function = self.request.function;
        let ranges = SelectorRanges {
            at: None,
            steps: self.request.steps,
            offset: self.request.offset,
            // A count begins with the sample at the start of its range.
            length: function.range_ms() + TimeMs::from(function.is_count()),
        };
        let steps = rows.groups.len();
        let cumulative = rows.cumulative_mut().chunks_exact_mut(steps).zip(&series);
        if function.is_latest() || function.is_count() {
            let latest: Vec<_> = ranges.over(times, complete_to).collect();
            let has_sample =
                || latest.iter().enumerate().filter(|(_, range)| range.until > range.from);
            for (cumulative, series) in cumulative {
                has_sample().for_each(|(step, range)| {
                    let before = if function.is_count() { series.values[range.from] } else { 0.0 };
                    cumulative[step] += (series.values[range.until - 1] - before) * self.units;
                });
            }
            has_sample().for_each(|(step, _)| rows.groups[step] += 1);
        } else {
            let covered: Vec<_> = ranges
                .over(times, complete_to)
                .map(|range| RangeCoverage::of(range, times))
                .collect();
            let mut extrapolation = Extrapolation::new(RangeFunction::Increase, ranges.length);
            for (cumulative, series) in cumulative {
                let mut values = vec![0.0; steps];
                let mut present = vec![false; steps];
                extrapolation.fill(&series.values, &covered, &mut values, &mut present);
                cumulative
                    .iter_mut()
                    .zip(values)
                    .for_each(|(float, value)| *float += value * self.units);
            }
            let groups = rows.groups.iter_mut().zip(&covered);
            groups.filter(|(_, covered)| covered.is_some()).for_each(|(groups, _)| *groups += 1);
        }
        Ok(())
    }
}
