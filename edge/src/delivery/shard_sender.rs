//! Sends an edge's messages to one shard, in order, and repeats each one until the shard acknowledges it.
//!
//! Batches come from the outbox. Once it has none for the shard, the newest watermark and exemplars follow, which are
//! only kept in memory.
//!
//! Batches of earlier processes that the shard rejects are dropped and counted: the end of the journal may have been
//! lost, or a record damaged (decision 0009).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tracing::{error, warn};
use tributary_journal::decode_message;
use tributary_journal::log::Index;
use tributary_journal::log::streams::StreamError;
use tributary_model::DeltaSet;
use tributary_proto::{
    Ack, Clock, DeltaBatch, Digest, ProducerId, ProducerMessage, ProposeError, Seq, ShardId,
    Shards, Shutdown,
};

use crate::delivery::outbox::Outbox;
use crate::metrics::EdgeMetrics;

/// What a shard gets besides the messages in the outbox. A newer value replaces one that was not sent yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct Latest {
    pub(crate) watermark: Option<Watermark>,
    pub(crate) exemplars: Option<Bytes>,
    /// Counts the exemplars that were set.
    pub(crate) exemplars_set: u64,
}

/// The producer has sent all windows before `watermark_ms`, with the batches up to the number `after`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Watermark {
    pub(crate) after: Seq,
    pub(crate) watermark_ms: i64,
}

pub(crate) struct ShardSender {
    pub(crate) shard: ShardId,
    pub(crate) shards: Arc<dyn Shards>,
    pub(crate) outbox: Outbox,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) metrics: Arc<EdgeMetrics>,
    /// The producer of this process.
    pub(crate) current: Option<ProducerId>,
    /// Producers of earlier processes whose batches may have gaps, since records of the journal are damaged.
    pub(crate) damaged: Arc<BTreeSet<ProducerId>>,
    /// Notified when a shard has closed the producer of this process.
    pub(crate) closed: Arc<Notify>,
    /// Also wakes the sender when there are new messages in the outbox.
    pub(crate) latest: watch::Receiver<Latest>,
}

/// Pause before a message is sent again. It doubles with each attempt, up to `LONGEST_PAUSE`.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);
/// How long a shard may be unavailable before it is logged. A new leader is elected within this time.
const UNLOGGED: Duration = Duration::from_secs(5);
/// How often to log that the shard has not acknowledged a message.
const LOG_EVERY: Duration = Duration::from_secs(60);

impl ShardSender {
    /// Runs until a shutdown is requested, or until the sequencer has ended and all messages are sent.
    pub(crate) async fn run(mut self, shutdown: Shutdown) {
        tokio::select! {
            () = shutdown.requested() => {}
            () = self.serve() => {}
        }
    }

    async fn serve(&mut self) {
        let mut next = self.outbox.waiting(self.shard).start;
        let (mut sent_watermark_ms, mut sent_exemplars) = (i64::MIN, 0);
        loop {
            // Taken before the outbox is read, so that the batches before this watermark are sent first.
            let latest = self.latest.borrow_and_update().clone();
            next = self.send_outbox(next, &mut sent_watermark_ms).await;
            if let Some(producer) = self.current {
                if let Some(Watermark { after, watermark_ms }) = latest.watermark
                    && watermark_ms > sent_watermark_ms
                {
                    let message = ProducerMessage::Watermark { producer, after, watermark_ms };
                    let now_ms = self.clock.now_ms();
                    self.metrics.unacked_since.set(self.shard, Some(watermark_ms), now_ms);
                    self.deliver(&message).await;
                    sent_watermark_ms = watermark_ms;
                }
                if latest.exemplars_set > sent_exemplars
                    && let Some(payload) = latest.exemplars
                {
                    self.deliver(&ProducerMessage::Exemplars { producer, payload }).await;
                    sent_exemplars = latest.exemplars_set;
                }
            }
            self.metrics.unacked_since.clear(self.shard);
            if self.latest.changed().await.is_err() && self.outbox.waiting(self.shard).is_empty() {
                return;
            }
        }
    }

    /// Sends the messages in the outbox from `next` on, until there are no more. Returns the index after them.
    async fn send_outbox(&mut self, mut next: Index, sent_watermark_ms: &mut i64) -> Index {
        let mut pause = FIRST_PAUSE;
        while next < self.outbox.waiting(self.shard).end {
            let records = match self.outbox.read(self.shard, next).await {
                Ok(records) => records,
                Err(StreamError::Lost { index, .. }) => {
                    error!(shard = self.shard.0, %index, "a batch in the outbox is damaged, and its counts are lost; check the disk");
                    self.metrics.batches_dropped.add(1);
                    self.outbox.is_damaged = true;
                    next = Index(index.0 + 1);
                    drop(self.outbox.acked(self.shard, next).await);
                    continue;
                }
                Err(error) => {
                    warn!(shard = self.shard.0, %error, "the outbox cannot be read; will retry");
                    back_off(&mut pause).await;
                    continue;
                }
            };
            for (index, record) in records {
                match decode_message(&record) {
                    Ok(message) => {
                        self.before_sending(&message, index).await;
                        self.deliver(&message).await;
                        if let ProducerMessage::Batch(DeltaBatch { watermark_ms, .. })
                        | ProducerMessage::Watermark { watermark_ms, .. } = message
                            && Some(message.producer()) == self.current
                        {
                            *sent_watermark_ms = watermark_ms.max(*sent_watermark_ms);
                        }
                    }
                    Err(error) => {
                        error!(shard = self.shard.0, %error, "a message in the outbox cannot be read, and is dropped");
                        self.metrics.batches_dropped.add(1);
                    }
                }
                next = Index(index.0 + 1);
                // If this fails, the message is sent again after a restart, and the shard recognizes it.
                if let Err(error) = self.outbox.acked(self.shard, next).await {
                    warn!(shard = self.shard.0, %error, "the outbox could not be purged");
                }
            }
        }
        next
    }

    async fn before_sending(&self, message: &ProducerMessage, index: Index) {
        match message {
            ProducerMessage::Batch(batch) => {
                let now_ms = self.clock.now_ms();
                let ended_ms = Some(batch.watermark_ms).filter(|ended_ms| *ended_ms > 0);
                self.metrics.unacked_since.set(self.shard, ended_ms, now_ms);
            }
            // A batch that came again after the close would be taken for one that the shard does not have.
            ProducerMessage::Close { .. } => {
                let mut pause = FIRST_PAUSE;
                while let Err(error) = self.outbox.purge_durably(self.shard, index).await {
                    warn!(shard = self.shard.0, %error, "the outbox could not be purged; will retry");
                    back_off(&mut pause).await;
                }
            }
            ProducerMessage::Watermark { .. } | ProducerMessage::Exemplars { .. } => {}
        }
    }

    /// Sends a message until the shard acknowledges it, or until it is dropped. A batch of this process that the shard
    /// rejects is kept until an operator steps in, and those after it as well.
    async fn deliver(&self, message: &ProducerMessage) {
        let is_batch = matches!(message, ProducerMessage::Batch(_));
        let (shard, producer) = (self.shard.0, message.producer());
        let (mut pause, mut log_next) = (FIRST_PAUSE, Instant::now() + UNLOGGED);
        let (began, mut is_rejected) = (Instant::now(), false);
        loop {
            let answer = self.shards.propose(self.shard, message.clone()).await;
            let is_logged = Instant::now() < log_next;
            let rejection = match answer {
                Ok(Ack::Applied | Ack::Duplicate) => {
                    self.metrics.batches_acked.add(is_batch.into());
                    self.metrics.ack_seconds.0.observe_seconds(began.elapsed());
                    return;
                }
                Ok(Ack::OutOfSequence(from))
                    if self.outbox.is_damaged || self.damaged.contains(&producer) =>
                {
                    if self.fill_gap(producer, from).await {
                        continue;
                    }
                    None
                }
                Ok(Ack::ProducerClosed) if Some(producer) == self.current => {
                    error!(
                        shard, %producer,
                        "the core has closed this edge's producer: the edge was removed, or another process runs with a copy \
                         of its data folder. The edge ends, and after a start it counts under a new producer"
                    );
                    self.metrics.batches_rejected.add(1);
                    self.closed.notify_one();
                    std::future::pending().await
                }
                Ok(answer @ (Ack::DigestMismatch | Ack::ProducerClosed)) => {
                    Some(format!("{answer:?}"))
                }
                Err(reason @ ProposeError::Malformed { .. }) => Some(reason.to_string()),
                Ok(Ack::OutOfSequence(_)) | Err(ProposeError::Unavailable { .. }) if is_logged => {
                    None
                }
                // Each message is sent after the one before was acknowledged. So a gap means that the shard has lost
                // data that it had acknowledged.
                Ok(Ack::OutOfSequence(from)) => {
                    log_next = Instant::now() + LOG_EVERY;
                    error!(shard, %from, %producer, "the shard has lost acknowledged data, and accepts no new data: restore it from an export or a replica, or let it resume without the lost data (docs/guides/backup.md)");
                    None
                }
                Err(reason @ ProposeError::Unavailable { .. }) => {
                    log_next = Instant::now() + LOG_EVERY;
                    warn!(shard, %reason, "the shard does not answer; the message is sent again until it does");
                    None
                }
            };
            match rejection {
                Some(reason) if Some(producer) != self.current => {
                    self.metrics.batches_dropped.add(1);
                    warn!(shard, %producer, reason, "the shard rejected a batch of an earlier process; the batch is dropped");
                    return;
                }
                Some(reason) => {
                    if !is_rejected || !is_logged {
                        log_next = Instant::now() + LOG_EVERY;
                        error!(
                            shard, %producer, reason,
                            "the shard rejected a message for good: is this edge's folder a copy of another edge's?"
                        );
                    }
                    self.metrics.batches_rejected.add((!is_rejected).into());
                    is_rejected = true;
                    if !is_batch {
                        return;
                    }
                }
                None => {}
            }
            self.metrics.proposals_retried.add(1);
            back_off(&mut pause).await;
        }
    }

    /// Sends an empty batch in place of one that was lost to damage, so that the shard accepts the later ones. Returns
    /// whether the shard has it.
    async fn fill_gap(&self, producer: ProducerId, seq: Seq) -> bool {
        let (shard, payload) = (self.shard, DeltaSet::default());
        warn!(shard = shard.0, %producer, %seq, "a batch was lost to damage; an empty one replaces it");
        let (digest, payload) = (Digest(payload.digest()), payload.encode().into());
        let batch = DeltaBatch { producer, shard, seq, digest, watermark_ms: i64::MIN, payload };
        let answer = self.shards.propose(shard, ProducerMessage::Batch(batch)).await;
        matches!(answer, Ok(Ack::Applied | Ack::Duplicate))
    }
}

async fn back_off(pause: &mut Duration) {
    tokio::time::sleep(*pause).await;
    *pause = (*pause * 2).min(LONGEST_PAUSE);
}

#[cfg(test)]
#[path = "shard_sender_test.rs"]
mod tests;
