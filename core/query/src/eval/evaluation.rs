//! Runs a program.

use std::collections::VecDeque;
use std::sync::Arc;

use tributary_model::Labels;

use super::aggregate::Aggregate;
use super::binary::many_to_one::ManyToOne;
use super::binary::set::Set;
use super::binary::vector_match::VectorMatch;
use super::binary::with_scalar::WithScalar;
use super::by_step::{ByStep, ByStepKind};
use super::computed::Computed;
use super::frame::{Columns, Frame};
use super::histogram::histogram_quantile::{HistogramFunction, HistogramQuantile};
use super::map::{self, Map, Mapping};
use super::meter::Meter;
use super::native::binary::CellOperation;
use super::native::histogram_functions::HistogramFunctions;
use super::native::ranges::NativeRanges;
use super::native::sum::NativeSum;
use super::negate::Negate;
use super::operator::{Operand, Operator, PORTION};
use super::ranges::lookup::Lookup;
use super::ranges::over_time::OverTime;
use super::ranges::rate::Rate;
use super::ranges::samples::{Samples, is_stale};
use super::ranges::windows::SelectorRanges;
use super::top::Top;
use crate::annotations::Annotations;
use crate::answer::RangeSeries;
use crate::error::Error;
use crate::plan::{
    BinaryOp, GroupSide, KeptFirst, Matching, Op, Plan, RangeFunction, Root, ScalarFunction,
    Selector, SelectorId,
};
use crate::source::{AggregateOp, Aggregation, Grouping};
use crate::steps::Steps;

pub(crate) struct Evaluation {
    steps: Steps,
    lookback: i64,
    selectors: Vec<Selector>,
    /// The data that the source returned for each selector.
    data: Vec<Selected>,
    root: RootState,
    meter: Meter,
    notes: Annotations,
}

enum RootState {
    Program { ops: VecDeque<Op>, stack: Vec<Operand>, running: Option<Running> },
    Samples(SelectorId),
    Text(String),
}

/// The data that a source returned for a selector.
pub(crate) enum Selected {
    /// The samples, to which the selector's function and its aggregation must be applied.
    Samples(Arc<[Samples]>),
    /// Stored samples, and the function's result for each series of deltas, with its name. The
    /// aggregation must be applied to both.
    Both { stored: Arc<[Samples]>, deltas: Frame },
    /// The result, and the metric that it was computed from.
    Computed(Computed),
    /// The result of the selector's statistic, which replaces that of the next operation.
    Statistic(Computed),
}

struct Running {
    operator: Box<dyn Operator>,
    next: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The number of cells that this portion computed.
    More(usize),
    Done,
}

/// The result of a program.
#[derive(Debug)]
pub(crate) enum Outcome {
    Scalar(Vec<f64>),
    Vector(Frame),
    /// Stored samples, the result of a range selector.
    Matrix(Vec<RangeSeries>),
    Text(String),
}

impl Evaluation {
    pub(crate) fn new(
        plan: Plan,
        data: Vec<Selected>,
        steps: Steps,
        lookback: i64,
        meter: Meter,
    ) -> Self {
        let root = match plan.root {
            Root::Program(ops) => {
                RootState::Program { ops: ops.into(), stack: Vec::new(), running: None }
            }
            Root::Samples(id) => RootState::Samples(id),
            Root::Text(text) => RootState::Text(text),
        };
        let selectors = plan.selectors;
        let notes = Annotations::default();
        Evaluation { steps, lookback, selectors, data, root, meter, notes }
    }

    /// Does one portion of the work.
    pub(crate) fn advance(&mut self) -> Result<Progress, Error> {
        let mut touched = 0;
        while touched < PORTION {
            let RootState::Program { ops, stack, running } = &mut self.root else {
                return Ok(Progress::Done);
            };
            match running.take() {
                Some(Running { mut operator, next }) if next < operator.units() => {
                    touched += operator.run(next)?;
                    *running = Some(Running { operator, next: next + 1 });
                }
                Some(Running { operator, .. }) => stack.push(operator.finish(&mut self.notes)?),
                None => match ops.pop_front() {
                    None => return Ok(Progress::Done),
                    Some(op) => self.start(op)?,
                },
            }
            self.meter.memory().check()?;
        }
        Ok(Progress::More(touched))
    }

    /// Returns the result. Call this only after `advance` has returned [`Progress::Done`].
    pub(crate) fn finish(self) -> Result<(Outcome, Annotations), Error> {
        let outcome = match self.root {
            RootState::Text(text) => Outcome::Text(text),
            RootState::Samples(id) => {
                let ranges = ranges(&self.selectors[id.0], self.steps, self.lookback);
                match &self.data[id.0] {
                    Selected::Samples(series) => {
                        Outcome::Matrix(raw_samples(series, ranges, &self.meter)?)
                    }
                    _ => return Err(wrong_operands()),
                }
            }
            RootState::Program { mut stack, .. } => match (stack.pop(), stack.is_empty()) {
                (Some(operand), true) => match operand.with_plain_rows(&self.meter)? {
                    Operand::Scalar(values) => Outcome::Scalar(values),
                    Operand::Vector(frame) => Outcome::Vector(frame),
                    Operand::Histograms(_) => return Err(wrong_operands()),
                },
                _ => return Err(wrong_operands()),
            },
        };
        Ok((outcome, self.notes))
    }

    /// Starts an operation's operator, or computes the result directly if that is cheap.
    fn start(&mut self, op: Op) -> Result<(), Error> {
        match op {
            Op::Number(value) => self.number(value),
            Op::Time => self.time(),
            Op::Select(id) => self.select(id),
            Op::AddDeltas(id) => self.add_deltas(id),
            Op::Negate => self.negate(),
            Op::VectorOf => self.vector_of_scalar(),
            Op::ScalarOf => self.scalar_of_vector(),
            Op::Binary { op, to_bool, matching, group } => {
                self.binary(op, to_bool, matching, group)
            }
            Op::Set { op, matching } => {
                let right = self.pop_vector()?;
                let left = self.pop_vector()?;
                self.run(Set::new(left, right, op, &matching))
            }
            Op::Aggregate(aggregation) => self.aggregate(&aggregation),
            Op::Top { kept_first, grouping } => self.top(kept_first, &grouping),
            Op::Quantile(grouping) => self.quantile(&grouping),
            Op::CountValues { label, grouping } => self.count_values(label, &grouping),
            Op::Deviation { is_root, grouping } => self.deviation(is_root, &grouping),
            Op::Map(function) => self.map_floats(Mapping::Value(function.compute())),
            Op::MapWith(function) => self.map_with_scalar(function),
            Op::Clamp => self.clamp_values(),
            Op::EvaluationTime => self.replace_by_evaluation_time(),
            Op::OnlyFloats => {
                let frame = self.pop_floats()?;
                self.push(Operand::Vector(frame))
            }
            Op::HistogramFunctions(function) => {
                let frame = self.pop_vector()?;
                self.run(HistogramFunctions { frame, function })
            }
            Op::Absent(labels) => self.absent(labels),
            Op::Relabel(relabel) => {
                let mut frame = self.pop_vector()?;
                for labels in &mut frame.labels {
                    self.meter.take_bytes(relabel.apply(labels).map_err(Error::ResultTooLarge)?)?;
                }
                self.push(Operand::Vector(frame.merge_equal_rows()?))
            }
            Op::HistogramQuantile => self.histogram_quantile(),
            Op::HistogramFraction => self.histogram_fraction(),
        }
    }

    fn number(&mut self, value: f64) -> Result<(), Error> {
        let width = self.steps.count();
        self.meter.take(width)?;
        self.push(Operand::Scalar(vec![value; width]))
    }

    fn time(&mut self) -> Result<(), Error> {
        self.meter.take(self.steps.count())?;
        self.push(Operand::Scalar(self.evaluation_seconds()))
    }

    fn evaluation_seconds(&self) -> Vec<f64> {
        self.steps.iter().map(|time| time as f64 / 1_000.0).collect()
    }

    fn negate(&mut self) -> Result<(), Error> {
        match self.pop()? {
            Operand::Scalar(values) => {
                self.push_scalar(values.into_iter().map(|value| -value).collect())
            }
            Operand::Vector(frame) => self.run(Negate::new(frame, &self.meter)),
            Operand::Histograms(_) => Err(wrong_operands()),
        }
    }

    fn vector_of_scalar(&mut self) -> Result<(), Error> {
        let values = self.pop_scalar()?;
        let mut columns = Columns::absent(1, self.steps.count(), &self.meter)?;
        columns.row_mut(0).0.copy_from_slice(&values);
        columns.row_mut(0).1.fill(true);
        self.push(Operand::Vector(Frame { labels: vec![Default::default()], columns }))
    }

    fn scalar_of_vector(&mut self) -> Result<(), Error> {
        let frame = self.pop_floats()?;
        let value = |step| {
            let mut found = (0..frame.rows()).filter_map(|row| frame.columns.cell(row, step));
            let first = found.next();
            if found.next().is_none() { first.unwrap_or(f64::NAN) } else { f64::NAN }
        };
        self.push_scalar((0..self.steps.count()).map(value).collect())
    }

    fn top(&mut self, kept_first: KeptFirst, grouping: &Grouping) -> Result<(), Error> {
        let name = if kept_first == KeptFirst::Highest { "topk" } else { "bottomk" };
        let input = self.pop_floats_for(name)?;
        let counts = self.pop_scalar()?;
        self.run(Top::new(input, counts, kept_first, grouping)?)
    }

    fn quantile(&mut self, grouping: &Grouping) -> Result<(), Error> {
        let input = self.pop_floats_for("quantile")?;
        let kind = ByStepKind::Quantile(self.pop_scalar()?);
        self.run(ByStep::new(input, kind, grouping, &self.meter)?)
    }

    fn count_values(&mut self, label: String, grouping: &Grouping) -> Result<(), Error> {
        let input = self.pop_vector()?;
        self.run(ByStep::new(input, ByStepKind::CountValues(label), grouping, &self.meter)?)
    }

    fn deviation(&mut self, is_root: bool, grouping: &Grouping) -> Result<(), Error> {
        let input = self.pop_floats_for(if is_root { "stddev" } else { "stdvar" })?;
        self.run(Aggregate::deviation(input, grouping, is_root, &self.meter)?)
    }

    fn map_floats(&mut self, mapping: Mapping) -> Result<(), Error> {
        let frame = self.pop_floats()?;
        self.run(Map { frame, mapping })
    }

    fn map_with_scalar(&mut self, function: ScalarFunction) -> Result<(), Error> {
        let scalars = self.pop_scalar()?;
        let compute = match function {
            ScalarFunction::Round => map::round,
            ScalarFunction::AtLeast => map::at_least,
            ScalarFunction::AtMost => map::at_most,
        };
        self.map_floats(Mapping::WithScalar(compute, scalars))
    }

    fn clamp_values(&mut self) -> Result<(), Error> {
        let greatest = self.pop_scalar()?;
        let least = self.pop_scalar()?;
        self.map_floats(Mapping::Clamp(least, greatest))
    }

    fn replace_by_evaluation_time(&mut self) -> Result<(), Error> {
        let mut frame = self.pop_vector()?;
        frame.columns.forget_histograms();
        self.run(Map { frame, mapping: Mapping::Replace(self.evaluation_seconds()) })
    }

    fn absent(&mut self, labels: Labels) -> Result<(), Error> {
        let frame = self.pop_vector()?;
        let mut columns = Columns::absent(1, self.steps.count(), &self.meter)?;
        let (values, present) = columns.row_mut(0);
        values.fill(1.0);
        for (step, present) in present.iter_mut().enumerate() {
            *present = (0..frame.rows()).all(|row| frame.columns.cell(row, step).is_none());
        }
        self.push(Operand::Vector(Frame { labels: vec![labels], columns }))
    }

    fn histogram_quantile(&mut self) -> Result<(), Error> {
        let buckets = self.pop_unconverted()?;
        let function = HistogramFunction::Quantile(self.pop_scalar()?);
        self.ask_histograms(function, buckets)
    }

    fn histogram_fraction(&mut self) -> Result<(), Error> {
        let buckets = self.pop_unconverted()?;
        let upper = self.pop_scalar()?;
        let function = HistogramFunction::Fraction(self.pop_scalar()?, upper);
        self.ask_histograms(function, buckets)
    }

    fn aggregate(&mut self, aggregation: &Aggregation) -> Result<(), Error> {
        let input = match aggregation.op {
            AggregateOp::Min => self.pop_floats_for("min")?,
            AggregateOp::Max => self.pop_floats_for("max")?,
            _ => self.pop_vector()?,
        };
        if input.columns.natives().is_empty() || aggregation.op == AggregateOp::Count {
            return self.run(Aggregate::new(input, aggregation, &self.meter)?);
        }
        self.run(NativeSum::new(
            input,
            &aggregation.grouping,
            aggregation.op == AggregateOp::Avg,
            &self.meter,
        )?)
    }

    fn ask_histograms(
        &mut self,
        function: HistogramFunction,
        buckets: Operand,
    ) -> Result<(), Error> {
        let operator = match buckets {
            Operand::Histograms(histograms) => {
                HistogramQuantile::from_histograms(function, histograms, &self.meter)?
            }
            Operand::Vector(buckets) => HistogramQuantile::new(function, buckets, &self.meter)?,
            Operand::Scalar(_) => return Err(wrong_operands()),
        };
        self.run(operator)
    }

    fn binary(
        &mut self,
        op: BinaryOp,
        to_bool: bool,
        matching: Matching,
        group: Option<GroupSide>,
    ) -> Result<(), Error> {
        let op = CellOperation::new(op, to_bool, &self.meter);
        let right = self.pop()?;
        let left = self.pop()?;
        match (left, right) {
            (Operand::Scalar(left), Operand::Scalar(right)) => {
                let pairs = left.into_iter().zip(right);
                let results =
                    pairs.map(|(l, r)| op.elementwise.apply(l, r, l)).collect::<Option<Vec<_>>>();
                // The parser accepts comparisons of scalars only with `bool`, so none is filtered
                // out.
                self.push_scalar(results.ok_or_else(wrong_operands)?)
            }
            (Operand::Vector(frame), Operand::Scalar(scalar)) => {
                self.run(WithScalar { frame, scalar, scalar_is_left: false, op })
            }
            (Operand::Scalar(scalar), Operand::Vector(frame)) => {
                self.run(WithScalar { frame, scalar, scalar_is_left: true, op })
            }
            (Operand::Vector(left), Operand::Vector(right)) => {
                let Some(side) = group else {
                    return self.run(VectorMatch::new(left, right, op, matching));
                };
                let operator = ManyToOne::new(left, right, op, matching, side, &self.meter)?;
                self.run(operator)
            }
            (Operand::Histograms(_), _) | (_, Operand::Histograms(_)) => Err(wrong_operands()),
        }
    }

    fn select(&mut self, id: SelectorId) -> Result<(), Error> {
        if let (Selected::Statistic(_), RootState::Program { ops, stack, .. }) =
            (&self.data[id.0], &mut self.root)
        {
            let parameters = if ops.pop_front() == Some(Op::HistogramQuantile) { 1 } else { 2 };
            stack.truncate(stack.len().saturating_sub(parameters));
        }
        let selector = &self.selectors[id.0];
        let series = match &mut self.data[id.0] {
            Selected::Samples(series) | Selected::Both { stored: series, .. } => Arc::clone(series),
            Selected::Computed(computed) | Selected::Statistic(computed) => {
                let is_needed_later = match &self.root {
                    RootState::Program { ops, .. } => ops.contains(&Op::Select(id)),
                    _ => false,
                };
                let computed = if is_needed_later {
                    self.meter.take(computed.cells())?;
                    computed.clone()
                } else {
                    computed.take()
                };
                return self.push(computed.into_operand());
            }
        };
        let ranges = ranges(selector, self.steps, self.lookback);
        let function = selector.function;
        let aggregation = selector.aggregation.clone();
        if let RootState::Program { ops, .. } = &mut self.root {
            if let Some(aggregation) = aggregation {
                ops.push_front(Op::Aggregate(aggregation));
            }
            if matches!(self.data[id.0], Selected::Both { .. }) {
                ops.push_front(Op::AddDeltas(id));
            }
        }
        let scalars = if function.is_some_and(RangeFunction::takes_scalar) {
            Some(self.pop_scalar()?)
        } else {
            None
        };
        match function {
            None | Some(RangeFunction::Timestamp) => {
                let lookup = Lookup::new(series, ranges, function.is_some(), &self.meter)?;
                self.run(lookup)
            }
            Some(function) if series.iter().any(|series| !series.natives.is_empty()) => {
                self.run(NativeRanges::new(series, ranges, function, scalars, &self.meter)?)
            }
            Some(function) if !function.is_extrapolated() => {
                let meter = &self.meter;
                let over_time = OverTime::new(series, ranges, function, scalars, meter)?;
                self.run(over_time)
            }
            Some(function) => {
                let rate = Rate::new(series, ranges, function, &self.meter)?;
                self.run(rate)
            }
        }
    }

    fn add_deltas(&mut self, id: SelectorId) -> Result<(), Error> {
        let mut frame = self.pop_vector()?;
        let Selected::Both { deltas, .. } = &self.data[id.0] else { return Err(wrong_operands()) };
        self.meter.take(deltas.columns.cells())?;
        let mut deltas = deltas.clone();
        if self.selectors[id.0].function.is_some() {
            deltas = deltas.without_names_strict()?;
        }
        frame.labels.append(&mut deltas.labels);
        frame.columns.append(deltas.columns);
        self.push(Operand::Vector(frame.merge_equal_rows()?))
    }

    fn run(&mut self, operator: impl Operator + 'static) -> Result<(), Error> {
        if let RootState::Program { running, .. } = &mut self.root {
            *running = Some(Running { operator: Box::new(operator), next: 0 });
        }
        Ok(())
    }

    fn push(&mut self, operand: Operand) -> Result<(), Error> {
        if let RootState::Program { stack, .. } = &mut self.root {
            stack.push(operand);
        }
        Ok(())
    }

    fn push_scalar(&mut self, values: Vec<f64>) -> Result<(), Error> {
        self.meter.take(values.len())?;
        self.push(Operand::Scalar(values))
    }

    fn pop(&mut self) -> Result<Operand, Error> {
        self.pop_unconverted()?.with_plain_rows(&self.meter)
    }

    /// Pops an operand that may be histograms.
    fn pop_unconverted(&mut self) -> Result<Operand, Error> {
        match &mut self.root {
            RootState::Program { stack, .. } => stack.pop().ok_or_else(wrong_operands),
            _ => Err(wrong_operands()),
        }
    }

    fn pop_vector(&mut self) -> Result<Frame, Error> {
        match self.pop()? {
            Operand::Vector(frame) => Ok(frame),
            Operand::Scalar(_) | Operand::Histograms(_) => Err(wrong_operands()),
        }
    }

    /// Pops a vector, and leaves its native histograms out.
    fn pop_floats(&mut self) -> Result<Frame, Error> {
        let mut frame = self.pop_vector()?;
        frame.columns.remove_histograms();
        Ok(frame)
    }

    /// Pops a vector for an aggregation, and leaves its native histograms out with a note that says
    /// so.
    fn pop_floats_for(&mut self, aggregation: &str) -> Result<Frame, Error> {
        let mut frame = self.pop_vector()?;
        if frame.columns.remove_histograms() {
            self.notes.ignored_histograms_in_aggregation(aggregation);
        }
        Ok(frame)
    }

    fn pop_scalar(&mut self) -> Result<Vec<f64>, Error> {
        match self.pop()? {
            Operand::Scalar(values) => Ok(values),
            Operand::Vector(_) | Operand::Histograms(_) => Err(wrong_operands()),
        }
    }
}

fn ranges(selector: &Selector, steps: Steps, lookback: i64) -> SelectorRanges {
    SelectorRanges {
        steps,
        offset: selector.offset,
        at: selector.at,
        length: selector.range_length.millis(lookback),
    }
}

/// Returns the samples in the range of the only evaluation time.
fn raw_samples(
    series: &[Samples],
    ranges: SelectorRanges,
    meter: &Meter,
) -> Result<Vec<RangeSeries>, Error> {
    let mut matrix = Vec::new();
    for Samples { labels, times, values, natives, complete_to } in series {
        let Some(window) = ranges.over(times, *complete_to).next() else {
            continue;
        };
        meter.take(natives.repeated_points())?;
        let mut samples = RangeSeries::default();
        for at in (window.from..window.until).filter(|at| !is_stale(values[*at])) {
            samples.push(times[at], values[at], natives.get(at));
        }
        if !samples.is_empty() {
            matrix.push(RangeSeries { labels: labels.clone(), ..samples });
        }
    }
    Ok(matrix)
}

/// The error for an operand of the wrong type. This cannot happen, because the parser checks types.
fn wrong_operands() -> Error {
    Error::Internal("an operation has operands of the wrong type".into())
}
