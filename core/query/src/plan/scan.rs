//! A scan: the step of a plan that reads a selector or a subquery.

use tributary_model::Tenant;
use tributary_selection::Matcher;
use tributary_time::{Millis, Timestamp};

use super::{Plan, RangeFunction};
use crate::eval::Samples;
use crate::fine::Statistic;
use crate::scan::{Computation, ScanOptions, ScanRequest};
use crate::source::Aggregation;
use crate::steps::Steps;

#[derive(Debug, Default)]
pub(crate) struct Scan {
    /// The number that identifies this scan in the text of the plan and in the query's report.
    pub(crate) number: usize,
    /// The label matchers of the selector, sorted by label name.
    pub(crate) matchers: Vec<Matcher>,
    /// The `offset` modifier: how far the evaluation time is moved back, or forward if negative.
    pub(crate) offset: Millis,
    /// The `@` modifier: the time at which the selector is evaluated, whatever the evaluation time.
    pub(crate) at: Option<Timestamp>,
    /// The subquery whose results are the scan's samples. `None` if the matchers select them.
    pub(crate) subquery: Option<Subquery>,
    /// The length of the range. `None` for an instant selector, which has the lookback.
    pub(crate) range: Option<Millis>,
    /// The function that is applied to the samples of each range.
    pub(crate) function: Option<RangeFunction>,
    /// The aggregation that was pushed down into the scan. Only the rewrite rules set it and the
    /// fields after it.
    pub(crate) aggregation: Option<Aggregation>,
    /// The quantile or fraction that the scan computes from histograms. It is exact where they have
    /// fine buckets.
    pub(crate) statistic: Option<Statistic>,
    /// The `@` time and the offset of another scan of counters, if the query takes the difference
    /// of the two, as in `x - x offset 1h`.
    pub(crate) compared_with: Option<(Option<Timestamp>, Millis)>,
    pub(crate) options: ScanOptions,
}

/// A query that is evaluated at regular times, whose results are the samples of a scan.
#[derive(Debug)]
pub(crate) struct Subquery {
    pub(crate) plan: Box<Plan>,
    /// The interval between the subquery's evaluation times. `None` stands for the engine's
    /// default.
    pub(crate) step: Option<Millis>,
}

impl Scan {
    /// The times at which the scan is evaluated.
    pub(crate) fn steps(&self, steps: Steps) -> Steps {
        self.at.map_or(steps, Steps::instant)
    }

    /// Returns the times at which the scan's subquery is evaluated, which are multiples of `step`.
    /// They begin early enough for ranges that are moved back to `held_at`, up to which the data is
    /// complete.
    pub(crate) fn substeps(&self, steps: Steps, step: Millis, held_at: Option<Timestamp>) -> Steps {
        let steps = self.steps(steps);
        let after =
            Samples::as_of(held_at, steps.start - self.offset) - self.range.unwrap_or_default();
        let start = after.floor(step) + step;
        Steps { start, end: (steps.last() - self.offset).max(start), step }
    }

    pub(crate) fn request(&self, tenant: &Tenant, steps: Steps, lookback: Millis) -> ScanRequest {
        let compared_with = self.compared_with.map(|(at, offset)| {
            let Steps { start, end, step } = at.map_or(steps, Steps::instant);
            Steps { start: start - offset, end: end - offset, step }
        });
        let computation = Computation {
            steps: self.steps(steps),
            offset: self.offset,
            range: self.range.unwrap_or(lookback),
            function: self.function,
            aggregation: self.aggregation.clone(),
            options: ScanOptions { compared_with, ..self.options },
        };
        ScanRequest { tenant: tenant.clone(), matchers: self.matchers.clone(), computation }
    }

    /// Whether this is a plain instant selector.
    pub(super) fn is_latest(&self) -> bool {
        self.range.is_none() && self.function.is_none()
    }

    /// True if the scan returns the current value of a counter, and not its rate: it is a plain
    /// selector, `last_over_time` or `max_over_time`.
    pub(super) fn has_counter_values(&self) -> bool {
        let is_last = matches!(self.function, Some(RangeFunction::Last | RangeFunction::Max));
        self.subquery.is_none() && (is_last || self.is_latest())
    }

    /// Whether this is `rate` or `increase` of a selector.
    pub(super) fn is_rate(&self) -> bool {
        self.subquery.is_none() && self.function.is_some_and(RangeFunction::expects_counter)
    }

    /// True if a source can compute the scan's function on its own: the scan has no subquery, and
    /// the function takes no scalar.
    pub(super) fn is_computable(&self) -> bool {
        let is_plain = self.function.is_some_and(|function| !function.takes_scalar());
        self.subquery.is_none() && (is_plain || self.is_latest())
    }

    pub(super) fn has_same_result(&self, other: &Scan) -> bool {
        (self.at, self.offset, self.range) == (other.at, other.offset, other.range)
            && (self.function, self.statistic) == (other.function, other.statistic)
            && (&self.aggregation, &self.options) == (&other.aggregation, &other.options)
            && self.compared_with == other.compared_with
            && self.has_same_selector(other)
    }

    pub(crate) fn has_same_selector(&self, other: &Scan) -> bool {
        self.subquery.is_none() && other.subquery.is_none() && self.matchers == other.matchers
    }
}
