//! Remote write to a server that is as strict as Prometheus, while it and the evaluator fail.
#![allow(clippy::unwrap_used, reason = "these are tests")]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use tributary_access::{Access, Limits};
use tributary_edge::remote_write::{Decoder, SeriesChecks, WriteMessage, decompress};
use tributary_model::{Labels, Point, SeriesId, Tenant};
use tributary_prometheus::Version;
use tributary_query::parse_selector;
use tributary_query::source::{Selection, SeriesSource};
use tributary_receivers::WriteFormat;
use tributary_rules::{Options, RemoteWriteClient, RemoteWriteTarget};
use tributary_runtime::{Cause, Outcome};
use tributary_time::Millis;

use crate::world::{START, Spans, World, at_second, seconds};

const SELECTOR: &str =
    r#"{__name__=~"llm_traces_span_metrics_(calls_total|latency_bucket)|recorded"}"#;
const RULES: &str = "{ name: g, interval: 10s, rules: [{ record: recorded, expr: 'sum(rate(llm_traces_span_metrics_latency_seconds[1m]))' }] }";

type Samples = BTreeMap<SeriesId, Vec<Point>>;

#[derive(Default)]
struct Server {
    samples: Mutex<Samples>,
    requests: Mutex<u32>,
    /// With it, the server takes samples in any order. Otherwise one that it has makes it reject
    /// the whole request.
    is_lenient: bool,
    /// Whether it responds to a sample that is out of order as to a fault of its own.
    blames_itself: bool,
    is_down: Mutex<bool>,
    tenants: Mutex<BTreeSet<Tenant>>,
}

#[async_trait]
impl RemoteWriteClient for Server {
    async fn send(&self, tenant: &Tenant, body: Bytes, _samples: u64) -> Outcome {
        self.tenants.lock().insert(tenant.clone());
        tokio::time::sleep(Duration::from_millis(5)).await;
        if *self.is_down.lock() {
            return Outcome::unavailable(Cause::Connection, "it is down");
        }
        let account = Access::default().account(&Tenant::default());
        let checks =
            SeriesChecks::new(&account, &Limits::default(), START + Millis::DAY, Duration::MAX);
        let format = WriteFormat { is_version_2: true, is_zstd: false };
        let bytes = decompress(format, &body, &mut ()).unwrap();
        let message = WriteMessage::new(format, &bytes, &mut ()).unwrap();
        let decoder = Decoder {
            checks,
            ha_labels: &Default::default(),
            verdicts: &Default::default(),
            external: &Default::default(),
        };
        let request = decoder.decode(&message, &mut ()).unwrap().samples;
        let mut samples = self.samples.lock();
        let mut requests = self.requests.lock();
        let last = |id| samples.get(&id).and_then(|points| points.last()).map(|point| point.0);
        if !self.is_lenient && request.rows().any(|row| last(row.id) >= Some(row.points[0].0)) {
            if self.blames_itself {
                return Outcome::unavailable(Cause::Busy, "internal error");
            }
            return Outcome::Rejected { reason: "out of order sample".into() };
        }
        for row in request.rows() {
            let points = samples.entry(row.id).or_default();
            points.extend_from_slice(row.points);
            tributary_model::keep_first_values(points);
        }
        *requests += 1;
        if !self.is_lenient && !self.blames_itself && requests.is_multiple_of(7) {
            Outcome::unavailable(Cause::Connection, "the answer is lost")
        } else {
            Outcome::accepted()
        }
    }
}

fn target(name: String, server: &Arc<Server>, resend: Duration) -> RemoteWriteTarget {
    RemoteWriteTarget {
        name,
        tenant: Some(Tenant::default()),
        selectors: vec![parse_selector(SELECTOR).unwrap()],
        version: Version::Two,
        delay: Duration::from_secs(20),
        max_wait: Duration::from_secs(300),
        resend,
        client: server.clone(),
    }
}

async fn world_with(server: &Arc<Server>, resend: Duration) -> World {
    let target = target("other".into(), server, resend);
    World::with_options(RULES, Options { remote_write: vec![target], ..Options::default() }).await
}

/// Delivers the windows of a range of time at its end.
async fn deliver(world: &mut World, from_s: i64, to_s: i64) {
    world.until(to_s + 2).await;
    let spans = (from_s..=to_s).step_by(10).flat_map(|end_s| {
        ["cart", "shop"].map(|service| Spans { service, end_s, fast: 3, slow: 1, failed: 1 })
    });
    world.deliver(1, spans, to_s).await;
}

async fn assert_all_is_sent(world: &World, server: &Server, until_s: i64) {
    let tenant = Tenant::default();
    let end = at_second(until_s);
    let selection = Selection {
        tenant: tenant.clone(),
        matchers: parse_selector(SELECTOR).unwrap(),
        start: START,
        end,
    };
    let stored = world.reads().select(&selection).await.unwrap().series;
    assert!(
        stored.iter().any(|series| !series.natives.is_empty()),
        "the rule has recorded histograms"
    );
    let stored: Samples = stored
        .iter()
        .map(|series| (SeriesId::from_labels(&tenant, &series.labels), series.points().collect()))
        .collect();
    let mut sent = server.samples.lock().clone();
    for points in sent.values_mut() {
        points.retain(|point| point.0 <= end);
    }
    assert_eq!(sent, stored);
}

#[tokio::test(start_paused = true)]
async fn no_sample_is_missing_after_lost_answers_a_late_edge_and_new_evaluators() {
    let server = Arc::new(Server::default());
    let mut world = world_with(&server, Duration::ZERO).await;
    for end_s in (10..=900).step_by(10).filter(|end_s| !(300..350).contains(end_s)) {
        deliver(&mut world, if end_s == 350 { 300 } else { end_s }, end_s).await;
        *server.is_down.lock() = (500..650).contains(&end_s);
        if end_s % 130 == 0 {
            world.stop_evaluator().await;
            world.until(end_s + 3).await;
            world.start_evaluator();
        }
    }
    assert_all_is_sent(&world, &server, 800).await;
}

#[tokio::test(start_paused = true)]
async fn what_a_crashed_server_has_lost_is_sent_again() {
    let server = Arc::new(Server { is_lenient: true, ..Server::default() });
    let mut world = world_with(&server, Duration::from_secs(60)).await;
    let mut on_disk = Samples::new();
    for end_s in (10..=500).step_by(10) {
        deliver(&mut world, end_s, end_s).await;
        // No request fails: the server is back from its crash at once.
        match end_s {
            200 => on_disk = server.samples.lock().clone(),
            240 => {
                assert_ne!(
                    std::mem::replace(&mut *server.samples.lock(), on_disk.clone()),
                    on_disk
                );
            }
            _ => {}
        }
    }
    assert_all_is_sent(&world, &server, 400).await;
}

#[tokio::test(start_paused = true)]
async fn the_reads_of_a_tenants_targets_share_half_of_the_four_slots() {
    static RUNNING: AtomicUsize = AtomicUsize::new(0);
    static MOST_RUNNING: AtomicUsize = AtomicUsize::new(0);
    let server = Arc::new(Server { is_lenient: true, ..Server::default() });
    let targets = (0..16).map(|number| target(format!("t{number}"), &server, Duration::ZERO));
    let options = Options {
        remote_write: targets.collect(),
        wrap_query: |read, _| {
            Box::pin(async move {
                MOST_RUNNING.fetch_max(RUNNING.fetch_add(1, Relaxed) + 1, Relaxed);
                // Reads take no time otherwise.
                tokio::time::sleep(Duration::from_millis(500)).await;
                read.await;
                RUNNING.fetch_sub(1, Relaxed);
            })
        },
        ..Options::default()
    };
    let mut world = World::with_options(RULES, options).await;
    for end_s in (10..=80).step_by(10) {
        deliver(&mut world, end_s, end_s).await;
    }
    assert_eq!(
        MOST_RUNNING.load(Relaxed),
        2 + 1 + 1,
        "its rule and its incidents have a slot each"
    );
}

/// The edge 2 has the samples of `up`, and spans. It is cut off for twice as long as the target waits.
async fn with_a_long_outage(server: &Arc<Server>) -> World {
    let mut target = target("other".into(), server, Duration::ZERO);
    target.selectors.push(parse_selector("up").unwrap());
    target.tenant = None;
    let options = Options { remote_write: vec![target], ..Options::default() };
    let mut world = World::with_options(RULES, options).await;
    for end_s in (10..=1000).step_by(10) {
        deliver(&mut world, end_s, end_s).await;
        if !(200..800).contains(&end_s) {
            let due = (if end_s == 800 { 200 } else { end_s }..=end_s).step_by(10);
            let spans = |end_s| Spans { service: "far", end_s, fast: 1, slow: 0, failed: 0 };
            world.deliver(2, due.clone().map(spans), end_s - 10).await;
            world.deliver_samples(2, "up", due.map(|time_s| (time_s, 1.0)), end_s).await;
        }
        if end_s == 810 {
            world.stop_evaluator().await;
            world.start_evaluator();
        }
    }
    world
}

fn times_of_up(server: &Server) -> Vec<i64> {
    let id = SeriesId::from_labels(&Tenant::default(), &Labels::from_pairs([("__name__", "up")]));
    server.samples.lock()[&id].iter().map(|(time, _)| seconds(*time)).collect()
}

/// The value of the target's metric whose name has this part.
fn metric(world: &World, part: &str) -> i64 {
    world.counter(&format!("tributary_remote_write_out_{part}_samples_total"))
}

#[tokio::test(start_paused = true)]
async fn late_stored_samples_follow_but_neither_counters_of_spans_nor_healed_results() {
    let server = Arc::new(Server { is_lenient: true, ..Server::default() });
    let world = with_a_long_outage(&server).await;
    assert_eq!(times_of_up(&server)[..90], (10..=900).step_by(10).collect::<Vec<_>>());
    // That is the one series for the five minutes that were sent without the edge.
    assert!((28..=32).contains(&metric(&world, "late")), "{}", metric(&world, "late"));
    assert_eq!(*server.tenants.lock(), [Tenant::default()].into());
}

#[tokio::test(start_paused = true)]
async fn target_that_takes_no_late_samples_causes_no_alert_and_gets_the_present() {
    let server = Arc::new(Server::default());
    let world = with_a_long_outage(&server).await;
    assert!(times_of_up(&server).contains(&900));
    assert!(metric(&world, "late_rejected") > 0);
    assert_eq!([metric(&world, "rejected"), metric(&world, "unconfirmed")], [0; 2]);
}

#[tokio::test(start_paused = true)]
async fn target_that_responds_to_late_samples_with_status_500_still_gets_the_present() {
    let server = Arc::new(Server { blames_itself: true, ..Server::default() });
    let _world = with_a_long_outage(&server).await;
    assert!(times_of_up(&server).contains(&900));
}

#[tokio::test(start_paused = true)]
async fn results_that_paused_rules_catch_up_on_follow() {
    let server = Arc::new(Server { is_lenient: true, ..Server::default() });
    let mut world = world_with(&server, Duration::ZERO).await;
    for end_s in (10..=700).step_by(10) {
        deliver(&mut world, end_s, end_s).await;
        match end_s {
            100 => drop(world.core.rules.pause(&Tenant::default(), false).await.unwrap()),
            500 => drop(world.core.rules.resume(&Tenant::default()).await.unwrap()),
            _ => {}
        }
    }
    assert_all_is_sent(&world, &server, 600).await;
}
