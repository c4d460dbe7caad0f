//! Runs a program.

use std::collections::VecDeque;
use std::sync::Arc;

use tributary_model::Labels;
use tributary_time::Timestamp;

use super::aggregate::Aggregate;
use super::binary::many_to_one::ManyToOne;
use super::binary::set::Set;
use super::binary::vector_match::VectorMatch;
use super::binary::with_scalar::WithScalar;
use super::by_step::{ByStep, ByStepKind};
use super::frame::{Columns, Frame};
use super::histogram::histogram_quantile::{HistogramFunction, HistogramQuantile};
use super::map::{self, Map, Mapping};
use super::meter::Meter;
use super::native::binary::CellOperation;
use super::native::histogram_functions::HistogramFunctions;
use super::native::ranges::NativeRanges;
use super::native::sum::NativeSum;
use super::negate::Negate;
use super::operator::{Operand, Operator, PORTION, wrong_operands};
use super::ranges::lookup::Lookup;
use super::ranges::over_time::OverTime;
use super::ranges::rate::Rate;
use super::ranges::samples::Samples;
use super::ranges::windows::SelectorRanges;
use super::relabel::RelabelRows;
use super::top::Top;
use crate::annotations::Annotations;
use crate::error::Error;
use crate::plan::{BinaryOp, GroupSide, KeptFirst, Matching, Op, RangeFunction, ScalarFunction};
use crate::source::{AggregateOp, Aggregation, Grouping};
use crate::steps::Steps;

pub(crate) struct Evaluation {
    steps: Steps,
    program: VecDeque<Instruction>,
    stack: Vec<Operand>,
    running: Option<Running>,
    meter: Meter,
    notes: Annotations,
}

/// An operation of a plan, or one of the instructions that take the place of a scan.
#[derive(Clone)]
pub(crate) enum Instruction {
    Op(Op),
    /// Pushes a range function of each series, or their latest samples if `function` is `None`.
    Function {
        series: Arc<[Samples]>,
        ranges: SelectorRanges,
        function: Option<RangeFunction>,
    },
    /// Pushes rows that the series source has already computed (pushdown).
    Rows(Arc<Operand>),
    /// Pops two vectors of different series, and pushes all of them.
    Union,
    /// Pops two vectors of partial results, and aggregates the rows of both.
    Merge(Aggregation),
}

struct Running {
    operator: Box<dyn Operator>,
    next: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The program has not finished. The value is the number of cells that were computed since it
    /// last paused.
    More(usize),
    Done,
}

impl Instruction {
    pub(crate) fn rows(operand: Operand) -> Self {
        Instruction::Rows(Arc::new(operand))
    }
}

impl From<Op> for Instruction {
    fn from(op: Op) -> Self {
        Instruction::Op(op)
    }
}

impl Evaluation {
    pub(crate) fn new(program: Vec<Instruction>, steps: Steps, meter: Meter) -> Self {
        let program = program.into();
        let notes = Annotations::default();
        Evaluation { steps, program, stack: Vec::new(), running: None, meter, notes }
    }

    /// Runs the program until it has computed about [`PORTION`] cells or has finished, so that the
    /// caller can yield in between.
    pub(crate) fn advance(&mut self) -> Result<Progress, Error> {
        let mut touched = 0;
        while touched < PORTION {
            match self.running.take() {
                Some(Running { mut operator, next }) if next < operator.units() => {
                    touched += operator.run(next)?;
                    self.running = Some(Running { operator, next: next + 1 });
                }
                Some(Running { operator, .. }) => {
                    self.stack.push(operator.finish(&mut self.notes)?);
                }
                None => match self.program.pop_front() {
                    None => return Ok(Progress::Done),
                    Some(instruction) => self.start(instruction)?,
                },
            }
            self.meter.memory().check()?;
        }
        Ok(Progress::More(touched))
    }

    /// Returns a scalar or a vector. Call this only after `advance` has returned
    /// [`Progress::Done`].
    pub(crate) fn finish(mut self) -> Result<(Operand, Annotations), Error> {
        let result = self.pop()?;
        if self.stack.is_empty() { Ok((result, self.notes)) } else { Err(wrong_operands()) }
    }

    /// Starts an instruction's operator, or computes the result directly if that is cheap.
    fn start(&mut self, instruction: Instruction) -> Result<(), Error> {
        match instruction {
            Instruction::Op(op) => self.start_op(op),
            Instruction::Function { series, ranges, function } => {
                self.function(series, ranges, function)
            }
            Instruction::Rows(rows) => {
                if Arc::strong_count(&rows) > 1 {
                    self.meter.take(rows.cells())?;
                }
                self.push(Arc::unwrap_or_clone(rows))
            }
            Instruction::Union => {
                let union = self.pop_two_as_one()?;
                self.push(Operand::Vector(union.merge_equal_rows()?))
            }
            Instruction::Merge(aggregation) => {
                let union = self.pop_two_as_one()?;
                self.push(Operand::Vector(union))?;
                self.aggregate(&aggregation)
            }
        }
    }

    fn start_op(&mut self, op: Op) -> Result<(), Error> {
        match op {
            Op::Number(value) => self.number(value),
            Op::Time => self.time(),
            Op::Scan(_) => Err(Error::Internal("a scan has not been read".into())),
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
            Op::Ones => {
                let mut frame = self.pop_vector()?;
                for row in 0..frame.rows() {
                    frame.columns.row_mut(row).0.fill(1.0);
                }
                self.push(Operand::Vector(frame))
            }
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
                let frame = self.pop_vector()?;
                self.run(RelabelRows { frame, relabel, meter: self.meter.clone() })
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
        self.steps.iter().map(Timestamp::as_secs_f64).collect()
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
        let values = (0..self.steps.count()).map(|step| {
            let mut found = (0..frame.rows()).filter_map(|row| frame.columns.cell(row, step));
            let first = found.next();
            if found.next().is_none() { first.unwrap_or(f64::NAN) } else { f64::NAN }
        });
        self.push_scalar(values.collect())
    }

    fn top(&mut self, kept_first: KeptFirst, grouping: &Grouping) -> Result<(), Error> {
        let input = self.pop_floats_for(&kept_first.to_string())?;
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
        self.apply_histogram_function(function, buckets)
    }

    fn histogram_fraction(&mut self) -> Result<(), Error> {
        let buckets = self.pop_unconverted()?;
        let upper = self.pop_scalar()?;
        let function = HistogramFunction::Fraction(self.pop_scalar()?, upper);
        self.apply_histogram_function(function, buckets)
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

    fn apply_histogram_function(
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

    fn function(
        &mut self,
        series: Arc<[Samples]>,
        ranges: SelectorRanges,
        function: Option<RangeFunction>,
    ) -> Result<(), Error> {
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

    fn run(&mut self, operator: impl Operator + 'static) -> Result<(), Error> {
        self.running = Some(Running { operator: Box::new(operator), next: 0 });
        Ok(())
    }

    fn push(&mut self, operand: Operand) -> Result<(), Error> {
        self.stack.push(operand);
        Ok(())
    }

    fn push_scalar(&mut self, values: Vec<f64>) -> Result<(), Error> {
        self.meter.take(values.len())?;
        self.push(Operand::Scalar(values))
    }

    fn pop(&mut self) -> Result<Operand, Error> {
        self.pop_unconverted()?.with_plain_rows(&self.meter)
    }

    /// Pops an operand as it is, without converting classic histograms into one series per bucket.
    fn pop_unconverted(&mut self) -> Result<Operand, Error> {
        self.stack.pop().ok_or_else(wrong_operands)
    }

    fn pop_two_as_one(&mut self) -> Result<Frame, Error> {
        let second = self.pop_vector()?;
        let mut union = self.pop_vector()?;
        union.append(second);
        Ok(union)
    }

    fn pop_vector(&mut self) -> Result<Frame, Error> {
        self.pop_unconverted()?.into_frame(&self.meter)
    }

    /// Pops a vector, and drops its native histograms.
    fn pop_floats(&mut self) -> Result<Frame, Error> {
        let mut frame = self.pop_vector()?;
        frame.columns.remove_histograms();
        Ok(frame)
    }

    /// Pops a vector for the named aggregation, and drops its native histograms with an info that
    /// says so.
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
