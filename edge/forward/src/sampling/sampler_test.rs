//! One edge, with a relay that the test fills. The simulator has several edges and real cores.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::trace::v1::span::Event;
use opentelemetry_proto::tonic::trace::v1::{Span, Status};
use parking_lot::Mutex;
use prost::Message;
use serde_json::{Value, json};
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tributary_access::{Access, TenantRegistry, TenantSpec};
use tributary_disk::memory::MemoryDisk;
use tributary_model::{Signal, Tenant, Threshold};
use tributary_proto::DecisionRelay;
use tributary_proto::link::{ShareDecisions, SharedDecisions};
use tributary_receivers::{Consumer, Context, ExportRequest, IngestError, Prepared};
use tributary_runtime::{Clock, Shutdown};
use tributary_time::NanoTimestamp;
use tributary_traffic::otlp::{encode_traces, without_resource};

use super::record::Decision;
use crate::*;

const DISK_BYTES: u64 = 4 << 20;

/// The parts that outlive the edge: its disk, the time, the relay, and a destination with sampling
/// and one without.
struct World {
    disk: MemoryDisk,
    began: Instant,
    access: Arc<Access>,
    /// The next answer of the relay, unless that is down.
    answer: Mutex<Option<SharedDecisions>>,
    answered: Notify,
    published: Mutex<Vec<Decision>>,
    published_ages: Mutex<Vec<u32>>,
    sampled: Arc<Server>,
    unsampled: Arc<Server>,
}

#[derive(Default)]
struct Server(Mutex<Vec<Span>>);

struct Running {
    forwarding: ForwardingConsumer,
    task: JoinHandle<Result<(), Undelivered>>,
    stop: watch::Sender<bool>,
}

impl World {
    /// The tenants `a` and `b` have these policies.
    fn new(policies: Value) -> Arc<Self> {
        let spec = TenantSpec {
            tail_sampling: serde_json::from_value(json!({"policies": policies})).unwrap(),
            ..TenantSpec::default()
        };
        let tenants = ["a", "b"].map(|name| (Tenant::new(name).unwrap(), spec.clone())).into();
        let access = Arc::<Access>::default();
        access.offer(&Arc::new(TenantRegistry { tenants, ..TenantRegistry::first() }));
        let answer = Some(SharedDecisions { relay: 1, ..Default::default() }).into();
        Arc::new(World {
            disk: MemoryDisk::new(),
            began: Instant::now(),
            access,
            answer,
            answered: Notify::new(),
            published: Default::default(),
            published_ages: Default::default(),
            sampled: Default::default(),
            unsampled: Default::default(),
        })
    }

    async fn start(self: &Arc<Self>) -> Running {
        let destinations =
            [(true, &self.sampled), (false, &self.unsampled)].map(|(is_sampled, server)| {
                Destination {
                    is_sampled,
                    ..Destination::for_traces(&is_sampled.to_string(), server.clone())
                }
            });
        let options = Options {
            dir: "forwarding".into(),
            limit_bytes: 64 << 20,
            clients_wait: true,
            shutdown_timeout: Duration::from_secs(10),
            needs_all_destinations: true,
            access: self.access.clone(),
        };
        let files = Arc::new(self.disk.reopen());
        let access = self.access.clone();
        let clock = self.clone();
        let (running, forwarder) =
            ForwardingService::open(options, destinations.into(), files.clone()).await.unwrap();
        let options = SamplerOptions {
            dir: "sampling".into(),
            disk_bytes: DISK_BYTES,
            memory_bytes: 64 << 20,
            files,
            clock: clock.clone(),
            access: access.clone(),
            relay: self.clone(),
            forwarder: forwarder.clone(),
        };
        let (sampling, sampler) = Sampler::open(options).await.unwrap();
        let (stop, shutdown) = Shutdown::channel();
        let context =
            Context { access, clock, metrics: Arc::default(), memory_limits: Default::default() };
        let task = tokio::spawn(running.run(sampling.run(shutdown.clone()), shutdown));
        Running {
            forwarding: ForwardingConsumer {
                forwarder,
                sampler,
                next: self.clone(),
                context,
                unfinished: Unfinished::default(),
            },
            task,
            stop,
        }
    }

    /// The trace and the trace state of each span that has arrived since the last call.
    async fn arrived_after(&self, seconds: u64) -> Vec<(u64, String)> {
        sleep(Duration::from_secs(seconds)).await;
        let number = |span: &Span| u64::from_be_bytes(*span.trace_id.first_chunk().unwrap());
        self.sampled.0.lock().drain(..).map(|span| (number(&span), span.trace_state)).collect()
    }

    fn set_answer(&self, answer: Option<SharedDecisions>) {
        *self.answer.lock() = answer;
    }

    /// The next answer of this relay keeps these traces, and the later ones keep none.
    async fn answer_once(&self, relay: u64, traces: Range<u64>, age_seconds: Option<u32>) {
        let kept: Vec<_> = traces
            .map(|number| Decision { trace: trace(number), threshold: Threshold::ALWAYS })
            .collect();
        let empty = SharedDecisions { relay, ..Default::default() };
        self.set_answer(Some(SharedDecisions {
            decisions: vec![Decision::encode_all(&kept).into()],
            ages_seconds: age_seconds.map_or_else(Vec::new, |age| vec![age; kept.len()]),
            ..empty.clone()
        }));
        self.answered.notified().await;
        self.set_answer(Some(empty));
    }
}

impl Running {
    async fn send(&self, tenant: &str, spans: Vec<Span>) -> Result<(), IngestError> {
        let body = encode_traces([without_resource(spans)]).into();
        let request = ExportRequest::new(Signal::Traces, Tenant::new(tenant).unwrap(), body);
        self.forwarding.consume(request).await.map(drop)
    }

    /// The value of a metric for each tenant.
    fn metric(&self, name: &str) -> Vec<f64> {
        let metrics = self.forwarding.sampler.collect().into_iter();
        metrics
            .filter(|metric| metric.name.ends_with(name))
            .map(|metric| metric.samples()[0].value)
            .collect()
    }
}

impl Clock for World {
    fn now_ns(&self) -> NanoTimestamp {
        NanoTimestamp::from_ns(self.began.elapsed().as_nanos() as u64)
    }
}

impl Consumer for World {
    fn admit(&self, _: Signal, _: &Tenant) -> Result<(), IngestError> {
        Ok(())
    }

    fn prepare(&self, request: ExportRequest) -> Result<Prepared<'_>, IngestError> {
        Ok(Prepared::unwritten(
            tributary_otlp::count_items(request.signal, &request.body).unwrap(),
            None,
        ))
    }
}

#[async_trait]
impl DecisionRelay for World {
    async fn share(&self, request: ShareDecisions) -> Result<SharedDecisions, String> {
        let answer = self.answer.lock().clone().ok_or("it is down")?;
        self.published.lock().extend(Decision::decode_all(&request.decisions));
        self.published_ages.lock().extend(request.ages_seconds);
        self.answered.notify_waiters();
        Ok(answer)
    }
}

#[async_trait]
impl Exporter for Server {
    async fn export(&self, request: &Export) -> Outcome {
        let blocks = ExportTraceServiceRequest::decode(&*request.body).unwrap().resource_spans;
        self.0.lock().extend(
            blocks.into_iter().flat_map(|block| block.scope_spans).flat_map(|scope| scope.spans),
        );
        Outcome::Accepted { rejected: 0, reason: String::new() }
    }
}

/// The last two digits of `number` are the trace's randomness in percent: 10 % keeps the traces 90
/// to 99.
fn trace(number: u64) -> [u8; 16] {
    (u128::from(number) << 64 | u128::from(Threshold::NEVER.0 / 200 * (number % 100 * 2 + 1)))
        .to_be_bytes()
}

fn spans(traces: Range<u64>) -> Vec<Span> {
    traces.map(|number| Span { trace_id: trace(number).into(), ..Span::default() }).collect()
}

fn failed(traces: Range<u64>) -> Vec<Span> {
    let status = Some(Status { code: 2, ..Status::default() });
    spans(traces).into_iter().map(|span| Span { status: status.clone(), ..span }).collect()
}

fn with_state(traces: impl IntoIterator<Item = u64>, state: &str) -> Vec<(u64, String)> {
    traces.into_iter().map(|number| (number, state.into())).collect()
}

fn usual_world() -> Arc<World> {
    World::new(json!([
        {"span_name": "gold.*", "keep": "50%"}, {"errors": true, "keep": "100%"}, {"slower_than": "1s", "keep": "75%"}, {"keep": "10%"}
    ]))
}

#[tokio::test(start_paused = true)]
async fn a_policy_keeps_the_traces_with_an_exception_of_its_type() {
    let world = World::new(json!([{"attributes": {"exception.type": "Time.*"}, "keep": "100%"}]));
    let edge = world.start().await;
    let mut sent = spans(1..4);
    for (span, name) in sent.iter_mut().zip(["Refused", "Timeout"]) {
        let attribute = json!({"key": "exception.type", "value": {"stringValue": name}});
        let attributes = vec![serde_json::from_str(&attribute.to_string()).unwrap()];
        span.events.push(Event { attributes, ..Event::default() });
    }
    edge.send("a", sent).await.unwrap();
    assert_eq!(world.arrived_after(3).await, with_state([2], "ot=th:0"));
}

#[tokio::test(start_paused = true)]
async fn each_span_is_sent_once_and_as_soon_as_a_policy_keeps_its_trace() {
    let world = usual_world();
    let edge = world.start().await;
    edge.send("a", spans(0..100)).await.unwrap();
    assert_eq!(world.arrived_after(3).await, with_state(90..100, "ot=th:e666"));
    assert_eq!(world.arrived_after(280).await, []);
    let gold = |span| Span { name: "golden".into(), ..span };
    edge.send("a", spans(48..52).into_iter().map(gold).collect()).await.unwrap();
    assert_eq!(world.arrived_after(3).await, with_state([50, 51, 50, 51], "ot=th:8"));
    let slow = |span| Span { end_time_unix_nano: 2_000_000_000, ..gold(span) };
    edge.send("a", [spans(24..26), spans(60..61)].concat().into_iter().map(slow).collect())
        .await
        .unwrap();
    assert_eq!(world.arrived_after(3).await, with_state([25, 60, 25, 60], "ot=th:4"));
    edge.send("a", [failed(1..2), failed(50..51), failed(99..100)].concat()).await.unwrap();
    assert_eq!(world.arrived_after(280).await, with_state([1, 1, 50, 99], "ot=th:0"));
    // The decision still holds, and the first span of trace 2 has expired.
    edge.send("a", [spans(1..2), failed(2..3)].concat()).await.unwrap();
    assert_eq!(world.arrived_after(400).await, with_state([1, 2], "ot=th:0"));
    assert_eq!((edge.metric("memory_bytes"), world.unsampled.0.lock().len()), (vec![0.0], 112));
}

#[tokio::test(start_paused = true)]
async fn spans_that_wait_still_reach_a_destination_that_is_no_longer_sampled() {
    let world = usual_world();
    let edge = world.start().await;
    edge.send("a", spans(89..91)).await.unwrap();
    let destination = Destination::for_traces("true", world.sampled.clone());
    edge.forwarding.forwarder.set_destinations(vec![destination], &[]);
    assert_eq!(world.arrived_after(3).await, with_state([90], "ot=th:e666"));
}

#[tokio::test(start_paused = true)]
async fn a_decision_holds_only_for_its_tenant_and_a_tenant_without_policies_keeps_all() {
    let world = usual_world();
    let edge = world.start().await;
    for (tenant, traces) in [("c", 0..2), ("a", 5..9), ("b", 5..9)] {
        edge.send(tenant, spans(traces)).await.unwrap();
    }
    edge.forwarding
        .sampler
        .keep_exemplars([(Tenant::new("a").unwrap(), vec![trace(7)])].into())
        .await;
    edge.stop.send_replace(true);
    edge.task.await.unwrap().unwrap();
    assert_eq!(world.arrived_after(0).await, with_state([0, 1, 7], ""));
}

#[tokio::test(start_paused = true)]
async fn an_edge_that_was_down_for_longer_than_the_wait_follows_the_decisions_that_it_has_missed() {
    let world = usual_world();
    let edge = world.start().await;
    edge.send("a", spans(0..100)).await.unwrap();
    world.arrived_after(5).await;
    edge.send("a", failed(1..2)).await.unwrap();
    edge.task.abort();
    world.disk.crash(1);
    world.set_answer(None);
    assert_eq!(world.arrived_after(600).await, []);
    let edge = world.start().await;
    assert_eq!(world.arrived_after(20).await, with_state([1, 1], "ot=th:0"));
    assert_eq!(
        (edge.metric("disconnected"), edge.forwarding.sampler.problems().len()),
        (vec![1.0], 1)
    );
    let [own, other] =
        [1, 2].map(|number| Decision { trace: trace(number), threshold: Threshold::ALWAYS });
    world.set_answer(Some(SharedDecisions {
        relay: 1,
        decisions: vec![Decision::encode_all(&[other]).into()],
        ..Default::default()
    }));
    assert_eq!(world.arrived_after(100).await, with_state([2], "ot=th:0"));
    assert_eq!((edge.metric("disconnected"), &world.published.lock()[..]), (vec![0.0], &[own][..]));
}

#[tokio::test(start_paused = true)]
async fn many_decisions_are_published_in_parts_and_again_for_a_new_relay() {
    let world = usual_world();
    let edge = world.start().await;
    assert!(matches!(edge.send("a", failed(0..100_001)).await, Err(IngestError::TooLarge(_))));
    edge.send("a", failed(0..25_000)).await.unwrap();
    for relay in [1, 2] {
        world.set_answer(Some(SharedDecisions { relay, ..Default::default() }));
        world.arrived_after(10).await;
        assert!(
            world
                .published
                .lock()
                .drain(..)
                .map(|decision| decision.trace)
                .eq((0..25_000).map(trace))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn decisions_that_a_new_relay_repeats_take_no_memory() {
    let world = usual_world();
    let edge = world.start().await;
    let mut bytes_per_trace = Vec::new();
    // The wait ends after the third relay, and the fourth still has the decisions.
    for (relay, age_seconds) in (1..).zip([0, 110, 220, 330]) {
        edge.send("a", spans(0..1)).await.unwrap();
        world.answer_once(relay, 1..10_001, Some(age_seconds)).await;
        sleep(Duration::from_secs(5)).await;
        bytes_per_trace.push(edge.metric("memory_bytes")[0] as u64 / 10_000);
        sleep(Duration::from_secs(104)).await;
    }
    assert_eq!(bytes_per_trace, [100, 100, 100, 0]);
}

#[tokio::test(start_paused = true)]
async fn decisions_that_a_relay_repeats_without_ages_take_a_quarter_of_their_memory_again() {
    let world = usual_world();
    let edge = world.start().await;
    edge.send("a", spans(0..1)).await.unwrap();
    let mut bytes_per_trace = Vec::new();
    for relay in 1..=4 {
        world.answer_once(relay, 1..10_001, None).await;
        sleep(Duration::from_secs(30)).await;
        bytes_per_trace.push(edge.metric("memory_bytes")[0] as u64 / 10_000);
    }
    assert_eq!(bytes_per_trace, [100, 124, 148, 172]);
    sleep(Duration::from_secs(400)).await;
    assert_eq!(edge.metric("memory_bytes"), [0.0]);
}

#[tokio::test(start_paused = true)]
async fn decisions_that_were_missed_during_an_outage_count_although_they_are_old() {
    let world = usual_world();
    let edge = world.start().await;
    edge.send("a", spans(0..1)).await.unwrap();
    world.answer_once(1, 1..2, Some(0)).await;
    sleep(Duration::from_secs(5)).await;
    world.set_answer(None);
    sleep(Duration::from_secs(200)).await;
    edge.send("a", spans(2..3)).await.unwrap();
    // Another edge has decided on the first trace again, which extends its wait.
    world.answer_once(2, 1..2, Some(100)).await;
    sleep(Duration::from_secs(5)).await;
    world.set_answer(None);
    sleep(Duration::from_secs(200)).await;
    edge.send("a", spans(1..2)).await.unwrap();
    world.answer_once(3, 2..3, Some(400)).await;
    let mut arrived = world.arrived_after(5).await;
    arrived.sort();
    assert_eq!(arrived, with_state([1, 2], "ot=th:0"));
}

#[tokio::test(start_paused = true)]
async fn a_new_relay_gets_the_age_of_each_decision() {
    let world = usual_world();
    let edge = world.start().await;
    for number in 0..2 {
        edge.send("a", failed(number..number + 1)).await.unwrap();
        sleep(Duration::from_millis(100_100)).await;
    }
    world.published_ages.lock().clear();
    world.answer_once(2, 0..0, None).await;
    sleep(Duration::from_secs(5)).await;
    // The exchanges come once a second.
    let ages = world.published_ages.lock();
    assert!(matches!(ages[..], [199..=201, 99..=101]), "{ages:?}");
}

#[tokio::test(start_paused = true)]
async fn the_age_of_a_decision_counts_from_the_end_of_the_outage_in_which_it_was_made() {
    let world = usual_world();
    let edge = world.start().await;
    world.set_answer(None);
    edge.send("a", failed(0..1)).await.unwrap();
    sleep(Duration::from_secs(200)).await;
    for relay in [1, 2] {
        world.answer_once(relay, 0..0, None).await;
        sleep(Duration::from_secs(50)).await;
    }
    let ages = world.published_ages.lock();
    assert!(matches!(ages[..], [0, 49..=51]), "{ages:?}");
}

#[tokio::test(start_paused = true)]
async fn a_decision_that_an_earlier_relay_got_does_not_count_as_unpublished() {
    let world = usual_world();
    let edge = world.start().await;
    edge.send("a", failed(0..5)).await.unwrap();
    sleep(Duration::from_secs(10)).await;
    // The new relay responds once, and then fails until all decisions have expired.
    world.set_answer(Some(SharedDecisions { relay: 2, ..Default::default() }));
    world.answered.notified().await;
    world.set_answer(None);
    edge.send("a", failed(5..7)).await.unwrap();
    sleep(Duration::from_secs(600)).await;
    assert_eq!(world.published.lock().len(), 5);
    assert_eq!(edge.metric("unpublished_decisions_total"), [2.0]);
}

#[tokio::test(start_paused = true)]
async fn a_budget_is_shared_with_the_other_edges_and_splits_no_trace_when_their_rate_changes() {
    let world = World::new(json!([{"spans_per_second": 100}]));
    let edge = world.start().await;
    let mut by_trace = BTreeMap::<u64, u32>::new();
    for second in 0..120 {
        let spans_per_second = if second < 60 { 800.0 } else { 200.0 };
        world.set_answer(Some(SharedDecisions {
            relay: 1,
            spans_per_second,
            ..Default::default()
        }));
        edge.send("a", spans(100 * second..100 * second + 200)).await.unwrap();
        sleep(Duration::from_secs(1)).await;
    }
    for (number, _) in world.arrived_after(3).await {
        *by_trace.entry(number).or_default() += 1;
    }
    assert!(by_trace.range(100..12_000).all(|(_, spans)| *spans == 2));
    assert_eq!([4000..5000, 9000..10_000].map(|traces| by_trace.range(traces).count()), [100, 250]);
}

#[tokio::test(start_paused = true)]
async fn a_tenant_that_fills_the_disk_shortens_only_its_own_wait() {
    let world = usual_world();
    let edge = world.start().await;
    edge.send("b", spans(1..2)).await.unwrap();
    for _ in 0..100 {
        edge.send("a", vec![Span { name: "x".repeat(100_000), ..spans(99..100).remove(0) }])
            .await
            .unwrap();
        sleep(Duration::from_secs(1)).await;
        assert!(edge.metric("waiting_bytes")[0] < DISK_BYTES as f64);
    }
    edge.send("b", failed(1..2)).await.unwrap();
    assert_eq!(world.arrived_after(3).await.len(), 102);
    assert_eq!(
        (edge.metric("evicted_spans_total"), edge.forwarding.sampler.problems().len()),
        (vec![64.0, 0.0], 1)
    );
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_without_the_relay_reports_that_data_stays() {
    let world = usual_world();
    let edge = world.start().await;
    world.set_answer(None);
    edge.send("a", spans(0..5)).await.unwrap();
    edge.stop.send_replace(true);
    assert!(edge.task.await.unwrap().is_err());
}
