//! Tests of the reader between a topic in memory and a real edge. Time is simulated.

use std::ops::Range;

use async_trait::async_trait;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tributary_access::TenantRegistry;
use tributary_disk::memory::{Fault, MemoryDisk, Operation};
use tributary_edge::{BootIdentity, Edge, EdgeHandle};
use tributary_forward::Cause;
use tributary_model::Tenant;
use tributary_proto::{Ack, BootId, ProducerMessage, ProposeError, ShardId, Shards};
use tributary_receivers::Prepared;
use tributary_runtime::testing::TokioClock;
use tributary_time::{Millis, NanoTimestamp, Timestamp};
use tributary_traffic::otlp::{encode_traces, span, without_resource};

use super::*;
use crate::consumer::{KafkaConsumer, KafkaMessage, Received};
use crate::last_error::ClientError;
use crate::options::Brokers;

const TOPIC: &str = "spans";
const NOW_NS: u64 = 1_700_000_000_000_000_000;

#[tokio::test(start_paused = true)]
async fn offset_is_committed_only_when_the_journal_has_the_message() {
    let kafka = Kafka::with_spans([&["a", "b"], &["c"]]);
    let mut node = Node::open(&kafka, &MemoryDisk::new(), Tenant::default()).await;
    settle().await;
    assert_eq!(kafka.0.lock().positions, [Some(2), Some(1)], "the messages were read");
    assert_eq!(kafka.0.lock().committed, [0, 0]);

    node.run_edge();
    settle().await;
    assert_eq!(kafka.0.lock().committed, [2, 1]);
    assert_eq!(node.counted(), ["a", "b", "c"]);
    assert_eq!(node.status.metrics.accepted.get(), 3);
}

#[tokio::test(start_paused = true)]
async fn messages_wait_in_kafka_while_the_journal_cannot_sync() {
    let kafka = Kafka::default();
    let disk = MemoryDisk::new();
    let node = Node::start(&kafka, &disk).await;
    disk.fail(Fault::always(Operation::Sync).under("edge/journal"));
    kafka.produce(0, request("a"));
    settle().await;
    kafka.produce(0, request("b"));
    settle().await;
    assert_eq!(kafka.0.lock().committed, [0, 0]);
    assert!(node.status.problem().is_some_and(|problem| problem.contains("journal")));

    disk.clear_faults();
    settle().await;
    assert_eq!(kafka.0.lock().committed, [2, 0]);
    assert_eq!(node.counted(), ["a", "b"]);
    assert_eq!(node.status.problem(), None);
}

#[tokio::test(start_paused = true)]
async fn refused_message_holds_back_only_the_rest_of_its_partition() {
    let kafka = Kafka::default();
    let node = Node::start(&kafka, &MemoryDisk::new()).await;
    *node.recorder.refused.lock() = Some("b");
    kafka.produce(0, request("a"));
    // This message is not joined with others, so "a" is a request of its own.
    kafka.produce(0, truncated());
    kafka.produce(0, request("b"));
    kafka.produce(0, request("c"));
    kafka.produce(1, request("d"));
    settle().await;
    assert_eq!(kafka.0.lock().committed, [2, 1]);
    assert_eq!(node.counted(), ["a", "d"]);

    *node.recorder.refused.lock() = None;
    settle().await;
    assert_eq!(kafka.0.lock().committed, [4, 1]);
    assert_eq!(node.counted(), ["a", "b", "c", "d"]);
    assert_eq!(node.status.metrics.rejected.get(), 1);
}

#[tokio::test(start_paused = true)]
async fn malformed_messages_are_skipped_and_their_neighbours_count_once() {
    let kafka = Kafka::default();
    // The field is complete, so the message is joined with others. Its content is invalid.
    let invalid = Bytes::from_static(b"\x0a\x01\xff");
    for body in [request("a"), invalid, request("b"), truncated(), request("c")] {
        kafka.produce(0, body);
    }
    let node = Node::start(&kafka, &MemoryDisk::new()).await;
    assert_eq!(kafka.0.lock().committed, [5, 0]);
    assert_eq!(node.counted(), ["a", "b", "c"]);
    assert_eq!(node.status.metrics.accepted.get(), 3);
    assert_eq!(node.status.metrics.rejected.get(), 2);
    assert_eq!(node.status.problem(), None);
}

#[tokio::test(start_paused = true)]
async fn stuck_client_is_down_until_its_replacement_works_and_messages_count_once() {
    let kafka = Kafka::with_spans([&["a"], &["b"]]);
    kafka.0.lock().loses_commits = true;
    let node = Node::start(&kafka, &MemoryDisk::new()).await;
    kafka.0.lock().is_member_stuck = true;
    kafka.0.lock().is_down = true;
    kafka.produce(0, request("c"));
    for _ in 0..19 {
        settle().await;
        assert!(node.status.problem().is_some_and(|problem| problem.contains("its group")));
    }
    assert_eq!(node.status.metrics.client_restarts.get(), 6, "after 40 s, 60 s, and each 100 s");

    kafka.0.lock().is_down = false;
    sleep(Duration::from_secs(105)).await;
    assert_eq!(node.counted(), ["a", "b", "c"]);
    assert_eq!(node.status.problem(), None);
    sleep(Duration::from_secs(600)).await;
    assert_eq!(node.status.metrics.client_restarts.get(), 7);
}

#[tokio::test(start_paused = true)]
async fn client_with_a_fatal_error_is_replaced_although_it_seems_to_work() {
    let node = Node::start(&Kafka::default(), &MemoryDisk::new()).await;
    node.status.record_failure();
    settle().await;
    assert!(node.status.problem().is_some());
    settle().await;
    assert_eq!(node.status.metrics.client_restarts.get(), 1);
    assert_eq!(node.status.problem(), None);
}

#[tokio::test(start_paused = true)]
async fn messages_of_an_unknown_tenant_wait() {
    let kafka = Kafka::with_spans([&["a"], &[]]);
    let mut node = Node::open(&kafka, &MemoryDisk::new(), Tenant::new("new").unwrap()).await;
    node.run_edge();
    settle().await;
    assert_eq!(kafka.0.lock().committed, [0, 0]);
    assert!(node.counted().is_empty());
    assert!(node.status.problem().is_some_and(|problem| problem.contains("tenant")));
}

#[tokio::test(start_paused = true)]
async fn after_a_crash_messages_in_the_journal_are_committed_and_not_counted_again() {
    let kafka = Kafka::with_spans([&["a", "b"], &["c"]]);
    kafka.0.lock().loses_commits = true;
    let disk = MemoryDisk::new();
    let node = Node::start(&kafka, &disk).await;
    assert_eq!(node.counted(), ["a", "b", "c"]);
    node.crash(&disk).await;

    kafka.0.lock().loses_commits = false;
    kafka.produce(0, request("d"));
    let node = Node::start(&kafka, &disk).await;
    assert_eq!(node.counted(), ["d"]);
    assert_eq!(node.status.metrics.duplicate.get(), 3);
    assert_eq!(kafka.0.lock().committed, [3, 1]);
}

#[tokio::test(start_paused = true)]
async fn after_a_crash_messages_that_missed_the_journal_are_counted() {
    let kafka = Kafka::with_spans([&["a", "b"], &[]]);
    let disk = MemoryDisk::new();
    let node = Node::open(&kafka, &disk, Tenant::default()).await;
    settle().await;
    assert_eq!(kafka.0.lock().positions[0], Some(2), "the messages were read");
    node.crash(&disk).await;

    let node = Node::start(&kafka, &disk).await;
    assert_eq!(node.counted(), ["a", "b"]);
    assert_eq!(kafka.0.lock().committed, [2, 0]);
}

#[tokio::test(start_paused = true)]
async fn topic_that_was_created_again_is_read_from_its_start() {
    let kafka = Kafka::with_spans([&["a", "b"], &[]]);
    let disk = MemoryDisk::new();
    Node::start(&kafka, &disk).await.crash(&disk).await;

    let time = kafka.0.lock().time;
    *kafka.0.lock() = Topic { time, ..Topic::default() };
    kafka.produce(0, request("c"));
    let node = Node::start(&kafka, &disk).await;
    assert_eq!(node.counted(), ["c"]);
    assert_eq!(kafka.0.lock().committed, [1, 0]);
}

#[tokio::test(start_paused = true)]
async fn topic_that_is_created_again_under_a_running_edge_is_read_from_its_start() {
    let kafka = Kafka::with_spans([&["a", "b"], &[]]);
    let node = Node::start(&kafka, &MemoryDisk::new()).await;
    node.status.record_topic_id(TOPIC, "first");
    settle().await;

    // The client keeps its position, and the new messages have the timestamps of the old ones.
    let positions = kafka.0.lock().positions;
    *kafka.0.lock() = Topic { positions, ..Topic::default() };
    for name in ["c", "d", "e"] {
        kafka.produce(0, request(name));
    }
    node.status.record_topic_id(TOPIC, "second");
    settle().await;
    assert_eq!(node.counted(), ["a", "b", "c", "d", "e"]);
    assert_eq!(kafka.0.lock().committed, [3, 0]);
}

#[tokio::test(start_paused = true)]
async fn only_the_messages_of_an_undecodable_batch_are_skipped() {
    for partition in [0, 1] {
        let kafka = Kafka::default();
        for name in ["a", "lost", "lost", "b"] {
            kafka.produce(partition, request(name));
        }
        // The other partition waits at the offset at which the batch begins.
        kafka.produce(1 - partition, request("c"));
        kafka.0.lock().undecodable[partition] = 1..3;
        let node = Node::start(&kafka, &MemoryDisk::new()).await;
        kafka.produce(1 - partition, request("d"));
        settle().await;
        assert_eq!(node.counted(), ["a", "b", "c", "d"]);
        assert_eq!(node.status.metrics.rejected.get(), 2);
        assert_eq!(kafka.0.lock().committed[partition], 4);
        assert_eq!(kafka.0.lock().is_paused, [false; 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn backlog_is_counted_by_an_edge_that_has_memory_only_while_the_client_is_paused() {
    let kafka = Kafka::with_spans([&["a", "b"], &["c"]]);
    let mut node = Node::open(&kafka, &MemoryDisk::new(), Tenant::default()).await;
    *node.recorder.shares_memory_with.lock() = Some(kafka.clone());
    node.run_edge();
    settle().await;
    assert_eq!(node.counted(), ["a", "b", "c"]);
    assert_eq!(kafka.0.lock().committed, [2, 1]);
    assert_eq!(node.status.metrics.duplicate.get(), 0);
    assert_eq!(node.status.problem(), None);
}

#[tokio::test(start_paused = true)]
async fn refused_message_is_not_retried_after_its_partition_has_moved() {
    let kafka = Kafka::with_spans([&["revoked"], &[]]);
    let mut node = Node::open(&kafka, &MemoryDisk::new(), Tenant::default()).await;
    *node.recorder.refused.lock() = Some("revoked");
    node.run_edge();
    sleep(RETRY_BACKOFF / 2).await;
    assert_eq!(kafka.0.lock().is_paused, [true; 2]);

    *node.recorder.refused.lock() = None;
    kafka.0.lock().rebalance = Some(Rebalance { after_messages: 0, is_assigned: [false, true] });
    kafka.produce(1, request("a"));
    settle().await;
    assert_eq!(node.counted(), ["a"]);
    assert_eq!(kafka.0.lock().is_paused, [false; 2]);
}

#[tokio::test(start_paused = true)]
async fn messages_read_before_a_rebalance_are_left_to_the_new_owner_of_their_partition() {
    let kafka = Kafka::default();
    let node = Node::start(&kafka, &MemoryDisk::new()).await;
    kafka.produce(0, request("revoked"));
    kafka.produce(1, request("a"));
    kafka.produce(1, request("b"));
    kafka.0.lock().rebalance = Some(Rebalance { after_messages: 2, is_assigned: [false, true] });
    settle().await;
    assert_eq!(node.counted(), ["a", "b"]);
    assert_eq!(kafka.0.lock().committed, [0, 2]);
}

#[tokio::test(start_paused = true)]
async fn messages_that_a_rebalance_delivers_again_count_once() {
    let kafka = Kafka::with_spans([&["a", "b"], &[]]);
    kafka.0.lock().loses_commits = true;
    let node = Node::start(&kafka, &MemoryDisk::new()).await;

    kafka.0.lock().loses_commits = false;
    kafka.0.lock().rebalance = Some(Rebalance::ALL);
    kafka.produce(0, request("c"));
    settle().await;
    assert_eq!(node.counted(), ["a", "b", "c"]);
    assert_eq!(node.status.metrics.duplicate.get(), 2);
    assert_eq!(kafka.0.lock().committed, [3, 0]);
}

#[tokio::test(start_paused = true)]
async fn error_of_the_client_is_reported_until_a_message_arrives() {
    let kafka = Kafka::default();
    let node = Node::start(&kafka, &MemoryDisk::new()).await;
    node.status.last_error.set(ClientError {
        cause: Cause::Address,
        reason: "no such topic".into(),
        detail: String::new(),
        is_reported_once: true,
    });
    settle().await;
    assert_eq!(node.status.problem().unwrap(), "messages wait in Kafka: no such topic");
    kafka.produce(0, request("a"));
    settle().await;
    assert_eq!(node.status.problem(), None);
}

#[tokio::test(start_paused = true)]
async fn shutdown_closes_the_consumer_and_does_not_wait_for_silent_brokers() {
    let kafka = Kafka::default();
    let mut node = Node::open(&kafka, &MemoryDisk::new(), Tenant::default()).await;
    node.stop.send_replace(true);
    let reader = timeout(2 * CLOSE_TIMEOUT, node.tasks.join_next()).await;
    reader.expect("the reader ends").unwrap().unwrap();
    assert!(kafka.0.lock().is_closing);
}

/// An edge and the reader of its source.
struct Node {
    /// The edge, until it runs. Requests wait in its queue meanwhile.
    edge: Option<Edge>,
    recorder: Arc<Recorder>,
    status: Arc<SourceStatus>,
    stop: watch::Sender<bool>,
    tasks: JoinSet<()>,
}

impl Node {
    /// Starts the edge and the reader, and lets them count what the topic has.
    async fn start(kafka: &Kafka, disk: &MemoryDisk) -> Self {
        let mut node = Node::open(kafka, disk, Tenant::default()).await;
        node.run_edge();
        settle().await;
        node
    }

    /// Starts only the reader, and assigns all partitions to it.
    async fn open(kafka: &Kafka, disk: &MemoryDisk, tenant: Tenant) -> Self {
        let edge_options = tributary_edge::Options::default();
        let access = edge_options.access.clone();
        access.offer(&TenantRegistry::first().into());
        let boot = BootId(disk.reopen().incarnation().to_le_bytes());
        let identity = BootIdentity { edge: EdgeId([1; 16]), boot, seed: 7 };
        let clock = Arc::new(TokioClock::starting_at(NanoTimestamp::from_ns(NOW_NS)));
        let files = Arc::new(disk.reopen());
        let opened = Edge::open(edge_options, identity, files, clock, Arc::new(AcceptingShard));
        let (edge, handle) = opened.await.unwrap();

        let id = handle.id();
        let counted = handle.recovered_offsets().clone();
        let context = handle.receiver_context();
        let recorder = Arc::new(Recorder {
            edge: handle,
            refused: Mutex::default(),
            shares_memory_with: Mutex::default(),
            names: Mutex::default(),
        });
        let status = Arc::<SourceStatus>::default();
        let options = SourceOptions {
            name: "bus".into(),
            brokers: Brokers::default(),
            topics: [(Signal::Traces, TOPIC.into())].into(),
            tenant,
            group: "tributary".into(),
            encoding: Encoding::Protobuf,
            starts_at_latest: false,
        };
        let subscribe = kafka.subscriber(&status);
        let sink = SourceSink { id, edge: recorder.clone(), context, counted };
        let reader = SourceReader::new(options, subscribe, status.clone(), sink).unwrap();
        let (stop, shutdown) = Shutdown::channel();
        let mut tasks = JoinSet::new();
        tasks.spawn(reader.run(shutdown));
        Node { edge: Some(edge), recorder, status, stop, tasks }
    }

    fn run_edge(&mut self) {
        let edge = self.edge.take().expect("the edge does not run yet");
        self.tasks.spawn(edge.run(Shutdown::from_sender(&self.stop)));
    }

    /// Cuts the power, so that the disk loses what is not synced.
    async fn crash(mut self, disk: &MemoryDisk) {
        self.tasks.shutdown().await;
        disk.crash(1);
    }

    /// The sorted names of the spans in all requests that the edge has accepted since its start.
    fn counted(&self) -> Vec<String> {
        let mut names = self.recorder.names.lock().clone();
        names.sort();
        names
    }
}

/// Records what the edge accepts. The edge's own counters would hide a message that the reader
/// passes on twice, since the edge recognises retries.
struct Recorder {
    edge: EdgeHandle,
    /// A request with a span of this name gets a retryable error.
    refused: Mutex<Option<&'static str>>,
    /// Requests get a retryable error unless all partitions of this client are paused.
    shares_memory_with: Mutex<Option<Kafka>>,
    names: Mutex<Vec<String>>,
}

impl Consumer for Recorder {
    fn admit(&self, signal: Signal, tenant: &Tenant) -> Result<(), IngestError> {
        let client = self.shares_memory_with.lock().clone();
        if client.is_some_and(|kafka| kafka.0.lock().is_paused != [true; 2]) {
            return Err(IngestError::Memory { used_bytes: 2, limit_bytes: 1 });
        }
        self.edge.admit(signal, tenant)
    }

    fn prepare(&self, request: ExportRequest) -> Result<Prepared<'_>, IngestError> {
        let decoded = ExportTraceServiceRequest::decode(request.body.clone()).unwrap_or_default();
        let scopes = decoded.resource_spans.into_iter().flat_map(|block| block.scope_spans);
        let names: Vec<_> = scopes.flat_map(|scope| scope.spans).map(|span| span.name).collect();
        let refused = *self.refused.lock();
        if names.iter().any(|name| Some(name.as_str()) == refused) {
            return Err(IngestError::Overload { waiting_bytes: 0 });
        }
        Ok(self.edge.prepare(request)?.map(|partial| {
            self.names.lock().extend(names);
            partial
        }))
    }
}

struct AcceptingShard;

#[async_trait]
impl Shards for AcceptingShard {
    async fn count(&self) -> u16 {
        1
    }

    async fn propose(&self, _: ShardId, _: ProducerMessage) -> Result<Ack, ProposeError> {
        Ok(Ack::Applied)
    }
}

#[derive(Clone, Default)]
struct Kafka(Arc<Mutex<Topic>>);

/// A topic with two partitions, and the state of its consumer group.
#[derive(Default)]
struct Topic {
    messages: [Vec<KafkaMessage>; 2],
    /// The timestamp of the last message.
    time: Timestamp,
    committed: [u64; 2],
    /// The next offset that the member gets, for each partition that is assigned to it.
    positions: [Option<u64>; 2],
    is_paused: [bool; 2],
    /// The offsets of a batch that the client cannot decompress.
    undecodable: [Range<u64>; 2],
    rebalance: Option<Rebalance>,
    loses_commits: bool,
    is_closing: bool,
    /// The member gets nothing any more, and reports no error.
    is_member_stuck: bool,
    /// Each new member is stuck too.
    is_down: bool,
}

/// A rebalance that takes place once the member has received some more messages.
struct Rebalance {
    after_messages: usize,
    is_assigned: [bool; 2],
}

impl Rebalance {
    const ALL: Rebalance = Rebalance { after_messages: 0, is_assigned: [true; 2] };
}

impl Kafka {
    fn with_spans(partitions: [&[&str]; 2]) -> Self {
        let kafka = Kafka::default();
        for (partition, names) in partitions.into_iter().enumerate() {
            for name in names {
                kafka.produce(partition, request(name));
            }
        }
        kafka
    }

    /// Each new member is assigned all partitions.
    fn subscriber(&self, status: &Arc<SourceStatus>) -> Subscribe {
        let kafka = self.clone();
        let status = status.clone();
        Box::new(move || {
            let mut topic = kafka.0.lock();
            topic.rebalance = Some(Rebalance::ALL);
            topic.is_member_stuck = topic.is_down;
            Ok(Box::new(Member { kafka: kafka.clone(), status: status.clone() }))
        })
    }

    fn produce(&self, partition: usize, body: Bytes) {
        let mut topic = self.0.lock();
        topic.time += Millis::ONE;
        let message = KafkaMessage {
            topic: TOPIC.into(),
            partition: partition as i32,
            offset: topic.messages[partition].len() as u64,
            time: topic.time,
            body,
        };
        topic.messages[partition].push(message);
    }
}

/// The only member of the consumer group.
struct Member {
    kafka: Kafka,
    status: Arc<SourceStatus>,
}

impl Member {
    fn poll(&self) -> Option<KafkaMessage> {
        let topic = &mut *self.kafka.0.lock();
        if topic.is_member_stuck {
            return None;
        }
        self.status.record_working();
        if let Some(due) = topic.rebalance.take_if(|next| next.after_messages == 0) {
            topic.positions = [0, 1].map(|at| due.is_assigned[at].then_some(topic.committed[at]));
            self.status.record_rebalance(topic.positions.iter().flatten().count());
        }
        let next = |at: usize| {
            let position = topic.positions[at]?;
            if topic.is_paused[at] || topic.undecodable[at].contains(&position) {
                return None;
            }
            topic.messages[at].get(position as usize)
        };
        let message = next(0).or_else(|| next(1))?.clone();
        topic.positions[message.partition as usize] = Some(message.offset + 1);
        if let Some(rebalance) = &mut topic.rebalance {
            rebalance.after_messages -= 1;
        }
        Some(message)
    }

    /// The first offset of an undecodable batch at which a partition waits.
    fn undecodable(&self) -> Option<u64> {
        let topic = self.kafka.0.lock();
        (0..2).filter(|at| !topic.is_paused[*at]).find_map(|at| {
            let batch = &topic.undecodable[at];
            batch.contains(&topic.positions[at]?).then_some(batch.start)
        })
    }
}

#[async_trait]
impl KafkaConsumer for Member {
    async fn receive(&self) -> Received {
        loop {
            if let Some(message) = self.poll() {
                return Received::Message(message);
            }
            sleep(Duration::from_millis(100)).await;
            if let Some(first_offset) = self.undecodable() {
                return Received::Undecodable { first_offset };
            }
        }
    }

    fn assignment(&self) -> Vec<(String, i32)> {
        let positions = self.kafka.0.lock().positions;
        (0..2).filter(|at| positions[*at as usize].is_some()).map(|at| (TOPIC.into(), at)).collect()
    }

    fn set_paused(&self, _: &str, partition: i32, is_paused: bool) -> Result<(), KafkaError> {
        self.kafka.0.lock().is_paused[partition as usize] = is_paused;
        Ok(())
    }

    fn reset_commit(&self, topic: &str, partition: i32) -> Result<(), KafkaError> {
        self.commit(topic, partition, 0)
    }

    fn commit(&self, _: &str, partition: i32, next: u64) -> Result<(), KafkaError> {
        let mut topic = self.kafka.0.lock();
        if !topic.loses_commits {
            topic.committed[partition as usize] = next;
        }
        Ok(())
    }

    fn seek(&self, _: &str, partition: i32, offset: u64) -> Result<(), KafkaError> {
        self.kafka.0.lock().positions[partition as usize] = Some(offset);
        Ok(())
    }

    fn close(self: Box<Self>) -> BoxFuture<'static, ()> {
        self.kafka.0.lock().is_closing = true;
        std::future::pending().boxed()
    }
}

/// Waits until the reader and the edge have done what they can.
async fn settle() {
    sleep(Duration::from_secs(30)).await;
}

/// A request with one span.
fn request(name: &str) -> Bytes {
    encode_traces([without_resource([span(name, NOW_NS - 1_000_000, NOW_NS)])]).into()
}

/// A request that lacks its last byte.
fn truncated() -> Bytes {
    let whole = request("truncated");
    whole.slice(..whole.len() - 1)
}
