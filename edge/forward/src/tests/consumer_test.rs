//! Requests on their way through forwarding and a real edge.

use std::net::IpAddr;

use opentelemetry_proto::tonic::collector::logs::v1::ExportLogsServiceRequest;
use prost::Message;
use serde_json::{Value, json};
use tributary_access::{Limits, TenantRegistry, TenantSpec};
use tributary_edge::{BootIdentity, Edge, EdgeHandle, Pods};
use tributary_model::Encoding;
use tributary_otlp::pod::{NAMESPACE, POD_NAME, POD_UID, Pod};
use tributary_proto::link::{ShareDecisions, SharedDecisions};
use tributary_proto::{
    Ack, BootId, DecisionRelay, EdgeId, ProducerMessage, ProposeError, ShardId, Shards,
};
use tributary_receivers::{BodyBudget, Consumer, ExportRequest, PartialSuccess};
use tributary_runtime::testing::TokioClock;
use tributary_time::NanoTimestamp;

use super::*;

const NOW_NS: u64 = 1_700_000_000_000_000_000;

/// An edge whose tenant `shop` may send 100 samples a second.
struct Node {
    forwarding: Running,
    consumer: ForwardingConsumer,
    edge: EdgeHandle,
    disk: MemoryDisk,
    pods: Arc<Pods>,
}

/// The cores, which accept all batches.
struct Cores;

impl Node {
    async fn start(server: &Arc<Server>, clients_wait: bool) -> Self {
        let disk = MemoryDisk::new();
        let destination = Destination { signals: Signal::ALL.into(), ..server.named("all") };
        let forwarding = Running::start(&disk, clients_wait, vec![destination]).await;
        let access = forwarding.access.clone();
        let limits = Limits { samples_per_second: Some(100), ..Limits::default() };
        let tenants = [(shop(), TenantSpec { limits, ..TenantSpec::default() })].into();
        access.offer(&Arc::new(TenantRegistry { tenants, ..TenantRegistry::first() }));

        let pods = Arc::<Pods>::default();
        let options = tributary_edge::Options {
            access: access.clone(),
            pods: Some(pods.clone()),
            ..Default::default()
        };
        let identity = BootIdentity { edge: EdgeId([1; 16]), boot: BootId([2; 8]), seed: 7 };
        let clock = Arc::new(TokioClock::starting_at(NanoTimestamp::from_ns(NOW_NS)));
        let files = Arc::new(disk.reopen());
        let opened = Edge::open(options, identity, files.clone(), clock.clone(), Arc::new(Cores));
        let (running, edge) = opened.await.unwrap();
        tokio::spawn(running.run(Shutdown::from_sender(&forwarding.stop)));

        let options = SamplerOptions {
            dir: "sampling".into(),
            disk_bytes: LIMIT_BYTES,
            memory_bytes: LIMIT_BYTES,
            files,
            clock,
            access,
            relay: Arc::new(Cores),
            forwarder: forwarding.handle.clone(),
        };
        let consumer = ForwardingConsumer {
            forwarder: forwarding.handle.clone(),
            sampler: Sampler::open(options).await.unwrap().1,
            next: Arc::new(edge.clone()),
            context: edge.receiver_context(),
            unfinished: Unfinished::default(),
        };
        Node { forwarding, consumer, edge, disk, pods }
    }

    /// Sends a request in JSON, as the receivers do.
    async fn send(
        &self,
        signal: Signal,
        json: &str,
    ) -> Result<Option<PartialSuccess>, IngestError> {
        self.consumer.admit(signal, &shop())?;
        self.consumer.consume(self.decode(signal, json)?).await
    }

    fn decode(&self, signal: Signal, json: &str) -> Result<ExportRequest, IngestError> {
        let metrics = self.consumer.context.metrics.clone();
        let budget = BodyBudget::new(64 << 20, 32 << 20, metrics, Default::default());
        ExportRequest::decode(signal, shop(), Encoding::Json, json.to_owned().into(), budget)
    }

    fn counted(&self) -> u64 {
        self.edge.metrics().spans_accepted.get()
    }
}

#[async_trait]
impl Shards for Cores {
    async fn count(&self) -> u16 {
        1
    }

    async fn propose(&self, _: ShardId, _: ProducerMessage) -> Result<Ack, ProposeError> {
        Ok(Ack::Applied)
    }
}

#[async_trait]
impl DecisionRelay for Cores {
    async fn share(&self, _: ShareDecisions) -> Result<SharedDecisions, String> {
        Ok(SharedDecisions::default())
    }
}

fn shop() -> Tenant {
    Tenant::new("shop").unwrap()
}

fn span(name: &str) -> Value {
    json!({"name": name, "endTimeUnixNano": NOW_NS})
}

fn traces(spans: &[Value]) -> String {
    json!({"resourceSpans": [{"scopeSpans": [{"spans": spans}]}]}).to_string()
}

/// A request with this many deltas of 100.
fn deltas(name: &str, points: u64) -> String {
    let points: Vec<_> = (0..points)
        .map(|n| {
            let attributes = json!([{"key": "n", "value": {"intValue": n}}]);
            json!({"timeUnixNano": NOW_NS, "asInt": 100, "attributes": attributes})
        })
        .collect();
    let sum = json!({"aggregationTemporality": 1, "isMonotonic": true, "dataPoints": points});
    let metrics = json!([{"name": name, "sum": sum}]);
    json!({"resourceMetrics": [{"scopeMetrics": [{"metrics": metrics}]}]}).to_string()
}

#[tokio::test(start_paused = true)]
async fn request_above_the_rate_is_forwarded_only_once_it_is_accepted() {
    let server = Server::up();
    let node = Node::start(&server, false).await;
    node.send(Signal::Metrics, &deltas("burst", 1600)).await.unwrap();
    let mut refusals = 0;
    while let Err(error) = node.send(Signal::Metrics, &deltas("dollars", 1)).await {
        assert!(matches!(error, IngestError::OverLimit(_)), "{error}");
        refusals += 1;
        sleep(Duration::from_secs(1)).await;
    }
    settle().await;
    node.send(Signal::Metrics, &deltas("dollars", 1)).await.expect("a retry");
    settle().await;
    assert!(refusals > 1);
    assert_eq!(server.items(), 1601);
}

#[tokio::test(start_paused = true)]
async fn invalid_requests_and_broken_spans_are_not_forwarded() {
    let server = Server::up();
    let node = Node::start(&server, false).await;
    let broken = nested(&[1, 2, 2], b"\x2a\x7f");
    let refused =
        node.consumer.consume(ExportRequest::new(Signal::Traces, shop(), broken.clone().into()));
    assert!(matches!(refused.await, Err(IngestError::BadData(_))));
    settle().await;
    assert_eq!(server.items(), 0);

    let mut request = node.decode(Signal::Traces, &traces(&[span("intact")])).unwrap();
    request.body = [&broken[..], &request.body].concat().into();
    assert_eq!(node.consumer.consume(request).await.unwrap().unwrap().rejected, 1);
    settle().await;
    assert_eq!((node.counted(), server.items()), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn bad_items_cost_only_themselves_and_old_ones_are_forwarded() {
    let server = Server::up();
    let node = Node::start(&server, false).await;
    let invalid_id = json!({"traceId": "no hex", "endTimeUnixNano": NOW_NS});
    let old = json!({"endTimeUnixNano": 1});
    let spans = [span("Thank you EMOJI"), invalid_id, old, json!({"kind": "friendly"})];
    let request = traces(&spans).replace("EMOJI", r"\ud83d");
    for _ in 0..2 {
        let partial = node.send(Signal::Traces, &request).await.unwrap().unwrap();
        assert_eq!(partial.rejected, 2, "{}", partial.message);
    }
    settle().await;
    assert_eq!((node.counted(), server.items()), (2, 3));
    let rejections = [("invalid_json".into(), 1), ("span_too_old".into(), 1)];
    assert_eq!(node.forwarding.rejections("shop"), rejections);
}

#[tokio::test(start_paused = true)]
async fn request_that_a_full_queue_rejects_is_counted_with_its_retry() {
    let server = Server::down();
    let node = Node::start(&server, true).await;
    let request = |n: u64| traces(&[span(&format!("{n} {}", "x".repeat(1000)))]);
    let mut accepted = 0;
    while node.send(Signal::Traces, &request(accepted)).await.is_ok() {
        accepted += 1;
    }
    assert_eq!(node.counted(), accepted);
    server.come_up().await;
    node.send(Signal::Traces, &request(accepted)).await.unwrap();
    settle().await;
    assert_eq!((node.counted(), server.items()), (accepted + 1, accepted + 1));
}

#[tokio::test(start_paused = true)]
async fn retries_while_the_journal_fails_are_forwarded_once() {
    let server = Server::up();
    let node = Node::start(&server, false).await;
    node.disk.fail(Fault::always(Operation::Append).under("edge/journal"));
    for _ in 0..6 {
        let refused = node.send(Signal::Metrics, &deltas("dollars", 1)).await;
        assert!(matches!(refused, Err(IngestError::Journal(_))), "{refused:?}");
    }
    node.disk.clear_faults();
    settle().await;
    node.send(Signal::Metrics, &deltas("dollars", 1)).await.unwrap();
    settle().await;
    assert_eq!(server.items(), 1);
}

#[tokio::test(start_paused = true)]
async fn forwarded_logs_get_the_attributes_that_they_lack_from_their_pod() {
    let server = Server::up();
    let node = Node::start(&server, false).await;
    let ip = IpAddr::from([10, 0, 0, 7]);
    let attributes = vec![(NAMESPACE, "shop".into())];
    let pod = Pod { uid: "7".into(), name: "cart-1".into(), attributes };
    node.pods.change(|table| table.put(pod, vec![ip]));
    let resource = json!({"attributes": [{"key": NAMESPACE, "value": {"stringValue": "own"}}]});
    let block = json!({"resource": resource, "scopeLogs": [{"logRecords": [{}]}]});
    let request = node.decode(Signal::Logs, &json!({"resourceLogs": [block]}).to_string()).unwrap();
    let response = node.consumer.consume(ExportRequest { sender: Some(ip), ..request }).await;
    assert_eq!(response, Ok(None));
    settle().await;

    let body = server.accepted.lock()[0].body.clone();
    let resource = ExportLogsServiceRequest::decode(body).unwrap().resource_logs.remove(0).resource;
    let expected = [(NAMESPACE, "own"), (POD_NAME, "cart-1"), (POD_UID, "7")]
        .map(|(key, text)| json!({"key": key, "value": {"stringValue": text}}));
    assert_eq!(json!(resource.unwrap().attributes), json!(expected));
    assert_eq!(node.consumer.context.metrics.bodies.used.get(), 0);
}
