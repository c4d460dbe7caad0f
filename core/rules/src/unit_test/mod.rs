//! Runs the unit tests that people write for `promtool test rules`, with this engine and this
//! evaluation.

mod failure;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::Deserialize;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::time::Instant;
use tributary_model::{Labels, NativeHistogram, SampleValue, Tenant};
use tributary_query::{Engine, notation};
use tributary_time::{Millis, Timestamp};

use self::failure::TestFailure;
use crate::definition::{ALERT_NAME, RuleGroup, YamlError, read_yaml};
use crate::duration::{DurationError, format_duration, parse_duration};
use crate::evaluation::{
    GroupEvaluation, Inputs, Lane, OwnMemory, Permits, Querier, Results, is_close,
};
use crate::template::External;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TestFile {
    /// The patterns of the rule files to test, relative to the folder of the test file.
    pub rule_files: Vec<String>,
    evaluation_interval: Option<WrittenDuration>,
    group_eval_order: Vec<String>,
    /// Accepted for compatibility and ignored: values may always differ in their last digits.
    #[serde(rename = "fuzzy_compare")]
    _fuzzy_compare: bool,
    tests: Vec<Test>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Test {
    name: String,
    interval: Option<WrittenDuration>,
    start_timestamp: Option<String>,
    input_series: Vec<InputSeries>,
    alert_rule_test: Vec<AlertCase>,
    promql_expr_test: Vec<QueryCase>,
    external_labels: Labels,
    external_url: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct InputSeries {
    series: String,
    values: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AlertCase {
    #[serde(default)]
    eval_time: WrittenDuration,
    alertname: String,
    exp_alerts: Option<Vec<ExpectedAlert>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ExpectedAlert {
    exp_labels: Option<Labels>,
    exp_annotations: Option<Labels>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct QueryCase {
    #[serde(default)]
    eval_time: WrittenDuration,
    expr: String,
    exp_samples: Option<Vec<ExpectedSample>>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ExpectedSample {
    labels: String,
    value: f64,
    histogram: Option<String>,
}

impl ExpectedSample {
    fn parse(&self) -> Result<(Labels, SampleValue), TestFailure> {
        let histogram = self.histogram.as_deref().map(str::parse::<NativeHistogram>);
        let histogram = histogram.transpose().map_err(TestFailure::Notation)?;
        Ok((
            notation::labels(&self.labels).map_err(TestFailure::Notation)?,
            histogram.as_ref().map_or(self.value.into(), SampleValue::from),
        ))
    }
}

/// A duration that the file gives as text, such as `1h30m`.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(try_from = "String")]
struct WrittenDuration(Millis);

impl TryFrom<String> for WrittenDuration {
    type Error = DurationError;

    fn try_from(text: String) -> Result<Self, DurationError> {
        parse_duration(&text).map(WrittenDuration)
    }
}

/// The outcome of one test of a file. It has passed if there are no failures.
pub struct TestOutcome {
    pub name: String,
    pub failures: Vec<String>,
}

impl TestFile {
    pub fn parse(text: &str) -> Result<Self, YamlError> {
        read_yaml(text)
    }

    /// Runs all tests of the file against `groups`, the rule groups of its rule files.
    pub async fn run(&self, mut groups: Vec<RuleGroup>) -> Vec<TestOutcome> {
        groups.sort_by_key(|group| {
            self.group_eval_order.iter().position(|name| *name == group.name).unwrap_or(0)
        });
        let interval = self
            .evaluation_interval
            .map(|interval| interval.0)
            .filter(|interval| *interval > Millis::ZERO)
            .unwrap_or(Millis::MINUTE);
        let subquery_step = interval.to_duration();
        let querier = Querier {
            engine: Engine::new(tributary_query::Options { subquery_step, ..Default::default() }),
            lane: Lane::built_in(&Tenant::default()),
            budget: Arc::default(),
            stored: None,
            recent: Vec::new(),
            is_in_memory: |_| true,
            permits: Arc::new(Permits::new(1, Arc::default())),
            memory: OwnMemory::unlimited(),
            retry_until: Instant::now(),
            slow_queries: Default::default(),
            origin: String::new(),
        };
        let mut outcomes = Vec::new();
        for (number, test) in (1..).zip(&self.tests) {
            let name =
                if test.name.is_empty() { format!("test {number}") } else { test.name.clone() };
            let failures = test
                .run(&groups, interval, &querier)
                .await
                .unwrap_or_else(|error| vec![error.to_string()]);
            outcomes.push(TestOutcome { name, failures });
        }
        outcomes
    }
}

impl Test {
    /// Runs the test, and returns a message for each case that fails. An error ends the test early.
    async fn run(
        &self,
        groups: &[RuleGroup],
        interval: Millis,
        querier: &Querier,
    ) -> Result<Vec<String>, TestFailure> {
        let start = self.start()?;
        let mut failures = Vec::new();
        let mut data = self.input(start, self.interval.map_or(interval, |interval| interval.0))?;
        let external =
            External { url: self.external_url.clone(), labels: self.external_labels.clone() };
        let mut evaluations: Vec<_> = groups.iter().map(|_| GroupEvaluation::default()).collect();
        let alert_times = self.alert_rule_test.iter().map(|case| case.eval_time.0);
        let last =
            alert_times.chain(self.promql_expr_test.iter().map(|case| case.eval_time.0)).max();
        let last_ms = last.unwrap_or(Millis::ZERO).as_ms();
        for elapsed in (0..=last_ms).step_by(interval.as_ms() as usize).map(Millis::from_ms) {
            for (group, evaluation) in groups.iter().zip(&mut evaluations) {
                let time = start + elapsed - group.query_offset;
                let inputs =
                    Inputs { group, time, querier, external: &external, missing: &BTreeMap::new() };
                let stages: Vec<_> = (0..group.rules.len()).map(|rule| vec![rule]).collect();
                evaluation.evaluate(&inputs, &stages, &mut data).await;
                for rule in &group.rules {
                    if let Some(error) =
                        evaluation.state.for_rule(rule).and_then(|state| state.error.as_ref())
                    {
                        return Err(TestFailure::Rule {
                            rule: rule.name.clone(),
                            elapsed,
                            error: error.clone(),
                        });
                    }
                }
            }
            let due = self
                .alert_rule_test
                .iter()
                .filter(|case| (elapsed..elapsed + interval).contains(&case.eval_time.0));
            for case in due {
                if let Err(failure) = case.check(&evaluations) {
                    let time = format_duration(case.eval_time.0);
                    failures.push(format!("the alert {} at {time}: {failure}", case.alertname));
                }
            }
        }
        for case in &self.promql_expr_test {
            let checked = case.check(querier, &data, start).await;
            let time = format_duration(case.eval_time.0);
            if let Err(failure) = checked {
                failures.push(format!("the query {} at {time}: {failure}", case.expr.trim()));
            }
        }
        Ok(failures)
    }

    fn start(&self) -> Result<Timestamp, TestFailure> {
        let Some(text) = &self.start_timestamp else { return Ok(Timestamp::EPOCH) };
        if let Ok(seconds) = text.parse::<f64>()
            && seconds.abs() < 1e10
        {
            return Ok(Timestamp::from_ms((seconds * 1000.0) as i64));
        }
        let date = OffsetDateTime::parse(text, &Rfc3339)
            .map_err(|_| TestFailure::StartTimestamp(text.clone()))?;
        Ok(Timestamp::from_ms((date.unix_timestamp_nanos() / 1_000_000) as i64))
    }

    fn input(&self, start: Timestamp, interval: Millis) -> Result<Results, TestFailure> {
        let mut data = Results::default();
        for input in &self.input_series {
            let labels = notation::labels(&input.series).map_err(TestFailure::Notation)?;
            let values = notation::values(&input.values).map_err(TestFailure::Notation)?;
            for (step, value) in (0..).zip(values) {
                let time = start.saturating_add(interval.saturating_mul(step));
                if let Some(value) = value {
                    data.add(&labels, time, value);
                }
            }
        }
        Ok(data)
    }
}

impl AlertCase {
    fn check(&self, evaluations: &[GroupEvaluation]) -> Result<(), TestFailure> {
        let rules = evaluations.iter().flat_map(|evaluation| evaluation.state.rules.values());
        let firing = rules.flat_map(|rule| &rule.alerts).filter(|alert| alert.is_firing());
        let found = firing.filter(|alert| alert.labels.get(ALERT_NAME) == Some(&self.alertname));
        let found: BTreeSet<_> =
            found.map(|alert| format!("{} {}", alert.labels, alert.annotations)).collect();
        let expected: BTreeSet<_> = self
            .exp_alerts
            .iter()
            .flatten()
            .map(|alert| {
                let mut labels = alert.exp_labels.clone().unwrap_or_default();
                labels.set(ALERT_NAME, &self.alertname);
                format!("{labels} {}", alert.exp_annotations.clone().unwrap_or_default())
            })
            .collect();
        if found == expected {
            return Ok(());
        }
        Err(TestFailure::Differs { expected, found })
    }
}

impl QueryCase {
    async fn check(
        &self,
        querier: &Querier,
        data: &Results,
        start: Timestamp,
    ) -> Result<(), TestFailure> {
        let found = querier.instant(data, &self.expr, start + self.eval_time.0).await?;
        let found: BTreeMap<_, _> =
            found.iter().map(|sample| (sample.labels.clone(), sample.stored_value())).collect();
        let expected = self.exp_samples.iter().flatten().map(ExpectedSample::parse);
        let expected = expected.collect::<Result<BTreeMap<_, _>, TestFailure>>()?;
        if found.keys().eq(expected.keys())
            && found.values().zip(expected.values()).all(|(a, b)| is_close(a, b))
        {
            return Ok(());
        }
        let lines = |samples: BTreeMap<Labels, SampleValue>| {
            samples
                .iter()
                .map(|(labels, value)| match value.histogram() {
                    Some(histogram) => {
                        format!("{labels} {histogram} with schema {}", histogram.schema)
                    }
                    None => format!("{labels} {}", value.float()),
                })
                .collect()
        };
        Err(TestFailure::Differs { expected: lines(expected), found: lines(found) })
    }
}
