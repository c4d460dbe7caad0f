//! Reads a source, and passes its messages to the edge as requests (decision 0062).
//!
//! ```text
//! read what is there ─▶ skip what the journal has ─▶ for each partition in order: join, count, sync ─▶ commit the offset
//! ```
//!
//! The client's memory counts against the edge's limits. So when the edge refuses a request, the
//! source frees all other messages, waits, and tries that request alone.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tracing::warn;
use tributary_model::{Encoding, Limit, Signal};
use tributary_otlp::is_well_formed;
use tributary_proto::EdgeId;
use tributary_receivers::{
    BodyBudget, Consumer, Context, ExportRequest, IngestError, SourceOffset, SourceOffsets,
};
use tributary_runtime::{Shutdown, off_runtime_if_large};
use xxhash_rust::xxh3::xxh3_64;

use crate::consumer::Subscribe;
use crate::error::KafkaError;
use crate::fetcher::Fetcher;
use crate::librdkafka;
use crate::options::{SourceOptions, fetch_limits};
use crate::round::{Message, Partition, Round};
use crate::source_status::SourceStatus;

/// The size up to which messages of one partition are joined so that they share a sync, in bytes.
const JOINED_BYTES: usize = 1 << 20;
/// The memory budget for decoding the messages of a round, for example from JSON to protobuf, in
/// bytes.
const DECODED_BYTES: usize = 128 << 20;
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);
const WARN_EVERY: Duration = Duration::from_secs(60);
const UNDECODABLE: &str = "its batch is damaged, or too large to decompress: lower the batch size \
                           of the producer, or raise the setting memory";

/// The task that reads the topics of one Kafka source, and passes their messages to the edge as
/// OTLP requests.
pub struct SourceReader {
    options: SourceOptions,
    subscribe: Subscribe,
    fetcher: Fetcher,
    status: Arc<SourceStatus>,
    sink: SourceSink,
    budget: BodyBudget,
    /// For each partition, the offset of the last message in the request that the edge has refused
    /// for now. The messages are joined in the same way again, so that forwarding recognises them
    /// if it has queued them already.
    refused_ends: Mutex<BTreeMap<Partition, u64>>,
    /// The partition whose refused request was retried last. Only one refused request is retried at
    /// a time, and the partitions are chosen round-robin.
    last_retried: Option<Partition>,
    /// A lock that lets only one large request with metrics be counted at a time, because such a
    /// request can grow to 20 times its size in memory.
    large_metrics: tokio::sync::Mutex<()>,
}

/// The edge that takes the messages of a source.
pub struct SourceSink {
    pub id: EdgeId,
    pub edge: Arc<dyn Consumer>,
    pub context: Context,
    /// The offset in each partition up to which the edge's journal has counted the messages.
    pub counted: SourceOffsets,
}

impl SourceReader {
    /// Subscribes to the source's topics. The client connects in the background.
    pub fn open(options: SourceOptions, sink: SourceSink) -> Result<Self, KafkaError> {
        // A static member gets its partitions back after a restart, so its journal knows what was
        // counted of them.
        let member = format!("{}-{:x}", sink.id, xxh3_64(options.name.as_bytes()));
        let mut properties = options.properties();
        properties.insert("group.instance.id".into(), member);
        for (name, bytes) in fetch_limits(sink.context.memory_limits.soft_bytes) {
            properties.entry(name.into()).or_insert_with(|| bytes.to_string());
        }
        let topics: Vec<_> = options.topics.values().cloned().collect();
        let status = Arc::<SourceStatus>::default();
        let reported = status.clone();
        let subscribe = move || librdkafka::subscribe(&properties, &topics, reported.clone());
        Self::new(options, Box::new(subscribe), status, sink)
    }

    fn new(
        options: SourceOptions,
        subscribe: Subscribe,
        status: Arc<SourceStatus>,
        sink: SourceSink,
    ) -> Result<Self, KafkaError> {
        let Context { metrics, memory_limits, .. } = sink.context.clone();
        let budget = BodyBudget::new(DECODED_BYTES, DECODED_BYTES / 2, metrics, memory_limits);
        Ok(SourceReader {
            fetcher: Fetcher::new(&options, subscribe()?, status.clone()),
            subscribe,
            options,
            status,
            sink,
            budget,
            refused_ends: Mutex::default(),
            last_retried: None,
            large_metrics: tokio::sync::Mutex::default(),
        })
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
            let mut round = self.fetcher.read().await;
            // The client confirms that it works only while it is polled, as it has just been.
            if self.replace_stuck_client() {
                continue;
            }
            self.count_round(&mut round).await;
            round.retain(|_, refused| !refused.is_empty());
            if round.is_empty() {
                *status.refusal() = None;
            } else {
                self.retry_alone(round).await;
            }
            if Instant::now() >= warn_next
                && let Some(problem) = status.problem()
            {
                warn_next = Instant::now() + WARN_EVERY;
                let detail = status.last_error.get().map(|error| error.detail);
                warn!(source = self.options.name, detail, "{problem}");
            }
        }
        let _ = timeout(CLOSE_TIMEOUT, self.fetcher.consumer.close()).await;
    }

    /// Replaces the client if the watchdog says so, and returns whether it did. The new one begins
    /// at the committed offsets, and messages that the journal has are skipped.
    fn replace_stuck_client(&mut self) -> bool {
        if self.fetcher.has_paused() {
            self.status.record_working();
        }
        if !self.status.watchdog.lock().take_replacement() {
            return false;
        }
        let source = &self.options.name;
        match (self.subscribe)() {
            Ok(new) => {
                drop(self.fetcher.replace(new).close());
                warn!(source, "the Kafka client does not work, and is replaced by a new one");
                self.status.metrics.client_restarts.add(1);
                true
            }
            Err(error) => {
                warn!(source, %error, "the Kafka client cannot be replaced");
                false
            }
        }
    }

    /// Counts the messages of a round. Those that the edge refuses for now stay in it.
    async fn count_round(&mut self, round: &mut Round) {
        let restarted = std::mem::take(&mut self.fetcher.restarted);
        if !restarted.is_empty() {
            let old = std::mem::take(&mut self.sink.counted);
            self.sink.counted.extend(old.iter().filter(|end| !restarted.contains(&end.partition)));
        }
        let counts = round.iter_mut().map(|(partition, messages)| self.count(*partition, messages));
        let ends = join_all(counts).await;
        self.sink.counted.extend(ends.into_iter().flatten());
    }

    /// Retries one of the requests that the edge has refused for now, after a backoff. The other
    /// messages are dropped to free memory, and are read from Kafka again.
    async fn retry_alone(&mut self, mut refused: Round) {
        self.fetcher.pause();
        for (partition, messages) in &refused {
            self.fetcher.seek(*partition, messages[0].offset.offset);
        }
        let next = refused.keys().find(|partition| Some(**partition) > self.last_retried);
        self.last_retried = next.or(refused.keys().next()).copied();
        refused.retain(|partition, messages| {
            let end = self.refused_ends.lock().get(partition).copied();
            messages.retain(|message| Some(message.offset.offset) <= end);
            Some(*partition) == self.last_retried
        });
        self.fetcher.wait(RETRY_BACKOFF, &mut refused).await;

        let last = refused.values().flatten().last().map(|message| message.offset.offset);
        let Some(last) = last else { return };
        self.count_round(&mut refused).await;
        for (partition, messages) in refused {
            let next = messages.front().map_or(last + 1, |message| message.offset.offset);
            self.fetcher.seek(partition, next);
        }
    }

    /// Counts a partition's messages, removing them from the front, until the edge refuses one for
    /// now. Returns the offset of the last one that was not a duplicate.
    async fn count(
        &self,
        partition @ (signal, number): Partition,
        messages: &mut VecDeque<Message>,
    ) -> Option<SourceOffset> {
        let status = &self.status;
        let mut done = None::<SourceOffset>;
        while let Some(known) =
            messages.front().filter(|first| self.sink.counted.has_counted(first.offset))
        {
            status.metrics.duplicate.add(1);
            self.fetcher.commit(partition, known.offset);
            messages.pop_front();
        }
        let mut joins = self.options.encoding == Encoding::Protobuf && signal != Signal::Profiles;
        while !messages.is_empty() {
            let mut bytes = 0;
            let last = self.refused_ends.lock().remove(&partition).unwrap_or(u64::MAX);
            let fitting = messages.iter().take_while(|message| {
                let Some(body) = &message.body else { return false };
                bytes += body.len();
                // A malformed message would also spoil the others for a destination's consumers.
                joins
                    && message.offset.offset <= last
                    && bytes <= JOINED_BYTES
                    && is_well_formed(signal, body)
            });
            let length = fitting.count().max(1);
            let end = messages
                .range(..length)
                .map(|message| message.offset)
                .reduce(SourceOffset::followed_by)?;
            // The record has to cover the timestamps of earlier messages that have none of their
            // own.
            let end = self.sink.counted.followed_by(done.unwrap_or(end).followed_by(end));
            let body = if length == 1 {
                messages[0].body.clone()
            } else {
                let bodies = messages.range(..length).filter_map(|message| message.body.as_deref());
                Some(bodies.collect::<Vec<_>>().concat().into())
            };
            match self.consume(signal, body, end).await {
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
            self.fetcher.commit(partition, end);
            done = Some(end);
        }
        done
    }

    async fn consume(
        &self,
        signal: Signal,
        body: Option<Bytes>,
        end: SourceOffset,
    ) -> Result<(), IngestError> {
        let tenant = &self.options.tenant;
        let registry = self.sink.context.access.tenant_registry();
        if registry.version == 0 || !registry.has_tenant(tenant) {
            return Err(IngestError::UnknownTenant);
        }
        let body = body.ok_or_else(|| IngestError::TooLarge(UNDECODABLE.into()))?;
        Limit::KAFKA_MESSAGE_BYTES
            .check(body.len())
            .map_err(|error| IngestError::TooLarge(error.to_string()))?;
        let _large_metrics_guard = if signal == Signal::Metrics && body.len() > JOINED_BYTES {
            Some(self.large_metrics.lock().await)
        } else {
            None
        };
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
}

#[cfg(test)]
#[path = "source_test.rs"]
mod tests;
