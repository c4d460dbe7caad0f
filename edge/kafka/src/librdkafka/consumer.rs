//! librdkafka's consumer as a [`KafkaConsumer`].

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{
    BaseConsumer, CommitMode, Consumer, ConsumerContext, Rebalance, StreamConsumer,
};
use rdkafka::error::{KafkaError as NativeError, RDKafkaErrorCode as Code};
use rdkafka::statistics::Partition;
use rdkafka::{ClientContext, Message, Offset, Statistics, TopicPartitionList};
use tokio::sync::oneshot;
use tracing::debug;
use tributary_runtime::off_runtime;

use super::config;
use super::errors::report;
use crate::consumer::{KafkaConsumer, KafkaMessage, Received};
use crate::error::KafkaError;
use crate::options::Properties;
use crate::source_status::SourceStatus;

/// The id of a topic that the client does not know.
const NO_TOPIC_ID: &str = "AAAAAAAAAAAAAAAAAAAAAA";

struct NativeConsumer(StreamConsumer<StatusReporter>);

/// Passes on what librdkafka reports in the background.
struct StatusReporter {
    status: Arc<SourceStatus>,
    /// The first offset of the undecodable batch whose error `recv` is about to return.
    undecodable: Mutex<Option<u64>>,
}

pub(crate) fn subscribe(
    properties: &Properties,
    topics: &[&str],
    status: Arc<SourceStatus>,
) -> Result<Box<dyn KafkaConsumer>, KafkaError> {
    let reporter = StatusReporter { status, undecodable: Mutex::default() };
    let consumer: StreamConsumer<_> =
        config(properties).set_log_level(RDKafkaLogLevel::Debug).create_with_context(reporter)?;
    consumer.subscribe(topics)?;
    Ok(Box::new(NativeConsumer(consumer)))
}

#[async_trait]
impl KafkaConsumer for NativeConsumer {
    async fn receive(&self) -> Received {
        match self.0.recv().await {
            Ok(message) => Received::Message(KafkaMessage {
                topic: message.topic().into(),
                partition: message.partition(),
                offset: message.offset() as u64,
                time_ms: message.timestamp().to_millis().unwrap_or(0),
                body: Bytes::copy_from_slice(message.payload().unwrap_or_default()),
            }),
            Err(error) => {
                let reporter = self.0.context();
                if let Some(first_offset) = reporter.undecodable.lock().take() {
                    return Received::Undecodable { first_offset };
                }
                let last_error = &reporter.status.last_error;
                // The client has reported most errors already, with more details.
                if last_error.get().is_none() {
                    report(last_error, &error, "");
                }
                Received::Error
            }
        }
    }

    fn assignment(&self) -> Vec<(String, i32)> {
        let Ok(assigned) = off_runtime(|| self.0.assignment()) else { return Vec::new() };
        let elements = assigned.elements();
        elements.iter().map(|one| (one.topic().to_owned(), one.partition())).collect()
    }

    fn set_paused(&self, topic: &str, partition: i32, is_paused: bool) -> Result<(), KafkaError> {
        let mut list = TopicPartitionList::new();
        list.add_partition(topic, partition);
        Ok(off_runtime(|| if is_paused { self.0.pause(&list) } else { self.0.resume(&list) })?)
    }

    fn commit(&self, topic: &str, partition: i32, next: u64) -> Result<(), KafkaError> {
        let mut offsets = TopicPartitionList::new();
        offsets.add_partition_offset(topic, partition, Offset::Offset(next as i64))?;
        Ok(self.0.store_offsets(&offsets)?)
    }

    fn reset_commit(&self, topic: &str, partition: i32) -> Result<(), KafkaError> {
        let mut offsets = TopicPartitionList::new();
        offsets.add_partition_offset(topic, partition, Offset::Offset(0))?;
        self.0.store_offsets(&offsets)?;
        Ok(self.0.commit(&offsets, CommitMode::Async)?)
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
    fn log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        debug!(facility, "{message}");
        if facility == "OFFSET"
            && matches!(level, RDKafkaLogLevel::Warning)
            && message.contains("offset reset")
        {
            self.status.record_offset_reset(message);
        }
        if let Some((topic, old, new)) = changed_topic_id(message) {
            for id in [old, new].into_iter().filter(|id| *id != NO_TOPIC_ID) {
                self.status.record_topic_id(topic, id);
            }
        }
    }

    fn error(&self, error: NativeError, detail: &str) {
        // The code of this error depends on the codec and the damage, but its text does not.
        let undecodable = undecodable_offset(detail);
        *self.undecodable.lock() = undecodable;
        let error = undecodable.map_or(error, |_| NativeError::Global(Code::BadCompression));
        report(&self.status.last_error, &error, detail);
    }

    fn stats(&self, statistics: Statistics) {
        let partitions = statistics.topics.values().flat_map(|topic| topic.partitions.values());
        let read = Vec::from_iter(partitions.filter(|partition| partition.desired));
        self.status.set_lag(read.iter().copied().map(lag).sum());

        let is_up = |id| statistics.brokers.values().any(|it| it.nodeid == id && it.state == "UP");
        if statistics.cgrp.as_ref().is_some_and(|group| group.state == "up")
            && read.iter().all(|partition| is_up(partition.broker))
        {
            self.status.last_error.record_connected();
        }
    }
}

impl ConsumerContext for StatusReporter {
    fn pre_rebalance(&self, _: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        let partitions = if let Rebalance::Assign(all) = rebalance { all.count() } else { 0 };
        self.status.record_rebalance(partitions);
    }
}

/// Reads "Topic spans changed id from A to B". librdkafka keeps its offsets when that happens.
fn changed_topic_id(message: &str) -> Option<(&str, &str, &str)> {
    let (start, ids) = message.split_once(" changed id from ")?;
    let (old, new) = ids.split_once(" to ")?;
    Some((start.rsplit_once("Topic ")?.1, old, new))
}

/// Reads "Decompression (codec 0x4) of message at 7 of 4000 bytes failed".
fn undecodable_offset(detail: &str) -> Option<u64> {
    let (_, place) = detail.strip_prefix("Decompression ")?.split_once(" of message at ")?;
    place.split(' ').next()?.parse().ok()
}

/// The messages after the committed offset, or after the fetched ones before the first commit.
fn lag(partition: &Partition) -> u64 {
    let is_uncommitted = partition.committed_offset < 0 && partition.next_offset >= 0;
    let unfetched = partition.ls_offset - partition.next_offset;
    (if is_uncommitted { unfetched } else { partition.consumer_lag }).max(0) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_failure_to_decompress_is_an_undecodable_batch() {
        let reporter = StatusReporter { status: Arc::default(), undecodable: Mutex::default() };
        let failure = "Decompression (codec 0x3) of message at 7 of 4000 bytes failed";
        for (code, detail, first_offset) in [
            (Code::BadCompression, failure, Some(7)),
            // Bytes follow the frame of LZ4.
            (Code::BadMessage, failure, Some(7)),
            (Code::BadMessage, "MessageSet at offset 7 (4000 bytes) failed CRC32C check", None),
        ] {
            reporter.error(NativeError::Global(code), detail);
            assert_eq!(reporter.undecodable.lock().take(), first_offset, "{code}");
        }
    }
}
