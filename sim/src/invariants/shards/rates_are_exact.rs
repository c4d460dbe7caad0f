//! Up to the completeness time, `increase`, `rate` and quantiles by service are those of the spans
//! that the clients have sent. Aggregates and label sets give identical answers, also after a
//! delete.

use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_model::Tenant;
use tributary_oracle::{BOUNDS_MS, Counter, Covered, Delta, Series, Timeline, WINDOW_MS};
use tributary_query::{Engine, Params, Steps, Value};
use tributary_reader::Reader;
use tributary_store::TimeRange;
use tributary_time::{Millis, Timestamp};

use crate::invariants::{Violation, violated};
use crate::oracle::{CALL_PREFIX, INSTANCE_PREFIX, MODEL_NAME, TOKENS_NAME, Tally};
use crate::random::{between, one_of};

const NAME: &str = "rates are exact";
const LABELS: [&str; 4] = ["service_name", "span_kind", "status_code", "region"];
/// A matcher that forces a query to read label sets: it accepts all of them, but no aggregate can
/// answer it.
const LABEL_SETS_ONLY: &str = r#", span_name!="never""#;
const STEPS: i64 = 12;

/// The counters that the oracle expects of span metrics and dependencies.
pub(crate) struct ExpectedRates {
    /// A matcher for the regions without a loss.
    regions: String,
    timeline: Timeline,
    counters: BTreeMap<Arc<Series>, Counter<Delta>>,
}

#[derive(Clone, Copy, Debug)]
enum Measure {
    /// The increase of the calls.
    Calls,
    /// The rate of the sum of the durations.
    Durations,
    /// The share of the calls that took at most a second.
    Fraction,
    /// The 90th percentile. The oracle has no fine buckets, so it only knows where a quantile
    /// exists.
    Quantile,
}

/// Values by the values of [`LABELS`] and by step.
type Points<T> = BTreeMap<([String; 4], Timestamp), T>;

/// Queries each measure once, with random steps and ranges, and checks the results against
/// `expected`.
pub(crate) async fn rates_are_exact(
    source: Reader,
    expected: &ExpectedRates,
    tenant: &str,
) -> Result<(), Violation> {
    for measure in [Measure::Calls, Measure::Durations, Measure::Fraction, Measure::Quantile] {
        let is_dependency = one_of([false, false, true]);
        let range_s = one_of([5_i64, 10, 75, 300, 3600, 7200]);
        let step = Millis::from_secs(one_of([10, 37, 300]));
        let end = Timestamp::from_ms(expected.timeline.complete_to_ms - between(0..10_000) as i64);
        let steps = Steps { start: end - (STEPS - 1) * step, end, step };
        let covered = expected.covered(tenant, is_dependency, steps, Millis::from_secs(range_s));
        let mut answers = Vec::new();
        for matchers in ["", LABEL_SETS_ONLY] {
            let matchers = format!("{{{}{matchers}}}", expected.regions);
            let query = measure.query(is_dependency, &matchers, range_s);
            let answered = answer(&source, tenant, &query, steps).await?;
            let problem = difference(measure, &covered, &answered).or_else(|| {
                let first = answers.first()?;
                differing_bits(first, &answered)
            });
            if let Some(what) = problem {
                return violated(NAME, format!("tenant {tenant}, {query} at {steps:?}: {what}"));
            }
            answers.push(answered);
        }
    }
    Ok(())
}

impl ExpectedRates {
    /// Builds the expected counters from `exact`, all of whose windows must be over and complete at
    /// `complete_to`.
    pub(crate) fn new(exact: &Tally, regions: &[&str], complete_to: Timestamp) -> Self {
        let mut counters = BTreeMap::<Arc<Series>, Counter<Delta>>::new();
        for (series, end, delta) in exact.deltas() {
            let name = series.span_name.as_str();
            if ![TOKENS_NAME, MODEL_NAME].contains(&name) && !name.starts_with(INSTANCE_PREFIX) {
                let counter = counters.entry(Arc::clone(series)).or_default();
                counter.add(WINDOW_MS, end.0, delta.clone());
            }
        }
        let regions = format!("region=~{:?}", regions.join("|"));
        ExpectedRates { regions, timeline: Timeline::complete_to(complete_to.as_ms()), counters }
    }

    pub(crate) fn delete(&mut self, matches: impl Fn(&Series) -> bool, range: TimeRange) {
        for (series, counter) in &mut self.counters {
            if matches(series) {
                counter.delete(&self.timeline, range.from.as_ms(), range.to.as_ms());
            }
        }
    }

    /// For each output series and step, returns the windows in range of each of its label sets that
    /// has a value.
    fn covered(
        &self,
        tenant: &str,
        is_dependency: bool,
        steps: Steps,
        range: Millis,
    ) -> Points<Vec<Covered<'_, Delta>>> {
        let mut points: Points<Vec<Covered<'_, Delta>>> = BTreeMap::new();
        for (series, counter) in &self.counters {
            if series.tenant != tenant || series.span_name.starts_with(CALL_PREFIX) != is_dependency
            {
                continue;
            }
            let labels =
                [&series.service, &series.kind, &series.status, &series.region].map(String::clone);
            for time in (0..STEPS).map(|step| steps.start + step * steps.step) {
                if let Some(covered) = counter.range(&self.timeline, time.as_ms(), range.as_ms()) {
                    points.entry((labels.clone(), time)).or_default().push(covered);
                }
            }
        }
        points
    }
}

impl Measure {
    fn query(self, is_dependency: bool, matchers: &str, range_s: i64) -> String {
        let family = if is_dependency { "dependency_" } else { "" };
        let by = LABELS.join(", ");
        let sum = |function: &str, metric: &str| {
            let selector = format!("llm_traces_span_metrics_{family}{metric}{matchers}");
            format!("sum by (le, {by}) ({function}({selector}[{range_s}s]))")
        };
        let buckets = sum("rate", "latency_bucket");
        match self {
            Measure::Calls => sum("increase", "calls_total"),
            Measure::Durations => sum("rate", "latency_sum"),
            Measure::Fraction => format!("histogram_fraction(-Inf, 1000, {buckets})"),
            Measure::Quantile => format!("histogram_quantile(0.9, {buckets})"),
        }
    }

    /// Whether a value is right for the windows of these label sets.
    fn allows(self, members: &[Covered<'_, Delta>], found: f64) -> bool {
        let mut total = Delta::default();
        for delta in members.iter().flat_map(Covered::spans) {
            total.add(delta);
        }
        let expected: f64 = match self {
            Measure::Calls => {
                members.iter().map(|member| member.increase(|delta| delta.count as f64)).sum()
            }
            Measure::Durations => {
                members.iter().map(|member| member.rate(|delta| delta.sum_us as f64 / 1e3)).sum()
            }
            Measure::Fraction | Measure::Quantile if total.count == 0 => return found.is_nan(),
            Measure::Fraction => {
                let buckets = BOUNDS_MS.partition_point(|bound_ms| *bound_ms <= 1000);
                total.buckets[..buckets].iter().sum::<u64>() as f64 / total.count as f64
            }
            Measure::Quantile => return found >= 0.0,
        };
        (found - expected).abs() <= 1e-11 * expected
    }
}

async fn answer(
    source: &Reader,
    tenant: &str,
    query: &str,
    steps: Steps,
) -> Result<Points<f64>, Violation> {
    let tenant = Tenant::new(tenant).expect("valid");
    let engine = Engine::default();
    let params = Params::default();
    let source = source.query(Default::default());
    let answered = match engine.range(&source, &tenant, query, steps, &params).await {
        Ok(answered) if answered.warnings.is_empty() => answered,
        Ok(answered) => return violated(NAME, format!("{query} warns {:?}", answered.warnings)),
        Err(error) => return violated(NAME, format!("{query} fails: {error}")),
    };
    let Value::Matrix(matrix) = answered.value else {
        return violated(NAME, format!("{query} answers no matrix"));
    };
    let mut points = BTreeMap::new();
    for series in matrix {
        let labels = LABELS.map(|name| series.labels.get(name).unwrap_or_default().to_owned());
        for (time, value) in series.points {
            points.insert((labels.clone(), time), value);
        }
    }
    Ok(points)
}

fn difference(
    measure: Measure,
    covered: &Points<Vec<Covered<'_, Delta>>>,
    answered: &Points<f64>,
) -> Option<String> {
    for point in covered.keys().chain(answered.keys()) {
        match (covered.get(point), answered.get(point)) {
            (Some(members), Some(found)) if measure.allows(members, *found) => {}
            (members, found) => return Some(format!("{point:?} is {found:?} for {members:?}")),
        }
    }
    None
}

/// Describes the first point whose value is not bit for bit the same in both results. The results
/// must have the same points.
fn differing_bits(from_aggregates: &Points<f64>, from_label_sets: &Points<f64>) -> Option<String> {
    let mut pairs = from_aggregates.iter().zip(from_label_sets.values());
    let ((point, first), second) = pairs.find(|((_, a), b)| a.to_bits() != b.to_bits())?;
    Some(format!("{point:?} is {first} from aggregates, and {second} from label sets"))
}
