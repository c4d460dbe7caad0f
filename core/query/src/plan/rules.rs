//! Recognises the calls of `histogram_quantile` and `histogram_fraction` that may use fine buckets.

use promql_parser::parser::{Expr, MatrixSelector, token};

use super::RangeFunction;
use super::operators::{grouping, without_parens};
use crate::fine::Statistic;
use crate::source::{AggregateOp, Aggregation, Grouping};

/// A call such as `histogram_quantile(0.99, sum by (le) (rate(buckets[5m])))`.
pub(super) struct StatisticCall<'a> {
    pub(super) statistic: Statistic,
    pub(super) buckets: &'a MatrixSelector,
    pub(super) function: RangeFunction,
    pub(super) aggregation: Option<Aggregation>,
}

impl<'a> StatisticCall<'a> {
    /// `arguments` are those of one of the two functions.
    pub(super) fn of(arguments: &[&'a Expr]) -> Option<Self> {
        let (statistic, histograms) = match *arguments {
            [quantile, histograms] => (
                Statistic::Quantile(constant(quantile).filter(|q| (0.0..=1.0).contains(q))?),
                histograms,
            ),
            [lower, upper, histograms] => {
                (Statistic::Fraction(constant(lower)?, constant(upper)?), histograms)
            }
            _ => return None,
        };
        let (aggregation, rates) = match histograms {
            Expr::Aggregate(aggregate) => {
                let op = match aggregate.op.id() {
                    token::T_SUM => AggregateOp::Sum,
                    token::T_AVG => AggregateOp::Avg,
                    _ => return None,
                };
                let grouping = Some(grouping(aggregate.modifier.as_ref())).filter(keeps_bounds)?;
                (Some(Aggregation { op, grouping }), without_parens(&aggregate.expr))
            }
            rates => (None, rates),
        };
        let Expr::Call(call) = rates else { return None };
        let function =
            RangeFunction::named(call.func.name).filter(|function| function.expects_counter())?;
        let Expr::MatrixSelector(buckets) = without_parens(call.args.args.first()?) else {
            return None;
        };
        Some(StatisticCall { statistic, buckets, function, aggregation })
    }
}

fn keeps_bounds(grouping: &Grouping) -> bool {
    let (Grouping::By(labels) | Grouping::Without(labels)) = grouping;
    labels.iter().any(|label| label == "le") == matches!(grouping, Grouping::By(_))
}

/// The value of a number, or of the product or quotient of two, as in `$percentile / 100`. `None`
/// for NaN.
fn constant(expr: &Expr) -> Option<f64> {
    let number = |expr: &Expr| match without_parens(expr) {
        Expr::NumberLiteral(literal) => Some(literal.val),
        _ => None,
    };
    let value = match expr {
        Expr::Binary(binary) if binary.op.id() == token::T_DIV => {
            number(&binary.lhs)? / number(&binary.rhs)?
        }
        Expr::Binary(binary) if binary.op.id() == token::T_MUL => {
            number(&binary.lhs)? * number(&binary.rhs)?
        }
        _ => number(expr)?,
    };
    Some(value).filter(|value| !value.is_nan())
}
