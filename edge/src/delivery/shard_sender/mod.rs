//! Sends an edge's messages to one shard, in order, and repeats each one until the shard
//! acknowledges it.
//!
//! Batches come from the outbox. Consecutive ones are sent at once, as a **batch range**, so that a
//! backlog does not take a round trip for each. The shard still applies only the batch with the
//! next number. After the batches, the newest watermark and the exemplars follow, which are only
//! kept in memory.
//!
//! Batches of earlier processes that the shard rejects are dropped and counted: the end of the
//! journal may have been lost, or a record damaged (decision 0009).
//!
//! Acknowledged messages stay in the outbox until they are in the cluster's backup. If the shard
//! responds from another timeline, it was restored, and the sender sends them all again (decision
//! 0054).
//!
//! Later batches may refer to the labels in earlier ones. So the sender tells the outbox whenever
//! the shard may not have stored all of a batch (decision 0084).

mod losses;

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};
use tracing::{Instrument, debug_span, error, info, warn};
use tributary_proto::{
    Ack, EdgeId, ProducerId, ProducerMessage, ProposeError, Seq, ShardId, Shards, Timeline,
};
use tributary_runtime::{Backoff, Clock, Shutdown};
use tributary_time::{Millis, Timestamp};
use tributary_wal::Index;
use tributary_wal::decode_message;
use tributary_wal::message::inflated_bytes;
use tributary_wal::streams::StreamError;

use crate::delivery::backup_marks::BackupMarks;
use crate::delivery::bundles::MAX_PAYLOAD_BYTES;
use crate::delivery::damage_report::DamageReport;
use crate::delivery::exemplar_queue::ExemplarQueue;
use crate::delivery::outbox::Outbox;
use crate::delivery::reported_losses::ReportedLosses;
use crate::metrics::EdgeMetrics;

/// The state that the sequencer passes to a shard's sender directly, not through the outbox. A
/// newer value replaces one that was not sent yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct Latest {
    pub(crate) watermark: Option<Watermark>,
    /// Whether the outbox has got all messages of earlier processes.
    pub(crate) has_closed_earlier: bool,
}

/// A producer's statement that its batches up to the number `after` contain all windows before
/// `time`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Watermark {
    pub(crate) after: Seq,
    pub(crate) time: Timestamp,
}

impl Watermark {
    /// The largest backward step of the clock after which the watermark stays where it is until the
    /// clock has caught up. After a larger step, the watermark moves back too.
    pub(crate) const MAX_SETBACK: Millis = Millis::MINUTE;

    /// Whether this watermark has to be sent to a shard whose last one was `sent`: it is later,
    /// or more than [`Self::MAX_SETBACK`] earlier.
    fn follows(self, sent: Timestamp) -> bool {
        !(sent.saturating_sub(Self::MAX_SETBACK)..=sent).contains(&self.time)
    }
}

pub(crate) struct ShardSender {
    pub(crate) shard: ShardId,
    pub(crate) shards: Arc<dyn Shards>,
    pub(crate) outbox: Outbox,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) metrics: Arc<EdgeMetrics>,
    pub(crate) edge: EdgeId,
    /// The producer of this process.
    pub(crate) current: Option<ProducerId>,
    /// Producers of earlier processes whose batches may have gaps, since records of the journal are
    /// damaged.
    pub(crate) damaged: Arc<BTreeSet<ProducerId>>,
    /// Notified when a shard has closed the producer of this process.
    pub(crate) closed: Arc<Notify>,
    /// The latest watermark. This channel also wakes the sender when there are new messages in the
    /// outbox, or new exemplars.
    pub(crate) latest: watch::Receiver<Latest>,
    pub(crate) exemplars: Arc<ExemplarQueue>,
    /// The timeline in the shard's latest response. It changes when the shard is restored or
    /// rebuilt, after which it may lack acknowledged messages.
    pub(crate) timeline: Timeline,
    /// The producer of the last batch that the shard has newly applied, and the shard's timeline at
    /// that moment. While both stay the same, a restore cannot explain a gap in the batch numbers.
    pub(crate) in_step: Option<(ProducerId, Timeline)>,
    pub(crate) marks: BackupMarks,
    /// The last timeline of the shard in which it was found to have no open producer from an
    /// earlier process of this edge. That check is repeated in each new timeline.
    pub(crate) checked_timeline: Timeline,
    /// The report of journal damage, which is sent before anything else. At most one of an edge's
    /// senders has it.
    pub(crate) damage_report: Option<DamageReport>,
    pub(crate) reported_losses: ReportedLosses,
}

/// The shard has responded from another timeline than before, so it may lack messages that it had
/// acknowledged.
struct TimelineChanged;

/// Whether a message is sent for the first time, or again to a restored shard.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Delivery {
    First,
    /// The message is sent again, although the shard has acknowledged it before: because the shard
    /// was restored, or to learn how far its backup has come.
    Repeated,
}

/// The attempts to deliver one message.
struct Attempts {
    began: Instant,
    /// The earliest time at which a failed attempt is logged.
    log_next: Instant,
    /// Whether the shard has rejected the message, which is counted only once.
    is_rejected: bool,
}

/// The backoff before a message is resent, or the outbox is tried again.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(2));
/// How long a shard may be unavailable before it is logged. A new leader is elected within this
/// time.
const LOG_AFTER: Duration = Duration::from_secs(5);
const ASK_FOR_BACKUP_EVERY: Duration = Duration::from_secs(1);
/// The time without a message after which the watermark is sent again, if there are kept messages.
/// Only a response reveals that the shard was restored and needs them, and after its clock was set
/// back, an edge may have nothing new to send for minutes.
const LONGEST_SILENCE: Duration = Duration::from_secs(20);
/// How often to log that the shard has not acknowledged a message.
const LOG_EVERY: Duration = Duration::from_secs(60);

impl ShardSender {
    /// Sends messages until the sequencer has ended and all are sent, and then returns the sender.
    /// Returns `None` if a shutdown is requested first.
    pub(crate) async fn run(mut self, shutdown: Shutdown) -> Option<Self> {
        tokio::select! {
            biased;
            () = shutdown.requested() => None,
            () = self.serve() => Some(self),
        }
    }

    /// Waits until the backup has all kept messages. Only the shard's responses report that, so the
    /// last message is resent repeatedly.
    pub(crate) async fn await_backup(mut self) {
        while let Range { start, end } = self.outbox.kept(self.shard)
            && start < end
        {
            let last = self.read(Index(end.0 - 1)).await.pop().and_then(|(_, record)| record);
            let Some(message) = last.and_then(|record| self.decode(&record)) else { return };
            if self.deliver(&message, Delivery::Repeated).await.is_err() {
                while let Err(TimelineChanged) = self.send_kept_messages().await {}
            }
            self.purge_backed_up().await;
            if !self.outbox.kept(self.shard).is_empty() {
                sleep(ASK_FOR_BACKUP_EVERY).await;
            }
        }
    }

    async fn serve(&mut self) {
        self.report_damage().await;
        let (cursor, timeline) = self.outbox.saved_cursor(self.shard);
        self.timeline = timeline;
        if cursor > self.outbox.waiting(self.shard).start {
            self.save_cursor().await;
        }
        while let Err(TimelineChanged) = self.send_new_messages().await {
            while let Err(TimelineChanged) = self.send_kept_messages().await {}
        }
    }

    async fn send_new_messages(&mut self) -> Result<(), TimelineChanged> {
        let mut sent_watermark = Timestamp::MIN;
        let mut answered = Instant::now();
        loop {
            // Both are taken before the outbox is read, so that their batches are sent first.
            let latest = self.latest.borrow_and_update().clone();
            let exemplars =
                if self.current.is_some() { self.exemplars.take(self.shard) } else { None };
            if !self.outbox.waiting(self.shard).is_empty() {
                self.send_waiting_messages(&mut sent_watermark).await?;
                answered = Instant::now();
            }
            if let Some(producer) = self.current {
                if let Some(watermark @ Watermark { after, time }) = latest.watermark
                    && watermark.follows(sent_watermark)
                {
                    let watermark_ms = time.as_ms();
                    let message = ProducerMessage::Watermark { producer, after, watermark_ms };
                    let now = self.clock.now();
                    self.metrics.unacked_since.set(self.shard, Some(time), now);
                    self.deliver(&message, Delivery::First).await?;
                    self.purge_backed_up().await;
                    sent_watermark = time;
                    answered = Instant::now();
                }
                if let Some(payload) = exemplars {
                    let message = ProducerMessage::Exemplars { producer, payload };
                    self.deliver(&message, Delivery::First).await?;
                }
                if latest.has_closed_earlier {
                    self.close_forgotten_producers(producer).await?;
                }
            }
            if !self.outbox.waiting(self.shard).is_empty() {
                continue;
            }
            self.metrics.unacked_since.clear(self.shard);
            if self.current.is_some() && self.exemplars.has_any(self.shard) {
                continue;
            }
            let has_kept = !self.outbox.kept(self.shard).is_empty();
            tokio::select! {
                biased;
                changed = self.latest.changed() => {
                    if changed.is_err() && self.outbox.waiting(self.shard).is_empty() {
                        return Ok(());
                    }
                }
                () = tokio::time::sleep_until(answered + LONGEST_SILENCE), if has_kept => {
                    sent_watermark = Timestamp::MIN;
                    answered = Instant::now();
                }
            }
        }
    }

    /// Sends the messages that wait in the outbox now, and none that are added meanwhile. On a
    /// high-latency link, there are new ones after each round trip.
    async fn send_waiting_messages(
        &mut self,
        sent_watermark: &mut Timestamp,
    ) -> Result<(), TimelineChanged> {
        let end = self.outbox.waiting(self.shard).end;
        let mut records = VecDeque::new();
        let mut messages = Vec::new();
        while self.outbox.waiting(self.shard).start < end {
            let first = self.outbox.waiting(self.shard).start;
            if records.is_empty() && messages.is_empty() {
                records.extend(self.read(first).await);
                records.truncate((end.0 - first.0) as usize);
            }
            self.decode_next_messages(first, &mut messages, &mut records);
            let sent = match messages.first() {
                Some(message) => {
                    self.before_sending(message).await;
                    self.deliver_front(&messages).await?
                }
                // The record is damaged or was evicted.
                None => {
                    self.outbox.note_doubt(self.shard);
                    let (index, _) = records.pop_front().expect("a read returns a record");
                    self.advance_cursor(Index(index.0 + 1)).await;
                    continue;
                }
            };
            for message in messages.drain(..sent) {
                if let Some(watermark) = message.watermark_ms().map(Timestamp::from_ms)
                    && Some(message.producer()) == self.current
                {
                    *sent_watermark = watermark.max(*sent_watermark);
                }
            }
            self.advance_cursor(Index(first.0 + sent as u64)).await;
            self.purge_backed_up().await;
            self.outbox.observe(&self.metrics);
        }
        Ok(())
    }

    /// Moves records from the front of `records` to `messages`, decoded, until that has as many as
    /// one request may carry. `first` is the index of the first of `messages`. Stops at a record
    /// that cannot be read.
    fn decode_next_messages(
        &self,
        first: Index,
        messages: &mut Vec<ProducerMessage>,
        records: &mut VecDeque<(Index, Option<Bytes>)>,
    ) {
        let mut bytes: usize = messages.iter().map(ProducerMessage::payload_bytes).sum();
        while messages.len() < Outbox::max_messages_from(first)
            && let Some((_, slot)) = records.front_mut()
            && let Some(record) = slot
        {
            bytes += inflated_bytes(record).max(record.len());
            if bytes > MAX_PAYLOAD_BYTES && !messages.is_empty() {
                return;
            }
            let Some(message) = self.decode(record) else {
                *slot = None;
                return;
            };
            messages.push(message);
            records.pop_front();
        }
    }

    /// Moves the outbox's cursor to `next`. A failure is only logged: messages are then sent again
    /// after a restart, and the shard recognizes them.
    async fn advance_cursor(&self, next: Index) {
        if let Err(error) = self.outbox.acked(self.shard, next, self.timeline).await {
            warn!(shard = self.shard.0, %error, "the outbox could not be written");
        }
    }

    /// Delivers the first of `messages`, and possibly more, and returns how many were delivered. If
    /// they begin with several batches, these are first tried together in a single request.
    async fn deliver_front(
        &mut self,
        messages: &[ProducerMessage],
    ) -> Result<usize, TimelineChanged> {
        let is_batch = |message: &&ProducerMessage| matches!(message, ProducerMessage::Batch(_));
        let batches = &messages[..messages.iter().take_while(is_batch).count()];
        let bytes: usize = messages.iter().map(ProducerMessage::payload_bytes).sum();
        let span = debug_span!(target: "tributary::batch", "send", shard = self.shard.0, bytes);
        let attempts = Attempts::new();
        let mut acked = 0;
        if batches.len() > 1 {
            let answers =
                self.shards.propose_batch_range(self.shard, batches).instrument(span.clone());
            for (batch, answer) in batches.iter().zip(answers.await) {
                self.note_answer(batch, &answer)?;
                let Ok(ack @ (Ack::Applied | Ack::AppliedInPart | Ack::Duplicate)) = answer else {
                    break;
                };
                self.record_ack(batch, ack != Ack::Duplicate, &attempts);
                acked += 1;
            }
        }
        if acked == 0 {
            self.deliver(&messages[0], Delivery::First).instrument(span).await?;
        }
        Ok(acked.max(1))
    }

    /// Sends the acknowledged messages that are kept for the backup again, after the shard was
    /// restored and has a new timeline. That timeline is saved last, so after a crash they are all
    /// sent once more.
    async fn send_kept_messages(&mut self) -> Result<(), TimelineChanged> {
        self.repeat_loss_reports().await;
        let Range { start: mut next, end } = self.outbox.kept(self.shard);
        if next < end {
            let shard = self.shard.0;
            let timeline = self.timeline;
            let messages = end.0 - next.0;
            info!(shard, %timeline, messages, "the shard was restored, and gets the messages again that its backup may lack");
        }
        self.marks = BackupMarks::default();
        // The shard has all messages of a closed producer, and each would take a round trip.
        let mut closed = None;
        while next < end {
            for (index, record) in self.read(next).await {
                if index < end
                    && let Some(message) = record.and_then(|record| self.decode(&record))
                    && closed != Some(message.producer())
                    && self.deliver(&message, Delivery::Repeated).await?
                        == Some(Ack::ProducerClosed)
                    && matches!(message, ProducerMessage::Batch(_))
                {
                    closed = Some(message.producer());
                }
                next = Index(index.0 + 1);
            }
        }
        self.save_cursor().await;
        Ok(())
    }

    /// Reads at least one record from `next` on. A record is `None` if it is damaged, or was
    /// evicted.
    async fn read(&mut self, next: Index) -> Vec<(Index, Option<Bytes>)> {
        let mut backoff = BACKOFF;
        loop {
            match self.outbox.read(self.shard, next).await {
                Ok(records) => {
                    return records
                        .into_iter()
                        .map(|(index, record)| (index, Some(record)))
                        .collect();
                }
                Err(StreamError::Purged { first, .. }) => return vec![(Index(first.0 - 1), None)],
                Err(StreamError::Lost { index, .. }) => {
                    error!(shard = self.shard.0, %index, "a batch in the outbox is damaged, and its counts are lost; check the disk");
                    self.metrics.batches_dropped.add(1);
                    self.outbox.is_damaged = true;
                    return vec![(index, None)];
                }
                Err(error) => {
                    warn!(shard = self.shard.0, %error, "the outbox cannot be read; will retry");
                }
            }
            sleep(backoff.next_delay()).await;
        }
    }

    fn decode(&self, record: &Bytes) -> Option<ProducerMessage> {
        let decoded = decode_message(record).inspect_err(|error| {
            error!(shard = self.shard.0, %error, "a message in the outbox cannot be read, and is dropped");
            self.metrics.batches_dropped.add(1);
        });
        decoded.ok()
    }

    async fn purge_backed_up(&mut self) {
        let acked = self.outbox.waiting(self.shard).start;
        let progress = self.shards.progress(self.shard);
        if Timeline(progress.timeline) == self.timeline
            && let Some(next) = self.marks.note(acked, progress)
            && let Err(error) = self.outbox.purge(self.shard, next).await
        {
            warn!(shard = self.shard.0, %error, "the outbox could not be purged");
        }
    }

    async fn save_cursor(&self) {
        let mut backoff = BACKOFF;
        while let Err(error) = self.outbox.save_cursor(self.shard, self.timeline).await {
            warn!(shard = self.shard.0, %error, "the outbox could not be written; will retry");
            sleep(backoff.next_delay()).await;
        }
    }

    async fn before_sending(&self, message: &ProducerMessage) {
        match message {
            ProducerMessage::Batch(batch) => {
                let now = self.clock.now();
                let ended =
                    (batch.watermark_ms > 0).then_some(Timestamp::from_ms(batch.watermark_ms));
                self.metrics.unacked_since.set(self.shard, ended, now);
            }
            // A batch that came again after the close would be taken for one that the shard does
            // not have.
            ProducerMessage::Close { .. } => self.save_cursor().await,
            ProducerMessage::Watermark { .. }
            | ProducerMessage::Gap { .. }
            | ProducerMessage::Exemplars { .. } => {}
        }
    }

    /// Sends a message until the shard acknowledges it, or until it is dropped. A batch of this
    /// process that the shard rejects is kept until an operator steps in, and those after it as
    /// well. Returns the shard's response, unless the message was dropped.
    async fn deliver(
        &mut self,
        message: &ProducerMessage,
        delivery: Delivery,
    ) -> Result<Option<Ack>, TimelineChanged> {
        let shard = self.shard.0;
        let producer = message.producer();
        let mut backoff = BACKOFF;
        let mut attempts = Attempts::new();
        loop {
            match self.propose(message).await? {
                Ok(ack @ (Ack::Applied | Ack::AppliedInPart | Ack::Duplicate)) => {
                    let is_new = delivery == Delivery::First && ack != Ack::Duplicate;
                    self.record_ack(message, is_new, &attempts);
                    return Ok(Some(ack));
                }
                // The shard has the message, but no longer remembers its digest.
                Ok(ack @ (Ack::DigestMismatch | Ack::ProducerClosed))
                    if delivery == Delivery::Repeated =>
                {
                    return Ok(Some(ack));
                }
                Ok(Ack::OutOfSequence(from)) if self.may_have_lost(message) => {
                    if self.declare_gap(from, message).await {
                        continue;
                    }
                }
                Ok(Ack::ProducerClosed) if Some(producer) == self.current => {
                    self.stop_edge(producer);
                    return std::future::pending().await;
                }
                Ok(ack @ (Ack::DigestMismatch | Ack::ProducerClosed)) => {
                    if self.drops_rejected(message, &format!("{ack:?}"), &mut attempts) {
                        return Ok(None);
                    }
                }
                Err(reason @ ProposeError::Malformed { .. }) => {
                    if self.drops_rejected(message, &reason.to_string(), &mut attempts) {
                        return Ok(None);
                    }
                }
                // Each message is sent after the one before was acknowledged. So a gap means that
                // the shard has lost data that it had acknowledged.
                Ok(Ack::OutOfSequence(from)) => {
                    if attempts.should_log() {
                        error!(shard, %from, %producer, "the shard has lost acknowledged data, and accepts no new data: put its data back, or run 'tributary ctl shard rebuild --force {shard}' (docs/guides/backup.md)");
                    }
                }
                Err(reason @ ProposeError::Unavailable { .. }) => {
                    if attempts.should_log() {
                        warn!(shard, %reason, "the shard does not answer; the message is sent again until it does");
                    }
                }
            }
            self.metrics.proposals_retried.add(1);
            sleep(backoff.next_delay()).await;
        }
    }

    /// Sends a message once.
    async fn propose(
        &mut self,
        message: &ProducerMessage,
    ) -> Result<Result<Ack, ProposeError>, TimelineChanged> {
        let answer = self.shards.propose(self.shard, message.clone()).await;
        self.note_answer(message, &answer)?;
        Ok(answer)
    }

    /// Examines a shard's response to `message`. Fails if it comes from a new timeline, which means
    /// that the shard was restored. Tells the outbox if the shard may not have stored a whole
    /// batch, so that the labels of series are sent again.
    fn note_answer(
        &mut self,
        message: &ProducerMessage,
        answer: &Result<Ack, ProposeError>,
    ) -> Result<(), TimelineChanged> {
        let timeline = Timeline(self.shards.progress(self.shard).timeline);
        if answer.is_ok() && std::mem::replace(&mut self.timeline, timeline) != timeline {
            self.outbox.note_doubt(self.shard);
            return Err(TimelineChanged);
        }
        let is_doubtful = match answer {
            Ok(Ack::Applied) | Err(ProposeError::Unavailable { .. }) => false,
            Ok(Ack::OutOfSequence(_)) => true,
            // The lost response to a duplicate may have been `AppliedInPart`.
            _ => matches!(message, ProducerMessage::Batch(_)),
        };
        if is_doubtful {
            self.outbox.note_doubt(self.shard);
        }
        Ok(())
    }

    /// Records an acknowledgement in the metrics. `is_new` is true if the shard has applied a
    /// message that it never had before.
    fn record_ack(&mut self, message: &ProducerMessage, is_new: bool, attempts: &Attempts) {
        let is_batch = matches!(message, ProducerMessage::Batch(_));
        if is_batch && is_new {
            self.in_step = Some((message.producer(), self.timeline));
        }
        self.metrics.batches_acked.add(is_batch.into());
        self.metrics.ack_seconds.0.observe_seconds(attempts.began.elapsed());
    }

    /// Stops the edge, because a shard has closed the producer of this process.
    fn stop_edge(&self, producer: ProducerId) {
        error!(
            shard = self.shard.0, %producer,
            "the core has closed this edge's producer: the edge was removed, or another process runs with a copy \
             of its data folder. The edge ends, and after a start it counts under a new producer"
        );
        self.metrics.batches_rejected.add(1);
        self.closed.notify_one();
    }

    /// Counts and logs that the shard has rejected a message, and returns whether the sender drops
    /// it. Batches of the current process are retried, and all other messages are dropped.
    fn drops_rejected(
        &self,
        message: &ProducerMessage,
        reason: &str,
        attempts: &mut Attempts,
    ) -> bool {
        let shard = self.shard.0;
        let producer = message.producer();
        if Some(producer) != self.current {
            self.metrics.batches_dropped.add(1);
            warn!(shard, %producer, reason, "the shard rejected a batch of an earlier process; the batch is dropped");
            return true;
        }
        if !attempts.is_rejected {
            attempts.is_rejected = true;
            attempts.log_next = Instant::now();
            self.metrics.batches_rejected.add(1);
        }
        if attempts.should_log() {
            error!(
                shard, %producer, reason,
                "the shard rejected a message for good: is this edge's folder a copy of another edge's?"
            );
        }
        !matches!(message, ProducerMessage::Batch(_))
    }
}

impl Attempts {
    fn new() -> Self {
        let began = Instant::now();
        Attempts { began, log_next: began + LOG_AFTER, is_rejected: false }
    }

    /// Whether to log a failed attempt now. If so, the next one is logged after [`LOG_EVERY`].
    fn should_log(&mut self) -> bool {
        let now = Instant::now();
        let is_due = now >= self.log_next;
        if is_due {
            self.log_next = now + LOG_EVERY;
        }
        is_due
    }
}

#[cfg(test)]
#[path = "shard_sender_test.rs"]
mod tests;
