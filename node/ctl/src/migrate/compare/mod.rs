//! Runs the queries of dashboards and rule files against two servers.

mod queries;
mod verdict;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use http::{Method, StatusCode};
use serde::Deserialize;
use serde_json::json;
use tokio::time::Instant;
use tributary_http_client::Request;
use tributary_model::{Cutover, Labels, METRIC_NAME, MetricNames, MetricViews};
use tributary_query::Steps;
use tributary_reader::Views;
use tributary_time::{Millis, Timestamp};

use self::queries::{Query, Variables};
use self::verdict::{Criteria, Graph, Verdict, with_classic_buckets};
use crate::client::{Output, print_json};
use crate::http_api::{CoreArgs, Server};
use crate::rules::parse_time;
use crate::table::{printable, time};

const EXIT_DIFFERENT: u8 = 3;
const PRINT_EVERY: Duration = Duration::from_secs(2);
/// The time that is added to a step of whole minutes. A Collector's counters rise once a minute, so
/// at steps of whole minutes, the old server's rates would all be too low or all too high.
const STEP_SHIFT: Millis = Millis::from_secs(15);
const MAX_STEPS: i64 = 120;

#[derive(Args)]
pub struct CompareArgs {
    /// URL of the old server's API without /api/v1, such as http://prometheus:9090
    source: String,
    /// Grafana dashboards in JSON, and rule files in YAML
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Start of the graphs that are compared: a duration before now, or a time such as
    /// 2026-01-02T15:04:05Z
    #[arg(long, value_name = "TIME", default_value = "17m", value_parser = parse_time)]
    from: Timestamp,
    /// Their end. The old system should have all data up to it
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = parse_time)]
    to: Timestamp,
    /// The value of a dashboard's variable, in place of the one that was saved. It can be repeated
    #[arg(long = "var", value_name = "NAME=VALUE")]
    variables: Vec<String>,
    /// A namespace of span metrics that the tenant's file adds, such as requests. It can be repeated
    #[arg(long = "namespace", value_name = "NAME")]
    namespaces: Vec<String>,
    /// By how many percent the averages of two rates may differ, since the old one is an estimate
    #[arg(long, value_name = "PERCENT", default_value_t = 10.0)]
    tolerance: f64,
    /// Also exits with 3 if a query is empty on both servers
    #[arg(long)]
    strict: bool,
    /// YAML file with the old server's headers, basic_auth, sigv4, tls, proxy_url and timeout
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    #[command(flatten)]
    core: CoreArgs,
    /// Output format
    #[arg(long, short, value_enum, default_value_t = Output::Table)]
    output: Output,
}

struct Comparison {
    old: Server,
    new: Server,
    steps: Steps,
    criteria: Criteria,
}

pub(super) async fn run(args: &CompareArgs) -> Result<u8> {
    let minutes = (args.to - args.from) / MAX_STEPS / Millis::MINUTE + 1;
    let step = Millis::MINUTE * minutes + STEP_SHIFT;
    let align = |time: Timestamp| time - (time - Timestamp::EPOCH) % step;
    let steps = Steps { start: align(args.from), end: align(args.to), step };
    ensure!(steps.start < steps.end, "--from has to be at least two minutes before --to");
    let given = args.variables.iter().map(|variable| variable.split_once('='));
    let variables =
        Variables::new(given.collect::<Option<_>>().context("--var takes NAME=VALUE")?, steps);
    let mut queries = Vec::new();
    for file in &args.files {
        queries.extend(queries::read(file, &variables)?);
    }
    ensure!(!queries.is_empty(), "these files have no PromQL queries");
    let names =
        MetricNames { namespaces: args.namespaces.clone(), bare: true, ..Default::default() };
    let tenant_views =
        MetricViews { names, has_job: true, cutover: Cutover::FirstSpan, ..MetricViews::default() };
    let comparison = Comparison {
        old: Server::source(&args.source, args.source_config.as_deref(), &args.core)?,
        new: Server::core(&args.core, &[])?,
        steps,
        criteria: Criteria {
            views: Views { tenant: tenant_views, ..Views::default() },
            tolerance: args.tolerance / 100.0,
        },
    };
    let url = comparison.new.url();
    ensure!(comparison.old.url() != url, "both servers are {url}: name the old one first");
    let began = Instant::now();
    let mut printed = began;
    let mut verdicts = BTreeMap::new();
    for (done, Query { text, .. }) in queries.iter().enumerate() {
        if printed.elapsed() >= PRINT_EVERY {
            let left =
                began.elapsed().as_secs() * (queries.len() - done) as u64 / done.max(1) as u64;
            eprintln!("query {} of {}; about {} more", done + 1, queries.len(), time(left + 1));
            printed = Instant::now();
        }
        if !verdicts.contains_key(text) {
            verdicts.insert(text, comparison.judge(text).await?);
        }
    }
    let results: Vec<_> = queries.iter().map(|query| (query, &verdicts[&query.text])).collect();
    print(&results, args.output);
    let fails = |verdict: &Verdict| match verdict {
        Verdict::Different(_) => true,
        Verdict::Empty(_) => args.strict,
        Verdict::Equal | Verdict::Explained(_) => false,
    };
    Ok(if verdicts.values().any(fails) { EXIT_DIFFERENT } else { 0 })
}

impl Comparison {
    async fn judge(&self, query: &str) -> Result<Verdict> {
        let (old, new) =
            tokio::try_join!(self.graph(&self.old, query), self.graph(&self.new, query))?;
        let (old, new) = match (old, new) {
            (Ok(old), Ok(new)) => (old, new),
            (Ok(_), Err(error)) => {
                return Ok(Verdict::Different(format!("Tributary refuses it: {error}")));
            }
            (Err(error), Ok(_)) => {
                return Ok(Verdict::Different(format!("the old server refuses it: {error}")));
            }
            (Err(error), Err(_)) => {
                return Ok(Verdict::Empty(format!("both servers refuse it: {error}")));
            }
        };
        let verdict = Verdict::compare(query, &old, &new, &self.criteria);
        // The fine buckets are the reason only if the coarse ones give the old answer.
        if let (Verdict::Different(_), Some(classic)) = (&verdict, with_classic_buckets(query))
            && let Ok(classic) = self.graph(&self.new, &classic).await?
            && let Verdict::Equal | Verdict::Explained(_) =
                Verdict::compare(query, &old, &classic, &self.criteria)
        {
            return Ok(Verdict::Explained("Tributary computes it from finer buckets".into()));
        }
        Ok(verdict)
    }

    /// Runs a range query on a server. The inner error is why the server refuses this query, and
    /// the outer one why it cannot serve any.
    async fn graph(&self, server: &Server, query: &str) -> Result<Result<Graph, String>> {
        let Steps { start, end, step } = self.steps;
        let [start, end, step] =
            [start.as_secs(), end.as_secs(), step.as_secs()].map(|seconds| seconds.to_string());
        let query = &[("query", query.into()), ("start", start), ("end", end), ("step", step)];
        let response = server
            .ask(|| Request {
                method: Method::GET,
                path: "/query_range",
                query,
                ..Request::default()
            })
            .await?;
        if let StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN | StatusCode::NOT_FOUND =
            response.status
        {
            bail!("{} answers no query: {}", server.url(), response.problem());
        }
        if response.is_truncated {
            return Ok(Err("the response is too large to compare".into()));
        }
        if !response.status.is_success() {
            return Ok(Err(response.problem()));
        }
        let answer: Answer = serde_json::from_slice(&response.body).with_context(|| {
            format!("{} does not answer as Prometheus's API does", server.url())
        })?;
        let mut graph = Graph::new();
        for Series { mut metric, values, histograms } in answer.data.result {
            metric.remove(METRIC_NAME);
            let counts = histograms.into_iter().map(|(time, histogram)| (time, histogram.count));
            let points = values.into_iter().chain(counts);
            let points =
                points.map(|(time, value)| (time as i64, value.parse().unwrap_or(f64::NAN)));
            graph.push((metric, points.filter(|(_, value)| !value.is_nan()).collect()));
        }
        Ok(Ok(graph))
    }
}

#[derive(Deserialize)]
struct Answer {
    data: Matrix,
}

#[derive(Deserialize)]
struct Matrix {
    result: Vec<Series>,
}

/// One series in the response to a range query. Of a native histogram, only the count is compared.
#[derive(Deserialize)]
struct Series {
    metric: Labels,
    #[serde(default)]
    values: Vec<(f64, String)>,
    #[serde(default)]
    histograms: Vec<(f64, Histogram)>,
}

#[derive(Deserialize)]
struct Histogram {
    count: String,
}

fn print(results: &[(&Query, &Verdict)], output: Output) {
    if output == Output::Json {
        let entries = results.iter().map(|(query, verdict)| {
            json!({
                "file": query.file,
                "name": query.name,
                "query": query.text,
                "result": verdict.word(),
                "reason": verdict.reason(),
            })
        });
        return print_json(&entries.collect());
    }
    for (Query { file, name, text }, verdict) in results {
        println!("{:9}  {file}: {}", verdict.word(), printable(name));
        if let Some(reason) = verdict.reason() {
            println!("{:11}{}", "", printable(reason));
        }
        if !matches!(verdict, Verdict::Equal) {
            println!(
                "{:11}{}",
                "",
                printable(&text.split_whitespace().collect::<Vec<_>>().join(" "))
            );
        }
    }
    let [equal, explained, different, empty] = ["equal", "explained", "different", "empty"]
        .map(|word| results.iter().filter(|(_, verdict)| verdict.word() == word).count());
    println!(
        "\n{} queries: {equal} equal, {explained} different for a known reason, {different} different, {empty} empty.",
        results.len()
    );
}
