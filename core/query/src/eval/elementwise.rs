//! Binary operators on two numbers.

use crate::plan::{Arithmetic, BinaryOp, Comparison};

/// A binary operation on two floats.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Elementwise {
    Compute(fn(f64, f64) -> f64),
    /// A comparison that keeps or drops a value.
    Filter(fn(f64, f64) -> bool),
    /// A comparison that returns 1 for true and 0 for false.
    Test(fn(f64, f64) -> bool),
    /// An operator that is defined only for native histograms (`</` or `>/`), and has no result for
    /// two floats.
    Undefined,
}

impl Elementwise {
    pub(crate) fn new(op: BinaryOp, to_bool: bool) -> Self {
        match op {
            BinaryOp::Arithmetic(op) => Elementwise::Compute(arithmetic(op)),
            BinaryOp::Comparison(op) if to_bool => Elementwise::Test(comparison(op)),
            BinaryOp::Comparison(op) => Elementwise::Filter(comparison(op)),
            BinaryOp::Trim(_) => Elementwise::Undefined,
        }
    }

    /// Whether the result still is a value of the left operand's metric, so that it keeps the name.
    pub(crate) fn keeps_name(self) -> bool {
        matches!(self, Elementwise::Filter(_) | Elementwise::Undefined)
    }

    /// Applies the operation. `kept` is the value that a filter returns if the comparison is true.
    pub(crate) fn apply(self, left: f64, right: f64, kept: f64) -> Option<f64> {
        match self {
            Elementwise::Compute(f) => Some(f(left, right)),
            Elementwise::Filter(holds) => holds(left, right).then_some(kept),
            Elementwise::Test(holds) => Some(truth(holds(left, right))),
            Elementwise::Undefined => None,
        }
    }
}

pub(crate) fn truth(holds: bool) -> f64 {
    if holds { 1.0 } else { 0.0 }
}

fn arithmetic(op: Arithmetic) -> fn(f64, f64) -> f64 {
    match op {
        Arithmetic::Add => |a, b| a + b,
        Arithmetic::Sub => |a, b| a - b,
        Arithmetic::Mul => |a, b| a * b,
        Arithmetic::Div => |a, b| a / b,
        // Like Go's math.Mod, the result has the sign of the dividend.
        Arithmetic::Mod => |a, b| a % b,
        Arithmetic::Pow => f64::powf,
        Arithmetic::Atan2 => f64::atan2,
    }
}

fn comparison(op: Comparison) -> fn(f64, f64) -> bool {
    match op {
        Comparison::Equal => |a, b| a == b,
        Comparison::NotEqual => |a, b| a != b,
        Comparison::Greater => |a, b| a > b,
        Comparison::Less => |a, b| a < b,
        Comparison::GreaterOrEqual => |a, b| a >= b,
        Comparison::LessOrEqual => |a, b| a <= b,
    }
}
