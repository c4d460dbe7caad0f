//! The functions of range vectors, for selections in which some series have native histograms.

use std::ops::Range;
use std::sync::Arc;

use tributary_model::{METRIC_NAME, NativeHistogram};
use tributary_time::Timestamp;

use super::sum::add_cells;
use crate::annotations::Annotations;
use crate::error::Error;
use crate::eval::frame::{Cell, Columns, Frame};
use crate::eval::meter::Meter;
use crate::eval::operator::{Operand, Operator};
use crate::eval::ranges::extrapolation::{Coverage, Extrapolation, RangeCoverage};
use crate::eval::ranges::over_time::compute;
use crate::eval::ranges::samples::Samples;
use crate::eval::ranges::windows::{SampleRange, SelectorRanges};
use crate::plan::RangeFunction;

pub(crate) struct NativeRanges {
    series: Arc<[Samples]>,
    ranges: SelectorRanges,
    function: RangeFunction,
    /// The scalar argument of the function at each evaluation time, if it takes one.
    scalars: Option<Vec<f64>>,
    current: CellSeries,
    out: Columns,
    meter: Meter,
    notes: Annotations,
}

/// The samples of one series without its stale markers.
#[derive(Default)]
struct CellSeries {
    metric: String,
    times: Arc<[Timestamp]>,
    cells: Vec<Cell>,
    /// For each sample, whether the counter was reset since the one before. A change between float
    /// and histogram is a reset.
    is_reset: Vec<bool>,
}

impl NativeRanges {
    pub(crate) fn new(
        series: Arc<[Samples]>,
        ranges: SelectorRanges,
        function: RangeFunction,
        scalars: Option<Vec<f64>>,
        meter: &Meter,
    ) -> Result<Self, Error> {
        let out = Columns::absent(series.len(), ranges.steps.count(), meter)?;
        Ok(NativeRanges {
            series,
            ranges,
            function,
            scalars,
            current: Default::default(),
            out,
            meter: meter.clone(),
            notes: Default::default(),
        })
    }

    /// Computes the function of a range that has at least one sample.
    fn compute_range(&mut self, window: SampleRange, step: usize) -> Result<Option<Cell>, Error> {
        use RangeFunction::{
            Average, Changes, Count, First, InstantDelta, InstantRate, Last, Present, Resets, Sum,
        };
        let CellSeries { metric, cells, is_reset, .. } = &self.current;
        let function = self.function;
        let cells = &cells[window.from..window.until];
        let number = |count: usize| Ok(Some(Cell::Float(count as f64)));
        match function {
            Count => number(cells.len()),
            Present => number(1),
            First => Ok(cells.first().cloned()),
            Last => Ok(cells.last().cloned()),
            Resets => number(
                is_reset[window.from + 1..window.until]
                    .iter()
                    .filter(|is_reset| **is_reset)
                    .count(),
            ),
            Changes => {
                number(cells.windows(2).filter(|pair| !are_equal(&pair[0], &pair[1])).count())
            }
            Sum | Average => {
                add_cells(cells, function == Average, Some(metric), &self.meter, &mut self.notes)
            }
            InstantRate | InstantDelta => self.change(
                SampleRange { from: window.from.max(window.until.saturating_sub(2)), ..window },
                step,
            ),
            _ if function.is_extrapolated() => self.change(window, step),
            _ => Ok(self.compute_floats(window, step).map(Cell::Float)),
        }
    }

    /// Applies the range function to the float samples in a range, and ignores its native
    /// histograms.
    fn compute_floats(&mut self, window: SampleRange, step: usize) -> Option<f64> {
        let CellSeries { metric, times, cells, .. } = &self.current;
        let (times, values): (Vec<_>, Vec<_>) = (window.from..window.until)
            .filter_map(|at| match cells[at] {
                Cell::Float(value) => Some((times[at], value)),
                Cell::Histogram(_) => None,
            })
            .unzip();
        if values.is_empty() {
            return None;
        }
        if values.len() < window.until - window.from {
            self.notes.ignored_histograms_in_range(metric);
        }
        if self.function.is_extrapolated() {
            let coverage =
                RangeCoverage::new(SampleRange { from: 0, until: values.len(), ..window }, &times);
            let mut value = [0.0];
            let mut is_present = [false];
            Extrapolation::new(self.function, self.ranges.length).fill(
                &values,
                &[coverage],
                &mut value,
                &mut is_present,
            );
            return is_present[0].then_some(value[0]);
        }
        let scalar = self.scalars.as_ref().map(|scalars| scalars[step]);
        compute(self.function, &values, &times, self.ranges.steps.at(step), scalar, &mut Vec::new())
    }

    /// Computes `rate`, `increase`, `delta`, `irate` or `idelta`.
    fn change(&mut self, window: SampleRange, step: usize) -> Result<Option<Cell>, Error> {
        let series = &self.current;
        let function = self.function;
        let samples = window.from..window.until;
        let histograms: Vec<_> = series.cells[samples.clone()]
            .iter()
            .filter_map(|cell| match cell {
                Cell::Histogram(histogram) => Some(&**histogram),
                Cell::Float(_) => None,
            })
            .collect();
        if histograms.is_empty() {
            return Ok(self.compute_floats(window, step).map(Cell::Float));
        }
        if histograms.len() < samples.len() {
            self.notes.mixed_floats_and_histograms(Some(&series.metric));
            return Ok(None);
        }
        let first_time = series.times[window.from];
        let last_time = series.times[window.until - 1];
        let Some(coverage) = Coverage::new(first_time, last_time, samples.len(), window) else {
            return Ok(None);
        };
        let is_counter = function.expects_counter() || function == RangeFunction::InstantRate;
        let Some(change) = series.difference(&histograms, samples, is_counter, &mut self.notes)
        else {
            return Ok(None);
        };
        let factor = match function {
            RangeFunction::InstantRate => 1000.0 / (last_time - first_time).as_ms() as f64,
            RangeFunction::InstantDelta => 1.0,
            RangeFunction::Delta => coverage.gauge_factor(),
            RangeFunction::Rate => {
                coverage.counter_factor(change.count, histograms[0].count)
                    / self.ranges.length.as_secs_f64()
            }
            _ => coverage.counter_factor(change.count, histograms[0].count),
        };
        Cell::computed(
            NativeHistogram { is_gauge: true, ..change.map(|number| number * factor) },
            &self.meter,
        )
        .map(Some)
    }
}

impl CellSeries {
    fn new(series: &Samples) -> Self {
        let Samples { labels, times, values, natives, .. } = series.without_stale_markers();
        let cells: Vec<_> = values
            .iter()
            .enumerate()
            .map(|(at, value)| Cell::new(*value, natives.get(at)))
            .collect();
        let resets = cells.windows(2).map(|pair| match pair {
            [Cell::Float(before), Cell::Float(value)] => value < before,
            [Cell::Histogram(before), Cell::Histogram(histogram)] => {
                !histogram.is_same(before) && histogram.is_reset_after(before)
            }
            _ => true,
        });
        let is_reset = std::iter::once(false).chain(resets).collect();
        CellSeries {
            metric: labels.get(METRIC_NAME).unwrap_or_default().into(),
            times,
            cells,
            is_reset,
        }
    }

    /// The last of at least two histograms minus the first. For a counter, what its resets have
    /// lost is added.
    fn difference(
        &self,
        histograms: &[&NativeHistogram],
        samples: Range<usize>,
        is_counter: bool,
        notes: &mut Annotations,
    ) -> Option<NativeHistogram> {
        let first = histograms[0];
        let last = histograms[histograms.len() - 1];
        if is_counter && histograms.iter().any(|histogram| histogram.is_gauge) {
            notes.wrong_histogram_kind("counter", &self.metric);
        } else if !is_counter && [first, last].iter().any(|histogram| !histogram.is_gauge) {
            notes.wrong_histogram_kind("gauge", &self.metric);
        }
        let is_lost = |at: &usize| is_counter && self.is_reset[samples.start + at + 1];
        // The first sample cancels out if a reset follows it, so its buckets need not fit the
        // others.
        let mut terms = vec![(last, 1.0)];
        if !is_lost(&0) {
            terms.push((first, -1.0));
        }
        terms.extend((1..histograms.len() - 1).filter(is_lost).map(|at| (histograms[at], 1.0)));
        let difference = NativeHistogram::weighted_sum(&terms)
            .inspect_err(|_| notes.mixed_schemas(Some(&self.metric)))
            .ok()?;
        if terms.iter().any(|(term, _)| term.custom_bounds != last.custom_bounds) {
            notes.reconciled_bounds("subtraction");
        }
        Some(difference)
    }
}

fn are_equal(a: &Cell, b: &Cell) -> bool {
    match (a, b) {
        (Cell::Float(a), Cell::Float(b)) => a == b || (a.is_nan() && b.is_nan()),
        (Cell::Histogram(a), Cell::Histogram(b)) => a.is_same(b) || a.has_same_values(b),
        _ => false,
    }
}

impl Operator for NativeRanges {
    fn units(&self) -> usize {
        self.out.cells()
    }

    fn run(&mut self, unit: usize) -> Result<usize, Error> {
        let row = unit / self.out.width();
        let step = unit % self.out.width();
        let mut work = 1;
        if step == 0 {
            self.current = CellSeries::new(&self.series[row]);
            work += self.current.cells.iter().map(Cell::size).sum::<usize>();
        }
        let window = self
            .ranges
            .over_steps(step..step + 1, &self.current.times, self.series[row].complete_to)
            .next();
        if let Some(window) = window.filter(|window| window.from < window.until) {
            work +=
                self.current.cells[window.from..window.until].iter().map(Cell::size).sum::<usize>();
            let result = self.compute_range(window, step)?;
            self.out.set(row, step, result);
        }
        Ok(work)
    }

    fn finish(self: Box<Self>, notes: &mut Annotations) -> Result<Operand, Error> {
        notes.merge(self.notes);
        if self.function == RangeFunction::Quantile
            && let Some(quantiles) = &self.scalars
        {
            notes.check_quantiles(quantiles);
        }
        let frame = Frame {
            labels: self.series.iter().map(|series| series.labels.clone()).collect(),
            columns: self.out,
        };
        Ok(Operand::Vector(if self.function.keeps_name() {
            frame
        } else {
            frame.without_names_strict()?
        }))
    }
}
