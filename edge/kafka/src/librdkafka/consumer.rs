//! librdkafka's consumer as a [`KafkaConsumer`].

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext, Rebalance, StreamConsumer};
use rdkafka::error::KafkaError as NativeError;
use rdkafka::{ClientContext, Message, Offset, Statistics, TopicPartitionList};
use tokio::sync::oneshot;
use tracing::debug;
use tributary_proto::off_runtime;

use super::config;
use super::errors::report;
use crate::consumer::{KafkaConsumer, KafkaMessage};
use crate::error::KafkaError;
use crate::options::Properties;
use crate::source_status::SourceStatus;

struct NativeConsumer(StreamConsumer<StatusReporter>);

/// Passes on what librdkafka reports in the background.
struct StatusReporter(Arc<SourceStatus>);

pub(crate) fn subscribe(
    properties: &Properties,
    topics: &[&str],
    status: Arc<SourceStatus>,
) -> Result<Box<dyn KafkaConsumer>, KafkaError> {
    let consumer: StreamConsumer<_> =
        config(properties).create_with_context(StatusReporter(status))?;
    consumer.subscribe(topics)?;
    Ok(Box::new(NativeConsumer(consumer)))
}

#[async_trait]
impl KafkaConsumer for NativeConsumer {
    async fn receive(&self) -> Option<KafkaMessage> {
        match self.0.recv().await {
            Ok(message) => Some(KafkaMessage {
                topic: message.topic().into(),
                partition: message.partition(),
                offset: message.offset() as u64,
                time_ms: message.timestamp().to_millis().unwrap_or(0),
                body: Bytes::copy_from_slice(message.payload().unwrap_or_default()),
            }),
            Err(error) => {
                let last_error = &self.0.context().0.last_error;
                // The client has reported most errors already, with more details.
                if last_error.get().is_none() {
                    report(last_error, &error, "");
                }
                None
            }
        }
    }

    fn commit(&self, topic: &str, partition: i32, next: u64) -> Result<(), KafkaError> {
        let mut offsets = TopicPartitionList::new();
        offsets.add_partition_offset(topic, partition, Offset::Offset(next as i64))?;
        Ok(self.0.store_offsets(&offsets)?)
    }

    fn seek(&self, topic: &str, partition: i32, offset: u64) -> Result<(), KafkaError> {
        Ok(off_runtime(|| self.0.seek(topic, partition, Offset::Offset(offset as i64), None))?)
    }

    async fn close(self: Box<Self>) {
        // Dropping the consumer commits the offsets, and blocks its thread meanwhile.
        let (closed, has_closed) = oneshot::channel::<()>();
        std::thread::spawn(move || drop((self, closed)));
        let _ = has_closed.await;
    }
}

impl ClientContext for StatusReporter {
    fn log(&self, _: RDKafkaLogLevel, facility: &str, message: &str) {
        debug!(facility, "{message}");
    }

    fn error(&self, error: NativeError, detail: &str) {
        report(&self.0.last_error, &error, detail);
    }

    fn stats(&self, statistics: Statistics) {
        let partitions = statistics.topics.values().flat_map(|topic| topic.partitions.values());
        let read = partitions.filter(|partition| partition.desired);
        self.0.set_lag(read.map(|partition| partition.consumer_lag.max(0) as u64).sum());
    }
}

impl ConsumerContext for StatusReporter {
    fn pre_rebalance(&self, _: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        let partitions = if let Rebalance::Assign(all) = rebalance { all.count() } else { 0 };
        self.0.record_rebalance(partitions);
    }
}
