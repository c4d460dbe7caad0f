//! The rule that keeps `sum(rate(calls[5m])) == 0` true while a service is silent (decision 0116).
//!
//! A series of deltas ends an hour after its last span, so that replaced versions leave the graphs
//! and `absent` becomes true. A sum that is tested for being low goes on with 0 for a week instead.

use super::{Arithmetic, BinaryOp, Comparison, Op, Plan, RangeFunction, SetOp};
use crate::source::{AggregateOp, Aggregation, Grouping};

/// A sum by one of these labels ends as its series do, since their values come and go.
const CHURNING_LABELS: [&str; 6] = [
    "span_name",
    "service_version",
    "instance",
    "service_instance_id",
    "k8s_pod_name",
    "host_name",
];

/// `is_tested` says whether the result of the plan is tested for being low.
pub(super) fn keep_silent_series(plan: &mut Plan, is_tested: bool) {
    use RangeFunction::{Average, Last, Max, Min, Sum};

    let operands = plan.operands();
    let Plan { program, scans, .. } = plan;
    let mut tested = vec![false; program.len()];
    tested.last_mut().into_iter().for_each(|result| *result = is_tested);
    for (position, op) in program.iter().enumerate().rev() {
        let own = &operands[position];
        let is_tested = tested[position];
        match op {
            Op::Binary { op: BinaryOp::Comparison(comparison), .. } => {
                use Comparison::{Equal, Greater, GreaterOrEqual, Less, LessOrEqual};
                tested[own[0]] = matches!(comparison, Equal | Less | LessOrEqual);
                tested[own[1]] = matches!(comparison, Equal | Greater | GreaterOrEqual)
                    && matches!(program[own[0]], Op::Number(_));
            }
            Op::Binary { op: BinaryOp::Arithmetic(Arithmetic::Add | Arithmetic::Mul), .. } => {
                own.iter().for_each(|operand| tested[*operand] = is_tested);
            }
            Op::Aggregate(aggregation) if is_tested && is_lasting_sum(aggregation) => {
                tested[own[0]] = true;
                if let Op::Scan(id) = program[own[0]] {
                    scans[id.0].options.keeps_silent_series = scans[id.0].is_rate();
                }
            }
            Op::Binary { op: BinaryOp::Arithmetic(Arithmetic::Sub | Arithmetic::Div), .. }
            | Op::Set { op: SetOp::And, .. }
            | Op::Map(_)
            | Op::MapWith(_)
            | Op::Clamp
            | Op::Relabel(_) => tested[own[0]] = is_tested,
            Op::Scan(id) => {
                let scan = &mut scans[id.0];
                let keeps_zero = matches!(scan.function, Some(Average | Last | Max | Min | Sum));
                if let Some(subquery) = &mut scan.subquery {
                    keep_silent_series(&mut subquery.plan, is_tested && keeps_zero);
                }
            }
            _ => {}
        }
    }
}

fn is_lasting_sum(Aggregation { op, grouping }: &Aggregation) -> bool {
    *op == AggregateOp::Sum
        && matches!(grouping, Grouping::By(_))
        && !CHURNING_LABELS.iter().any(|label| grouping.keeps(label))
}
