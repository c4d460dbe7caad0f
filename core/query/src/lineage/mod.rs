//! The **lineage** of a query: from which stored series each of its results is made, and whether a
//! result can appear only because some of them are missing (decision 0110).
//!
//! For example, the result `{region="eu"}` of `sum by (region) (rate(calls[5m])) < 1` is made of
//! the series `calls{region="eu"}`, and appears if their data is late. With `> 100` it would not.
//!
//! The analysis runs the query's logical plan with lineages in the place of series. No IO.

mod bias;

use std::collections::{BTreeMap, BTreeSet};

use tributary_model::{Labels, METRIC_NAME};
use tributary_selection::Matcher;
use tributary_time::{Millis, Timestamp};

use self::bias::Bias;
use crate::error::Error;
use crate::parse::parse;
use crate::plan::{
    Arithmetic, BinaryOp, Comparison, GroupSide, Matching, Op, Plan, RangeFunction, Scan, SetOp,
    compile,
};
use crate::source::{AggregateOp, Aggregation, Grouping};
use crate::steps::Steps;

/// The most sources that a lineage lists. More are replaced by one, which stands for all series of
/// the tenant.
const MAX_SOURCES: usize = 2048;
/// The functions whose result rises with their argument.
const RISING: [&str; 7] = ["ceil", "floor", "exp", "sqrt", "ln", "log2", "log10"];
/// The labels that usually say where a series comes from. Two sums that select different values of
/// them can lack different data.
const ORIGINS: [&str; 9] = [
    "region",
    "zone",
    "site",
    "cluster",
    "namespace",
    "service",
    "service_name",
    "job",
    "instance",
];

#[derive(Clone, Debug, Default)]
pub struct Lineage {
    pub sources: Vec<Source>,
    bias: Bias,
}

/// A selector on which a query depends, directly or through recording rules.
#[derive(Clone, Debug)]
pub struct Source {
    pub matchers: Vec<Matcher>,
    /// Whether a result can appear merely because data of this source is missing.
    pub can_mislead: bool,
    /// Whether a result appears because a rate of this source is low, as with `rate(x[5m]) == 0`.
    pub is_tested_for_being_low: bool,
    /// The labels that the query preserves: a result has the same values of them as all the series
    /// of this source from which it is computed.
    shared: Grouping,
    /// The labels that recording rules have given to all results that come from this source.
    recorded_labels: Vec<(String, String)>,
    /// Set if some low parts of a result's series are enough to make the result low, as with `min(x)`,
    /// or to cause it, as with `count(x == 0)`. It has the labels that tell these parts apart.
    pub parts: Option<Grouping>,
    /// How many of the `parts` have to be low: 4 for `count(x == 0) > 3`.
    pub needed_parts: u64,
}

/// A callback that returns the lineage of the series that a selector reads, if recording rules
/// write them.
type Recorded<'a> = &'a mut dyn FnMut(&[Matcher]) -> Option<Lineage>;

/// What is known about an operand on the stack while a plan is run with lineages in the place of
/// series.
#[derive(Default)]
struct Operand {
    lineage: Lineage,
    is_scalar: bool,
    constant: Option<f64>,
}

impl Source {
    /// Returns those labels of a query's result that it shares with all the series of this source
    /// from which it is computed.
    pub fn shared_labels<'a>(
        &'a self,
        result: &'a Labels,
    ) -> impl Iterator<Item = (&'a str, &'a str)> {
        result.iter().filter(|(name, _)| self.shares(name))
    }

    /// Whether a result with these labels may come from this source.
    pub fn may_yield(&self, result: &Labels) -> bool {
        let value_of = |name: &str| result.get(name).unwrap_or_default();
        let mut on_shared = self.matchers.iter().filter(|matcher| self.shares(matcher.name()));
        on_shared.all(|matcher| matcher.matches(value_of(matcher.name())))
            && self.recorded_labels.iter().all(|(name, value)| value_of(name) == value)
    }

    fn shares(&self, label: &str) -> bool {
        keeps(&self.shared, label)
    }

    fn group(&mut self, grouping: &Grouping) {
        self.recorded_labels.retain(|(name, _)| keeps(grouping, name));
        narrow(&mut self.shared, grouping);
        if let Some(parts) = self.parts.as_mut().filter(|_| !self.is_tested_for_being_low) {
            narrow(parts, grouping);
        }
    }
}

/// Reduces the labels that `kept` keeps to those that `grouping` keeps too.
fn narrow(kept: &mut Grouping, grouping: &Grouping) {
    match (grouping, &mut *kept) {
        (Grouping::By(names), _) => {
            let both = names.iter().filter(|name| keeps(kept, name));
            *kept = Grouping::By(both.cloned().collect());
        }
        (Grouping::Without(dropped), Grouping::By(names)) => {
            names.retain(|name| !dropped.contains(name));
        }
        (Grouping::Without(dropped), Grouping::Without(names)) => {
            names.extend_from_slice(dropped);
            names.sort_unstable();
            names.dedup();
        }
    }
}

/// As [`Grouping::keeps`], but for names that need not be sorted.
fn keeps(grouping: &Grouping, label: &str) -> bool {
    match grouping {
        Grouping::By(names) => names.iter().any(|name| name == label),
        Grouping::Without(names) => label != METRIC_NAME && names.iter().all(|name| name != label),
    }
}

impl Lineage {
    pub fn from_query(query: &str, recorded: Recorded<'_>) -> Result<Self, Error> {
        Ok(plan_lineage(&compile(&parse(query)?, Steps::instant(Timestamp::EPOCH))?, recorded))
    }

    /// The lineage of results that may come from any series, and may appear if any is missing.
    pub fn unknown() -> Self {
        let all = Lineage { sources: vec![every_series(Vec::new())], bias: Bias::default() };
        all.grouped(&Grouping::By(Vec::new())).misleading()
    }

    /// About the memory that the lineage takes.
    pub fn bytes(&self) -> usize {
        let mut bytes = size_of_val(&*self.sources);
        for Source { matchers, shared, recorded_labels, .. } in &self.sources {
            let (Grouping::By(names) | Grouping::Without(names)) = shared;
            bytes += size_of_val(&**matchers) + size_of_val(&**names);
            bytes += names.iter().map(String::len).sum::<usize>();
            bytes += size_of_val(&**recorded_labels);
            bytes +=
                recorded_labels.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
            bytes += matchers.iter().map(|own| own.name().len() + own.value().len()).sum::<usize>();
        }
        bytes
    }

    /// Returns the lineage of the same results after the given labels were set or removed.
    #[must_use]
    pub fn without_labels(self, labels: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.grouped(&Grouping::Without(labels.into_iter().map(Into::into).collect()))
    }

    /// Returns the lineage of the same results after a recording rule has added these labels.
    #[must_use]
    pub fn with_recorded_labels(mut self, labels: &BTreeMap<String, String>) -> Self {
        for source in &mut self.sources {
            source.recorded_labels.extend(labels.clone());
        }
        self
    }

    /// Returns the lineage of only those results that a selector matches.
    #[must_use]
    pub fn selected_by(mut self, matchers: &[Matcher]) -> Self {
        for source in &mut self.sources {
            let shared = matchers.iter().filter(|matcher| source.shares(matcher.name()));
            let shared: Vec<_> = shared.cloned().collect();
            source.matchers.extend(shared);
        }
        self
    }

    /// Returns the lineage in which no source counts as tested for being low.
    #[must_use]
    pub fn untested(mut self) -> Self {
        for source in &mut self.sources {
            if std::mem::take(&mut source.is_tested_for_being_low) {
                source.parts = None;
                source.needed_parts = 1;
            }
        }
        self
    }

    /// Returns the lineage of the results of several queries together.
    pub fn union_of(lineages: impl IntoIterator<Item = Lineage>) -> Self {
        let mut all = Lineage::default();
        for Lineage { sources, bias } in lineages {
            all.sources.extend(sources);
            all.bias = all.bias.with(bias);
        }
        all.limited()
    }

    fn union(self, other: Lineage) -> Self {
        let bias = self.bias.with(other.bias);
        self.joined(other, bias)
    }

    fn joined(mut self, other: Lineage, bias: Bias) -> Self {
        let has_both = !self.sources.is_empty() && !other.sources.is_empty();
        self.sources.extend(other.sources);
        self.bias = bias;
        if has_both { self.limited() } else { self }
    }

    /// Removes repeated sources, and merges all into one if there are too many.
    fn limited(mut self) -> Self {
        let key = |source: &Source| {
            let matchers: Vec<_> = source.matchers.iter().map(Matcher::to_string).collect();
            let Source {
                shared,
                can_mislead,
                is_tested_for_being_low,
                recorded_labels,
                parts,
                needed_parts,
                ..
            } = source;
            format!(
                "{matchers:?} {shared:?} {can_mislead} {is_tested_for_being_low} {recorded_labels:?} {parts:?} {needed_parts}"
            )
        };
        let mut known = BTreeSet::new();
        self.sources.retain(|source| known.insert(key(source)));
        if self.sources.len() > MAX_SOURCES {
            let can_mislead = self.sources.iter().any(|source| source.can_mislead);
            let is_tested_for_being_low =
                self.sources.iter().any(|own| own.is_tested_for_being_low);
            let mut merged =
                Source { can_mislead, is_tested_for_being_low, ..every_series(Vec::new()) };
            for source in &self.sources {
                merged.group(&source.shared);
            }
            self.sources = vec![merged];
        }
        self
    }

    fn grouped(mut self, grouping: &Grouping) -> Self {
        for source in &mut self.sources {
            source.group(grouping);
        }
        self
    }

    fn biased(self, bias: Bias) -> Self {
        Lineage { bias, ..self }
    }

    fn misleading(mut self) -> Self {
        for source in &mut self.sources {
            source.can_mislead = true;
        }
        self
    }

    /// The lineage after a comparison that is true if the values are low.
    fn tested_for_being_low(mut self) -> Self {
        for source in &mut self.sources {
            source.is_tested_for_being_low |= matches!(self.bias, Bias::Low { .. });
        }
        self
    }

    fn aggregated(mut self, Aggregation { op, grouping }: &Aggregation) -> Self {
        let bias = match (op, self.bias) {
            (AggregateOp::Sum | AggregateOp::Count, Bias::Low { .. }) => self.bias,
            (AggregateOp::Sum, Bias::None) | (AggregateOp::Count, _) => {
                Bias::Low { reach: Millis::ZERO }
            }
            (AggregateOp::Sum, _) => Bias::Any,
            (AggregateOp::Avg | AggregateOp::Min | AggregateOp::Max, bias) => bias,
        };
        for source in &mut self.sources {
            let has_parts = *op == AggregateOp::Min || source.is_tested_for_being_low;
            let parts = has_parts.then(|| source.parts.take().unwrap_or(source.shared.clone()));
            source.group(grouping);
            source.parts = parts;
        }
        self.biased(bias)
    }
}

fn every_series(matchers: Vec<Matcher>) -> Source {
    Source {
        matchers,
        can_mislead: false,
        is_tested_for_being_low: false,
        shared: Grouping::Without(Vec::new()),
        recorded_labels: Vec::new(),
        parts: None,
        needed_parts: 1,
    }
}

fn plan_lineage(plan: &Plan, recorded: Recorded<'_>) -> Lineage {
    let mut stack = Vec::new();
    for op in &plan.program {
        let result = apply(op, plan, &mut stack, recorded);
        stack.push(result);
    }
    stack.pop().unwrap_or_default().lineage
}

fn apply(op: &Op, plan: &Plan, stack: &mut Vec<Operand>, recorded: Recorded<'_>) -> Operand {
    let mut pop = || stack.pop().expect("the plan has an operand for each operation");
    let no_labels = Grouping::By(Vec::new());
    let scalar = |lineage, constant| Operand { lineage, is_scalar: true, constant };
    let lineage = match op {
        Op::Number(value) => return scalar(Lineage::default(), Some(*value)),
        // If a timestamp sample is not renewed, the clock seems too high in comparison.
        Op::Time => return scalar(Lineage::default().biased(Bias::High), None),
        Op::ScalarOf => return scalar(pop().lineage.grouped(&no_labels), None),
        Op::Negate => {
            let Operand { lineage, is_scalar, constant } = pop();
            let bias = lineage.bias.negated();
            let constant = constant.map(|value| -value);
            return Operand { lineage: lineage.biased(bias), is_scalar, constant };
        }
        Op::Binary { op, to_bool, matching, group } => {
            let right = pop();
            return binary(*op, *to_bool, matching, group.as_ref(), pop(), right);
        }
        Op::Set { op, matching } => {
            let right = pop().lineage;
            set(*op, &by_matching(matching), pop().lineage, right)
        }
        Op::Scan(id) => {
            let scan = &plan.scans[id.0];
            let lineage = scan_lineage(scan, recorded);
            let parameters = scan.function.is_some_and(RangeFunction::takes_scalar).into();
            with_parameters(lineage, parameters, &mut pop)
        }
        Op::Aggregate(aggregation) => pop().lineage.aggregated(aggregation),
        Op::Top { grouping, .. } | Op::Quantile(grouping) => {
            with_parameters(pop().lineage.grouped(grouping), 1, &mut pop)
        }
        Op::CountValues { label, grouping } => {
            let counts = pop().lineage.grouped(grouping).without_labels([label]);
            counts.biased(Bias::Low { reach: Millis::ZERO })
        }
        Op::Deviation { grouping, .. } => {
            let lineage = pop().lineage.grouped(grouping);
            let bias = lineage.bias.scrambled();
            lineage.biased(bias)
        }
        Op::Map(function) => {
            let lineage = pop().lineage;
            let bias = match function.0 {
                name if RISING.contains(&name) => lineage.bias,
                "abs" => lineage.bias.scrambled(),
                _ => Bias::None,
            };
            lineage.biased(bias)
        }
        Op::MapWith(_) | Op::Clamp => {
            let count = if *op == Op::Clamp { 2 } else { 1 };
            let parameters = with_parameters(Lineage::default(), count, &mut pop);
            pop().lineage.union(parameters)
        }
        Op::HistogramQuantile | Op::HistogramFraction => {
            let count = if *op == Op::HistogramFraction { 2 } else { 1 };
            let histograms = pop().lineage.without_labels(["le"]).biased(Bias::None);
            with_parameters(histograms, count, &mut pop)
        }
        Op::Absent(_) => {
            pop().lineage.grouped(&no_labels).untested().misleading().biased(Bias::None)
        }
        Op::Relabel(relabel) => pop().lineage.without_labels([relabel.target()]),
        Op::EvaluationTime | Op::Ones => pop().lineage.biased(Bias::None),
        Op::VectorOf | Op::OnlyFloats | Op::HistogramFunctions(_) => pop().lineage,
    };
    Operand { lineage, ..Operand::default() }
}

/// Pops `count` scalar parameters from the stack, and adds their sources to a lineage.
fn with_parameters(
    mut lineage: Lineage,
    count: usize,
    pop: &mut impl FnMut() -> Operand,
) -> Lineage {
    for _ in 0..count {
        lineage = lineage.union(pop().lineage.biased(Bias::None));
    }
    lineage
}

fn scan_lineage(scan: &Scan, recorded: Recorded<'_>) -> Lineage {
    use RangeFunction::*;

    let read = match &scan.subquery {
        Some(subquery) => plan_lineage(&subquery.plan, recorded),
        None => recorded(&scan.matchers).unwrap_or_else(|| Lineage {
            sources: vec![every_series(scan.matchers.clone())],
            bias: Bias::None,
        }),
    };
    let reach = scan.range.unwrap_or_default() + scan.offset;
    let bias = match (scan.function, read.bias) {
        (Some(Rate | Increase | InstantRate | Changes | Resets | Count), _)
        | (Some(Sum), Bias::None) => Bias::Low { reach },
        (Some(Present | Timestamp), _) => Bias::None,
        (Some(Delta | InstantDelta | Derivative | PredictLinear), bias)
        | (Some(StandardDeviation | Variance), bias) => bias.scrambled(),
        (_, Bias::Low { reach: own }) => Bias::Low { reach: own + reach },
        (_, bias) => bias,
    };
    read.biased(bias)
}

fn binary(
    op: BinaryOp,
    to_bool: bool,
    matching: &Matching,
    group: Option<&GroupSide>,
    mut left: Operand,
    mut right: Operand,
) -> Operand {
    let (bias, can_mislead) = match op {
        BinaryOp::Arithmetic(op) => (bias_of_arithmetic(op, &left, &right), false),
        BinaryOp::Comparison(op) if to_bool => (bias_of_comparison(op, &left, &right), false),
        BinaryOp::Comparison(op) => {
            let filtered = if left.is_scalar { &right } else { &left };
            let truth = bias_of_comparison(op, &left, &right);
            (filtered.lineage.bias, matches!(truth, Bias::High | Bias::Any))
        }
        BinaryOp::Trim(_) => (left.lineage.bias, false),
    };
    if let BinaryOp::Comparison(op) = op {
        let least = least_count(op, left.constant, right.constant);
        let sources = left.lineage.sources.iter_mut().chain(&mut right.lineage.sources);
        for source in sources.filter(|source| source.is_tested_for_being_low) {
            match least {
                Some(least) => source.needed_parts = source.needed_parts.max(least),
                None => source.parts = None,
            }
        }
    }
    if can_mislead && let BinaryOp::Comparison(op) = op {
        match (op, left.constant, right.constant) {
            (Comparison::Less | Comparison::LessOrEqual, ..)
            | (Comparison::Equal, _, Some(0.0)) => {
                left.lineage = left.lineage.tested_for_being_low();
            }
            (Comparison::Greater | Comparison::GreaterOrEqual, ..)
            | (Comparison::Equal, Some(0.0), _) => {
                right.lineage = right.lineage.tested_for_being_low();
            }
            (Comparison::Equal | Comparison::NotEqual, ..) => {}
        }
    }
    let is_scalar = left.is_scalar && right.is_scalar;
    let matched = by_matching(matching);
    let (left, right) = match (left.lineage, right.lineage, group) {
        (first, second, _) if left.is_scalar || right.is_scalar => (first, second),
        (many, one, Some(GroupSide::Left(copied)))
        | (one, many, Some(GroupSide::Right(copied))) => {
            (many.without_labels(copied), one.grouped(&matched))
        }
        (first, second, None) => (first.grouped(&matched), second.grouped(&matched)),
    };
    let lineage = left.joined(right, bias);
    let lineage = if can_mislead { lineage.misleading() } else { lineage };
    Operand { lineage, is_scalar, constant: None }
}

/// The least count from which on a comparison with these constant operands holds, if there is one.
fn least_count(op: Comparison, left: Option<f64>, right: Option<f64>) -> Option<u64> {
    use Comparison::*;

    let whole = |constant: f64| (constant.fract() == 0.0).then_some(constant as u64);
    match (left, op, right) {
        (_, NotEqual, Some(0.0)) | (Some(0.0), NotEqual, _) => Some(1),
        (_, Greater, Some(bound)) | (Some(bound), Less, _) => Some(whole(bound)?.saturating_add(1)),
        (_, GreaterOrEqual, Some(bound)) | (Some(bound), LessOrEqual, _) => whole(bound),
        _ => None,
    }
}

fn bias_of_arithmetic(op: Arithmetic, left: &Operand, right: &Operand) -> Bias {
    // Consumers and producers have different metrics, and may be at different sites.
    let tells_apart = |label: &str| label == METRIC_NAME && op == Arithmetic::Sub;
    let [left_bias, right_bias] = biases(&left.lineage, &right.lineage, tells_apart);
    let bias = match op {
        Arithmetic::Add => return left_bias.with(right_bias),
        Arithmetic::Sub => return left_bias.minus(right_bias),
        Arithmetic::Mod | Arithmetic::Pow | Arithmetic::Atan2 => {
            return left_bias.with(right_bias).scrambled();
        }
        Arithmetic::Mul => left_bias.with(right_bias),
        Arithmetic::Div => left_bias.divided_by(right_bias),
    };
    match left.constant.or(right.constant) {
        Some(0.0) => Bias::None,
        Some(..0.0) => bias.negated(),
        _ => bias,
    }
}

/// Returns the bias of a comparison's result, taken as 0 for false and 1 for true.
fn bias_of_comparison(op: Comparison, left: &Operand, right: &Operand) -> Bias {
    let [left_bias, right_bias] = biases(&left.lineage, &right.lineage, |_| false);
    let bias = left_bias.divided_by(right_bias);
    match op {
        Comparison::Greater | Comparison::GreaterOrEqual => bias,
        Comparison::NotEqual if right.constant == Some(0.0) => bias,
        Comparison::Less | Comparison::LessOrEqual => bias.negated(),
        Comparison::Equal | Comparison::NotEqual => bias.scrambled(),
    }
}

/// Returns the biases of the two operands of a binary operation. The biases of two sums can cancel
/// out only if both lack the same series. So both count as unknown if their matchers differ on a
/// label in `ORIGINS`, or on one for which `tells_apart` is true.
fn biases(left: &Lineage, right: &Lineage, tells_apart: impl Fn(&str) -> bool) -> [Bias; 2] {
    let origins = |lineage: &Lineage| {
        lineage
            .sources
            .iter()
            .flat_map(|source| &source.matchers)
            .filter(|matcher| ORIGINS.contains(&matcher.name()) || tells_apart(matcher.name()))
            .map(Matcher::to_string)
            .collect::<BTreeSet<_>>()
    };
    match [left.bias, right.bias] {
        [Bias::Low { .. }, Bias::Low { .. }] if origins(left) != origins(right) => [Bias::Any; 2],
        both => both,
    }
}

fn set(op: SetOp, matched: &Grouping, left: Lineage, right: Lineage) -> Lineage {
    let bias = left.bias;
    match op {
        SetOp::And => left.joined(right.grouped(matched), bias),
        SetOp::Unless => left.joined(right.grouped(matched).untested().misleading(), bias),
        // As in `up or vector(0)`, a constant takes the place of series that are missing.
        SetOp::Or if right.sources.is_empty() && bias == Bias::None => {
            left.grouped(matched).biased(Bias::Low { reach: Millis::ZERO })
        }
        SetOp::Or => left.grouped(matched).union(right),
    }
}

fn by_matching(matching: &Matching) -> Grouping {
    match matching {
        Matching::On(names) => Grouping::By(names.clone()),
        Matching::Ignoring(names) => Grouping::Without(names.clone()),
    }
}

#[cfg(test)]
mod lineage_test;
