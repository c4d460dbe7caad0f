//! Reads a source, and passes its messages to the edge as requests (decision 0062).
//!
//! ```text
//! read what is there ─▶ skip what the journal has ─▶ for each partition in order: join, count, sync ─▶ commit the offset
//! ```
//!
//! librdkafka rebalances only while it is polled, and it is not polled while messages are counted. So an edge that gives up a
//! partition has committed all that it has counted.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::join_all;
use rdkafka::consumer::{Consumer as _, StreamConsumer};
use rdkafka::message::BorrowedMessage;
use rdkafka::{ClientConfig, ClientContext, Message as _, Offset, TopicPartitionList};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, warn};
use tributary_config::{InitialOffset, MessageEncoding, Source};
use tributary_edge::EdgeHandle;
use tributary_forward::Forwarding;
use tributary_model::{Encoding, Limit, Signal, Tenant};
use tributary_otlp::wire::{BrokenWire, each_message};
use tributary_proto::{Shutdown, off_runtime, off_runtime_if_large};
use tributary_receivers::{Consumer, ExportRequest, IngestError, SourceOffset, SourceOffsets};
use xxhash_rust::xxh3::xxh3_64;

use super::client::settings;
use super::source_status::SourceStatus;
use tributary_client::placeholders::fill_in;

/// The messages that are counted together end with the one that reaches this size.
const ROUND_BYTES: usize = 8 << 20;
/// What a message takes in memory besides its body.
const MESSAGE_BYTES: usize = 128;
/// Messages of one partition are joined up to this size, so that they share a sync.
const JOINED_BYTES: usize = 1 << 20;
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);
const WARN_EVERY: Duration = Duration::from_secs(60);

pub(super) struct SourceReader {
    name: String,
    config: Source,
    tenant: Tenant,
    consumer: StreamConsumer<SourceStatus>,
    edge: Forwarding,
    counted: SourceOffsets,
}

struct Message {
    offset: SourceOffset,
    body: Bytes,
}

/// The messages that were read and not yet counted, by their signal and the number of their partition.
type Round = BTreeMap<(Signal, i32), VecDeque<Message>>;

pub(super) fn consumer_settings(source: &Source) -> Result<ClientConfig> {
    let mut kafka = source.kafka.clone();
    for text in kafka.secrets() {
        *text = fill_in(text)?;
    }
    let defaults = [
        ("group.id", &*source.group),
        (
            "auto.offset.reset",
            if source.initial_offset == InitialOffset::Latest { "latest" } else { "earliest" },
        ),
        ("enable.auto.offset.store", "false"),
        ("auto.commit.interval.ms", "100"),
        ("queued.max.messages.kbytes", "16384"),
        ("fetch.max.bytes", "4194304"),
        ("fetch.queue.backoff.ms", "10"),
        ("topic.metadata.refresh.interval.ms", "30000"),
        ("statistics.interval.ms", "5000"),
    ];
    settings(&kafka, &defaults)
}

impl SourceReader {
    pub(super) fn new(
        name: &str,
        config: Source,
        journal: &EdgeHandle,
        edge: Forwarding,
    ) -> Result<Self> {
        // A static member gets its partitions back after a restart, so its journal knows what was counted of them.
        let member = format!("{}-{:x}", journal.id(), xxh3_64(name.as_bytes()));
        let consumer: StreamConsumer<_> = consumer_settings(&config)?
            .set("group.instance.id", member)
            .create_with_context(SourceStatus::default())?;
        consumer.subscribe(&Vec::from_iter(
            config.signals.iter().map(|signal| config.kafka.topic(*signal)),
        ))?;
        let (tenant, counted) = (Tenant::new(&config.tenant)?, journal.recovered_offsets().clone());
        Ok(SourceReader { name: name.into(), config, tenant, consumer, edge, counted })
    }

    pub(super) fn status(&self) -> Arc<SourceStatus> {
        self.consumer.context().clone()
    }

    pub(super) async fn run(mut self, shutdown: Shutdown) {
        let (status, mut warn_next) = (self.status(), Instant::now());
        while !shutdown.is_requested() {
            let mut round = self.read().await;
            let ends = join_all(
                round.iter_mut().map(|(partition, messages)| self.count(*partition, messages)),
            )
            .await;
            self.counted.extend(ends.into_iter().flatten());
            round.retain(|_, refused| !refused.is_empty());
            if round.is_empty() {
                *status.refusal() = None;
            } else {
                self.rewind(&round);
                sleep(RETRY_PAUSE).await;
            }
            if let Some(problem) = status.problem().filter(|_| Instant::now() >= warn_next) {
                warn_next = Instant::now() + WARN_EVERY;
                warn!(
                    source = self.name,
                    detail = status.last_error.get().map(|(_, detail)| detail),
                    "{problem}"
                );
            }
        }
        // Closing commits the offsets, and blocks while no broker answers.
        let (closed, has_closed) = oneshot::channel::<()>();
        std::thread::spawn(move || drop((self.consumer, closed)));
        let _ = timeout(CLOSE_TIMEOUT, has_closed).await;
    }

    /// Waits a moment for a message, and returns it with those that are there too.
    async fn read(&self) -> Round {
        let (status, mut round, mut bytes) = (self.status(), Round::new(), 0);
        let mut next = timeout(RETRY_PAUSE, self.consumer.recv()).await.ok();
        while let Some(received) = next {
            match received {
                Ok(message) => {
                    status.last_error.clear();
                    bytes += MESSAGE_BYTES + message.payload_len();
                    self.add(&mut round, &message);
                }
                // The client has reported most errors already, with more details.
                Err(error) if status.last_error.get().is_none() => status.error(error, ""),
                Err(_) => {}
            }
            let rebalances = status.rebalances.get();
            next = (bytes < ROUND_BYTES).then(|| self.consumer.recv().now_or_never()).flatten();
            if status.rebalances.get() != rebalances {
                // Each partition goes on from its committed offset, here or on another edge.
                round.clear();
            }
        }
        round
    }

    fn add(&self, round: &mut Round, message: &BorrowedMessage<'_>) {
        let Source { kafka, signals, .. } = &self.config;
        let (topic, number) = (message.topic(), message.partition());
        let Some(signal) = signals.iter().find(|signal| kafka.topic(**signal) == topic) else {
            return;
        };
        let offset = SourceOffset {
            partition: xxh3_64(format!("{} {topic} {number}", self.name).as_bytes()),
            offset: message.offset() as u64,
            time_ms: message.timestamp().to_millis().unwrap_or(0),
        };
        let body = Bytes::copy_from_slice(message.payload().unwrap_or_default());
        round.entry((*signal, number)).or_default().push_back(Message { offset, body });
    }

    /// Takes messages from the front until the edge refuses one for now. Returns the end of those that were new.
    async fn count(
        &self,
        partition @ (signal, number): (Signal, i32),
        messages: &mut VecDeque<Message>,
    ) -> Option<SourceOffset> {
        let (status, mut done) = (self.status(), None::<SourceOffset>);
        while let Some(known) =
            messages.front().filter(|first| self.counted.has_counted(first.offset))
        {
            status.repeated.add(1);
            self.commit(partition, known.offset);
            messages.pop_front();
        }
        let mut joins =
            self.config.encoding == MessageEncoding::OtlpProto && signal != Signal::Profiles;
        while !messages.is_empty() {
            let mut bytes = 0;
            let fitting = messages.iter().take_while(|message| {
                bytes += message.body.len();
                joins && bytes <= JOINED_BYTES && is_whole(&message.body)
            });
            let length = fitting.count().max(1);
            let end = messages
                .range(..length)
                .map(|message| message.offset)
                .reduce(SourceOffset::followed_by)?;
            // The record has to cover the timestamps of earlier messages that have none of their own.
            let end = self.counted.followed_by(done.unwrap_or(end).followed_by(end));
            let body =
                Vec::from_iter(messages.range(..length).map(|message| &*message.body)).concat();
            match self.consume(signal, body.into(), end).await {
                Ok(()) => status.accepted.add(length as u64),
                Err(error) if error.is_retryable() => {
                    *status.refusal() = Some(error.to_string());
                    break;
                }
                // Each is tried alone, so that only those at fault are skipped.
                Err(_) if length > 1 => {
                    joins = false;
                    continue;
                }
                Err(error) => {
                    let topic = self.config.kafka.topic(signal);
                    let reason = format!(
                        "message {} in partition {number} of the Kafka topic {topic} is skipped: {error}",
                        end.offset
                    );
                    self.edge.context.access.account(&self.tenant).reject(
                        "kafka_message",
                        1,
                        &reason,
                    );
                    status.rejected.add(1);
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
        let registry = self.edge.context.access.tenant_registry();
        if registry.version == 0 || !registry.has_tenant(&self.tenant) {
            return Err(IngestError::UnknownTenant);
        }
        Limit::KAFKA_MESSAGE_BYTES
            .check(body.len())
            .map_err(|error| IngestError::TooLarge(error.to_string()))?;
        self.edge.admit(&self.tenant)?;
        let encoding = match self.config.encoding {
            MessageEncoding::OtlpProto => Encoding::Protobuf,
            MessageEncoding::OtlpJson => Encoding::Json,
        };
        let request = ExportRequest {
            offset: Some(end),
            ..ExportRequest::new(signal, self.tenant.clone(), encoding, body)
        };
        // The edge itself counts and reports the items that a partial success rejects.
        off_runtime_if_large(request.body.len(), || self.edge.consume(request)).await.map(drop)
    }

    /// Has librdkafka commit the offset after `end`, which it does in the background and before it gives up a partition.
    fn commit(&self, (signal, number): (Signal, i32), end: SourceOffset) {
        let (mut offsets, next) =
            (TopicPartitionList::new(), Offset::Offset(end.offset as i64 + 1));
        let listed = offsets.add_partition_offset(self.config.kafka.topic(signal), number, next);
        if let Err(error) = listed.and_then(|()| self.consumer.store_offsets(&offsets)) {
            debug!(source = self.name, "an offset cannot be committed: {error}");
        }
    }

    /// Has refused messages read again. That fails only for a partition that was taken away, which goes on from its committed offset.
    fn rewind(&self, refused: &Round) {
        for ((signal, number), messages) in refused {
            let (topic, offset) = (
                self.config.kafka.topic(*signal),
                Offset::Offset(messages[0].offset.offset as i64),
            );
            if let Err(error) = off_runtime(|| self.consumer.seek(topic, *number, offset, None)) {
                warn!(
                    source = self.name,
                    topic, number, "a partition cannot be read again: {error}"
                );
            }
        }
    }
}

/// Whether a message ends with a field. One that was cut short would swallow the beginning of the next if they were joined.
fn is_whole(message: &[u8]) -> bool {
    each_message(message, 1, |_| Ok::<_, BrokenWire>(())).is_ok()
}
