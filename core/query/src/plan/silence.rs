//! The rule that keeps `sum(rate(calls[5m])) == 0` true while a service is silent (decision 0116).
//!
//! A series of deltas ends an hour after its last span, so that replaced versions leave the graphs
//! and `absent` becomes true. A sum that is tested for being low goes on with 0 for a week instead.

use tributary_model::CHURNING_LABELS;
use tributary_time::Millis;

use super::{Arithmetic, BinaryOp, Comparison, Op, Plan, RangeFunction, Scan, SetOp};
use crate::source::{AggregateOp, Aggregation, Grouping};

/// How a query uses the result of an operation. This decides whether a series that gets no more
/// spans ends after an hour, or goes on with a rate of 0.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Use {
    Other,
    /// The result is tested for being low, as in `x == 0` or `x < 1`.
    Tested,
    /// The result goes into a sum that is tested for being low.
    InTestedSum,
}

pub(super) fn keep_silent_series(plan: &mut Plan, result_use: Use) {
    use RangeFunction::{Average, Last, Max, Min, Sum};

    let operands = plan.operands();
    let Plan { program, scans, .. } = plan;
    let mut uses = vec![Use::Other; program.len()];
    if let Some(last) = uses.last_mut() {
        *last = result_use;
    }
    for (position, op) in program.iter().enumerate().rev() {
        let op_operands = &operands[position];
        let own_use = uses[position];
        match op {
            Op::Binary { op: BinaryOp::Comparison(comparison), .. } => {
                use Comparison::{Equal, Greater, GreaterOrEqual, Less, LessOrEqual};
                match (comparison, &program[op_operands[0]]) {
                    (Equal | Greater | GreaterOrEqual, Op::Number(_)) => {
                        uses[op_operands[1]] = Use::Tested;
                    }
                    (Equal | Less | LessOrEqual, _) => uses[op_operands[0]] = Use::Tested,
                    _ => {}
                }
            }
            // A share of the present requests has no value without them in any case.
            Op::Binary { op: BinaryOp::Arithmetic(Arithmetic::Div), .. }
                if is_present_rate(&program[..=op_operands[1]], scans) => {}
            Op::Binary { op: BinaryOp::Arithmetic(Arithmetic::Add | Arithmetic::Mul), .. } => {
                for &operand in op_operands {
                    uses[operand] = own_use;
                }
            }
            Op::Aggregate(aggregation) if own_use != Use::Other && is_lasting_sum(aggregation) => {
                uses[op_operands[0]] = Use::InTestedSum;
            }
            Op::Binary { op: BinaryOp::Arithmetic(Arithmetic::Sub | Arithmetic::Div), .. }
            | Op::Set { op: SetOp::And, .. }
            | Op::Map(_)
            | Op::MapWith(_)
            | Op::Clamp
            | Op::Relabel(_) => uses[op_operands[0]] = own_use,
            Op::Scan(id) => {
                let scan = &mut scans[id.0];
                scan.options.keeps_silent_series = own_use == Use::InTestedSum && scan.is_rate();
                let keeps_zero = matches!(scan.function, Some(Average | Last | Max | Min | Sum));
                if let Some(subquery) = &mut scan.subquery {
                    let inner_use = if keeps_zero { own_use } else { Use::Other };
                    keep_silent_series(&mut subquery.plan, inner_use);
                }
            }
            _ => {}
        }
    }
}

/// Whether a program ends with a rate without an offset, or with an aggregation of one.
fn is_present_rate(program: &[Op], scans: &[Scan]) -> bool {
    let ([.., Op::Scan(id)] | [.., Op::Scan(id), Op::Aggregate(_)]) = program else { return false };
    scans[id.0].is_rate() && scans[id.0].offset == Millis::ZERO
}

/// Whether an aggregation is a sum that should go on with 0 after its series have ended. A sum by a
/// label whose values come and go, such as the span name or version, is not: it ends when its
/// series do.
fn is_lasting_sum(Aggregation { op, grouping }: &Aggregation) -> bool {
    *op == AggregateOp::Sum
        && matches!(grouping, Grouping::By(_))
        && !grouping.keeps("span_name")
        && !CHURNING_LABELS.iter().any(|label| grouping.keeps(label))
}
