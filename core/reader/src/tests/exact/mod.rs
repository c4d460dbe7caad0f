//! Tests that `rate`, `increase` and quantiles of deltas are exact (decision 0074), and that every
//! way to compute an answer gives the same result (decision 0075).
//!
//! All of them send batches to a real store with several shards, and query the engine in PromQL.

mod aggregates;
mod cost;
mod cutover;
mod deletion;
mod equal_labels;
mod expectations;
mod expected;
mod history;
mod memory;
mod migrations;
mod other_metrics;
mod patterns;
mod pays_once;
mod properties;
mod quantiles;
mod question;
mod rates;
mod samples;
mod shared_ranges;
mod takeover;
mod views;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tributary_model::{
    Delta, DeltaSet, Group, GroupContent, Layout, MetricViews, Tenant, WindowEnd,
};
use tributary_proto::ShardId;
use tributary_query::source::SeriesSource;
use tributary_query::{
    Engine, Params, QueryResult, RangeSeries, SeveralTenants, Steps, Value, parse_selector,
};
use tributary_runtime::testing::ManualClock;
use tributary_store::{DeleteId, DeleteRequest, RetentionCutoffs, SetRetention, TimeRange};
use tributary_time::{Millis, Timestamp};

use super::{OtherCores, T, World};
use crate::testing::FixedFacts;
use crate::{Options, Reader};

/// Midnight, at which retention may cut. Tests give their times in seconds after it.
const MIDNIGHT: Timestamp = T.saturating_add(Millis::from_hours(16));
const HOUR_S: i64 = 3600;
const DAY_S: i64 = 24 * HOUR_S;
/// What `$` stands for in the queries of these tests.
const PREFIX: &str = "llm_traces_span_metrics_";

fn time_at(seconds: i64) -> Timestamp {
    MIDNIGHT + Millis::from_secs(seconds)
}

fn steps(start_s: i64, end_s: i64, step_s: i64) -> Steps {
    Steps { start: time_at(start_s), end: time_at(end_s), step: Millis::from_secs(step_s) }
}

fn group(service: &str, span_name: &str) -> Group {
    Group { service: service.into(), span_name: span_name.into(), ..Group::default() }
}

/// The deltas of a group's spans, each given by the end of its window in seconds and its duration
/// in milliseconds.
fn spans(group: &Group, spans: impl IntoIterator<Item = (i64, u64)>) -> DeltaSet {
    let layout = Layout::default();
    let mut windows = BTreeMap::<_, Delta>::new();
    for (end_s, duration_ms) in spans {
        let delta = windows.entry(WindowEnd::at(time_at(end_s))).or_default();
        delta.observe(&layout, duration_ms * 1_000_000);
    }
    deltas(&layout, group.clone(), windows)
}

fn deltas(layout: &Layout, group: Group, windows: BTreeMap<WindowEnd, Delta>) -> DeltaSet {
    let tenant = Tenant::default();
    let mut content = DeltaSet::default();
    let groups = &mut content.tenant(&tenant).layout(layout.id(), layout).groups;
    groups.insert(group.id(&tenant), GroupContent { group, windows });
    content
}

fn merged(parts: impl IntoIterator<Item = DeltaSet>) -> DeltaSet {
    let mut all = DeltaSet::default();
    for part in parts {
        all.merge(part);
    }
    all
}

/// The range of a delete, given in seconds. `None` stands for all time.
fn time_range(seconds: Option<(i64, i64)>) -> TimeRange {
    match seconds {
        Some((from_s, to_s)) => TimeRange { from: time_at(from_s), to: time_at(to_s) },
        None => TimeRange::ALL,
    }
}

impl World {
    /// A store that has these deltas with their aggregates, and is complete up to a time.
    async fn with(content: DeltaSet, complete_to_s: i64) -> Self {
        let mut world = World::new().await;
        world.ship(1, content, time_at(complete_to_s)).await;
        world
    }

    async fn delete(&self, id: u128, selector: &str, range: TimeRange) {
        let matchers = parse_selector(selector).expect("valid");
        let request = DeleteRequest {
            id: DeleteId(id),
            tenant: Tenant::default(),
            groups: Some(matchers.clone()),
            naming: Default::default(),
            series: matchers,
            range,
        };
        self.store.delete(request).await.expect("every shard answers");
    }

    /// Writes a checkpoint, and lets the shards compact their rows, as they do when they are idle.
    /// The clock of these tests is paused, so that takes no time.
    async fn compact(&self) {
        // Some periods become final only after two more checkpoints, and each needs a log entry.
        for _ in 0..3 {
            for shard in (0..self.store.shards()).map(ShardId) {
                let cutoffs = RetentionCutoffs::default();
                let entry = SetRetention { tenant: "unused".into(), cutoffs };
                self.store.propose(shard, entry).await.expect("the shard answers");
            }
            self.store.checkpoint().await.expect("the disk is well");
        }
        tokio::time::sleep(Duration::from_secs(10)).await;
    }

    fn source(&self) -> Reader {
        self.source_with(Options::default())
    }

    fn source_with(&self, options: Options) -> Reader {
        self.source_at(100 * DAY_S, options, MetricViews::default())
    }

    fn source_with_views(&self, views: MetricViews) -> Reader {
        self.source_at(100 * DAY_S, Options::default(), views)
    }

    fn source_at(&self, now_s: i64, options: Options, views: MetricViews) -> Reader {
        let facts = Arc::new(FixedFacts { views, ..FixedFacts::default() });
        Reader::new(self.store.clone(), options, facts, Arc::new(ManualClock::at(time_at(now_s))))
    }
}

/// The engine that builds every series, and gives Prometheus's answers.
fn like_prometheus() -> Engine {
    Engine::new(tributary_query::Options { prometheus_semantics: true, ..Default::default() })
}

async fn ask_engine(engine: &Engine, source: &Reader, query: &str, steps: Steps) -> QueryResult {
    ask_source(engine, &source.query(Default::default()), query, steps).await
}

async fn ask_source(
    engine: &Engine,
    source: &dyn SeriesSource,
    query: &str,
    steps: Steps,
) -> QueryResult {
    let query = query.replace('$', PREFIX);
    let tenant = Tenant::default();
    let params = Params::default();
    let answer = engine.range(source, &tenant, &query, steps, &params).await;
    answer.unwrap_or_else(|error| panic!("{query}: {error}"))
}

async fn ask(source: &Reader, query: &str, steps: Steps) -> QueryResult {
    ask_engine(&Engine::default(), source, query, steps).await
}

/// Queries the default tenant together with one that has no data, and removes the tenant's label.
async fn ask_with_another_tenant(source: &Reader, query: &str, steps: Steps) -> QueryResult {
    let tenants = vec![Tenant::default(), Tenant::new("empty").expect("valid")];
    let source = SeveralTenants { source: Arc::new(source.query(Default::default())), tenants };
    let mut answer = ask_source(&Engine::default(), &source, query, steps).await;
    if let Value::Matrix(all) = &mut answer.value {
        for series in all.iter_mut() {
            series.labels.remove("__tenant_id__");
        }
        all.sort_by(|a, b| a.labels.cmp(&b.labels));
    }
    answer
}

fn matrix(answer: &QueryResult) -> &[RangeSeries] {
    let Value::Matrix(series) = &answer.value else { panic!("{answer:?} is not a matrix") };
    series
}

/// The floats of an answer, series by series.
fn floats(answer: &QueryResult) -> Vec<f64> {
    matrix(answer).iter().flat_map(|series| &series.points).map(|(_, value)| *value).collect()
}

async fn values(source: &Reader, query: &str, steps: Steps) -> Vec<f64> {
    floats(&ask(source, query, steps).await)
}

/// Whether two numbers differ by no more than the rounding of sums in another order.
fn is_close(found: f64, expected: f64) -> bool {
    found.to_bits() == expected.to_bits() || (found - expected).abs() <= 1e-11 * expected.abs()
}

#[track_caller]
fn assert_close(found: &[f64], expected: &[f64]) {
    let is_equal = found.len() == expected.len()
        && found.iter().zip(expected).all(|(found, expected)| is_close(*found, *expected));
    assert!(is_equal, "found {found:?}, expected {expected:?}");
}
