//! Writes a plan, with its scans and operations in PromQL as far as that has words for them.

use std::fmt::{self, Display, Formatter};

use serde::Serialize;
use tributary_model::{Duration, METRIC_NAME};
use tributary_selection::{MatchOp, Matcher};
use tributary_time::Millis;
use ts_rs::TS;

use super::{GroupSide, Matching, Op, Plan, RangeFunction, Root, Scan};
use crate::fine::Statistic;
use crate::scan::Output;
use crate::source::{Aggregation, Grouping};

/// A step of a query's plan. Its operands are the following steps that are one level deeper.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, TS)]
#[ts(optional_fields)]
pub struct PlanStep {
    pub depth: usize,
    pub text: String,
    /// If the step reads data, the number of its scan. The matching entry in the query report's
    /// `reads` has the same `scan`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scan: Option<usize>,
}

/// Writes matchers in PromQL.
pub struct SelectorText<'a>(pub &'a [Matcher]);

impl Plan {
    /// Appends the steps of this plan to `steps`, from the result down to the scans, beginning at
    /// the indentation `depth`.
    pub(crate) fn describe(&self, depth: usize, steps: &mut Vec<PlanStep>) {
        if let Root::Text(text) = &self.root {
            return steps.push(PlanStep { depth, text: format!("{text:?}"), scan: None });
        }
        let operands = self.operands();
        let mut waiting = vec![(self.program.len() - 1, depth)];
        while let Some((position, depth)) = waiting.pop() {
            waiting.extend(operands[position].iter().rev().map(|operand| (*operand, depth + 1)));
            let op = &self.program[position];
            let Op::Scan(id) = op else {
                steps.push(PlanStep { depth, text: op.to_string(), scan: None });
                continue;
            };
            let scan = &self.scans[id.0];
            if let Some(subquery) = &scan.subquery {
                steps.push(PlanStep { depth, text: scan.to_string(), scan: None });
                subquery.plan.describe(depth + 1, steps);
            } else {
                let text = format!("scan {scan}{}", scan.remarks());
                steps.push(PlanStep { depth, text, scan: Some(scan.number) });
            }
        }
    }
}

impl Scan {
    /// Describes the options of the scan that PromQL has no syntax for, such as ", as samples".
    fn remarks(&self) -> String {
        let mut remarks = String::new();
        if !self.options.computes_samples && !self.options.computes_deltas {
            remarks += ", as samples";
        }
        if self.options.keeps_silent_series {
            remarks += ", with silent series";
        }
        match self.options.output {
            Output::TopK(top_k) => {
                remarks += &format!(", for {} {}", top_k.kept_first, top_k.count);
            }
            Output::Histograms => remarks += ", as histograms",
            Output::Values | Output::Statistic(_) => {}
        }
        remarks
    }
}

impl Display for Scan {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let duration = |length: Millis| Duration::ms(length.as_ms().unsigned_abs()).to_string();
        let mut text = match &self.subquery {
            Some(_) => "subquery".into(),
            None => SelectorText(&self.matchers).to_string(),
        };
        if let Some(range) = self.range {
            let step = match &self.subquery {
                Some(subquery) => format!(":{}", subquery.step.map(duration).unwrap_or_default()),
                None => String::new(),
            };
            text += &format!("[{}{step}]", duration(range));
        }
        if let Some(at) = self.at {
            text += &format!(" @ {}", at.as_secs_f64());
        }
        if self.offset != Millis::ZERO {
            let sign = if self.offset < Millis::ZERO { "-" } else { "" };
            text += &format!(" offset {sign}{}", duration(self.offset));
        }
        if let Some(function) = self.function.map(RangeFunction::name) {
            text = format!("{function}({text})");
        }
        if let Some(aggregation) = &self.aggregation {
            text = format!("{aggregation} ({text})");
        }
        match self.statistic {
            None => f.write_str(&text),
            Some(Statistic::Quantile(quantile)) => {
                write!(f, "histogram_quantile({quantile}, {text})")
            }
            Some(Statistic::Fraction(lower, upper)) => {
                write!(f, "histogram_fraction({lower}, {upper}, {text})")
            }
        }
    }
}

impl Display for Op {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let name = match self {
            Op::Number(value) => return write!(f, "{value}"),
            Op::Binary { op, to_bool, matching, group } => {
                write!(f, "{}{}{matching}", op.symbol(), if *to_bool { " bool" } else { "" })?;
                return match group {
                    Some(GroupSide::Left(names)) => write!(f, " group_left ({})", names.join(", ")),
                    Some(GroupSide::Right(names)) => {
                        write!(f, " group_right ({})", names.join(", "))
                    }
                    None => Ok(()),
                };
            }
            Op::Set { op, matching } => {
                return write!(f, "{}{matching}", ["and", "or", "unless"][*op as usize]);
            }
            Op::Aggregate(aggregation) => return write!(f, "{aggregation}"),
            Op::Top { kept_first, grouping } => return write!(f, "{kept_first}{grouping}"),
            Op::Quantile(grouping) => return write!(f, "quantile{grouping}"),
            Op::CountValues { label, grouping } => {
                return write!(f, "count_values {label:?}{grouping}");
            }
            Op::Deviation { is_root, grouping } => {
                return write!(f, "{}{grouping}", if *is_root { "stddev" } else { "stdvar" });
            }
            Op::Relabel(relabel) => return write!(f, "set the label {}", relabel.target()),
            Op::Map(function) => function.0,
            Op::MapWith(function) => ["round", "clamp_min", "clamp_max"][*function as usize],
            Op::HistogramFunctions(function) => function.name(),
            Op::Scan(_) => "scan",
            Op::Time => "time",
            Op::Negate => "negate",
            Op::VectorOf => "vector",
            Op::ScalarOf => "scalar",
            Op::Ones => "group",
            Op::Clamp => "clamp",
            Op::EvaluationTime => "timestamp",
            Op::OnlyFloats => "sort",
            Op::Absent(_) => "absent",
            Op::HistogramQuantile => "histogram_quantile",
            Op::HistogramFraction => "histogram_fraction",
        };
        f.write_str(name)
    }
}

impl Display for Aggregation {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", ["sum", "avg", "min", "max", "count"][self.op as usize], self.grouping)
    }
}

/// Writes the `by` or `without` clause with a leading space, or nothing for `by ()`.
impl Display for Grouping {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Grouping::By(names) if names.is_empty() => Ok(()),
            Grouping::By(names) => write!(f, " by ({})", names.join(", ")),
            Grouping::Without(names) => write!(f, " without ({})", names.join(", ")),
        }
    }
}

/// Writes the `on` or `ignoring` clause with a leading space, or nothing for `ignoring ()`.
impl Display for Matching {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Matching::Ignoring(names) if names.is_empty() => Ok(()),
            Matching::Ignoring(names) => write!(f, " ignoring ({})", names.join(", ")),
            Matching::On(names) => write!(f, " on ({})", names.join(", ")),
        }
    }
}

impl Display for SelectorText<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let is_name =
            |matcher: &&Matcher| matcher.name() == METRIC_NAME && matcher.op() == MatchOp::Equal;
        let name = self.0.iter().find(is_name).map_or("", Matcher::value);
        let others = self.0.iter().filter(|matcher| !is_name(matcher));
        let others = others.map(Matcher::to_string).collect::<Vec<_>>().join(", ");
        if others.is_empty() { f.write_str(name) } else { write!(f, "{name}{{{others}}}") }
    }
}
