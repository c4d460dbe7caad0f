//! A binary operator on two cells, of which each has a float or a histogram.

use tributary_model::NativeHistogram;

use super::trim::trim;
use crate::annotations::Annotations;
use crate::error::Error;
use crate::eval::elementwise::{Elementwise, truth};
use crate::eval::frame::{Cell, Columns};
use crate::eval::meter::Meter;
use crate::plan::{Arithmetic, BinaryOp, Comparison};

pub(crate) struct CellOperation {
    /// The operation on two floats.
    pub(crate) elementwise: Elementwise,
    op: BinaryOp,
    meter: Meter,
    notes: Annotations,
    /// The pairs of operand types for which the operator had no result. The indexes are those of
    /// the left and the right type: 0 for a float, 1 for a histogram.
    undefined: [[bool; 2]; 2],
    /// The size, in floats, of the histograms that were read since the last call of `take_work`.
    work: usize,
}

impl CellOperation {
    pub(crate) fn new(op: BinaryOp, to_bool: bool, meter: &Meter) -> Self {
        CellOperation {
            elementwise: Elementwise::new(op, to_bool),
            op,
            meter: meter.clone(),
            notes: Default::default(),
            undefined: Default::default(),
            work: Default::default(),
        }
    }

    /// True if the operation on these cells needs only [`Self::elementwise`]: they have no native
    /// histograms, and the operator is not a trim.
    pub(crate) fn is_plain_for(&self, columns: &Columns) -> bool {
        columns.natives().is_empty() && !matches!(self.op, BinaryOp::Trim(_))
    }

    /// Applies the operator to two cells, and returns `None` if there is no result. A comparison
    /// that holds returns the left value, or the right one if `keeps_right`.
    #[inline]
    pub(crate) fn apply(
        &mut self,
        left: &Cell,
        right: &Cell,
        keeps_right: bool,
    ) -> Result<Option<Cell>, Error> {
        match (left, right) {
            (&Cell::Float(left), &Cell::Float(right)) if !matches!(self.op, BinaryOp::Trim(_)) => {
                Ok(self
                    .elementwise
                    .apply(left, right, if keeps_right { right } else { left })
                    .map(Cell::Float))
            }
            _ => self.apply_to_histograms(left, right),
        }
    }

    pub(crate) fn take_work(&mut self) -> usize {
        std::mem::take(&mut self.work)
    }

    pub(crate) fn finish(self, notes: &mut Annotations) {
        const TYPES: [&str; 2] = ["float", "histogram"];
        for (left, right) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
            if self.undefined[left][right] {
                notes.incompatible_types(TYPES[left], self.op.symbol(), TYPES[right]);
            }
        }
        notes.merge(self.notes);
    }

    fn apply_to_histograms(&mut self, left: &Cell, right: &Cell) -> Result<Option<Cell>, Error> {
        use Arithmetic::{Add, Div, Mul, Sub};
        use Cell::{Float, Histogram};
        self.work += left.size() + right.size();
        let result = match (left, self.op, right) {
            (Histogram(histogram), BinaryOp::Arithmetic(Mul), &Float(factor))
            | (&Float(factor), BinaryOp::Arithmetic(Mul), Histogram(histogram)) => {
                scaled(histogram, |number| number * factor, factor < 0.0)
            }
            (Histogram(histogram), BinaryOp::Arithmetic(Div), &Float(divisor)) => {
                let mut quotient = scaled(histogram, |number| number / divisor, divisor < 0.0);
                if divisor == 0.0 {
                    quotient.positive = Vec::new();
                    quotient.negative = Vec::new();
                }
                quotient
            }
            (Histogram(histogram), BinaryOp::Trim(kept), &Float(bound)) => {
                trim(histogram, kept, bound)
            }
            (Histogram(left), BinaryOp::Arithmetic(op @ (Add | Sub)), Histogram(right)) => {
                let (sign, operation) =
                    if op == Add { (1.0, "addition") } else { (-1.0, "subtraction") };
                let Ok(sum) = NativeHistogram::weighted_sum(&[(left, 1.0), (right, sign)]) else {
                    self.notes.incompatible_buckets(self.op.symbol());
                    return Ok(None);
                };
                if left.custom_bounds != right.custom_bounds {
                    self.notes.reconciled_bounds(operation);
                }
                sum
            }
            (
                Histogram(first),
                BinaryOp::Comparison(op @ (Comparison::Equal | Comparison::NotEqual)),
                Histogram(second),
            ) => {
                let holds = first.has_same_values(second) == (op == Comparison::Equal);
                let is_test = matches!(self.elementwise, Elementwise::Test(_));
                return Ok(if is_test {
                    Some(Float(truth(holds)))
                } else {
                    holds.then(|| left.clone())
                });
            }
            _ => {
                let [left, right] =
                    [left, right].map(|cell| usize::from(matches!(cell, Histogram(_))));
                self.undefined[left][right] = true;
                return Ok(None);
            }
        };
        Cell::computed(result, &self.meter).map(Some)
    }
}

/// Applies a function to all numbers of a histogram. If that changes their sign, the result is no
/// counter any more.
pub(crate) fn scaled(
    histogram: &NativeHistogram,
    function: impl Fn(f64) -> f64,
    changes_sign: bool,
) -> NativeHistogram {
    NativeHistogram {
        is_gauge: histogram.is_gauge || changes_sign,
        ..histogram.clone().map(function)
    }
}
