//! Decides whether two results are equal, and whether a difference has a known reason.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex::{Captures, Regex};
use tributary_model::Labels;
use tributary_query::selectors;
use tributary_reader::{Selector, Views};

/// The relative difference up to which two values count as equal.
const ROUNDING: f64 = 1e-6;

/// The series of a result, with their values by time.
pub(super) type Graph = Vec<(Labels, Points)>;
type Points = BTreeMap<i64, f64>;

#[derive(Debug, PartialEq)]
pub(super) enum Verdict {
    Equal,
    /// The results differ for this known reason.
    Explained(String),
    Different(String),
    Empty(String),
}

/// The criteria that decide which differences have a known reason.
pub(super) struct Criteria {
    /// The tenant's views, which tell span metrics from other metrics.
    pub(super) views: Views,
    /// The share by which averages may differ, such as 0.1.
    pub(super) tolerance: f64,
}

impl Verdict {
    pub(super) fn compare(query: &str, old: &Graph, new: &Graph, criteria: &Criteria) -> Verdict {
        let Criteria { ref views, tolerance } = *criteria;
        let has_data = |graph: &Graph| graph.iter().any(|(_, points)| !points.is_empty());
        if !has_data(old) && !has_data(new) {
            return Verdict::Empty("neither server has data for it".into());
        }
        let [old_names, new_names] = [old, new].map(label_names);
        let all_names: BTreeSet<_> = old_names.union(&new_names).copied().collect();
        let [old_sums, new_sums] = [old, new].map(|graph| summed_by(graph, &all_names));
        let Some(first) = difference(&old_sums, &new_sums, points_differ) else {
            return Verdict::Equal;
        };
        if !reads_span_metrics(query, views) {
            return Verdict::Different(first);
        }

        let mut reasons = Vec::new();
        let has_both = has_data(old) && has_data(new);
        let shared = if has_both { &old_names & &new_names } else { all_names.clone() };
        let mut words = query.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        if let Some(label) = words.find(|word| all_names.contains(word) && !shared.contains(word)) {
            return Verdict::Different(format!("only one server has the label {label}; {first}"));
        }
        if shared != all_names {
            let list = |names: &BTreeSet<&str>| {
                names.difference(&shared).copied().collect::<Vec<_>>().join(", ")
            };
            let sides = [("the old server", list(&old_names)), ("Tributary", list(&new_names))];
            let sides = sides.into_iter().filter(|(_, names)| !names.is_empty());
            reasons.extend(sides.map(|(server, names)| format!("only {server} has {names}")));
        }
        let [old, new] = [old, new].map(|graph| summed_by(graph, &shared));
        if difference(&old, &new, points_differ).is_some() {
            let has_rate = ["rate", "increase"].iter().any(|function| query.contains(function));
            let (left, reason) = if has_rate {
                let left = difference(&old, &new, |old, new| averages_differ(old, new, tolerance));
                (left, "the old rates are estimates from samples, and arrive later")
            } else {
                let left = difference(&old, &new, |old, new| gains_differ(old, new, tolerance));
                (left, "the counters have begun at other times")
            };
            if let Some(left) = left {
                return Verdict::Different(left);
            }
            reasons.push(reason.into());
        }
        Verdict::Explained(reasons.join("; "))
    }

    pub(super) fn word(&self) -> &'static str {
        match self {
            Verdict::Equal => "equal",
            Verdict::Explained(_) => "explained",
            Verdict::Different(_) => "different",
            Verdict::Empty(_) => "empty",
        }
    }

    pub(super) fn reason(&self) -> Option<&str> {
        match self {
            Verdict::Equal => None,
            Verdict::Explained(text) | Verdict::Different(text) | Verdict::Empty(text) => {
                Some(text)
            }
        }
    }
}

/// The query with a matcher on `le` in each selector of buckets, which turns the fine buckets off.
pub(super) fn with_classic_buckets(query: &str) -> Option<String> {
    static BUCKETS: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"_bucket\s*([{\[])").expect("it is valid"));
    let with_matcher = |found: &Captures<'_>| {
        if &found[1] == "{" { r#"_bucket{le!="","# } else { r#"_bucket{le!=""}["# }
    };
    let changed = BUCKETS.replace_all(query, with_matcher).into_owned();
    (changed != query).then_some(changed)
}

fn reads_span_metrics(query: &str, views: &Views) -> bool {
    let selectors = selectors(query).unwrap_or_default();
    selectors.iter().any(|matchers| Selector::new(matchers, views).may_have_old_series())
}

fn label_names(graph: &Graph) -> BTreeSet<&str> {
    graph.iter().flat_map(|(labels, _)| labels.iter()).map(|(name, _)| name).collect()
}

fn summed_by(graph: &Graph, names: &BTreeSet<&str>) -> BTreeMap<Labels, Points> {
    let mut sums = BTreeMap::<Labels, Points>::new();
    for (labels, points) in graph {
        let mut labels = labels.clone();
        labels.retain(|name| names.contains(name));
        // Prometheus 3 writes the bound 100 as 100.0.
        if let Some(bound) =
            labels.get("le").and_then(|le| le.strip_suffix(".0")).map(str::to_owned)
        {
            labels.set("le", bound);
        }
        let sum = sums.entry(labels).or_default();
        for (time, value) in points {
            *sum.entry(*time).or_default() += value;
        }
    }
    sums
}

/// Describes the first series in which `differ` finds a difference, and says how many have one.
fn difference(
    old: &BTreeMap<Labels, Points>,
    new: &BTreeMap<Labels, Points>,
    differ: impl Fn(&Points, &Points) -> Option<String>,
) -> Option<String> {
    let none = Points::new();
    let label_sets: BTreeSet<_> = old.keys().chain(new.keys()).collect();
    let mut differing = label_sets.iter().filter_map(|labels| {
        Some((labels, differ(old.get(labels).unwrap_or(&none), new.get(labels).unwrap_or(&none))?))
    });
    let (labels, how) = differing.next()?;
    Some(format!(
        "{} of {} series differ, such as {labels}: {how}",
        differing.count() + 1,
        label_sets.len()
    ))
}

fn points_differ(old: &Points, new: &Points) -> Option<String> {
    let is_same = old.len() == new.len()
        && old.iter().zip(new).all(|((old_time, old), (new_time, new))| {
            old_time == new_time && is_near(*old, *new, ROUNDING)
        });
    (!is_same).then(|| averages(old, new))
}

/// Describes two series of rates if their averages differ by more than `tolerance`. A missing rate
/// counts as zero, since the two systems end an idle series at different times.
fn averages_differ(old: &Points, new: &Points, tolerance: f64) -> Option<String> {
    let [old_sum, new_sum] = [old, new].map(|points| points.values().sum::<f64>());
    (!is_near(old_sum, new_sum, tolerance)).then(|| averages(old, new))
}

/// Describes how a series differs between the old and the new server, or returns `None` if it
/// agrees within `tolerance`. Two counters agree if they have risen by the same amount. Other
/// series, such as those computed from counters, need the same average.
fn gains_differ(old: &Points, new: &Points, tolerance: f64) -> Option<String> {
    let gain = |points: &Points| Some(points.last_key_value()?.1 - points.first_key_value()?.1);
    match (gain(old), gain(new)) {
        (Some(old), Some(new)) if old > 0.0 && is_near(old, new, tolerance) => None,
        _ => averages_differ(old, new, tolerance),
    }
}

fn is_near(a: f64, b: f64, share: f64) -> bool {
    a == b || ((a - b).is_finite() && (a - b).abs() <= share * a.abs().max(b.abs()))
}

fn averages(old: &Points, new: &Points) -> String {
    let [old, new] = [old, new].map(|points| match points.len() {
        0 => "no data".into(),
        count => format!(
            "{count} values that average {}",
            (points.values().sum::<f64>() / count as f64) as f32
        ),
    });
    format!("the old server has {old}, and Tributary has {new}")
}

#[cfg(test)]
mod tests {
    use tributary_model::{MetricNames, MetricViews};

    use super::*;

    type Series<'a> = (&'a [(&'a str, &'a str)], &'a [f64]);

    fn graph(series: &[Series<'_>]) -> Graph {
        series
            .iter()
            .map(|(labels, values)| {
                let points = (0..).zip(values.iter().copied()).collect();
                (Labels::from_pairs(labels.iter().copied()), points)
            })
            .collect()
    }

    #[test]
    fn only_span_metrics_have_known_reasons_to_differ() {
        let names = MetricNames { namespaces: vec!["requests".into()], ..Default::default() };
        let tenant_views = MetricViews { names, ..Default::default() };
        let criteria =
            &Criteria { views: Views { tenant: tenant_views, ..Views::default() }, tolerance: 0.1 };
        let calls = "rate(traces_span_metrics_calls_total[5m])";
        let old =
            graph(&[(&[("instance", "a")], &[4.0, 6.0]), (&[("instance", "b")], &[5.0, 5.0])]);
        for (query, new, expected) in [
            (calls, old.clone(), "equal"),
            (calls, graph(&[(&[], &[9.0, 11.0])]), "explained"),
            (calls, graph(&[(&[], &[10.0, 10.5])]), "explained"),
            ("rate(requests_calls_total[5m])", graph(&[(&[], &[10.0, 10.5])]), "explained"),
            (calls, graph(&[(&[], &[10.0, 13.0])]), "different"),
            (calls, Graph::new(), "different"),
            ("traces_span_metrics_calls_total", graph(&[(&[], &[1.0, 3.0])]), "explained"),
            ("traces_span_metrics_calls_total", graph(&[(&[], &[9000.0, 11000.0])]), "different"),
            (&format!("sum by (instance) ({calls})"), graph(&[(&[], &[9.0, 11.0])]), "different"),
            ("traces_span_metrics_calls_total", Graph::new(), "different"),
            ("rate(grpc_calls_total[5m])", graph(&[(&[], &[9.0, 11.0])]), "different"),
        ] {
            let verdict = Verdict::compare(query, &old, &new, criteria);
            assert_eq!(verdict.word(), expected, "{query} {new:?}: {verdict:?}");
        }
        assert_eq!(Verdict::compare(calls, &Graph::new(), &Graph::new(), criteria).word(), "empty");
    }
}
