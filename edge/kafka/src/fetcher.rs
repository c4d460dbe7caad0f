//! Decides which partitions of a source are read, and from which offsets.
//!
//! The consumer rebalances only while it is polled, and it is not polled while messages are
//! counted. So an edge that gives up a partition has committed all that it has counted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use tokio::time::{Instant, timeout, timeout_at};
use tracing::{debug, warn};
use tributary_model::Signal;
use tributary_receivers::SourceOffset;
use tributary_time::Timestamp;
use xxhash_rust::xxh3::xxh3_64;

use crate::batch_search::BatchSearch;
use crate::consumer::{KafkaConsumer, KafkaMessage, Received};
use crate::options::SourceOptions;
use crate::round::{Message, Partition, Round};
use crate::source_status::SourceStatus;

/// The size limit of one round of reading from Kafka, in bytes. Once its messages have reached this
/// size, no further message is read.
const ROUND_BYTES: usize = 8 << 20;
/// The memory that a message takes in addition to its body, in bytes.
const MESSAGE_BYTES: usize = 128;
/// How long a round waits for its first message.
const POLL_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct Fetcher {
    pub(crate) consumer: Box<dyn KafkaConsumer>,
    source: String,
    topics: BTreeMap<Signal, String>,
    status: Arc<SourceStatus>,
    /// The client's count of rebalances when it was last checked. If the count has changed since,
    /// `positions` and `search` are out of date.
    rebalances: u64,
    /// The next offset of each partition, if it is known.
    positions: BTreeMap<Partition, u64>,
    /// The partitions that are paused in the client. One stays paused when it is revoked and
    /// assigned again.
    paused: BTreeSet<Partition>,
    search: Option<BatchSearch>,
    /// The partition in which the last undecodable batch was found. The next search tries it first.
    last_found: Option<Partition>,
    /// The ids of the partitions whose topic was deleted and created again. The source's reader
    /// takes them, and forgets which of their offsets were counted.
    pub(crate) restarted: BTreeSet<u64>,
}

impl Fetcher {
    pub(crate) fn new(
        options: &SourceOptions,
        consumer: Box<dyn KafkaConsumer>,
        status: Arc<SourceStatus>,
    ) -> Self {
        Fetcher {
            consumer,
            source: options.name.clone(),
            topics: options.topics.clone(),
            status,
            rebalances: 0,
            positions: BTreeMap::new(),
            paused: BTreeSet::new(),
            search: None,
            last_found: None,
            restarted: BTreeSet::new(),
        }
    }

    /// Reads a round: waits briefly for a message, and returns it with all others that are ready.
    pub(crate) async fn read(&mut self) -> Round {
        self.search = self.search.take().and_then(BatchSearch::advance);
        let mut paused = BTreeSet::new();
        if let Some(search) = &self.search {
            paused.extend(self.assignment());
            paused.retain(|partition| !search.tried().contains(partition));
        }
        self.pause_only(paused);

        let mut round = Round::new();
        let mut bytes = 0;
        let mut next = timeout(POLL_TIMEOUT, self.consumer.receive()).await.ok();
        loop {
            let recreated = self.follow_changes(&mut round);
            match next {
                Some(Received::Message(message)) if !recreated.contains(&message.topic) => {
                    let KafkaMessage { topic, partition, offset, time, body } = message;
                    self.status.last_error.clear();
                    bytes += MESSAGE_BYTES + body.len();
                    if let Some(signal) = self.signal(&topic) {
                        self.add(&mut round, (signal, partition), offset, time, Some(body));
                    }
                }
                Some(Received::Undecodable { first_offset }) => {
                    self.search_batch(&mut round, first_offset);
                    return round;
                }
                Some(Received::Message(_) | Received::Error) => {}
                None => return round,
            }
            if bytes >= ROUND_BYTES {
                return round;
            }
            next = self.consumer.receive().now_or_never();
        }
    }

    /// Replaces the client by a new one, and returns the old one.
    pub(crate) fn replace(&mut self, consumer: Box<dyn KafkaConsumer>) -> Box<dyn KafkaConsumer> {
        self.paused.clear();
        self.status.record_rebalance(0);
        std::mem::replace(&mut self.consumer, consumer)
    }

    /// Whether any partition is paused, so that the client deliberately does not fetch it.
    pub(crate) fn has_paused(&self) -> bool {
        !self.paused.is_empty()
    }

    /// Pauses all partitions until the next `read`. The client drops what it has fetched ahead.
    pub(crate) fn pause(&mut self) {
        self.pause_only(self.assignment().into_iter().collect());
    }

    /// Polls the paused client for `duration`, since it frees its memory only while it is polled.
    /// If a rebalance or a recreated topic makes messages in `held` obsolete, they are removed.
    pub(crate) async fn wait(&mut self, duration: Duration, held: &mut Round) {
        let deadline = Instant::now() + duration;
        while let Ok(received) = timeout_at(deadline, self.consumer.receive()).await {
            // A partition that was assigned meanwhile is not paused.
            if let Received::Message(message) = received
                && let Some(signal) = self.signal(&message.topic)
            {
                self.seek((signal, message.partition), message.offset);
                break;
            }
        }
        self.follow_changes(held);
    }

    /// Commits a partition's offset to Kafka, so that the consumer group continues with the message
    /// after `end`.
    pub(crate) fn commit(&self, (signal, number): Partition, end: SourceOffset) {
        if let Err(error) = self.consumer.commit(&self.topics[&signal], number, end.offset + 1) {
            debug!(source = self.source, "an offset cannot be committed: {error}");
        }
    }

    /// Makes `offset` the next message of a partition. That fails only for a partition that was
    /// taken away, which goes on from its committed offset.
    pub(crate) fn seek(&mut self, partition @ (signal, number): Partition, offset: u64) {
        let topic = &self.topics[&signal];
        self.positions.insert(partition, offset);
        if let Err(error) = self.consumer.seek(topic, number, offset) {
            warn!(source = self.source, topic, number, "a partition cannot be read again: {error}");
        }
    }

    /// Handles the rebalances and the recreated topics that the client has reported while it was
    /// polled, and removes the affected messages from `round`. Returns the topics that were deleted
    /// and created again.
    fn follow_changes(&mut self, round: &mut Round) -> BTreeSet<String> {
        let rebalances = self.status.rebalances.get();
        if std::mem::replace(&mut self.rebalances, rebalances) != rebalances {
            // Each partition goes on from its committed offset, here or on another edge.
            round.clear();
            self.positions.clear();
            self.search = None;
        }
        let recreated = self.status.take_recreated();
        for topic in &recreated {
            warn!(source = self.source, topic, "a topic was created again, and is read anew");
            self.search = None;
            for partition @ (signal, number) in self.assignment() {
                if self.topics[&signal] != *topic {
                    continue;
                }
                round.remove(&partition);
                self.restarted.insert(self.id(partition));
                self.seek(partition, 0);
                if let Err(error) = self.consumer.reset_commit(topic, number) {
                    warn!(source = self.source, topic, "an offset cannot be reset: {error}");
                }
            }
        }
        recreated
    }

    /// Takes one step in the binary search for the partition whose next batch cannot be
    /// decompressed. Once that partition is known, only one message is skipped, since the client
    /// does not tell how many the batch has.
    fn search_batch(&mut self, round: &mut Round, first_offset: u64) {
        let Some(search) = self.search.take() else {
            self.search = Some(BatchSearch::new(self.assignment(), self.last_found));
            return;
        };
        let &[partition] = search.tried() else {
            self.search = Some(search.narrow());
            return;
        };
        self.last_found = Some(partition);
        self.status.last_error.clear();
        let offset = first_offset.max(self.positions.get(&partition).copied().unwrap_or(0));
        self.add(round, partition, offset, Timestamp::EPOCH, None);
        self.seek(partition, offset + 1);
    }

    fn add(
        &mut self,
        round: &mut Round,
        partition: Partition,
        offset: u64,
        time: Timestamp,
        body: Option<Bytes>,
    ) {
        self.positions.insert(partition, offset + 1);
        let offset = SourceOffset { partition: self.id(partition), offset, time };
        round.entry(partition).or_default().push_back(Message { offset, body });
    }

    /// Pauses these partitions, and resumes all others.
    fn pause_only(&mut self, paused: BTreeSet<Partition>) {
        let changed: Vec<_> = paused.symmetric_difference(&self.paused).copied().collect();
        for partition @ (signal, number) in changed {
            let topic = &self.topics[&signal];
            let is_paused = paused.contains(&partition);
            if let Err(error) = self.consumer.set_paused(topic, number, is_paused) {
                warn!(source = self.source, topic, number, "cannot pause or resume: {error}");
                // The error of a partition that is still read would be blamed on another.
                self.search = None;
            }
        }
        self.paused = paused;
    }

    fn assignment(&self) -> Vec<Partition> {
        let assigned = self.consumer.assignment().into_iter();
        assigned.filter_map(|(topic, number)| Some((self.signal(&topic)?, number))).collect()
    }

    fn signal(&self, topic: &str) -> Option<Signal> {
        self.topics.iter().find(|(_, own)| *own == topic).map(|(signal, _)| *signal)
    }

    /// The id under which the journal has the offset of a partition.
    fn id(&self, (signal, number): Partition) -> u64 {
        xxh3_64(format!("{} {} {number}", self.source, self.topics[&signal]).as_bytes())
    }
}
