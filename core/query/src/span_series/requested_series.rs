//! The series that a selection requests of each group. Groups have no labels `__name__` and `le`; these are
//! derived.

use tributary_model::{Labels, METRIC_NAME, Metadata, Naming};
use tributary_store::{MatchOp, Matcher, Projection};

use super::reading::Reading;

/// The counters of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Metric {
    /// The number of spans. Two metrics have it.
    Calls,
    Sum,
    Buckets,
}

#[derive(Clone)]
pub(super) struct RequestedSeries<'a> {
    name: Vec<&'a Matcher>,
    le: Vec<&'a Matcher>,
    rest: Vec<&'a Matcher>,
    pub(super) calls: bool,
    pub(super) count: bool,
    pub(super) sum: bool,
    pub(super) buckets: bool,
}

impl<'a> RequestedSeries<'a> {
    pub(super) fn of(matchers: &'a [Matcher], naming: &Naming) -> Self {
        let named = |label: &str| matchers.iter().filter(|m| m.name() == label).collect();
        let name: Vec<&Matcher> = named(METRIC_NAME);
        let le: Vec<&Matcher> = named("le");
        let rest = |m: &&Matcher| m.name() != METRIC_NAME && m.name() != "le";
        let asks = |metric: String| name.iter().all(|m| m.matches(&metric));
        let without_le = le.iter().all(|m| m.matches(""));
        let latency = &naming.latency;
        RequestedSeries {
            calls: without_le && asks(naming.calls.clone()),
            count: without_le && asks(format!("{latency}_count")),
            sum: without_le && asks(format!("{latency}_sum")),
            buckets: asks(format!("{latency}_bucket")),
            rest: matchers.iter().filter(rest).collect(),
            name,
            le,
        }
    }

    pub(super) fn any_span_metric(&self) -> bool {
        self.calls || self.count || self.sum || self.buckets
    }

    /// The requested metric, if there is only one. Stored series may match nevertheless.
    pub(super) fn only_metric(&self) -> Option<Metric> {
        match [self.calls, self.count, self.sum, self.buckets] {
            [true, false, false, false] | [false, true, false, false] => Some(Metric::Calls),
            [false, false, true, false] => Some(Metric::Sum),
            [false, false, false, true] => Some(Metric::Buckets),
            _ => None,
        }
    }

    /// The name of a requested metric.
    pub(super) fn name(&self, naming: &Naming) -> String {
        let ending = match [self.calls, self.count, self.sum] {
            [true, _, _] => return naming.calls.clone(),
            [_, true, _] => "count",
            [_, _, true] => "sum",
            _ => "bucket",
        };
        format!("{}_{ending}", naming.latency)
    }

    /// The same series with all buckets.
    pub(super) fn with_all_buckets(&self) -> Self {
        RequestedSeries { le: Vec::new(), ..self.clone() }
    }

    /// The `_count` series of the same groups.
    pub(super) fn only_count(&self) -> Self {
        RequestedSeries { calls: false, count: true, sum: false, buckets: false, ..self.clone() }
    }

    /// The columns that are needed to compute the requested series.
    pub(super) fn projection(&self, reading: &Reading) -> Projection {
        Projection {
            sums: self.sum,
            bounds_ns: self.buckets.then(|| reading.bounds_ns.clone()),
            ..Projection::default()
        }
    }

    /// Whether all buckets of one histogram are requested, and nothing else.
    pub(super) fn is_whole_histogram(&self) -> bool {
        self.only_metric() == Some(Metric::Buckets) && self.le.is_empty()
    }

    /// Whether all series of a group are requested.
    pub(super) fn is_all_series(&self) -> bool {
        self.calls && self.count && self.sum && self.buckets && self.le.is_empty()
    }

    /// The matchers for the labels that groups have.
    pub(super) fn group_matchers(&self) -> &[&'a Matcher] {
        &self.rest
    }

    /// The matchers for stored series.
    pub(super) fn series_matchers(&self) -> Vec<&'a Matcher> {
        [&self.name, &self.le, &self.rest].into_iter().flatten().copied().collect()
    }

    /// Whether metadata series are requested by name. They are not returned otherwise.
    pub(super) fn is_metadata(&self) -> bool {
        let is_it = |m: &&Matcher| m.op() == MatchOp::Equal && m.value() == Metadata::SERIES;
        self.name.iter().any(is_it)
    }

    /// Whether a group with these labels may have requested series.
    pub(super) fn matches_group(&self, labels: &Labels) -> bool {
        Matcher::all_match(self.rest.iter().copied(), labels)
    }

    /// Whether the bucket with this bound is requested. Prometheus 3 writes whole bounds as floats, so `100.0` also
    /// matches the bound `100`.
    pub(super) fn has_bucket(&self, le: &str) -> bool {
        let is_whole = le.bytes().all(|byte| byte.is_ascii_digit());
        let with_point = if is_whole { format!("{le}.0") } else { le.to_owned() };
        let matches = |m: &&Matcher| match m.op() {
            MatchOp::Equal | MatchOp::Regex => m.matches(le) || m.matches(&with_point),
            MatchOp::NotEqual | MatchOp::NotRegex => m.matches(le) && m.matches(&with_point),
        };
        self.buckets && self.le.iter().all(matches)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_match_with_and_without_a_decimal_point() {
        for asked in ["100", "100.0"] {
            for (op, found) in [
                (MatchOp::Equal, [true, false]),
                (MatchOp::Regex, [true, false]),
                (MatchOp::NotEqual, [false, true]),
                (MatchOp::NotRegex, [false, true]),
            ] {
                let matchers = [Matcher::new("le", op, asked).expect("a valid matcher")];
                let requested = RequestedSeries::of(&matchers, &Naming::default());
                assert_eq!(["100", "1000"].map(|le| requested.has_bucket(le)), found, "{asked}");
            }
        }
    }
}
