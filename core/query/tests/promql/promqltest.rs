//! Prometheus's own scripts for PromQL: each loads series, and states the results of queries. As
//! there, each instant query is also evaluated at other times with `@` at its selectors, and as a
//! part of a range query.
//!
//! With `--nocapture`, each evaluation that does not give the stated result is printed.
//! Experimental features are not supported, so many do not.
//!
//! `promqltest_failures.txt` lists those evaluations by script and line, and any other failure or
//! pass fails the test. `UPDATE_EXPECT=1` writes the list again.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use crate::support::MemorySource;
use expect_test::expect_file;
use promql_parser::parser::value::ValueType;
use promql_parser::parser::{AtModifier, Expr, MatrixSelector};
use regex_automata::meta::Regex;
use tributary_model::{Labels, SampleValue, Tenant};
use tributary_query::source::Series;
use tributary_query::{
    Engine, Error, MemoryCheck, Params, QueryResult, Sample, SharedHistogram, Steps, Value,
    notation,
};
use tributary_time::{Millis, Timestamp};

const TOLERANCE: f64 = 1e-6;

type Samples = BTreeMap<Timestamp, SampleValue>;
type Points = Vec<Option<SampleValue>>;

/// Scripts of experimental features. The engine that wrote them had all of these switched on.
const EXPERIMENTAL: [&str; 8] = [
    "duration_expression.test",
    "extended_vectors.test",
    "fill-modifier.test",
    "info.test",
    "limit.test",
    "name_label_dropping.test",
    "start_timestamps.test",
    "type_and_unit.test",
];

/// The functions that Prometheus has only with `promql-experimental-functions`.
const EXPERIMENTAL_FUNCTIONS: &str = r"\b(limitk|limit_ratio|mad_over_time|ts_of_\w+|sort_by_label\w*|double_exponential_smoothing|histogram_quantiles|min_of|max_of|step|range)\(|(^|[^@ ] *)\b(start|end)\(";

#[derive(Default)]
struct Script {
    /// The number of evaluations that need no experimental feature.
    plain_total: usize,
    /// The number of those evaluations that give the stated result.
    plain_passed: usize,
    series: BTreeMap<Labels, Samples>,
    passed: usize,
    total: usize,
    /// The first line of each evaluation that does not give the stated result.
    failed_lines: Vec<usize>,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run_all(folder: &Path, is_verbose: bool) {
    let mut files: Vec<_> = std::fs::read_dir(folder)
        .expect("a folder")
        .map(|entry| entry.expect("an entry").path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "test"))
        .collect();
    files.sort();
    let mut passed = 0;
    let mut total = 0;
    let mut plain_passed = 0;
    let mut plain_total = 0;
    let mut failures = String::new();
    for file in files {
        let name = file.file_name().expect("a file").to_string_lossy().into_owned();
        let text = std::fs::read_to_string(&file).expect("reads");
        let script = run(&name, &text, is_verbose).await;
        if is_verbose {
            println!("{name} {}/{}", script.passed, script.total);
        }
        passed += script.passed;
        total += script.total;
        writeln!(failures, "# {name}: {} evaluations", script.total).expect("a string takes it");
        for line in &script.failed_lines {
            writeln!(failures, "{name}:{line}").expect("a string takes it");
        }
        if !EXPERIMENTAL.contains(&&*name) {
            plain_passed += script.plain_passed;
            plain_total += script.plain_total;
        }
    }
    println!("promqltest: {plain_passed} of {plain_total} without experimental features");
    println!("promqltest: {passed} of {total}");
    expect_file!["promqltest_failures.txt"].assert_eq(&failures);
}

async fn run(name: &str, text: &str, is_verbose: bool) -> Script {
    let mut script = Script::default();
    let experimental = Regex::new(EXPERIMENTAL_FUNCTIONS).expect("it is valid");
    let lines = text.lines().map(str::trim);
    let lines: Vec<_> = lines.map(|line| if line.starts_with('#') { "" } else { line }).collect();
    let mut next_line = 1;
    for mut block in lines.split(|line| line.is_empty()) {
        let mut line = next_line;
        next_line += block.len() + 1;
        while block.first() == Some(&"clear") {
            script.series.clear();
            block = &block[1..];
            line += 1;
        }
        let Some(first) = block.first() else { continue };
        match first.split_whitespace().next().expect("not empty") {
            command if command.starts_with("load") => {
                let step = duration(block[0].split_whitespace().nth(1).expect("a step"));
                for line in &block[1..] {
                    script.load(line, step);
                }
            }
            command if command.starts_with("eval") => {
                script.total += 1;
                let outcome = script.check(block).await;
                let is_plain = !experimental.is_match(block[0]);
                script.plain_total += usize::from(is_plain);
                match outcome {
                    Ok(()) => {
                        script.passed += 1;
                        script.plain_passed += usize::from(is_plain);
                    }
                    Err(reason) => {
                        script.failed_lines.push(line);
                        let note = if is_plain { "" } else { "(experimental) " };
                        if is_verbose {
                            println!("{name}:{line}: {note}{}\n    {reason}", block[0]);
                        }
                    }
                }
            }
            other => panic!("{name}: unknown command {other}"),
        }
    }
    script
}

impl Script {
    fn load(&mut self, line: &str, step: Millis) {
        let (metric, values) = split_metric(line);
        if values.starts_with("@st") {
            return;
        }
        let labels = labels(metric);
        let samples = self.series.entry(labels).or_default();
        for (index, value) in points(values).into_iter().enumerate() {
            if let Some(value) = value {
                samples.insert(Timestamp::EPOCH + index as i64 * step, value);
            }
        }
    }

    /// Evaluates the query of a block, and again in other ways that give the same result.
    async fn check(&self, block: &[&str]) -> Result<(), String> {
        let (command, rest) = block[0].split_once(' ').expect("more than the command");
        let (kind, rest) = rest.trim().split_once(' ').ok_or("no query")?;
        let mut query = rest.trim();
        let source = MemorySource::default();
        for (labels, samples) in &self.series {
            let points: Vec<_> = samples.clone().into_iter().collect();
            let series = Series::from_points(labels.clone(), &points, &MemoryCheck::default());
            source.add_series(series.expect("memory is never short"));
        }
        if kind == "range" {
            let [_, start, _, end, _, step] = std::array::from_fn(|_| word(&mut query));
            let steps = Steps {
                start: timestamp(start),
                end: timestamp(end),
                step: duration(step).max(Millis::ONE),
            };
            let expected = Expected::parse(command, &block[1..], steps)?;
            return expected.check(range(&source, query, steps).await);
        }
        let time = if query.starts_with("at ") {
            let _keyword = word(&mut query);
            timestamp(word(&mut query))
        } else {
            Timestamp::EPOCH
        };
        let mut expected = Expected::parse(command, &block[1..], Steps::instant(time))?;
        expected.check(instant(&source, query, time).await)?;
        let Ok(tree) = promql_parser::parser::parse(query) else { return Ok(()) };
        if let Some(fixed) = fixed(tree.clone(), time) {
            let others = match time.as_ms() {
                0 => vec![-1_000, 0, 1_000],
                ms => vec![-10 * ms, 0, ms / 5, ms, 10 * ms],
            };
            for other_ms in others {
                let other = Timestamp::from_ms(other_ms);
                if !expected.has_ranges {
                    expected.steps = Steps::instant(other);
                }
                let outcome = expected.check(instant(&source, &fixed, other).await);
                outcome.map_err(|problem| format!("{fixed} at {other_ms} ms: {problem}"))?;
            }
        }
        let depends_on_range =
            ["start()", "end()", "range()", "step()"].iter().any(|call| query.contains(call));
        let has_ranges = tree.value_type() == ValueType::Matrix;
        if expected.is_ordered || expected.text.is_some() || has_ranges || depends_on_range {
            return Ok(());
        }
        expected.steps = Steps::instant(time);
        let step = Millis::MINUTE;
        let steps = Steps { start: time - step, end: time + step, step };
        let answer = range(&source, query, steps).await.map(|answer| at(answer, time, &tree));
        expected.check(answer).map_err(|problem| format!("as a range: {problem}"))
    }
}

async fn instant(
    source: &MemorySource,
    query: &str,
    time: Timestamp,
) -> Result<QueryResult, Error> {
    let tenant = Tenant::default();
    let params = Params::default();
    Engine::default().instant(source, &tenant, query, time, &params).await
}

async fn range(source: &MemorySource, query: &str, steps: Steps) -> Result<QueryResult, Error> {
    let tenant = Tenant::default();
    let params = Params::default();
    Engine::default().range(source, &tenant, query, steps, &params).await
}

/// The values that a range query has at one time, as an instant query gives them.
fn at(answer: QueryResult, time: Timestamp, tree: &Expr) -> QueryResult {
    let Value::Matrix(series) = answer.value else { panic!("not a matrix: {:?}", answer.value) };
    let samples = series.into_iter().filter_map(|series| {
        let (time, value) = series.stored_points().into_iter().find(|point| point.0 == time)?;
        Some(Sample {
            labels: series.labels,
            time,
            value: value.float(),
            histogram: value.histogram().map(|histogram| {
                SharedHistogram::new(histogram, &MemoryCheck::default())
                    .expect("memory is never short")
            }),
        })
    });
    let mut samples: Vec<_> = samples.collect();
    let value = match tree.value_type() {
        ValueType::Scalar => Value::Scalar(time, samples.remove(0).value),
        _ => Value::Vector(samples),
    };
    QueryResult { value, ..answer }
}

/// The query with `@ time` at each selector. `None` if it has a function that depends on the
/// evaluation time.
fn fixed(mut tree: Expr, time: Timestamp) -> Option<String> {
    const DEPENDENT: [&str; 10] = [
        "days_in_month",
        "day_of_month",
        "day_of_week",
        "day_of_year",
        "hour",
        "minute",
        "month",
        "year",
        "predict_linear",
        "time",
    ];
    fn fix(tree: &mut Expr, at: &AtModifier) -> bool {
        match tree {
            Expr::Aggregate(aggregate) => {
                fix(&mut aggregate.expr, at)
                    && aggregate.param.as_mut().is_none_or(|param| fix(param, at))
            }
            Expr::Unary(unary) => fix(&mut unary.expr, at),
            Expr::Binary(binary) => fix(&mut binary.lhs, at) && fix(&mut binary.rhs, at),
            Expr::Paren(paren) => fix(&mut paren.expr, at),
            // The inner expression is evaluated at the subquery's own times.
            Expr::Subquery(subquery) => {
                subquery.at.get_or_insert_with(|| at.clone());
                !DEPENDENT.iter().any(|name| subquery.expr.to_string().contains(name))
            }
            Expr::VectorSelector(selector)
            | Expr::MatrixSelector(MatrixSelector { vs: selector, .. }) => {
                selector.at.get_or_insert_with(|| at.clone());
                true
            }
            Expr::Call(call) => {
                !DEPENDENT.contains(&call.func.name)
                    && call.args.args.iter_mut().all(|argument| fix(argument, at))
            }
            Expr::NumberLiteral(_) | Expr::StringLiteral(_) => true,
            Expr::Extension(_) => false,
        }
    }
    let at = AtModifier::At(UNIX_EPOCH + Duration::from_millis(time.as_ms().try_into().ok()?));
    fix(&mut tree, &at).then(|| tree.to_string())
}

/// The result that a test block expects.
struct Expected {
    steps: Steps,
    /// Whether the result has ranges of samples, at `steps`.
    has_ranges: bool,
    series: BTreeMap<Labels, Points>,
    /// Whether the block states which histograms are gauges. Other reset hints are not kept, so
    /// they are not compared.
    states_gauges: bool,
    text: Option<String>,
    scalar: Option<f64>,
    is_ordered: bool,
    fails: bool,
    /// An error, or a part of one.
    error: Option<String>,
    warnings: Notes,
    infos: Notes,
}

/// The warnings or the infos that a test block expects.
#[derive(Default)]
struct Notes {
    is_any: Option<bool>,
    texts: Vec<String>,
    patterns: Vec<Regex>,
}

impl Notes {
    fn expect(&mut self, message: &str) {
        self.is_any = Some(true);
        if let Some(text) = message.strip_prefix("msg:") {
            self.texts.push(without_details(text.trim()).to_owned());
        } else if let Some(pattern) = message.strip_prefix("regex:") {
            let pattern = without_details(pattern.trim());
            self.patterns.push(Regex::new(pattern).expect("a regular expression"));
        }
    }

    fn check(&self, found: &[String]) -> Result<(), String> {
        let is_expected = |note: &String| {
            let note = without_details(note);
            self.texts.iter().any(|text| text == note)
                || self.patterns.iter().any(|pattern| pattern.is_match(note))
        };
        let has_texts = !self.texts.is_empty() || !self.patterns.is_empty();
        let is_right = match self.is_any {
            None => true,
            Some(true) if has_texts => !found.is_empty() && found.iter().all(is_expected),
            Some(is_any) => is_any != found.is_empty(),
        };
        if is_right { Ok(()) } else { Err(format!("{found:?}, not {:?}", self.texts)) }
    }
}

/// Prometheus adds the metric and the position in the query to an annotation.
fn without_details(note: &str) -> &str {
    let end = [" for metric name ", " (1:", " \\("].iter().filter_map(|detail| note.find(detail));
    &note[..end.min().unwrap_or(note.len())]
}

impl Expected {
    fn parse(command: &str, lines: &[&str], steps: Steps) -> Result<Self, String> {
        let notes =
            |kind| Notes { is_any: command.contains(kind).then_some(true), ..Notes::default() };
        let mut expected = Expected {
            steps,
            has_ranges: false,
            series: BTreeMap::new(),
            states_gauges: false,
            text: None,
            scalar: None,
            is_ordered: command.contains("ordered"),
            fails: command.contains("fail"),
            error: None,
            warnings: notes("warn"),
            infos: notes("info"),
        };
        for line in lines {
            let words: Vec<_> = line.split_whitespace().collect();
            let rest = |count: usize| {
                let end = words[count - 1].as_ptr() as usize + words[count - 1].len()
                    - line.as_ptr() as usize;
                line[end..].trim()
            };
            match (words[0], words.get(1).copied().unwrap_or_default()) {
                ("expected_fail_message" | "expected_fail_regexp", _) => {
                    expected.fails = true;
                    expected.error = Some(rest(1).to_owned());
                }
                ("expect", "fail") => {
                    expected.fails = true;
                    let error = rest(2).split_once(':').map(|(_, error)| error.trim().to_owned());
                    expected.error = error;
                }
                ("expect", "warn") => expected.warnings.expect(rest(2)),
                ("expect", "info") => expected.infos.expect(rest(2)),
                ("expect", "no_warn") => expected.warnings.is_any = Some(false),
                ("expect", "no_info") => expected.infos.is_any = Some(false),
                ("expect", "ordered") => expected.is_ordered = true,
                ("expect", "string") => {
                    let text = rest(2).trim_matches(['"', '`', '\'']);
                    expected.text = Some(text.to_owned());
                }
                ("expect", "range") => {
                    // expect range vector from START to END step STEP
                    expected.has_ranges = true;
                    expected.steps = Steps {
                        start: timestamp(words[4]),
                        end: timestamp(words[6]),
                        step: duration(words[8]),
                    };
                }
                ("expect", _) => return Err(format!("not checked: {line}")),
                (word, "") if number(word).is_some() => expected.scalar = number(word),
                _ => {
                    let (metric, values) = split_metric(line);
                    expected.states_gauges |= values.contains("counter_reset_hint");
                    expected.series.insert(labels(metric), points(values));
                }
            }
        }
        Ok(expected)
    }

    fn check(&self, answer: Result<QueryResult, Error>) -> Result<(), String> {
        let QueryResult { value, warnings, infos, .. } = match (answer, self.fails) {
            (Err(error), true) => return self.check_error(&error.to_string()),
            (Ok(_), true) => return Err("it should fail".into()),
            (Err(error), false) => return Err(error.to_string()),
            (Ok(answer), false) => answer,
        };
        let warnings: Vec<_> = warnings.iter().map(ToString::to_string).collect();
        self.warnings.check(&warnings).map_err(|problem| format!("warnings {problem}"))?;
        self.infos.check(&infos).map_err(|problem| format!("infos {problem}"))?;
        compare(value, self)
    }

    fn check_error(&self, error: &str) -> Result<(), String> {
        let Some(expected) = &self.error else { return Ok(()) };
        let is_pattern = || Regex::new(expected).is_ok_and(|pattern| pattern.is_match(error));
        let is_right = error.contains(expected) || is_pattern();
        if is_right { Ok(()) } else { Err(format!("error {error:?}, not {expected:?}")) }
    }
}

fn word<'a>(words: &mut &'a str) -> &'a str {
    let (first, rest) = words.split_once(char::is_whitespace).unwrap_or((words, ""));
    *words = rest.trim_start();
    first
}

fn compare(value: Value, expected: &Expected) -> Result<(), String> {
    let &Expected { series: ref expected, ref text, scalar, steps, states_gauges, .. } = expected;
    let found: BTreeMap<Labels, Samples> = match value {
        Value::String(_, found) if Some(&found) == text.as_ref() => return Ok(()),
        Value::String(_, found) => return Err(format!("{found:?}")),
        Value::Scalar(_, found) => {
            let is_right = scalar.is_some_and(|scalar| close(found, scalar));
            return if is_right { Ok(()) } else { Err(format!("{found}")) };
        }
        Value::Vector(samples) => samples
            .into_iter()
            .map(|sample| (sample.labels.clone(), [(sample.time, sample.stored_value())].into()))
            .collect(),
        Value::Matrix(series) => series
            .into_iter()
            .map(|series| (series.labels.clone(), series.stored_points().into_iter().collect()))
            .collect(),
    };
    let expected: BTreeMap<&Labels, Samples> = expected
        .iter()
        .map(|(labels, points)| {
            let samples = points.iter().enumerate().filter_map(|(index, value)| {
                value.clone().map(|value| (steps.start + index as i64 * steps.step, value))
            });
            (labels, samples.collect())
        })
        .filter(|(_, points): &(_, BTreeMap<_, _>)| !points.is_empty())
        .collect();
    let mut problems = String::new();
    for labels in found.keys().chain(expected.keys().copied()) {
        let mine = found.get(labels);
        let theirs = expected.get(labels);
        let is_same = mine.zip(theirs).is_some_and(|(mine, theirs)| {
            mine.keys().eq(theirs.keys())
                && mine.values().zip(theirs.values()).all(|(a, b)| {
                    match (a.histogram(), b.histogram()) {
                        (None, None) => close(a.float(), b.float()),
                        (Some(a), Some(b)) => {
                            a.is_close_to(&b, close) && (!states_gauges || a.is_gauge == b.is_gauge)
                        }
                        _ => false,
                    }
                })
        });
        if !is_same && problems.len() < 300 {
            let text = |value: &SampleValue| {
                value
                    .histogram()
                    .map_or(value.float().to_string(), |histogram| format!("{histogram:?}"))
            };
            let [mine, theirs] = [mine, theirs].map(|samples| {
                samples
                    .into_iter()
                    .flatten()
                    .map(|(time, value)| (time, text(value)))
                    .collect::<Vec<_>>()
            });
            let _ = write!(problems, "{labels}: {mine:?}, not {theirs:?}; ");
        }
    }
    if problems.is_empty() { Ok(()) } else { Err(problems) }
}

fn close(a: f64, b: f64) -> bool {
    a == b || a.is_nan() && b.is_nan() || (a - b).abs() <= TOLERANCE * a.abs().max(b.abs())
}

/// Divides a line into the metric and its values.
fn split_metric(line: &str) -> (&str, &str) {
    let mut depth = 0;
    let mut quote = None;
    for (at, character) in line.char_indices() {
        match (quote, character) {
            (Some(open), _) => quote = (character != open).then_some(open),
            (None, '"' | '\'' | '`') => quote = Some(character),
            (None, '{') => depth += 1,
            (None, '}') => depth -= 1,
            (None, ' ' | '\t' | '@') if depth == 0 => return (&line[..at], line[at..].trim()),
            _ => {}
        }
    }
    (line, "")
}

fn labels(metric: &str) -> Labels {
    notation::labels(metric).expect("labels")
}

fn points(text: &str) -> Points {
    notation::values(text).expect("values")
}

fn number(word: &str) -> Option<f64> {
    match word.trim_start_matches('+') {
        "Inf" | "inf" => Some(f64::INFINITY),
        "-Inf" | "-inf" => Some(f64::NEG_INFINITY),
        "NaN" | "nan" => Some(f64::NAN),
        digits
            if digits.starts_with(['-', '.'])
                || digits.starts_with(|c: char| c.is_ascii_digit()) =>
        {
            digits.parse().ok()
        }
        _ => None,
    }
}

/// A time, written as the duration since the epoch.
fn timestamp(text: &str) -> Timestamp {
    Timestamp::EPOCH + duration(text)
}

/// A duration such as `1m30s`, or a number of seconds.
fn duration(text: &str) -> Millis {
    if let Ok(seconds) = text.parse::<f64>() {
        return Millis::from_ms((seconds * 1000.0) as i64);
    }
    let (sign, text) = text.strip_prefix('-').map_or((1, text), |text| (-1, text));
    let mut sum = 0;
    let mut digits = 0;
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        if let Some(digit) = first.to_digit(10) {
            digits = digits * 10 + i64::from(digit);
            rest = &rest[1..];
            continue;
        }
        let units = [
            ("ms", 1),
            ("s", 1000),
            ("m", 60_000),
            ("h", 3_600_000),
            ("d", 86_400_000),
            ("w", 604_800_000),
            ("y", 31_536_000_000),
        ];
        let (unit, ms) =
            units.into_iter().find(|(unit, _)| rest.starts_with(unit)).expect("a unit");
        sum += digits * ms;
        digits = 0;
        rest = &rest[unit.len()..];
    }
    Millis::from_ms(sign * sum)
}
