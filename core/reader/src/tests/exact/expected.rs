//! Compares an answer with the oracle's.

use std::collections::BTreeMap;

use tributary_model::{Labels, METRIC_NAME, Naming};
use tributary_oracle::{BOUNDS_MS, Covered, quantile_bounds_ns};
use tributary_query::{QueryResult, Steps, parse_selector};
use tributary_selection::Matcher;
use tributary_time::Timestamp;

use super::history::Outcome;
use super::question::{Measure, Operator, Question};
use super::{MIDNIGHT, is_close, matrix};

/// The spans that a range covers, each as its duration in nanoseconds and its weight.
type Spans<'a> = Covered<'a, (u64, u64)>;

#[derive(Clone, Copy, Debug)]
enum Expected {
    Number(f64),
    Between(f64, f64),
    NotANumber,
}

/// Describes the first point at which an answer is not the oracle's.
pub(super) fn difference(
    outcome: &Outcome,
    question: &Question,
    steps: Steps,
    answer: &QueryResult,
) -> Option<String> {
    let mut expected = points(outcome, question, steps);
    for series in matrix(answer) {
        for (time, found) in &series.points {
            let wanted = expected.remove(&(series.labels.clone(), *time));
            if !wanted.is_some_and(|wanted| wanted.allows(*found)) {
                let at_ms = (*time - MIDNIGHT).as_ms();
                return Some(format!("{} at {at_ms} ms is {found}, not {wanted:?}", series.labels));
            }
        }
    }
    let ((labels, time), wanted) = expected.pop_first()?;
    Some(format!("{labels} at {} ms is missing, not {wanted:?}", (time - MIDNIGHT).as_ms()))
}

fn points(
    outcome: &Outcome,
    question: &Question,
    steps: Steps,
) -> BTreeMap<(Labels, Timestamp), Expected> {
    let mut matchers = parse_selector(&format!("metric{{{}}}", question.matchers)).expect("valid");
    matchers.retain(|matcher| matcher.name() != METRIC_NAME);
    let mut members = BTreeMap::<_, Vec<Spans<'_>>>::new();
    for (group, counter) in &outcome.counters {
        let mut labels = Naming::default().labels(group);
        if group.family != question.family || !Matcher::all_match(&matchers, &labels) {
            continue;
        }
        labels.retain(|label| match question.operator {
            Operator::None => true,
            Operator::SumWithout => !question.by.contains(&label),
            _ => question.by.contains(&label),
        });
        let complete_to = Timestamp::from_ms(outcome.timeline.complete_to_ms);
        for time in steps.iter() {
            let end = question.end(steps, time, complete_to);
            let range_ms = question.times.range_s * 1000;
            if let Some(spans) = counter.range(&outcome.timeline, end.as_ms(), range_ms) {
                members.entry((labels.clone(), time)).or_default().push(spans);
            }
        }
    }
    let mut points = BTreeMap::new();
    for ((mut labels, time), members) in members {
        if question.measure != Measure::Buckets {
            points.insert((labels, time), value(question, &members, u64::MAX));
            continue;
        }
        let finite = BOUNDS_MS.map(|ms| (ms.to_string(), ms * 1_000_000));
        for (le, bound_ns) in finite.into_iter().chain([("+Inf".to_owned(), u64::MAX)]) {
            labels.set("le", le);
            points.insert((labels.clone(), time), value(question, &members, bound_ns));
        }
    }
    points
}

/// The value of one output at one step. Only spans of at most `bound_ns` count as calls.
fn value(question: &Question, members: &[Spans<'_>], bound_ns: u64) -> Expected {
    if matches!(question.measure, Measure::Quantile(_) | Measure::Fraction) {
        let spans = members.iter().flat_map(Covered::spans).copied().collect();
        return statistic(question.measure, spans);
    }
    let amount = |&(duration_ns, weight): &(u64, u64)| {
        let calls = weight as f64 / 1024.0;
        match question.measure {
            Measure::Seen => 1.0,
            Measure::Sum => calls * duration_ns as f64 / 1e6,
            Measure::NativeSum => calls * duration_ns as f64 / 1e9,
            // The sums have the durations in microseconds, and count in trillionths.
            Measure::Tokens => calls * duration_ns as f64 / 1e15,
            _ if duration_ns <= bound_ns => calls,
            _ => 0.0,
        }
    };
    let member_value = |spans: &Spans<'_>| {
        if question.is_rate { spans.rate(amount) } else { spans.increase(amount) }
    };
    let values = members.iter().map(member_value);
    Expected::Number(match question.operator {
        Operator::None | Operator::Sum | Operator::SumWithout => values.sum(),
        Operator::Avg => values.sum::<f64>() / members.len() as f64,
        Operator::Min => values.fold(f64::INFINITY, f64::min),
        Operator::Max => values.fold(0.0, f64::max),
        Operator::Count => members.len() as f64,
    })
}

fn statistic(measure: Measure, spans: Vec<(u64, u64)>) -> Expected {
    if spans.is_empty() {
        return Expected::NotANumber;
    }
    if let Measure::Quantile(quantile) = measure {
        let (lower_ns, upper_ns) = quantile_bounds_ns(quantile, spans).expect("there are spans");
        // The code under test rounds the bounds down to nanoseconds.
        return Expected::Between((lower_ns - 1.0) / 1e6, (upper_ns + 1.0) / 1e6);
    }
    let weight_up_to = |bound_ns: u64| {
        let within = spans.iter().filter(|(duration_ns, _)| *duration_ns <= bound_ns);
        within.map(|(_, weight)| weight).sum::<u64>() as f64
    };
    Expected::Number(weight_up_to(1_000_000_000) / weight_up_to(u64::MAX))
}

impl Expected {
    fn allows(self, found: f64) -> bool {
        match self {
            Expected::Number(number) => is_close(found, number),
            Expected::Between(lower, upper) => (lower..=upper).contains(&found),
            Expected::NotANumber => found.is_nan(),
        }
    }
}
