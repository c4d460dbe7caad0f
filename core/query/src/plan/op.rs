//! The operations of a program.

use std::fmt;

use tributary_model::Labels;

use super::relabel::Relabel;
use super::{NativeFunction, RangeFunction, Scan, ValueFunction};
use crate::source::{Aggregation, Grouping};

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Op {
    /// Pushes a constant.
    Number(f64),
    /// Pushes the evaluation times, in seconds.
    Time,
    /// Pushes the result of a scan. It pops the scalar that its function takes, if any.
    Scan(ScanId),
    Negate,
    /// Turns a scalar into a vector with one series without labels.
    VectorOf,
    Binary {
        op: BinaryOp,
        /// True for a comparison with the `bool` modifier, which returns 0 or 1 instead of
        /// filtering.
        to_bool: bool,
        matching: Matching,
        /// The `group_left` or `group_right` modifier, or `None` for one-to-one matching.
        group: Option<GroupSide>,
    },
    Set {
        op: SetOp,
        matching: Matching,
    },
    Aggregate(Aggregation),
    /// Pops a vector and a scalar, and keeps that many series of each group: those with the highest
    /// or lowest values at each evaluation time.
    Top {
        kept_first: KeptFirst,
        grouping: Grouping,
    },
    /// Pops a vector and a scalar, and pushes that quantile of each group.
    Quantile(Grouping),
    /// `count_values`: counts the series in each group that have the same value, and puts that
    /// value into `label`.
    CountValues {
        label: String,
        grouping: Grouping,
    },
    /// Computes the variance of each group (`stdvar`), or its square root if `is_root` (`stddev`).
    Deviation {
        is_root: bool,
        grouping: Grouping,
    },
    /// Replaces each value of a vector by 1, and keeps the labels. It is the last step of the
    /// aggregation `group`.
    Ones,
    /// Applies a function to each value of a vector.
    Map(ValueFunction),
    /// Pops a scalar and a vector, and applies a function to each of its values and the scalar.
    MapWith(ScalarFunction),
    /// Pops the greatest value, the least value and a vector, and limits the vector's values to
    /// that range.
    Clamp,
    /// Replaces each value by the evaluation time, in seconds.
    EvaluationTime,
    /// Removes the native histograms of a vector.
    OnlyFloats,
    /// Applies a function to each native histogram of a vector.
    HistogramFunctions(NativeFunction),
    /// Turns a vector with one series into a scalar.
    ScalarOf,
    /// Pushes 1 with these labels where a vector has no value.
    Absent(Labels),
    Relabel(Relabel),
    /// Pops the buckets and the quantile, and pushes the quantile's value.
    HistogramQuantile,
    /// Pops the buckets, the upper bound and the lower bound, and pushes the fraction of
    /// observations between the two bounds.
    HistogramFraction,
}

impl Op {
    /// The number of operands that the operation pops from the stack.
    pub(super) fn arity(&self, scans: &[Scan]) -> usize {
        match self {
            Op::Number(_) | Op::Time => 0,
            Op::Scan(id) => scans[id.0].function.is_some_and(RangeFunction::takes_scalar).into(),
            Op::Negate
            | Op::VectorOf
            | Op::Aggregate(_)
            | Op::CountValues { .. }
            | Op::Deviation { .. }
            | Op::Ones
            | Op::Map(_)
            | Op::EvaluationTime
            | Op::OnlyFloats
            | Op::HistogramFunctions(_)
            | Op::ScalarOf
            | Op::Absent(_)
            | Op::Relabel(_) => 1,
            Op::Binary { .. }
            | Op::Set { .. }
            | Op::Top { .. }
            | Op::Quantile(_)
            | Op::MapWith(_)
            | Op::HistogramQuantile => 2,
            Op::Clamp | Op::HistogramFraction => 3,
        }
    }
}

/// A `group_left` or `group_right` modifier. It names the side on which several series may match
/// one series of the other side, and lists the labels that the result copies from that one series.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum GroupSide {
    Left(Vec<String>),
    Right(Vec<String>),
}

/// A function of a value and a scalar.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ScalarFunction {
    /// Rounds the value to a multiple of the scalar.
    Round,
    AtLeast,
    AtMost,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BinaryOp {
    Arithmetic(Arithmetic),
    Comparison(Comparison),
    /// Keeps the observations of a native histogram on one side of a value.
    Trim(KeptSide),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeptSide {
    Below,
    Above,
}

impl BinaryOp {
    pub(crate) fn symbol(self) -> &'static str {
        match self {
            BinaryOp::Arithmetic(op) => ["+", "-", "*", "/", "%", "^", "atan2"][op as usize],
            BinaryOp::Comparison(op) => ["==", "!=", ">", "<", ">=", "<="][op as usize],
            BinaryOp::Trim(kept) => ["</", ">/"][kept as usize],
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arithmetic {
    Add,
    Sub,
    Mul,
    Div,
    Mod,
    Pow,
    Atan2,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equal,
    NotEqual,
    Greater,
    Less,
    GreaterOrEqual,
    LessOrEqual,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SetOp {
    And,
    Or,
    Unless,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeptFirst {
    Highest,
    Lowest,
}

impl fmt::Display for KeptFirst {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == KeptFirst::Highest { "topk" } else { "bottomk" })
    }
}

/// The labels that must be equal for two series to match.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Matching {
    On(Vec<String>),
    Ignoring(Vec<String>),
}

/// The index of a scan in its plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ScanId(pub(crate) usize);
