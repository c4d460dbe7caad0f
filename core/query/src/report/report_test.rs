//! Tests of the collection of spans and of the log of slow queries, in paused time.

use std::io;
use std::sync::Arc;

use futures::future::join_all;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::time::{sleep, timeout};
use tracing::field::Empty;
use tracing::{Instrument, Span, debug, debug_span};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, registry};
use tributary_access::{Access, RegistryChange, TenantRegistry};
use tributary_model::Tenant;
use tributary_proto::query as proto;
use tributary_time::Timestamp;

use super::collector::MAX_READS;
use super::slow_queries::{
    KEPT, KEPT_OF_TENANT, LINES, LINES_OF_TENANT, LISTED_WITHOUT_FILE, LOG_INTERVAL,
};
use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// Starts a recording in a process that collects spans.
pub(crate) fn recording() -> Recording {
    collect_spans();
    Recording::start(debug_span!(target: TARGET, "request"))
}

fn collect_spans() {
    // Another test of this process may have been first.
    let _ = registry().with(layer()).try_init();
}

/// A read that finds label sets for a second, and then reads for some seconds in four tasks.
async fn read(selector: &str, label_sets: usize, seconds: u32) {
    let work = async {
        debug!(target: TARGET, source = "label sets", reason = %"it is a test", label = "pod");
        let find = debug_span!(target: TARGET, "find", label_sets = Empty);
        sleep(SECOND).await;
        find.record("label_sets", label_sets);
        drop(find);
        let tasks = (0..4).map(|_| {
            let reading = sleep(seconds * SECOND).instrument(debug_span!(target: TARGET, "read"));
            tokio::spawn(reading)
        });
        join_all(tasks).await;
    };
    work.instrument(debug_span!(target: TARGET, "select", selector)).await;
}

#[tokio::test(start_paused = true)]
async fn work_side_by_side_counts_its_time_once() {
    let recording = recording();
    let query = async {
        sleep(SECOND).instrument(debug_span!(target: TARGET, "wait_for_slot")).await;
        tokio::join!(read("quick", 3, 1), read("slow", 40, 5));
        sleep(2 * SECOND).instrument(debug_span!(target: TARGET, "evaluate")).await;
    };
    query.instrument(recording.span()).await;

    let report = recording.report();
    assert_eq!(report.seconds, 9.0);
    let phases = [(Phase::WaitForSlot, 1.0), (Phase::Select, 6.0), (Phase::Evaluate, 2.0)];
    assert_eq!(report.phases, phases.into());
    assert_eq!(report.counts.label_sets, 43);
    let slow = ReadReport {
        scan: None,
        operators: Vec::new(),
        selector: "slow".into(),
        source: Some("label sets".into()),
        reason: Some("it is a test".into()),
        label: Some("pod".into()),
        seconds: 6.0,
        phases: [(Phase::Find, 1.0), (Phase::Read, 5.0)].into(),
        counts: Counts { label_sets: 40, ..Counts::default() },
        other_cores: Vec::new(),
    };
    assert_eq!(report.reads[0], slow);
    assert_eq!(report.reads[1].selector, "quick");
}

#[tokio::test(start_paused = true)]
async fn queries_on_one_thread_keep_their_reads_apart() {
    let first = recording();
    let second = recording();
    let inner = first.span().in_scope(recording);
    tokio::join!(
        read("first", 1, 3).instrument(first.span()),
        read("second", 2, 2).instrument(second.span()),
        read("inner", 4, 1).instrument(inner.span()),
        read("outside", 8, 1),
    );
    for (recording, name, label_sets) in
        [(first, "first", 1), (second, "second", 2), (inner, "inner", 4)]
    {
        let report = recording.report();
        assert_eq!(report.reads.iter().map(|read| &read.selector).collect::<Vec<_>>(), [name]);
        assert_eq!(report.counts.label_sets, label_sets);
    }
    assert_eq!(current_report(), QueryReport::default());
}

#[tokio::test(start_paused = true)]
async fn report_of_many_long_selectors_lists_the_slowest_and_counts_all() {
    let recording = recording();
    let selector = "é".repeat(10_000);
    for number in 0..2_000 {
        read(&selector, 1, number % 1_000).instrument(recording.span()).await;
    }
    let report = recording.report();
    assert_eq!(report.counts.label_sets, 2_000);
    assert_eq!(report.omitted_reads, 2_000 - MAX_READS);
    assert_eq!(report.reads[0].seconds, 1_000.0);
    assert_eq!(report.reads[MAX_READS - 1].seconds, 996.0);
    assert_eq!(report.reads[0].selector, "é".repeat(150) + "…");
}

#[test]
fn any_counts_of_other_cores_add_up() {
    let recording = recording();
    let _select = debug_span!(target: TARGET, parent: &recording.span(), "select").entered();
    let work =
        proto::ReadReport { duration_us: 100, rows: 2, bytes: u64::MAX, ..Default::default() };
    for core in [7, 8, 7, 7] {
        add_other_core(core, &work);
    }
    let report = current_report();
    assert_eq!(report.counts, Counts { rows: 8, bytes: u64::MAX, ..Counts::default() });
    let core = "0000000000000007".to_owned();
    let first = CoreReport { core, seconds: 0.0003, rows: 6, bytes: u64::MAX };
    assert_eq!(report.reads[0].other_cores[0], first);
}

/// The warnings of this thread, as JSON.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl Log {
    fn start() -> (Log, impl Drop) {
        collect_spans();
        let log = Log::default();
        let writer = log.clone();
        let lines = tracing_subscriber::fmt::layer().json().flatten_event(true);
        let lines = lines.with_writer(move || writer.clone()).with_filter(LevelFilter::WARN);
        (log, registry().with(lines).with(layer()).set_default())
    }

    fn take_lines(&self) -> Vec<Value> {
        let text = String::from_utf8(std::mem::take(&mut *self.0.lock())).unwrap();
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }
}

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn tenant(name: &str) -> Tenant {
    Tenant::new(name).unwrap()
}

#[tokio::test(start_paused = true)]
async fn cancelled_query_is_logged_with_the_read_that_was_running() {
    let (log, _guard) = Log::start();
    let slow_queries = SlowQueries::new(Some(3 * SECOND), Default::default());
    let run = async |seconds| {
        let description = QueryDescription {
            end: Some(Timestamp::from_ms(5)),
            ..QueryDescription::new("/query", "up")
        };
        let span = debug_span!(target: TARGET, "request");
        let mut query = slow_queries.watch(span, &tenant("shop"), description);
        read("up", 7, seconds).instrument(query.span()).await;
        query.set_outcome(None);
    };
    run(1).await;
    assert!(log.take_lines().is_empty());

    timeout(10 * SECOND, run(100)).await.unwrap_err();
    let [line] = &log.take_lines()[..] else { panic!("one line is expected") };
    assert_eq!([&line["tenant"], &line["query"], &line["outcome"]], ["shop", "up", "cancelled"]);
    assert_eq!(line["end_ms"], 5);
    assert_eq!(line["seconds"], 10.0);
    let report: Value = serde_json::from_str(line["report"].as_str().unwrap()).unwrap();
    assert_eq!(report["reads"][0]["phases"]["read"], 9.0, "{report}");
    assert_eq!(report["counts"]["labelSets"], 7, "{report}");

    run(2).await;
    let latest = slow_queries.latest(&tenant("shop"), Timestamp::from_secs(60));
    let listed: Vec<_> = latest.iter().map(|slow| (slow.outcome, slow.ended_ms)).collect();
    assert_eq!(listed, [("success", 60_000), ("cancelled", 57_000)]);
    assert!(slow_queries.latest(&tenant("other"), Timestamp::from_secs(60)).is_empty());
}

#[tokio::test(start_paused = true)]
async fn flood_of_slow_queries_is_limited_and_leaves_capacity_for_other_tenants() {
    let (log, _guard) = Log::start();
    let slow_queries = SlowQueries::new(Some(Duration::ZERO), Default::default());
    let run = |name: &str, query: &str| {
        drop(slow_queries.watch(Span::none(), &tenant(name), QueryDescription::new("", query)));
    };
    run("quiet", "first");
    for number in 0..1_000 {
        run("noisy", &number.to_string());
    }
    run("quiet", "second");
    let lines = log.take_lines();
    assert_eq!(lines.len(), LINES_OF_TENANT + 2);
    assert_eq!(lines[LINES_OF_TENANT + 1]["not_logged"], 1_000 - LINES_OF_TENANT);
    assert_eq!(slow_queries.latest(&tenant("quiet"), Timestamp::EPOCH).len(), 2);
    let noisy = slow_queries.latest(&tenant("noisy"), Timestamp::EPOCH);
    assert_eq!(noisy.len(), KEPT_OF_TENANT);
    assert_eq!(noisy[0].description.query, "999");

    sleep(LOG_INTERVAL).await;
    let names: Vec<_> = (0..2 * KEPT).map(|number| format!("t{number}")).collect();
    for name in &names {
        run(name, "");
    }
    assert_eq!(log.take_lines().len(), LINES);
    let kept = names.iter().map(|name| slow_queries.latest(&tenant(name), Timestamp::EPOCH).len());
    assert_eq!(kept.sum::<usize>(), KEPT);
}

#[tokio::test(start_paused = true)]
async fn slow_rules_do_not_evict_slow_requests() {
    let (log, _guard) = Log::start();
    let slow_queries = SlowQueries::new(Some(Duration::ZERO), Default::default());
    let run = |name: &str, requester, query: &str| {
        let description = QueryDescription { requester, ..QueryDescription::new("", query) };
        drop(slow_queries.watch(Span::none(), &tenant(name), description));
    };
    run("shop", Requester::Client, "first");
    // The rules reach the limits of this tenant, and those of all tenants.
    for _ in 0..2 * KEPT_OF_TENANT {
        run("shop", Requester::Evaluator, "rule");
    }
    assert_eq!(slow_queries.latest(&tenant("shop"), Timestamp::EPOCH).len(), KEPT_OF_TENANT + 1);
    for number in 0..KEPT {
        run(&format!("t{number}"), Requester::Evaluator, "rule");
    }
    run("shop", Requester::Client, "second");

    let lines = log.take_lines();
    assert_eq!(lines.len(), LINES + 2);
    assert_eq!(lines[LINES + 1]["query"], "second");
    let latest = slow_queries.latest(&tenant("shop"), Timestamp::EPOCH);
    let listed: Vec<_> = latest.into_iter().map(|slow| slow.description.query).collect();
    assert_eq!(listed, ["second", "first"]);
}

#[tokio::test(start_paused = true)]
async fn new_tenant_does_not_see_the_slow_queries_of_a_deleted_one_with_its_name() {
    let access = Arc::new(Access::default());
    let slow_queries = SlowQueries::new(Some(Duration::ZERO), Arc::clone(&access));
    let watch = |name: &str, query: &str| {
        slow_queries.watch(Span::none(), &tenant(name), QueryDescription::new("", query))
    };
    let listed = |name: &str| {
        let latest = slow_queries.latest(&tenant(name), Timestamp::EPOCH);
        latest.into_iter().map(|slow| slow.description.query).collect::<Vec<_>>()
    };
    let create = |name| RegistryChange::PutTenant { name: tenant(name), spec: Box::default() };
    let mut registry = TenantRegistry::first();
    registry.apply(create("shop")).unwrap();
    registry.apply(create("other")).unwrap();
    access.offer(&Arc::new(registry.clone()));
    for name in ["shop", "other", "default", "proxied"] {
        drop(watch(name, "old"));
    }
    let still_running = watch("shop", "old");
    assert_eq!(listed("shop"), ["old"]);

    // A core that lags learns of both changes at once.
    registry.apply(RegistryChange::DeleteTenant { name: tenant("shop") }).unwrap();
    registry.apply(create("shop")).unwrap();
    access.offer(&Arc::new(registry));
    drop(still_running);
    drop(watch("shop", "new"));
    assert_eq!(listed("shop"), ["new"]);
    assert_eq!(listed("proxied"), ["old"]);

    sleep(LISTED_WITHOUT_FILE).await;
    assert!(listed("proxied").is_empty());
    assert_eq!([listed("other"), listed("default")], [["old"], ["old"]]);
}
