//! librdkafka's consumer as a [`KafkaConsumer`].

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{
    BaseConsumer, CommitMode, Consumer, ConsumerContext, Rebalance, StreamConsumer,
};
use rdkafka::error::{KafkaError as NativeError, RDKafkaErrorCode as Code};
use rdkafka::statistics::{Broker, Partition};
use rdkafka::{ClientContext, Message, Offset, Statistics, TopicPartitionList};
use tokio::sync::oneshot;
use tokio::time::Instant;
use tracing::debug;
use tributary_runtime::off_runtime;
use tributary_time::Timestamp;

use super::config;
use super::errors::{is_fatal, report};
use crate::consumer::{KafkaConsumer, KafkaMessage, Received};
use crate::error::KafkaError;
use crate::options::Properties;
use crate::progress::{Backlog, PartitionOffsets};
use crate::source_status::SourceStatus;

/// The placeholder that librdkafka logs as a topic's id while it does not know that id.
const NO_TOPIC_ID: &str = "AAAAAAAAAAAAAAAAAAAAAA";
/// The longest time without a response for which a broker counts as working. It responds to a fetch
/// within half a second, and to a heartbeat every 3 seconds.
const MAX_SILENCE: Duration = Duration::from_secs(10);

struct NativeConsumer(StreamConsumer<StatusReporter>);

/// The consumer's librdkafka context. It passes the errors, statistics and rebalances that
/// librdkafka reports in the background to the source's status.
struct StatusReporter {
    /// The status that gets the reports. `close` replaces it by one that is never read, so that the
    /// reports of an old client cannot overwrite those of its successor.
    status: Mutex<Arc<SourceStatus>>,
    /// The first offset of the undecodable batch whose error `recv` is about to return.
    undecodable: Mutex<Option<u64>>,
}

pub(crate) fn subscribe(
    properties: &Properties,
    topics: &[String],
    status: Arc<SourceStatus>,
) -> Result<Box<dyn KafkaConsumer>, KafkaError> {
    let reporter = StatusReporter { status: status.into(), undecodable: Mutex::default() };
    let consumer: StreamConsumer<_> =
        config(properties).set_log_level(RDKafkaLogLevel::Debug).create_with_context(reporter)?;
    consumer.subscribe(&topics.iter().map(String::as_str).collect::<Vec<_>>())?;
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
                time: Timestamp::from_ms(message.timestamp().to_millis().unwrap_or(0)),
                body: Bytes::copy_from_slice(message.payload().unwrap_or_default()),
            }),
            Err(error) => {
                let reporter = self.0.context();
                if let Some(first_offset) = reporter.undecodable.lock().take() {
                    return Received::Undecodable { first_offset };
                }
                let last_error = &reporter.status().last_error;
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
        elements.iter().map(|element| (element.topic().to_owned(), element.partition())).collect()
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

    fn close(self: Box<Self>) -> BoxFuture<'static, ()> {
        *self.0.context().status.lock() = Arc::default();
        // Dropping the consumer commits the offsets, and blocks its thread meanwhile.
        let (closed, has_closed) = oneshot::channel::<()>();
        std::thread::spawn(move || drop((self, closed)));
        has_closed.map(drop).boxed()
    }
}

impl StatusReporter {
    fn status(&self) -> Arc<SourceStatus> {
        self.status.lock().clone()
    }
}

impl ClientContext for StatusReporter {
    fn log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        debug!(facility, "{message}");
        if facility == "OFFSET"
            && matches!(level, RDKafkaLogLevel::Warning)
            && message.contains("offset reset")
        {
            self.status().record_offset_reset(message);
        }
        if let Some((topic, old, new)) = changed_topic_id(message) {
            for id in [old, new].into_iter().filter(|id| *id != NO_TOPIC_ID) {
                self.status().record_topic_id(topic, id);
            }
        }
    }

    fn error(&self, error: NativeError, detail: &str) {
        // The code of this error depends on the codec and the damage, but its text does not.
        let undecodable = undecodable_offset(detail);
        *self.undecodable.lock() = undecodable;
        let error =
            if undecodable.is_some() { NativeError::Global(Code::BadCompression) } else { error };
        let status = self.status();
        report(&status.last_error, &error, detail);
        if error.rdkafka_error_code().is_some_and(is_fatal) {
            status.record_failure();
        }
    }

    fn stats(&self, statistics: Statistics) {
        let partitions = statistics.topics.values().flat_map(|topic| topic.partitions.values());
        let read: Vec<_> = partitions.filter(|partition| partition.desired).collect();
        let status = self.status();
        status.set_lag(read.iter().copied().map(lag).sum());
        if is_working(&statistics, &read) {
            status.record_working();
            status.last_error.record_connected();
            let responded_at = Instant::now() - longest_silence(&statistics, &read);
            status.record_backlog(responded_at, backlog(&statistics));
        }
    }
}

impl ConsumerContext for StatusReporter {
    fn pre_rebalance(&self, _: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        let partitions =
            if let Rebalance::Assign(assigned) = rebalance { assigned.count() } else { 0 };
        self.status().record_rebalance(partitions);
    }
}

/// Whether the client is a member of its group, and gets responses for all partitions that it
/// reads.
fn is_working(statistics: &Statistics, read: &[&Partition]) -> bool {
    let connected = || statistics.brokers.values().filter(|broker| broker.state == "UP");
    let responds = |broker: &Broker| (0..MAX_SILENCE.as_micros() as i64).contains(&broker.rxidle);
    let is_fetched = |partition: &&Partition| {
        let leader = connected().find(|broker| broker.nodeid == partition.broker);
        // All partitions share one queue, and the client asks for nothing while that is full.
        let may_be_silent = partition.fetchq_cnt > 0;
        partition.fetch_state == "active"
            && leader.is_some_and(|leader| may_be_silent || responds(leader))
    };
    let group = statistics.cgrp.as_ref();
    group.is_some_and(|group| group.state == "up" && group.join_state == "steady")
        && connected().any(responds)
        && read.iter().all(is_fetched)
}

/// The longest time for which the leader of a partition without fetched messages has not responded.
fn longest_silence(statistics: &Statistics, read: &[&Partition]) -> Duration {
    let is_asked = |broker: &&Broker| {
        read.iter().any(|partition| partition.broker == broker.nodeid && partition.fetchq_cnt == 0)
    };
    let silences = statistics.brokers.values().filter(is_asked).map(|broker| broker.rxidle);
    Duration::from_micros(silences.max().unwrap_or(0).max(0) as u64).min(MAX_SILENCE)
}

fn backlog(statistics: &Statistics) -> Backlog {
    let mut backlog = Backlog::new();
    for (name, topic) in &statistics.topics {
        for partition in topic.partitions.values().filter(|own| own.desired && lag(own) > 0) {
            let counted = partition.stored_offset.max(partition.committed_offset);
            let offsets = PartitionOffsets { counted, end: partition.ls_offset };
            backlog.insert((name.clone(), partition.partition), offsets);
        }
    }
    backlog
}

/// Parses the log line "Topic spans changed id from A to B" into the topic, its old id and its new
/// id. librdkafka keeps its offsets when that happens.
fn changed_topic_id(message: &str) -> Option<(&str, &str, &str)> {
    let (start, ids) = message.split_once(" changed id from ")?;
    let (old, new) = ids.split_once(" to ")?;
    Some((start.rsplit_once("Topic ")?.1, old, new))
}

/// Parses the offset, here 7, from the error "Decompression (codec 0x4) of message at 7 of 4000
/// bytes failed".
fn undecodable_offset(detail: &str) -> Option<u64> {
    let (_, place) = detail.strip_prefix("Decompression ")?.split_once(" of message at ")?;
    place.split(' ').next()?.parse().ok()
}

/// The number of a partition's messages after the committed offset, or, before the first commit,
/// after the fetched messages.
fn lag(partition: &Partition) -> u64 {
    let is_uncommitted = partition.committed_offset < 0 && partition.next_offset >= 0;
    let unfetched = partition.ls_offset - partition.next_offset;
    // The messages of an aborted transaction are never received, so no commit passes them.
    if partition.next_offset >= 0 && unfetched <= 0 && partition.fetchq_cnt == 0 {
        return 0;
    }
    (if is_uncommitted { unfetched } else { partition.consumer_lag }).max(0) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_failure_to_decompress_is_an_undecodable_batch() {
        let reporter = StatusReporter { status: Mutex::default(), undecodable: Mutex::default() };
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
