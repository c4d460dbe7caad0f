//! Functions of range vectors that need no extrapolation, such as `avg_over_time`.

use std::ops::Range;
use std::sync::Arc;

use tributary_time::Timestamp;

use super::samples::Samples;
use super::windows::SelectorRanges;
use crate::annotations::Annotations;
use crate::error::Error;
use crate::eval::frame::{Columns, Frame};
use crate::eval::meter::Meter;
use crate::eval::operator::{Operand, Operator, PORTION};
use crate::eval::statistics::{RunningMean, compensated_add, quantile, regression, variance};
use crate::plan::RangeFunction;

pub(crate) struct OverTime {
    series: Arc<[Samples]>,
    ranges: SelectorRanges,
    function: RangeFunction,
    /// The scalar argument of the function at each evaluation time, if it takes one.
    scalars: Option<Vec<f64>>,
    sorted: Vec<f64>,
    units: Vec<Unit>,
    /// The current series, if stale markers had to be removed from it.
    cleaned: Option<Samples>,
    /// The previous range of the current series, with its result. At many evaluation times the
    /// range has the same samples, and the result is reused.
    last: Option<(Range<usize>, Option<f64>)>,
    out: Columns,
}

/// One unit of work: some evaluation times of one series. A series is divided because a few
/// evaluation times with long ranges can take as much work as many with short ones.
struct Unit {
    series: usize,
    steps: Range<usize>,
}

impl OverTime {
    pub(crate) fn new(
        series: Arc<[Samples]>,
        ranges: SelectorRanges,
        function: RangeFunction,
        scalars: Option<Vec<f64>>,
        meter: &Meter,
    ) -> Result<Self, Error> {
        let out = Columns::absent(series.len(), ranges.steps.count(), meter)?;
        let steps = ranges.steps.count();
        let mut units = Vec::new();
        for (index, series) in series.iter().enumerate() {
            let at_once = (PORTION / series.values.len().max(1)).max(1);
            for from in (0..steps).step_by(at_once) {
                units.push(Unit { series: index, steps: from..steps.min(from + at_once) });
            }
        }
        Ok(OverTime {
            series,
            ranges,
            function,
            scalars,
            sorted: Vec::new(),
            units,
            cleaned: None,
            last: None,
            out,
        })
    }
}

impl Operator for OverTime {
    fn units(&self) -> usize {
        self.units.len()
    }

    fn run(&mut self, unit: usize) -> Result<usize, Error> {
        let Unit { series: index, steps } = &self.units[unit];
        let all_series = Arc::clone(&self.series);
        let series = &all_series[*index];
        if steps.start == 0 {
            self.last = None;
            self.cleaned = series.has_stale_markers().then(|| series.without_stale_markers());
        }
        let series = self.cleaned.as_ref().unwrap_or(series);
        let (values, present) = self.out.row_mut(*index);
        let mut cells = 0;
        let windows = self.ranges.over_steps(steps.clone(), &series.times, series.complete_to);
        for (step, window) in steps.clone().zip(windows) {
            if window.from >= window.until {
                continue;
            }
            let scalar = self.scalars.as_ref().map(|scalars| scalars[step]);
            let result = match &self.last {
                Some((range, result))
                    if scalar.is_none() && *range == (window.from..window.until) =>
                {
                    *result
                }
                _ => {
                    cells += window.until - window.from;
                    let samples = &series.values[window.from..window.until];
                    let times = &series.times[window.from..window.until];
                    let time = self.ranges.steps.at(step);
                    compute(self.function, samples, times, time, scalar, &mut self.sorted)
                }
            };
            self.last = Some((window.from..window.until, result));
            values[step] = result.unwrap_or_default();
            present[step] = result.is_some();
        }
        Ok(cells + steps.len())
    }

    fn finish(self: Box<Self>, notes: &mut Annotations) -> Result<Operand, Error> {
        if self.function == RangeFunction::Quantile
            && !self.series.is_empty()
            && let Some(quantiles) = &self.scalars
        {
            notes.check_quantiles(quantiles);
        }
        let labels = self.series.iter().map(|series| series.labels.clone()).collect();
        let frame = Frame { labels, columns: self.out };
        Ok(Operand::Vector(if self.function.keeps_name() {
            frame
        } else {
            frame.without_names_strict()?
        }))
    }
}

/// Computes a range function over the samples of one range, which must not be empty. `time` is the
/// evaluation time, and `sorted` is scratch space.
pub(crate) fn compute(
    function: RangeFunction,
    values: &[f64],
    times: &[Timestamp],
    time: Timestamp,
    scalar: Option<f64>,
    sorted: &mut Vec<f64>,
) -> Option<f64> {
    let pairs = || values.windows(2).map(|pair| (pair[0], pair[1]));
    let last = values[values.len() - 1];
    Some(match function {
        RangeFunction::Average => {
            let mut mean = RunningMean::default();
            for value in values {
                mean.add(*value);
            }
            mean.mean()
        }
        RangeFunction::Sum => {
            let mut sum = 0.0;
            let mut rest = 0.0;
            for value in values {
                (sum, rest) = compensated_add(*value, sum, rest);
            }
            sum + rest
        }
        // Any number replaces NaN.
        RangeFunction::Min => values.iter().copied().fold(f64::NAN, f64::min),
        RangeFunction::Max => values.iter().copied().fold(f64::NAN, f64::max),
        RangeFunction::Count => values.len() as f64,
        RangeFunction::First => values[0],
        RangeFunction::Last => last,
        RangeFunction::Present => 1.0,
        RangeFunction::Variance => variance(values),
        RangeFunction::StandardDeviation => variance(values).sqrt(),
        RangeFunction::Quantile => {
            sorted.clear();
            sorted.extend_from_slice(values);
            quantile(scalar?, sorted)
        }
        RangeFunction::Changes => {
            pairs().filter(|(a, b)| a != b && !(a.is_nan() && b.is_nan())).count() as f64
        }
        RangeFunction::Resets => pairs().filter(|(a, b)| b < a).count() as f64,
        RangeFunction::InstantDelta => last - values[values.len().checked_sub(2)?],
        RangeFunction::InstantRate => {
            let before = values.len().checked_sub(2)?;
            let seconds = (times[times.len() - 1] - times[before]).as_secs_f64();
            let change = if last < values[before] { last } else { last - values[before] };
            return (seconds > 0.0).then_some(change / seconds);
        }
        RangeFunction::Derivative if values.len() > 1 => regression(values, times, times[0]).0,
        RangeFunction::PredictLinear if values.len() > 1 => {
            let (slope, now) = regression(values, times, time);
            slope * scalar? + now
        }
        _ => return None,
    })
}
