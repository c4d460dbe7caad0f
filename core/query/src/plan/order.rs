//! The order of a result, which some functions determine.

use promql_parser::parser::Expr;

use super::op::{Arithmetic, BinaryOp, KeptFirst};
use super::operators::{arithmetic_or_comparison, grouping, top, without_parens};
use crate::source::Grouping;

/// Returns the order of an expression's result if `sort`, `sort_desc`, `topk` or `bottomk`
/// determines it. It looks through operations around them that keep or reverse the order, as in
/// `-round(sort(x))`.
pub(super) fn sorted_by(mut expr: &Expr) -> Option<(KeptFirst, Grouping)> {
    let mut is_reversed = false;
    let (first, grouping) = loop {
        expr = match expr {
            Expr::Paren(paren) => &paren.expr,
            Expr::Unary(unary) => {
                is_reversed = !is_reversed;
                &unary.expr
            }
            Expr::Aggregate(aggregate) => {
                break (top(aggregate.op)?, grouping(aggregate.modifier.as_ref()));
            }
            Expr::Call(call) => match (call.func.name, &call.args.args[..]) {
                ("sort", _) => break (KeptFirst::Lowest, Grouping::By(Vec::new())),
                ("sort_desc", _) => break (KeptFirst::Highest, Grouping::By(Vec::new())),
                (
                    "label_replace" | "label_join" | "round" | "ceil" | "floor" | "sqrt" | "exp"
                    | "ln" | "log2" | "log10" | "clamp" | "clamp_min" | "clamp_max",
                    [vector, ..],
                ) => vector,
                _ => return None,
            },
            Expr::Binary(binary) => {
                let scalar = match without_parens(&binary.rhs) {
                    Expr::NumberLiteral(number) => number.val,
                    _ => return None,
                };
                match arithmetic_or_comparison(binary.op.id())? {
                    BinaryOp::Comparison(_) if !binary.return_bool() => {}
                    BinaryOp::Arithmetic(Arithmetic::Add | Arithmetic::Sub) => {}
                    BinaryOp::Arithmetic(Arithmetic::Mul | Arithmetic::Div) => {
                        is_reversed ^= scalar < 0.0;
                    }
                    _ => return None,
                }
                &binary.lhs
            }
            _ => return None,
        };
    };
    let first = match (is_reversed, first) {
        (false, first) => first,
        (true, KeptFirst::Lowest) => KeptFirst::Highest,
        (true, KeptFirst::Highest) => KeptFirst::Lowest,
    };
    Some((first, grouping))
}
