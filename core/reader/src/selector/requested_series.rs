//! The series that a selection requests of each group. Groups have no labels `__name__` and `le`;
//! these are derived.

use tributary_model::{Family, GRID_NS, Labels, METRIC_NAME, Metadata, Metric, Naming};
use tributary_selection::{MatchOp, Matcher};
use tributary_store::{MetricSelector, Projection};

use crate::reading::{Reading, Sources};

#[derive(Clone)]
pub(crate) struct RequestedSeries<'a> {
    name: Vec<&'a Matcher>,
    le: Vec<&'a Matcher>,
    rest: Vec<&'a Matcher>,
    selector: MetricSelector<'a>,
}

/// One of the series that each group of a family has.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct GroupSeries {
    pub(crate) metric: Metric,
    pub(crate) name: String,
    /// The index of a classic bucket, and its bound. They are zero and empty for other metrics.
    pub(crate) bucket: usize,
    pub(crate) le: String,
}

/// Some of the deltas that a selector matches, which one request adds up. Most selectors have only
/// one part.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Part {
    Metric(Family, Metric),
    /// The sums of attributes, whose names tenants choose.
    AttributeSums,
    OtlpDeltas,
}

impl GroupSeries {
    /// The only series of a group of [`Family::Otlp`], whose own labels have the name.
    pub(crate) const OTLP_COUNTER: Self =
        GroupSeries { metric: Metric::Total, name: String::new(), bucket: 0, le: String::new() };

    /// The only series of an OTLP group that is a page of a histogram's buckets.
    pub(crate) const OTLP_PAGE: Self =
        GroupSeries { metric: Metric::Native, name: String::new(), bucket: 0, le: String::new() };

    /// All series of one metric.
    fn for_metric(
        family: &Family,
        metric: Metric,
        Reading { naming, bounds_ns, .. }: &Reading,
    ) -> Vec<Self> {
        let series =
            |(bucket, le)| GroupSeries { metric, name: naming.metric(family, metric), bucket, le };
        if metric != Metric::Buckets {
            return vec![series((0, String::new()))];
        }
        bounds_ns
            .iter()
            .copied()
            .map(Some)
            .chain([None])
            .map(|bound| naming.le(bound))
            .enumerate()
            .map(series)
            .collect()
    }

    /// The labels of this series of a group.
    pub(crate) fn labels(&self, base: &Labels) -> Labels {
        let mut labels = base.clone();
        if !self.name.is_empty() {
            labels.set(METRIC_NAME, &self.name);
            labels.set("le", &self.le);
        }
        labels
    }
}

impl<'a> RequestedSeries<'a> {
    pub(crate) fn new(matchers: &'a [Matcher], naming: &'a Naming) -> Self {
        let named = |label: &str| matchers.iter().filter(|m| m.name() == label).collect();
        let rest =
            matchers.iter().filter(|m| m.name() != METRIC_NAME && m.name() != "le").collect();
        RequestedSeries {
            name: named(METRIC_NAME),
            le: named("le"),
            rest,
            selector: MetricSelector::new(matchers, naming),
        }
    }

    /// The requested metrics of a family.
    pub(crate) fn metrics(&self, family: &Family) -> impl Iterator<Item = Metric> {
        let selected = self.selector.metrics(family).iter().copied();
        selected.filter(|metric| *metric == Metric::Buckets || self.accepts_no_bound())
    }

    /// The requested deltas of these sources.
    pub(crate) fn parts(&self, sources: Sources) -> Vec<Part> {
        let mut parts = Vec::new();
        if sources.span_metrics {
            for family in Family::BUILT_IN {
                let metrics = self.metrics(&family);
                parts.extend(metrics.map(|metric| Part::Metric(family.clone(), metric)));
            }
            if self.may_have_sums() {
                parts.push(Part::AttributeSums);
            }
        }
        if sources.otlp_deltas {
            parts.push(Part::OtlpDeltas);
        }
        parts
    }

    pub(crate) fn any_span_metric(&self) -> bool {
        self.may_have_sums()
            || Family::BUILT_IN.iter().any(|family| self.metrics(family).next().is_some())
    }

    /// The name of the requested metric, if it is exact and that of a built-in span metric.
    pub(crate) fn built_in_name(&self) -> Option<&'a str> {
        self.selector.named().filter(|(family, _)| Family::BUILT_IN.contains(family))?;
        exact_name(self.name.iter().copied())
    }

    /// The requested metric, if there is only one. Stored series may match nevertheless.
    pub(crate) fn only_metric(&self) -> Option<(Family, Metric)> {
        let named = self.selector.named().map(|(family, _)| family);
        if named.is_none() && self.may_have_sums() {
            return None;
        }
        let families = named.map_or(Family::BUILT_IN.into(), |family| vec![family]);
        let mut all = families
            .iter()
            .flat_map(|family| self.metrics(family).map(|metric| (family.clone(), metric)));
        all.next().filter(|_| all.next().is_none())
    }

    /// The columns that are needed to compute the requested series.
    pub(crate) fn projection(&self, reading: &Reading) -> Projection {
        let has = |metric| self.has(metric);
        if has(Metric::Native) {
            return Projection {
                sums: true,
                bounds_ns: Some(GRID_NS.into()),
                ..Projection::default()
            };
        }
        let bounds_ns = has(Metric::Buckets).then(|| reading.bounds_ns.clone());
        Projection {
            sums: has(Metric::Sum) || self.may_have_sums(),
            bounds_ns,
            ..Projection::default()
        }
    }

    /// Whether this metric of some family is requested.
    fn has(&self, metric: Metric) -> bool {
        Family::BUILT_IN
            .iter()
            .any(|family| self.metrics(family).any(|requested| requested == metric))
    }

    /// Whether all buckets of one histogram are requested, and nothing else.
    pub(crate) fn is_whole_histogram(&self) -> bool {
        matches!(self.only_metric(), Some((_, Metric::Buckets))) && self.le.is_empty()
    }

    /// Whether each group has either all of its series requested, or none.
    pub(crate) fn is_all_or_nothing(&self) -> bool {
        let is_whole = |family: &Family| {
            self.le.is_empty() && self.metrics(family).eq(family.metrics().iter().copied())
        };
        Family::BUILT_IN
            .iter()
            .all(|family| is_whole(family) || self.selector.metrics(family).is_empty())
    }

    /// The matchers by which the store finds groups.
    pub(crate) fn store_matchers(&self) -> Vec<&'a Matcher> {
        [&self.name[..], &self.rest].concat()
    }

    pub(crate) fn may_have_sums(&self) -> bool {
        self.selector.may_select_sums() && self.accepts_no_bound()
    }

    fn accepts_no_bound(&self) -> bool {
        self.le.iter().all(|matcher| matcher.matches(""))
    }

    /// The matchers for the labels that groups have.
    pub(crate) fn group_matchers(&self) -> &[&'a Matcher] {
        &self.rest
    }

    /// The matchers for stored series.
    pub(crate) fn series_matchers(&self) -> Vec<&'a Matcher> {
        [&self.name, &self.le, &self.rest].into_iter().flatten().copied().collect()
    }

    /// Whether a group with these labels may have requested series.
    pub(crate) fn matches_group(&self, labels: &Labels) -> bool {
        Matcher::all_match(self.rest.iter().copied(), labels)
    }

    /// The requested series of a family's groups.
    pub(crate) fn series(&self, family: &Family, reading: &Reading) -> Vec<GroupSeries> {
        let all = self
            .metrics(family)
            .flat_map(|metric| GroupSeries::for_metric(family, metric, reading));
        all.filter(|series| series.metric != Metric::Buckets || self.has_bucket(&series.le))
            .collect()
    }

    /// Whether the bucket with this bound is requested. Prometheus 3 writes whole bounds as floats,
    /// so `100.0` also matches the bound `100`.
    pub(crate) fn has_bucket(&self, le: &str) -> bool {
        let is_whole = le.bytes().all(|byte| byte.is_ascii_digit());
        let with_point = if is_whole { format!("{le}.0") } else { le.to_owned() };
        let matches = |m: &&Matcher| match m.op() {
            MatchOp::Equal | MatchOp::Regex => m.matches(le) || m.matches(&with_point),
            MatchOp::NotEqual | MatchOp::NotRegex => m.matches(le) && m.matches(&with_point),
        };
        self.le.iter().all(matches)
    }
}

/// The value of the matcher `__name__="…"`, if there is one.
pub(super) fn exact_name<'a>(matchers: impl IntoIterator<Item = &'a Matcher>) -> Option<&'a str> {
    let is_name = |one: &&Matcher| one.name() == METRIC_NAME && one.op() == MatchOp::Equal;
    matchers.into_iter().find(is_name).map(Matcher::value)
}

/// The span metric that has the exact name of these matchers in a view.
pub(crate) fn named_metric(matchers: &[Matcher], naming: &Naming) -> Option<(Family, Metric)> {
    naming.parse(exact_name(matchers)?)
}

/// Whether the series of metadata are requested by name. They are not returned otherwise.
pub(crate) fn names_metadata(matchers: &[Matcher]) -> bool {
    exact_name(matchers) == Some(Metadata::SERIES)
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
                let naming = Naming::default();
                let requested = RequestedSeries::new(&matchers, &naming);
                assert_eq!(["100", "1000"].map(|le| requested.has_bucket(le)), found, "{asked}");
            }
        }
    }
}
