//! Random queries, in a form from which both their PromQL and their expected answers follow.

use proptest::prelude::*;
use proptest::sample::select;
use tributary_model::Family;
use tributary_oracle::MAX_HOLD_MS;
use tributary_query::Steps;
use tributary_time::{Millis, Timestamp};

use super::{DAY_S, HOUR_S, steps};

#[derive(Clone, Debug)]
pub(super) struct Question {
    pub(super) family: Family,
    pub(super) measure: Measure,
    /// Matchers in PromQL, each followed by a comma.
    pub(super) matchers: &'static str,
    pub(super) is_rate: bool,
    pub(super) operator: Operator,
    pub(super) by: &'static [&'static str],
    pub(super) times: Times,
}

/// What is asked about the spans.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Measure {
    Calls,
    Count,
    Seen,
    Sum,
    Buckets,
    Tokens,
    /// The count of a native histogram. This and the later measures are aggregated only by `sum`.
    NativeCount,
    NativeSum,
    Quantile(f64),
    /// The share of the calls that took at most a second.
    Fraction,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Operator {
    /// The series are not aggregated.
    None,
    Sum,
    SumWithout,
    Avg,
    Min,
    Max,
    Count,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Times {
    start_s: i64,
    more_steps: i64,
    step_s: i64,
    pub(super) range_s: i64,
    offset_s: i64,
    /// Whether the modifier `@` fixes the time at the start.
    is_fixed: bool,
}

/// Matchers that most aggregates can answer, and some that they cannot.
const MATCHERS: [&str; 16] = [
    "",
    "",
    "",
    "",
    r#"service_name="s0","#,
    r#"service_name="s1","#,
    r#"service_name=~"s0|s1",span_name=~".*","#,
    r#"status_code="STATUS_CODE_ERROR","#,
    r#"span_kind!="SPAN_KIND_CLIENT",span_nested="","#,
    r#"region=~"eu|ap","#,
    r#"region="","#,
    r#"deployment_environment="prod","#,
    r#"peer!="db1","#,
    r#"span_name=~".+","#,
    r#"service_version="","#,
    r#"otel_metric_overflow="true","#,
];
const GROUPINGS: [&[&str]; 14] = [
    &[],
    &["service_name"],
    &["service_name"],
    &["service_name"],
    &["service_name", "span_kind", "status_code"],
    &["region"],
    &["exported_region", "region"],
    &["deployment_environment", "k8s_namespace_name", "span_nested"],
    &["exported_deployment_environment"],
    &["exported_service_name"],
    &["peer", "peer_kind", "service_name"],
    &["span_name"],
    &["service_version"],
    &["otel_metric_overflow"],
];

/// Times around midnight. Many are not multiples of the window width, and some ranges are shorter
/// than a window.
pub(super) fn short_times() -> impl Strategy<Value = Times> {
    let range_s = prop_oneof![1 => 1..25i64, 3 => 10..200i64, 1 => Just(2 * HOUR_S)];
    let step_s = select(vec![5i64, 10, 15, 37, 60]);
    let offset_s = select(vec![0i64, 0, 0, 0, 25, 60, -30]);
    (-400..600i64, 0..40i64, step_s, range_s, offset_s, prop::bool::weighted(0.1)).prop_map(
        |(start_s, more_steps, step_s, range_s, offset_s, is_fixed)| Times {
            start_s,
            more_steps,
            step_s,
            range_s,
            offset_s,
            is_fixed,
        },
    )
}

/// Times like those of Grafana's queries: round steps, with ranges that mostly depend on them.
pub(super) fn dashboard_times() -> impl Strategy<Value = Times> {
    let step_s = select(vec![300i64, 900, HOUR_S, HOUR_S, 2 * HOUR_S, 12 * HOUR_S]);
    let shift_s = select(vec![0i64, 0, 0, 10, 47, 300]);
    (-6..20i64, shift_s, 0..25i64, step_s, 0..6usize).prop_map(
        |(start_h, shift_s, more_steps, step_s, range)| Times {
            start_s: start_h * HOUR_S + shift_s,
            more_steps,
            step_s,
            range_s: [step_s + 10, step_s + 15, step_s, 300, DAY_S, 3700][range],
            offset_s: 0,
            is_fixed: false,
        },
    )
}

/// Sums by operation whose steps are whole days, and mostly end at midnight.
pub(super) fn daily_questions() -> impl Strategy<Value = Question> {
    let shift_s = select(vec![0i64, 0, 0, 0, 47]);
    let days = select(vec![(1i64, 1i64), (1, 1), (1, 2), (2, 1), (5, 5)]);
    let times =
        (-7..-2i64, shift_s, 2..12i64, days).prop_map(|(day, shift_s, more_steps, days)| {
            let [start_s, step_s, range_s] = [day, days.0, days.1].map(|days| days * DAY_S);
            Times {
                start_s: start_s + shift_s,
                more_steps,
                step_s,
                range_s,
                offset_s: 0,
                is_fixed: false,
            }
        });
    let by = select(vec![&["span_name"][..], &["span_name", "region", "service_name"]]);
    (questions(times), by).prop_map(|(any, by)| Question { operator: Operator::Sum, by, ..any })
}

pub(super) fn questions(times: impl Strategy<Value = Times>) -> impl Strategy<Value = Question> {
    use Measure::{Buckets, Calls, Count, NativeCount, NativeSum, Quantile, Seen, Sum, Tokens};
    let family = prop_oneof![
        5 => Just(Family::Spans),
        2 => Just(Family::Dependencies),
        1 => Just(Family::Instances),
    ];
    let measure = prop_oneof![
        3 => select(vec![Calls, Calls, Calls, Count, Seen, Sum, Buckets, Buckets, Tokens]),
        2 => select(vec![NativeCount, NativeSum, Quantile(0.5), Quantile(0.99), Measure::Fraction]),
    ];
    let others = vec![
        Operator::None,
        Operator::SumWithout,
        Operator::Avg,
        Operator::Min,
        Operator::Max,
        Operator::Count,
    ];
    let operator = prop_oneof![2 => Just(Operator::Sum), 1 => select(others)];
    let matchers = select(MATCHERS.to_vec());
    (family, measure, matchers, any::<bool>(), operator, select(GROUPINGS.to_vec()), times)
        .prop_map(|(family, measure, matchers, is_rate, operator, by, times)| {
            let family = if measure == Tokens { Family::Sum("tokens".into()) } else { family };
            let is_kept = measure.is_float() || operator == Operator::None;
            let operator = if is_kept { operator } else { Operator::Sum };
            Question { family, measure, matchers, is_rate, operator, by, times }
        })
}

impl Question {
    pub(super) fn query(&self) -> String {
        self.query_with("")
    }

    /// The query with the Collector connector's metric names, which have the same labels and units.
    pub(super) fn query_in_other_view(&self) -> String {
        let query = self.query().replace("latency_seconds", "duration_seconds");
        query.replace("latency", "duration_milliseconds").replace('$', "traces_span_metrics_")
    }

    /// The query with a pattern that matches only the name of its metric.
    pub(super) fn query_by_pattern(&self) -> String {
        let query = self.query();
        let (before, selector) = query.split_once('$').expect("it has a metric");
        let (name, after) = selector.split_once('{').expect("it has braces");
        format!(r#"{before}{{__name__=~"llm.traces_span_metrics_{name}",{after}"#)
    }

    /// The query with a further matcher that accepts all label sets, but that no aggregate and no
    /// operation sum can answer.
    pub(super) fn query_of_label_sets(&self) -> String {
        self.query_with(r#"service_version!="never""#)
    }

    /// The query's aggregation of the counters themselves, if they are floats.
    pub(super) fn query_of_counters(&self) -> Option<String> {
        self.measure.is_float().then(|| self.aggregated(self.selector("")))
    }

    /// The steps, moved back so that they are answered from complete data.
    pub(super) fn steps(&self, complete_to_s: i64) -> Steps {
        let Times { start_s, more_steps, step_s, offset_s, .. } = self.times;
        let end_s = start_s + more_steps * step_s;
        let latest_s = complete_to_s + MAX_HOLD_MS / 1000 + offset_s.min(0);
        let excess_s = (end_s - latest_s).max(0);
        steps(start_s - excess_s, end_s - excess_s, step_s)
    }

    /// The time at which the range of a step ends.
    pub(super) fn end(&self, steps: Steps, time: Timestamp, complete_to: Timestamp) -> Timestamp {
        let time = if self.times.is_fixed { steps.start } else { time };
        let time = if self.times.offset_s > 0 { time.min(complete_to) } else { time };
        time - Millis::from_secs(self.times.offset_s)
    }

    fn query_with(&self, matcher: &str) -> String {
        let Times { range_s, offset_s, is_fixed, .. } = self.times;
        let function = if self.is_rate { "rate" } else { "increase" };
        let at = if is_fixed { " @ start()" } else { "" };
        let offset = if offset_s == 0 { String::new() } else { format!(" offset {offset_s}s") };
        let selector = self.selector(matcher);
        let inner = self.aggregated(format!("{function}({selector}[{range_s}s]{at}{offset})"));
        match self.measure {
            Measure::NativeCount => format!("histogram_count({inner})"),
            Measure::NativeSum => format!("histogram_sum({inner})"),
            Measure::Quantile(quantile) => format!("histogram_quantile({quantile}, {inner})"),
            Measure::Fraction => format!("histogram_fraction(0, 1000, {inner})"),
            _ => inner,
        }
    }

    fn selector(&self, matcher: &str) -> String {
        let family = match self.family {
            Family::Dependencies => "dependency_",
            Family::Instances => "instance_",
            _ => "",
        };
        let metric = match self.measure {
            Measure::Calls => "calls_total",
            Measure::Count => "latency_count",
            Measure::Seen => "seen_spans_total",
            Measure::Sum => "latency_sum",
            Measure::Tokens => "tokens_total",
            Measure::NativeCount | Measure::NativeSum => "latency_seconds",
            Measure::Buckets | Measure::Quantile(_) | Measure::Fraction => "latency_bucket",
        };
        format!("${family}{metric}{{{}{matcher}}}", self.matchers)
    }

    fn aggregated(&self, series: String) -> String {
        let has_bounds =
            matches!(self.measure, Measure::Buckets | Measure::Quantile(_) | Measure::Fraction);
        let by: Vec<_> = self.by.iter().copied().chain(has_bounds.then_some("le")).collect();
        let operator = match self.operator {
            Operator::None => return series,
            Operator::SumWithout => {
                return format!("sum without ({}) ({series})", self.by.join(", "));
            }
            Operator::Sum => "sum",
            Operator::Avg => "avg",
            Operator::Min => "min",
            Operator::Max => "max",
            Operator::Count => "count",
        };
        format!("{operator} by ({}) ({series})", by.join(", "))
    }
}

impl Measure {
    fn is_float(self) -> bool {
        use Measure::{Fraction, NativeCount, NativeSum, Quantile};
        !matches!(self, NativeCount | NativeSum | Quantile(_) | Fraction)
    }
}
