//! Compiles the syntax tree of a query into a plan.
//!
//! The compiler uses an explicit stack instead of recursion, because the tree of a long chain of
//! operators, such as `a + b + c + …`, is as deep as the chain is long.

use std::time::{Duration, UNIX_EPOCH};

use promql_parser::parser::{AtModifier, Call, Expr, Offset, VectorSelector, token};
use tributary_model::{Labels, METRIC_NAME};
use tributary_store::MatchOp;

use super::op::{Op, ScalarFunction};
use super::operators::{aggregation, binary_op, grouping, top, unsupported, without_parens};
use super::order::sorted_by;
use super::relabel::Relabel;
use super::selector::Subquery;
use super::statistic::StatisticCall;
use super::{
    NativeFunction, Plan, RangeFunction, RangeLength, Root, Selector, SelectorId, ValueFunction,
};
use crate::error::Error;
use crate::parse::matchers;
use crate::source::{Aggregation, Grouping, TimeMs, TopK};
use crate::steps::Steps;

/// With a greater parameter of `topk`, the source returns all series.
const MAX_LEADING: f64 = 1000.0;

/// The maximum duration in milliseconds, about 3000 years. Adding it to or subtracting it from an
/// evaluation time cannot overflow.
const MAX_DURATION_MS: u128 = 100_000_000_000_000;

/// `steps`: the evaluation times of the whole query, to which `@ start()` and `@ end()` refer.
pub(crate) fn compile(expr: &Expr, steps: Steps) -> Result<Plan, Error> {
    let mut compiler = Compiler { steps, selectors: Vec::new(), sorts: false };
    let root = match without_parens(expr) {
        Expr::StringLiteral(literal) => Root::Text(literal.val.clone()),
        range @ (Expr::MatrixSelector(_) | Expr::Subquery(_)) => {
            Root::Samples(compiler.range(range, None, None)?)
        }
        other => Root::Program(compiler.program(other)?),
    };
    let sorted_by = sorted_by(expr);
    let Compiler { selectors, sorts, .. } = compiler;
    Ok(Plan { root, selectors, sorted_by, sorts })
}

struct Compiler {
    steps: Steps,
    selectors: Vec<Selector>,
    sorts: bool,
}

/// An item of the explicit stack.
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
        self.note_top_k(&program);
        Ok(program)
    }

    /// Marks each selector that only occurs in an expression such as `topk(10, selector)`.
    fn note_top_k(&mut self, program: &[Op]) {
        for ops in program.windows(3) {
            let [Op::Number(count), Op::Select(id), Op::Top { kept_first, grouping }] = ops else {
                continue;
            };
            let is_use = |op: &&Op| matches!(op, Op::Select(other) if other.0 == id.0);
            if matches!(grouping, Grouping::By(labels) if labels.is_empty())
                && (1.0..=MAX_LEADING).contains(count)
                && program.iter().filter(is_use).count() == 1
            {
                let top_k = TopK { count: *count as usize, kept_first: *kept_first };
                self.selectors[id.0].top_k = Some(top_k);
            }
        }
    }

    fn visit<'a>(&mut self, expr: &'a Expr, tasks: &mut Vec<Task<'a>>) -> Result<(), Error> {
        if let Some(op) = self.select(expr, None)? {
            tasks.push(Task::Emit(op));
            return Ok(());
        }
        match expr {
            Expr::Paren(paren) => tasks.push(Task::Visit(&paren.expr)),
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
                let own = match (op, parameter) {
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
                if let Some(op) = own {
                    tasks.extend([Task::Emit(op), Task::Visit(operand)]);
                    tasks.extend(parameter.map(Task::Visit));
                    return Ok(());
                }
                if op == token::T_GROUP {
                    let (one, _) = ValueFunction::named("one").expect("it is known");
                    tasks.push(Task::Emit(Op::Map(one)));
                }
                let aggregation = aggregation(aggregate)?;
                if let Some(op) = self.select(operand, Some(&aggregation))? {
                    tasks.push(Task::Emit(op));
                } else {
                    tasks.push(Task::Emit(Op::Aggregate(aggregation)));
                    tasks.push(Task::Visit(operand));
                }
            }
            Expr::Call(call) => self.call(call, tasks)?,
            Expr::StringLiteral(_)
            | Expr::VectorSelector(_)
            | Expr::MatrixSelector(_)
            | Expr::Subquery(_)
            | Expr::Extension(_) => {
                return Err(Error::Parse("expected an instant vector or a scalar".into()));
            }
        }
        Ok(())
    }

    /// Compiles a selector with the function and the aggregation that are applied to it, so that
    /// the source can compute all of it. `None` if `expr` is not a selector, nor a range function
    /// of one.
    fn select(
        &mut self,
        expr: &Expr,
        aggregation: Option<&Aggregation>,
    ) -> Result<Option<Op>, Error> {
        let id = match expr {
            Expr::VectorSelector(selector) => {
                self.selector(selector, RangeLength::Lookback, None, aggregation.cloned())?
            }
            Expr::Call(call) => {
                let [argument] = &call.args.args[..] else { return Ok(None) };
                let argument = without_parens(argument);
                match (call.func.name, argument) {
                    ("timestamp", Expr::VectorSelector(selector)) => {
                        let function = Some(RangeFunction::Timestamp);
                        let lookback = RangeLength::Lookback;
                        self.selector(selector, lookback, function, aggregation.cloned())?
                    }
                    ("absent_over_time", _) => return Ok(None),
                    (name, Expr::MatrixSelector(_) | Expr::Subquery(_)) => {
                        let function = RangeFunction::named(name)
                            .ok_or_else(|| unsupported(&format!("function {name}")))?;
                        self.range(argument, Some(function), aggregation.cloned())?
                    }
                    _ => return Ok(None),
                }
            }
            _ => return Ok(None),
        };
        Ok(Some(Op::Select(id)))
    }

    /// Adds the selector of a range vector.
    fn range(
        &mut self,
        expr: &Expr,
        function: Option<RangeFunction>,
        aggregation: Option<Aggregation>,
    ) -> Result<SelectorId, Error> {
        match expr {
            Expr::MatrixSelector(matrix) => {
                let range_length = RangeLength::Range(positive_millis(matrix.range)?);
                self.selector(&matrix.vs, range_length, function, aggregation)
            }
            Expr::Subquery(subquery) => {
                let plan = Box::new(compile(&subquery.expr, self.steps)?);
                let step = subquery.step.map(positive_millis).transpose()?;
                self.selectors.push(Selector {
                    matchers: Vec::new(),
                    offset: offset(subquery.offset.as_ref())?,
                    at: self.at(subquery.at.as_ref())?,
                    subquery: Some(Subquery { plan, step }),
                    range_length: RangeLength::Range(positive_millis(subquery.range)?),
                    function,
                    aggregation,
                    statistic: None,
                    top_k: None,
                });
                Ok(SelectorId(self.selectors.len() - 1))
            }
            _ => Err(Error::Parse("expected a range vector".into())),
        }
    }

    fn at(&self, modifier: Option<&AtModifier>) -> Result<Option<TimeMs>, Error> {
        Ok(match modifier {
            None => None,
            Some(AtModifier::Start) => Some(self.steps.start),
            Some(AtModifier::End) => Some(self.steps.end),
            Some(AtModifier::At(time)) => Some(match time.duration_since(UNIX_EPOCH) {
                Ok(after) => millis(after)?,
                Err(before) => -millis(before.duration())?,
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
            ("histogram_quantile", [_, _]) => {
                return self.histogram_function(Op::HistogramQuantile, &args, tasks);
            }
            ("histogram_fraction", [_, _, _]) => {
                return self.histogram_function(Op::HistogramFraction, &args, tasks);
            }
            ("sort" | "sort_desc", [vector]) => {
                self.sorts = true;
                tasks.extend([Task::Emit(Op::OnlyFloats), Task::Visit(vector)]);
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
                let id = self.range(range, Some(RangeFunction::Last), None)?;
                tasks.push(Task::Emit(Op::Absent(labels_of_absent(range)?)));
                tasks.push(Task::Emit(Op::Select(id)));
                return Ok(());
            }
            ("quantile_over_time", [scalar, range]) | ("predict_linear", [range, scalar]) => {
                let function = RangeFunction::named(call.func.name);
                let id = self.range(range, function, None)?;
                tasks.extend([Task::Emit(Op::Select(id)), Task::Visit(scalar)]);
                return Ok(());
            }
            ("label_replace", [vector, ..]) => {
                let relabel = Relabel::replace([text(1)?, text(2)?, text(3)?, text(4)?])?;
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

    fn histogram_function<'a>(
        &mut self,
        op: Op,
        args: &[&'a Expr],
        tasks: &mut Vec<Task<'a>>,
    ) -> Result<(), Error> {
        tasks.push(Task::Emit(op));
        let mut visited = args;
        if let Some(StatisticCall { statistic, buckets, function, aggregation }) =
            StatisticCall::of(args)
        {
            let range_length = RangeLength::Range(positive_millis(buckets.range)?);
            let selector =
                self.new_selector(&buckets.vs, range_length, Some(function), aggregation)?;
            tasks.push(Task::Emit(Op::Select(
                self.add(Selector { statistic: Some(statistic), ..selector }),
            )));
            visited = &args[..args.len() - 1];
        }
        tasks.extend(visited.iter().rev().copied().map(Task::Visit));
        Ok(())
    }

    fn selector(
        &mut self,
        parsed: &VectorSelector,
        range_length: RangeLength,
        function: Option<RangeFunction>,
        aggregation: Option<Aggregation>,
    ) -> Result<SelectorId, Error> {
        let selector = self.new_selector(parsed, range_length, function, aggregation)?;
        Ok(self.add(selector))
    }

    fn new_selector(
        &self,
        parsed: &VectorSelector,
        range_length: RangeLength,
        function: Option<RangeFunction>,
        aggregation: Option<Aggregation>,
    ) -> Result<Selector, Error> {
        let matchers = matchers(parsed)?;
        let offset = offset(parsed.offset.as_ref())?;
        let at = self.at(parsed.at.as_ref())?;
        let subquery = None;
        let statistic = None;
        Ok(Selector {
            matchers,
            offset,
            at,
            subquery,
            range_length,
            function,
            aggregation,
            statistic,
            top_k: None,
        })
    }

    /// Adds a selector, unless the plan has the same one.
    fn add(&mut self, selector: Selector) -> SelectorId {
        let existing = self.selectors.iter().position(|other| other.is_same(&selector));
        SelectorId(existing.unwrap_or_else(|| {
            self.selectors.push(selector);
            self.selectors.len() - 1
        }))
    }
}

fn offset(parsed: Option<&Offset>) -> Result<TimeMs, Error> {
    Ok(match parsed {
        None => 0,
        Some(Offset::Pos(offset)) => millis(*offset)?,
        Some(Offset::Neg(offset)) => -millis(*offset)?,
    })
}

/// The labels that a selector requires of all its series. Other expressions have none.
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

fn positive_millis(duration: Duration) -> Result<TimeMs, Error> {
    match millis(duration)? {
        0 => Err(Error::Parse("duration must be greater than 0".into())),
        millis => Ok(millis),
    }
}

fn millis(duration: Duration) -> Result<TimeMs, Error> {
    match duration.as_millis() {
        millis if millis <= MAX_DURATION_MS => Ok(millis as TimeMs),
        _ => Err(Error::Duration(format!("{duration:?}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::parse;
    use crate::plan::{Arithmetic, BinaryOp, Matching};
    use crate::source::{AggregateOp, Grouping};

    fn plan(query: &str) -> Result<Plan, Error> {
        compile(&parse(query)?, Steps::instant(0))
    }

    fn error(query: &str) -> String {
        plan(query).expect_err("the query is rejected").to_string()
    }

    #[test]
    fn programs_are_postfix() {
        let Root::Program(program) = plan("-a + 2 * time()").expect("compiles").root else {
            panic!("not a program");
        };
        let binary = |op| Op::Binary {
            op: BinaryOp::Arithmetic(op),
            to_bool: false,
            matching: Matching::Ignoring(Vec::new()),
            group: None,
        };
        assert_eq!(
            program,
            [
                Op::Select(SelectorId(0)),
                Op::Negate,
                Op::Number(2.0),
                Op::Time,
                binary(Arithmetic::Mul),
                binary(Arithmetic::Add),
            ]
        );
    }

    #[test]
    fn equal_selectors_are_fetched_once() {
        let plan = plan("a / a + rate(a[1m]) + a offset 1m").expect("compiles");
        assert_eq!(plan.selectors.len(), 3);
    }

    #[test]
    fn selectors_include_what_is_applied_to_them() {
        let plan = plan("sum by (b, a) ((rate(x[5m]))) + max(-y)").expect("compiles");
        let [rate, plain] = &plan.selectors[..] else { panic!("two selectors") };
        let names = vec!["a".to_owned(), "b".to_owned()];
        let sum = Aggregation { op: AggregateOp::Sum, grouping: Grouping::By(names) };
        assert_eq!((rate.function, &rate.aggregation), (Some(RangeFunction::Rate), &Some(sum)));
        assert_eq!((plain.function, &plain.aggregation), (None, &None));
    }

    #[test]
    fn unsupported_features_are_rejected_by_name() {
        for (query, construct) in [
            ("sort_by_label(a, \"b\")", "function sort_by_label"),
            ("limitk(1, a)", "aggregation limitk"),
            ("a + fill(0) b", "fill"),
            ("{a=\"1\" or b=\"2\"}", "\"or\" between label matchers"),
        ] {
            assert_eq!(error(query), format!("{construct} is not supported yet"), "{query}");
        }
    }

    #[test]
    fn empty_ranges_are_rejected() {
        assert!(error("rate(a[0])").contains("duration must be greater than 0"));
    }
}
