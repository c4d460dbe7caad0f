//! The rules that rewrite a logical plan, in the order in which they run.
//!
//! The first ones say what a query *means* for deltas, where that differs from scraped samples. The
//! others are an [`Optimization`] each, and change no result.

use tributary_time::{Millis, Timestamp};

use super::silence::{Use, keep_silent_series};
use super::{Arithmetic, BinaryOp, Op, Plan, RangeFunction, Scan, ScanId};
use crate::fine::Statistic;
use crate::options::Options;
use crate::scan::{Output, TopK};
use crate::source::{AggregateOp, Aggregation, Grouping};

/// The greatest parameter of `topk` or `bottomk` that is pushed down to the source. With a greater
/// one, the source returns all series.
const MAX_TOP_K: f64 = 1000.0;

/// A rewrite rule that fuses the last operations of a program into the scan that is among them. If
/// it applies, it returns the number of operations in front of the fused ones, and that scan.
type Fusion = fn(&[Op], &mut [Scan]) -> Option<(usize, ScanId)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Optimization {
    /// The source applies the function of a scan to each series on the core that stores its samples
    /// (pushdown).
    PushFunction,
    /// The source also applies an aggregation that stands directly around the function of a scan.
    PushAggregation,
    /// The source computes the quantile or fraction of each fine histogram, and returns no
    /// histograms.
    PushStatistic,
    /// The source drops the result series that `topk` or `bottomk` would not keep.
    PushTopK,
    /// Equal scans are read once.
    ShareScans,
}

impl Optimization {
    pub const ALL: [Optimization; 5] = [
        Optimization::PushFunction,
        Optimization::PushAggregation,
        Optimization::PushStatistic,
        Optimization::PushTopK,
        Optimization::ShareScans,
    ];
}

impl Plan {
    pub(crate) fn rewrite(&mut self, options: &Options) {
        if !options.prometheus_semantics {
            keep_silent_series(self, Use::Other);
        }
        self.rewrite_with_subqueries(options, &mut 0);
    }

    /// Applies the rules to this plan and its subqueries, and numbers their scans. `scans` counts
    /// the scans that have been numbered so far.
    fn rewrite_with_subqueries(&mut self, options: &Options, scans: &mut usize) {
        if !options.prometheus_semantics {
            exact_rates(self);
            self.fuse(fine_buckets);
        }
        counter_differences(self);
        for optimization in Optimization::ALL {
            match optimization {
                _ if options.disabled_optimizations.contains(&optimization) => {}
                Optimization::PushFunction => push_function(self),
                Optimization::PushAggregation => self.fuse(push_aggregation),
                Optimization::PushStatistic => push_statistic(self),
                Optimization::PushTopK => push_top_k(self),
                Optimization::ShareScans => share_scans(self),
            }
        }
        for scan in &mut self.scans {
            if let Some(subquery) = &mut scan.subquery {
                subquery.plan.rewrite_with_subqueries(options, scans);
            } else {
                *scans += 1;
                scan.number = *scans;
            }
        }
    }

    /// Applies a fusion rule at each position of the program, from left to right. Where it applies,
    /// the fused operations are replaced by their scan.
    fn fuse(&mut self, rule: Fusion) {
        for op in std::mem::take(&mut self.program) {
            self.program.push(op);
            if let Some((kept, scan)) = rule(&self.program, &mut self.scans) {
                self.program.truncate(kept);
                self.program.push(Op::Scan(scan));
            }
        }
    }
}

/// Marks the scans of `rate` and `increase` for pushdown. For deltas these functions are sums of
/// windows, which only the source can compute.
fn exact_rates(plan: &mut Plan) {
    for scan in &mut plan.scans {
        scan.options.computes_deltas = scan.is_rate();
    }
}

/// Fuses `histogram_quantile(0.99, sum by (le) (rate(buckets[5m])))` and the like into one scan,
/// which uses the fine buckets.
fn fine_buckets(program: &[Op], scans: &mut [Scan]) -> Option<(usize, ScanId)> {
    let (function, operands) = program.split_last()?;
    let (parameters, id, aggregation) = match operands {
        [before @ .., Op::Scan(id)] => (before, *id, None),
        [before @ .., Op::Scan(id), Op::Aggregate(by)] if keeps_histograms(by) => {
            (before, *id, Some(by))
        }
        _ => return None,
    };
    let (before, last) = last_constant(parameters)?;
    let (before, statistic) = match function {
        Op::HistogramQuantile if (0.0..=1.0).contains(&last) => (before, Statistic::Quantile(last)),
        Op::HistogramFraction => {
            let (before, lower) = last_constant(before)?;
            (before, Statistic::Fraction(lower, last))
        }
        _ => return None,
    };
    let scan = &mut scans[id.0];
    if !scan.is_rate() || scan.statistic.is_some() {
        return None;
    }
    scan.aggregation = aggregation.cloned();
    scan.statistic = Some(statistic);
    scan.options.output = Output::Histograms;
    Some((before.len(), id))
}

fn keeps_histograms(Aggregation { op, grouping }: &Aggregation) -> bool {
    matches!(op, AggregateOp::Sum | AggregateOp::Avg) && grouping.keeps("le")
}

/// Evaluates the last operand of a program if it is a number, or the product or quotient of two, as
/// in `$percentile / 100`. Returns the operations in front of it and its value, unless that is NaN.
fn last_constant(program: &[Op]) -> Option<(&[Op], f64)> {
    let (before, value) = match program {
        [before @ .., Op::Number(value)] => (before, *value),
        [before @ .., Op::Number(left), Op::Number(right), Op::Binary { op, .. }] => match op {
            BinaryOp::Arithmetic(Arithmetic::Mul) => (before, left * right),
            BinaryOp::Arithmetic(Arithmetic::Div) => (before, left / right),
            _ => return None,
        },
        _ => return None,
    };
    (!value.is_nan()).then_some((before, value))
}

/// Marks the scans of counters for which the query subtracts the values at two times, as in `x - x
/// offset 1h`. Such a difference lacks the series that have ended in between, so the source has to
/// warn about them.
fn counter_differences(plan: &mut Plan) {
    use RangeFunction::{Delta, Derivative, Increase, InstantDelta, InstantRate, Rate};

    let is_difference =
        |op: &Op| matches!(op, Op::Binary { op: BinaryOp::Arithmetic(Arithmetic::Sub), .. });
    let has_difference = plan.program.iter().any(is_difference);
    for position in 0..plan.scans.len() {
        let other_time = if has_difference { time_to_compare(&plan.scans, position) } else { None };
        let scan = &mut plan.scans[position];
        if let Some(subquery) = &mut scan.subquery
            && let Some(Rate | Increase | Delta | InstantRate | InstantDelta | Derivative) =
                scan.function
            && subquery.plan.program.iter().any(|op| matches!(op, Op::Aggregate(_)))
        {
            for counter in subquery.plan.scans.iter_mut().filter(|inner| inner.has_counter_values())
            {
                counter.compared_with = Some((counter.at, counter.offset));
            }
        } else {
            scan.compared_with = other_time.or(scan.compared_with);
        }
    }
}

/// Returns the `@` time and the offset of another scan that reads counters at a different time than
/// the scan at `position`. If several scans have the same selector, it returns `None` for all but
/// the last, since they would all count the same series.
fn time_to_compare(scans: &[Scan], position: usize) -> Option<(Option<Timestamp>, Millis)> {
    let scan = &scans[position];
    let is_other = |other: &&Scan| {
        other.has_counter_values() && (other.at, other.offset) != (scan.at, scan.offset)
    };
    let has_twin = |other: &Scan| is_other(&other) && other.has_same_selector(scan);
    if !scan.has_counter_values() || scans[position..].iter().any(has_twin) {
        return None;
    }
    let other = scans.iter().find(|other| has_twin(other)).or(scans.iter().find(is_other))?;
    Some((other.at, other.offset))
}

fn push_function(plan: &mut Plan) {
    for scan in &mut plan.scans {
        scan.options.computes_samples = scan.is_computable();
        scan.options.computes_deltas |= scan.is_latest();
    }
}

fn push_aggregation(program: &[Op], scans: &mut [Scan]) -> Option<(usize, ScanId)> {
    let [before @ .., Op::Scan(id), Op::Aggregate(aggregation)] = program else { return None };
    let scan = &mut scans[id.0];
    if !scan.is_computable() || scan.aggregation.is_some() || scan.statistic.is_some() {
        return None;
    }
    scan.aggregation = Some(aggregation.clone());
    Some((before.len(), *id))
}

fn push_statistic(plan: &mut Plan) {
    for scan in &mut plan.scans {
        scan.options.output = scan.statistic.map_or(scan.options.output, Output::Statistic);
    }
}

/// Tells a scan directly under `topk` or `bottomk` how many outputs are needed. The operation stays
/// in the plan, since the source may return more outputs.
fn push_top_k(plan: &mut Plan) {
    for ops in plan.program.windows(3) {
        if let [Op::Number(count), Op::Scan(id), Op::Top { kept_first, grouping }] = ops
            && *grouping == Grouping::By(Vec::new())
            && (1.0..=MAX_TOP_K).contains(count)
            && let options = &mut plan.scans[id.0].options
            && options.computes_deltas
            && options.output == Output::Values
        {
            options.output = Output::TopK(TopK { count: *count as usize, kept_first: *kept_first });
        }
    }
}

fn share_scans(plan: &mut Plan) {
    let mut new_ids = Vec::new();
    for scan in std::mem::take(&mut plan.scans) {
        let known = plan.scans.iter().position(|known| known.has_same_result(&scan));
        new_ids.push(ScanId(known.unwrap_or(plan.scans.len())));
        if known.is_none() {
            plan.scans.push(scan);
        }
    }
    for op in &mut plan.program {
        if let Op::Scan(id) = op {
            *id = new_ids[id.0];
        }
    }
}
