//! Compiles the syntax tree of a query into its logical plan.
//!
//! The compiler uses an explicit stack instead of recursion, because the tree of a long chain of
//! operators, such as `a + b + c + …`, is as deep as the chain is long.

use std::time::{Duration, UNIX_EPOCH};

use promql_parser::parser::{AtModifier, Call, Expr, MatrixSelector, Offset, token};
use tributary_model::{Labels, METRIC_NAME};
use tributary_selection::MatchOp;
use tributary_time::{Millis, Timestamp};

use super::op::{Op, ScalarFunction};
use super::operators::{aggregation, binary_op, grouping, top, unsupported, without_parens};
use super::order::sorted_by;
use super::relabel::Relabel;
use super::scan::Subquery;
use super::{NativeFunction, Plan, RangeFunction, Root, Scan, ScanId, ValueFunction};
use crate::error::Error;
use crate::parse::matchers;
use crate::steps::Steps;

/// The maximum duration, about 3000 years. Adding it to or subtracting it from an evaluation time
/// cannot overflow.
const MAX_DURATION: Millis = Millis::from_secs(100_000_000_000);

/// Compiles a syntax tree into its logical plan. `steps` are the evaluation times of the whole
/// query, to which `@ start()` and `@ end()` refer.
pub(crate) fn compile(expr: &Expr, steps: Steps) -> Result<Plan, Error> {
    let mut compiler = Compiler { steps, scans: Vec::new(), sorts: false };
    let (root, program) = match without_parens(expr) {
        Expr::StringLiteral(literal) => (Root::Text(literal.val.clone()), Vec::new()),
        range @ (Expr::MatrixSelector(_) | Expr::Subquery(_)) => {
            (Root::Samples, vec![compiler.scan(range, None)?])
        }
        other => (Root::Program, compiler.program(other)?),
    };
    let Compiler { scans, sorts, .. } = compiler;
    Ok(Plan { root, program, scans, sorted_by: sorted_by(expr), sorts })
}

struct Compiler {
    steps: Steps,
    scans: Vec<Scan>,
    sorts: bool,
}

/// A pending task of the compiler, which walks the syntax tree with an explicit stack instead of
/// recursion.
enum Task<'a> {
    /// Compile an expression.
    Visit(&'a Expr),
    /// Append an operation to the program.
    Emit(Op),
}

impl Compiler {
    fn program(&mut self, expr: &Expr) -> Result<Vec<Op>, Error> {
        let mut program = Vec::new();
        let mut tasks = vec![Task::Visit(expr)];
        while let Some(task) = tasks.pop() {
            match task {
                Task::Emit(op) => program.push(op),
                Task::Visit(expr) => self.visit(expr, &mut tasks)?,
            }
        }
        Ok(program)
    }

    fn visit<'a>(&mut self, expr: &'a Expr, tasks: &mut Vec<Task<'a>>) -> Result<(), Error> {
        match expr {
            Expr::Paren(paren) => tasks.push(Task::Visit(&paren.expr)),
            Expr::VectorSelector(_) => tasks.push(Task::Emit(self.scan(expr, None)?)),
            Expr::NumberLiteral(literal) => tasks.push(Task::Emit(Op::Number(literal.val))),
            Expr::Unary(unary) => {
                tasks.push(Task::Emit(Op::Negate));
                tasks.push(Task::Visit(&unary.expr));
            }
            Expr::Binary(binary) => {
                tasks.push(Task::Emit(binary_op(binary)?));
                tasks.push(Task::Visit(&binary.rhs));
                tasks.push(Task::Visit(&binary.lhs));
            }
            Expr::Aggregate(aggregate) => {
                let grouping = grouping(aggregate.modifier.as_ref());
                let op = aggregate.op.id();
                let operand = without_parens(&aggregate.expr);
                let parameter = aggregate.param.as_deref().map(without_parens);
                let special_op = match (op, parameter) {
                    (token::T_TOPK | token::T_BOTTOMK, Some(_)) => {
                        let kept_first = top(aggregate.op).expect("it is one of them");
                        Some(Op::Top { kept_first, grouping })
                    }
                    (token::T_QUANTILE, Some(_)) => Some(Op::Quantile(grouping)),
                    (token::T_STDDEV, _) => Some(Op::Deviation { is_root: true, grouping }),
                    (token::T_STDVAR, _) => Some(Op::Deviation { is_root: false, grouping }),
                    (token::T_COUNT_VALUES, Some(Expr::StringLiteral(label))) => {
                        if label.val.is_empty() {
                            return Err(Error::Function("invalid label name \"\"".into()));
                        }
                        tasks.push(Task::Emit(Op::CountValues {
                            label: label.val.clone(),
                            grouping,
                        }));
                        tasks.push(Task::Visit(operand));
                        return Ok(());
                    }
                    _ => None,
                };
                if let Some(op) = special_op {
                    tasks.extend([Task::Emit(op), Task::Visit(operand)]);
                    tasks.extend(parameter.map(Task::Visit));
                    return Ok(());
                }
                if op == token::T_GROUP {
                    tasks.push(Task::Emit(Op::Ones));
                }
                tasks.push(Task::Emit(Op::Aggregate(aggregation(aggregate)?)));
                tasks.push(Task::Visit(operand));
            }
            Expr::Call(call) => self.call(call, tasks)?,
            Expr::StringLiteral(_)
            | Expr::MatrixSelector(_)
            | Expr::Subquery(_)
            | Expr::Extension(_) => {
                return Err(Error::Parse("expected an instant vector or a scalar".into()));
            }
        }
        Ok(())
    }

    /// Adds the scan of a selector or a subquery.
    fn scan(&mut self, expr: &Expr, function: Option<RangeFunction>) -> Result<Op, Error> {
        let mut scan = Scan { function, ..Scan::default() };
        let (parsed_offset, at) = match expr {
            Expr::VectorSelector(selector) => {
                scan.matchers = matchers(selector)?;
                (&selector.offset, &selector.at)
            }
            Expr::MatrixSelector(MatrixSelector { vs, range }) => {
                scan.matchers = matchers(vs)?;
                scan.range = Some(positive_millis(*range)?);
                (&vs.offset, &vs.at)
            }
            Expr::Subquery(subquery) => {
                let plan = Box::new(compile(&subquery.expr, self.steps)?);
                let step = subquery.step.map(positive_millis).transpose()?;
                scan.subquery = Some(Subquery { plan, step });
                scan.range = Some(positive_millis(subquery.range)?);
                (&subquery.offset, &subquery.at)
            }
            _ => return Err(Error::Parse("expected a range vector".into())),
        };
        scan.matchers.sort_by(|a, b| a.name().cmp(b.name()));
        scan.offset = offset(parsed_offset.as_ref())?;
        scan.at = self.at(at.as_ref())?;
        self.scans.push(scan);
        Ok(Op::Scan(ScanId(self.scans.len() - 1)))
    }

    fn at(&self, modifier: Option<&AtModifier>) -> Result<Option<Timestamp>, Error> {
        Ok(match modifier {
            None => None,
            Some(AtModifier::Start) => Some(self.steps.start),
            Some(AtModifier::End) => Some(self.steps.end),
            Some(AtModifier::At(time)) => Some(match time.duration_since(UNIX_EPOCH) {
                Ok(after) => Timestamp::EPOCH + millis(after)?,
                Err(before) => Timestamp::EPOCH - millis(before.duration())?,
            }),
        })
    }

    fn call<'a>(&mut self, call: &'a Call, tasks: &mut Vec<Task<'a>>) -> Result<(), Error> {
        let args: Vec<&Expr> = call.args.args.iter().map(|arg| without_parens(arg)).collect();
        let text = |index: usize| match args.get(index) {
            Some(Expr::StringLiteral(literal)) => Ok(literal.val.clone()),
            _ => Err(Error::Parse(format!("{} expects a string", call.func.name))),
        };
        let op = match (call.func.name, &args[..]) {
            ("time", []) => Op::Time,
            ("pi", []) => Op::Number(std::f64::consts::PI),
            ("vector", [_]) => Op::VectorOf,
            ("scalar", [_]) => Op::ScalarOf,
            ("histogram_quantile", [_, _]) => Op::HistogramQuantile,
            ("histogram_fraction", [_, _, _]) => Op::HistogramFraction,
            ("sort" | "sort_desc", [vector]) => {
                self.sorts = true;
                tasks.extend([Task::Emit(Op::OnlyFloats), Task::Visit(vector)]);
                return Ok(());
            }
            ("timestamp", [selector @ Expr::VectorSelector(_)]) => {
                tasks.push(Task::Emit(self.scan(selector, Some(RangeFunction::Timestamp))?));
                return Ok(());
            }
            ("timestamp", [_]) => Op::EvaluationTime,
            ("round", [vector]) => {
                tasks.push(Task::Emit(Op::MapWith(ScalarFunction::Round)));
                tasks.extend([Task::Emit(Op::Number(1.0)), Task::Visit(vector)]);
                return Ok(());
            }
            ("round", [_, _]) => Op::MapWith(ScalarFunction::Round),
            ("clamp_min", [_, _]) => Op::MapWith(ScalarFunction::AtLeast),
            ("clamp_max", [_, _]) => Op::MapWith(ScalarFunction::AtMost),
            ("clamp", [_, _, _]) => Op::Clamp,
            ("absent", [vector]) => Op::Absent(labels_of_absent(vector)?),
            ("absent_over_time", [range]) => {
                // This function keeps the names, so that series of different metrics cannot
                // collide.
                let scan = self.scan(range, Some(RangeFunction::Last))?;
                tasks.extend([Op::Absent(labels_of_absent(range)?), scan].map(Task::Emit));
                return Ok(());
            }
            ("quantile_over_time", [scalar, range]) | ("predict_linear", [range, scalar]) => {
                let scan = self.scan(range, RangeFunction::named(call.func.name))?;
                tasks.extend([Task::Emit(scan), Task::Visit(scalar)]);
                return Ok(());
            }
            (name, [range @ (Expr::MatrixSelector(_) | Expr::Subquery(_))]) => {
                let function = RangeFunction::named(name)
                    .ok_or_else(|| unsupported(&format!("function {name}")))?;
                tasks.push(Task::Emit(self.scan(range, Some(function))?));
                return Ok(());
            }
            ("label_replace", [vector, ..]) => {
                let relabel = Relabel::replace(text(1)?, text(2)?, text(3)?, &text(4)?)?;
                tasks.extend([Task::Emit(Op::Relabel(relabel)), Task::Visit(vector)]);
                return Ok(());
            }
            ("label_join", [vector, ..]) => {
                let from = (3..args.len()).map(text).collect::<Result<_, _>>()?;
                let relabel = Relabel::join(text(1)?, text(2)?, from)?;
                tasks.extend([Task::Emit(Op::Relabel(relabel)), Task::Visit(vector)]);
                return Ok(());
            }
            (name, args) => match (ValueFunction::named(name), args) {
                (Some((function, _)), [_]) => Op::Map(function),
                // The functions of dates.
                (Some((function, _)), []) => {
                    tasks.extend([Op::Map(function), Op::VectorOf, Op::Time].map(Task::Emit));
                    return Ok(());
                }
                _ => Op::HistogramFunctions(
                    NativeFunction::named(name)
                        .ok_or_else(|| unsupported(&format!("function {name}")))?,
                ),
            },
        };
        tasks.push(Task::Emit(op));
        tasks.extend(args.into_iter().rev().map(Task::Visit));
        Ok(())
    }
}

fn offset(parsed: Option<&Offset>) -> Result<Millis, Error> {
    Ok(match parsed {
        None => Millis::ZERO,
        Some(Offset::Pos(offset)) => millis(*offset)?,
        Some(Offset::Neg(offset)) => -millis(*offset)?,
    })
}

/// Returns the labels that `absent` gives its result: those that a selector requires of all its
/// series. Other expressions have none.
fn labels_of_absent(expr: &Expr) -> Result<Labels, Error> {
    let selector = match expr {
        Expr::VectorSelector(selector) => selector,
        Expr::MatrixSelector(matrix) => &matrix.vs,
        _ => return Ok(Labels::default()),
    };
    let mut labels = Labels::default();
    let mut ambiguous = Vec::new();
    for matcher in matchers(selector)?.iter().filter(|matcher| matcher.name() != METRIC_NAME) {
        if matcher.op() == MatchOp::Equal && labels.get(matcher.name()).is_none() {
            labels.set(matcher.name(), matcher.value());
        } else {
            ambiguous.push(matcher.name().to_owned());
        }
    }
    labels.retain(|name| !ambiguous.iter().any(|other| other == name));
    Ok(labels)
}

fn positive_millis(duration: Duration) -> Result<Millis, Error> {
    match millis(duration)? {
        Millis::ZERO => Err(Error::Parse("duration must be greater than 0".into())),
        millis => Ok(millis),
    }
}

fn millis(duration: Duration) -> Result<Millis, Error> {
    match Millis::from_duration(duration) {
        millis if millis <= MAX_DURATION => Ok(millis),
        _ => Err(Error::Duration(format!("{duration:?}"))),
    }
}
