//! Reads a source, and passes its messages to the edge as requests (decision 0062).
//!
//! ```text
//! read what is there ─▶ skip what the journal has ─▶ for each partition in order: join, count, sync ─▶ commit the offset
//! ```
//!
//! The consumer rebalances only while it is polled, and it is not polled while messages are
//! counted. So an edge that gives up a partition has committed all that it has counted.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, warn};
use tributary_model::{Encoding, Limit, Signal};
use tributary_otlp::wire::{BrokenWire, each_message};
use tributary_proto::{EdgeId, Shutdown, off_runtime_if_large};
use tributary_receivers::{
    BodyBudget, Consumer, Context, ExportRequest, IngestError, SourceOffset, SourceOffsets,
};
use xxhash_rust::xxh3::xxh3_64;

use crate::consumer::{KafkaConsumer, KafkaMessage};
use crate::error::KafkaError;
use crate::librdkafka;
use crate::options::SourceOptions;
use crate::source_status::SourceStatus;

/// The messages that are counted together end with the one that reaches this size.
const ROUND_BYTES: usize = 8 << 20;
/// What a message takes in memory besides its body.
const MESSAGE_BYTES: usize = 128;
/// Messages of one partition are joined up to this size, so that they share a sync.
const JOINED_BYTES: usize = 1 << 20;
/// The memory for what the messages of a round become, such as the protobuf of their JSON.
const DECODED_BYTES: usize = 128 << 20;
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);
const WARN_EVERY: Duration = Duration::from_secs(60);

/// The task that reads one source.
pub struct SourceReader {
    options: SourceOptions,
    consumer: Box<dyn KafkaConsumer>,
    status: Arc<SourceStatus>,
    sink: SourceSink,
    budget: BodyBudget,
    /// The end of the messages that the edge has refused for now, by partition. They are joined in
    /// the same way again, so that forwarding recognises them if it has queued them already.
    refused_ends: Mutex<BTreeMap<(Signal, i32), u64>>,
}

/// The edge that takes the messages of a source.
pub struct SourceSink {
    pub id: EdgeId,
    pub edge: Arc<dyn Consumer>,
    pub context: Context,
    /// The offsets that the edge's journal has.
    pub counted: SourceOffsets,
}

struct Message {
    offset: SourceOffset,
    body: Bytes,
}

/// The messages that were read and not yet counted, by their signal and the number of their
/// partition.
type Round = BTreeMap<(Signal, i32), VecDeque<Message>>;

impl SourceReader {
    /// Subscribes to the source's topics. The client connects in the background.
    pub fn open(options: SourceOptions, sink: SourceSink) -> Result<Self, KafkaError> {
        // A static member gets its partitions back after a restart, so its journal knows what was
        // counted of them.
        let member = format!("{}-{:x}", sink.id, xxh3_64(options.name.as_bytes()));
        let mut properties = options.properties();
        properties.insert("group.instance.id".into(), member);
        let topics = Vec::from_iter(options.topics.values().map(String::as_str));
        let status = Arc::<SourceStatus>::default();
        let consumer = librdkafka::subscribe(&properties, &topics, status.clone())?;
        Ok(Self::new(options, consumer, status, sink))
    }

    fn new(
        options: SourceOptions,
        consumer: Box<dyn KafkaConsumer>,
        status: Arc<SourceStatus>,
        sink: SourceSink,
    ) -> Self {
        let Context { metrics, memory_limits, .. } = sink.context.clone();
        let budget = BodyBudget::new(DECODED_BYTES, DECODED_BYTES / 2, metrics, memory_limits);
        SourceReader { options, consumer, status, sink, budget, refused_ends: Mutex::default() }
    }

    pub fn status(&self) -> Arc<SourceStatus> {
        self.status.clone()
    }

    /// Reads until shutdown. The future is boxed, so that it is compiled in this crate.
    pub fn run(self, shutdown: Shutdown) -> BoxFuture<'static, ()> {
        self.read_until(shutdown).boxed()
    }

    async fn read_until(mut self, shutdown: Shutdown) {
        let status = self.status();
        let mut warn_next = Instant::now();
        while !shutdown.is_requested() {
            let mut round = self.read().await;
            let ends = join_all(
                round.iter_mut().map(|(partition, messages)| self.count(*partition, messages)),
            )
            .await;
            self.sink.counted.extend(ends.into_iter().flatten());
            round.retain(|_, refused| !refused.is_empty());
            if round.is_empty() {
                *status.refusal() = None;
            } else {
                self.rewind(&round);
                sleep(RETRY_BACKOFF).await;
            }
            if Instant::now() >= warn_next
                && let Some(problem) = status.problem()
            {
                warn_next = Instant::now() + WARN_EVERY;
                let detail = status.last_error.get().map(|error| error.detail);
                warn!(source = self.options.name, detail, "{problem}");
            }
        }
        let _ = timeout(CLOSE_TIMEOUT, self.consumer.close()).await;
    }

    /// Waits a moment for a message, and returns it with those that are there too.
    async fn read(&self) -> Round {
        let mut round = Round::new();
        let mut bytes = 0;
        let mut next = timeout(RETRY_BACKOFF, self.consumer.receive()).await.ok();
        while let Some(received) = next {
            if let Some(message) = received {
                self.status.last_error.clear();
                bytes += MESSAGE_BYTES + message.body.len();
                self.add(&mut round, message);
            }
            if bytes >= ROUND_BYTES {
                break;
            }
            let rebalances = self.status.rebalances.get();
            next = self.consumer.receive().now_or_never();
            if self.status.rebalances.get() != rebalances {
                // Each partition goes on from its committed offset, here or on another edge.
                round.clear();
            }
        }
        round
    }

    fn add(&self, round: &mut Round, message: KafkaMessage) {
        let KafkaMessage { topic, partition: number, offset, time_ms, body } = message;
        let Some((signal, _)) = self.options.topics.iter().find(|(_, own)| **own == topic) else {
            return;
        };
        let partition = xxh3_64(format!("{} {topic} {number}", self.options.name).as_bytes());
        let offset = SourceOffset { partition, offset, time_ms };
        round.entry((*signal, number)).or_default().push_back(Message { offset, body });
    }

    /// Takes messages from the front until the edge refuses one for now. Returns the end of those
    /// that were new.
    async fn count(
        &self,
        partition @ (signal, number): (Signal, i32),
        messages: &mut VecDeque<Message>,
    ) -> Option<SourceOffset> {
        let status = &self.status;
        let mut done = None::<SourceOffset>;
        while let Some(known) =
            messages.front().filter(|first| self.sink.counted.has_counted(first.offset))
        {
            status.metrics.repeated.add(1);
            self.commit(partition, known.offset);
            messages.pop_front();
        }
        let mut joins = self.options.encoding == Encoding::Protobuf && signal != Signal::Profiles;
        while !messages.is_empty() {
            let mut bytes = 0;
            let last = self.refused_ends.lock().remove(&partition).unwrap_or(u64::MAX);
            let fitting = messages.iter().take_while(|message| {
                bytes += message.body.len();
                joins
                    && message.offset.offset <= last
                    && bytes <= JOINED_BYTES
                    && is_whole(&message.body)
            });
            let length = fitting.count().max(1);
            let end = messages
                .range(..length)
                .map(|message| message.offset)
                .reduce(SourceOffset::followed_by)?;
            // The record has to cover the timestamps of earlier messages that have none of their
            // own.
            let end = self.sink.counted.followed_by(done.unwrap_or(end).followed_by(end));
            let body =
                Vec::from_iter(messages.range(..length).map(|message| &*message.body)).concat();
            match self.consume(signal, body.into(), end).await {
                Ok(()) => status.metrics.accepted.add(length as u64),
                Err(error) if error.is_retryable() => {
                    self.sink.context.metrics.count_error(&error);
                    *status.refusal() = Some(error.to_string());
                    self.refused_ends.lock().insert(partition, end.offset);
                    break;
                }
                // Each is tried alone, so that only those at fault are skipped.
                Err(_) if length > 1 => {
                    joins = false;
                    continue;
                }
                Err(error) => {
                    let topic = &self.options.topics[&signal];
                    let reason = format!(
                        "message {} in partition {number} of the Kafka topic {topic} is skipped: {error}",
                        end.offset
                    );
                    self.sink.context.metrics.count_error(&error);
                    self.sink.context.access.account(&self.options.tenant).reject(
                        "kafka_message",
                        1,
                        &reason,
                    );
                    status.metrics.rejected.add(1);
                }
            }
            messages.drain(..length);
            self.commit(partition, end);
            done = Some(end);
        }
        done
    }

    async fn consume(
        &self,
        signal: Signal,
        body: Bytes,
        end: SourceOffset,
    ) -> Result<(), IngestError> {
        let tenant = &self.options.tenant;
        let registry = self.sink.context.access.tenant_registry();
        if registry.version == 0 || !registry.has_tenant(tenant) {
            return Err(IngestError::UnknownTenant);
        }
        Limit::KAFKA_MESSAGE_BYTES
            .check(body.len())
            .map_err(|error| IngestError::TooLarge(error.to_string()))?;
        self.sink.edge.admit(signal, tenant)?;
        let commit = off_runtime_if_large(body.len(), || {
            let encoding = self.options.encoding;
            let budget = self.budget.clone();
            let request = ExportRequest::decode(signal, tenant.clone(), encoding, body, budget)?;
            Ok::<_, IngestError>(
                self.sink.edge.consume(ExportRequest { offset: Some(end), ..request }),
            )
        })?;
        // The edge itself counts and reports the items that a partial success rejects.
        commit.await.map(drop)
    }

    /// Commits the offset after `end`.
    fn commit(&self, (signal, number): (Signal, i32), end: SourceOffset) {
        let topic = &self.options.topics[&signal];
        if let Err(error) = self.consumer.commit(topic, number, end.offset + 1) {
            debug!(source = self.options.name, "an offset cannot be committed: {error}");
        }
    }

    /// Has refused messages read again. That fails only for a partition that was taken away, which
    /// goes on from its committed offset.
    fn rewind(&self, refused: &Round) {
        for ((signal, number), messages) in refused {
            let topic = &self.options.topics[signal];
            if let Err(error) = self.consumer.seek(topic, *number, messages[0].offset.offset) {
                let source = &self.options.name;
                warn!(source, topic, number, "a partition cannot be read again: {error}");
            }
        }
    }
}

/// Whether a message ends with a field. One that was cut short would swallow the beginning of the
/// next if they were joined.
fn is_whole(message: &[u8]) -> bool {
    each_message(message, 1, |_| Ok::<_, BrokenWire>(())).is_ok()
}

#[cfg(test)]
#[path = "source_test.rs"]
mod tests;
