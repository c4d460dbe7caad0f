//! Flushes windows: their batches go to the outbox, from which the shard senders take them. Closes
//! the producers of earlier processes.
//!
//! Requests wait only for the record of a flush. Its batches are encoded and stored while further
//! requests are committed, so that one tenant's large flush delays no other (decision 0126).

use std::cmp::Ordering;
use std::collections::BTreeMap;

use tracing::{Instrument, debug_span, info, warn};
use tributary_model::SampleRow;
use tributary_proto::{ProducerId, ProducerMessage, Seq, ShardId};
use tributary_runtime::injected_bugs::{self, InjectedBug};
use tributary_runtime::off_runtime_if_large;
use tributary_time::Timestamp;
use tributary_wal::Index;

use super::Sequencer;
use crate::delivery::shard_sender::Watermark;
use crate::error::EdgeError;
use crate::journal::flush::FlushedBatches;
use crate::journal::record::{FlushScope, Record};

/// How far ahead of the watermark a window may end and still stay open, in window widths. A window
/// that ends later is flushed at once.
const AHEAD_WINDOWS: i64 = 3;

/// Messages that are to be added to the outbox, by shard.
pub(super) type ByShard = BTreeMap<ShardId, Vec<ProducerMessage>>;

/// The longest time for which exemplars wait until the decision to keep their traces is durable.
/// Requests wait meanwhile too.
const KEEP_TRACES_TIMEOUT: std::time::Duration = std::time::Duration::from_millis(500);

impl Sequencer {
    /// Flushes the windows that have ended, or only the oldest of them if there is a large backlog.
    /// If the clock has stepped back to a little before the watermark, the watermark stays, and
    /// only late spans are flushed.
    pub(super) async fn flush_ended_windows(&mut self) {
        self.has_more_parts = false;
        // Each flush takes all samples and all late windows.
        let is_urgent = self.early_flush_due.take().is_some();
        let Some(producer) = self.current else { return };
        if self.senders.is_empty() {
            return;
        }
        let ahead = AHEAD_WINDOWS * self.window_width;
        let flushable = self.flushable_until();
        if flushable < self.watermark.saturating_sub(Watermark::MAX_SETBACK) {
            // The clock may have been ahead, and the shards would get no watermark until that time.
            // Open windows before the new watermark are flushed next.
            self.watermark = flushable - self.window_width;
        }
        let (scope, watermark) = match flushable.cmp(&self.watermark) {
            Ordering::Greater => {
                match self.journal_state.first_part_end(producer, self.part_bytes(), flushable) {
                    Some(part_end) => (FlushScope::FirstPart, part_end.max(self.watermark)),
                    None => (FlushScope::Ended { ahead }, flushable),
                }
            }
            // The next window is about to end.
            Ordering::Equal if !is_urgent => return,
            Ordering::Equal | Ordering::Less => (FlushScope::Ended { ahead }, self.watermark),
        };
        let open_until = match scope {
            FlushScope::FirstPart => Timestamp::MAX,
            _ => watermark + ahead,
        };
        self.exemplars.begin_flush(watermark..open_until);
        let span =
            debug_span!(target: "tributary::batch", "flush", watermark_ms = watermark.as_ms());
        match self.flush(producer, scope, watermark).instrument(span).await {
            Ok(()) => {
                // Exemplars wait for the next window, in which slower ones may replace them.
                if watermark > self.watermark {
                    self.watermark = watermark;
                    self.publish_latest().await;
                } else {
                    self.publish();
                }
                self.has_more_parts = scope == FlushScope::FirstPart;
            }
            Err(error) => {
                // Samples may have arrived during the flush.
                let is_urgent = is_urgent || self.early_flush_due.is_some();
                self.early_flush_due =
                    is_urgent.then(|| tokio::time::Instant::now() + super::SAMPLES_DELAY);
                if !self.reserve.is_disk_full() {
                    warn!(%error, "windows could not be flushed; will retry");
                }
            }
        }
    }

    /// Size in bytes above which waiting windows are flushed in parts.
    fn part_bytes(&self) -> usize {
        self.batch_bytes * self.senders.len()
    }

    /// Flushes all windows of an earlier process's producer.
    pub(super) async fn flush_remaining(&mut self, producer: ProducerId) -> Result<(), EdgeError> {
        while let Some(part_end) =
            self.journal_state.first_part_end(producer, self.part_bytes(), Timestamp::MAX)
        {
            self.flush(producer, FlushScope::FirstPart, part_end).await?;
        }
        // The watermark of a producer whose process has ended does not advance.
        self.flush(producer, FlushScope::All, Timestamp::MIN).await
    }

    /// Flushes the windows in `scope`, if there are any, and moves their batches to the outbox.
    async fn flush(
        &mut self,
        producer: ProducerId,
        scope: FlushScope,
        watermark: Timestamp,
    ) -> Result<(), EdgeError> {
        // The batches of an earlier flush are stored first, since batches are numbered.
        self.store_batches().await?;
        let shards = self.senders.len() as u16;
        let bytes = self.journal_state.open_bytes(producer);
        let confirmations = (0..shards).map(|shard| self.outbox.take_confirmation(ShardId(shard)));
        self.known_series.begin_flush(self.began.elapsed(), confirmations);
        if self.copy_queue.as_ref().is_some_and(|queue| queue.take_need_for_labels()) {
            self.known_series.forget_all();
        }
        // A shard may reject the batches of an earlier process, so no others depend on them.
        let is_current = Some(producer) == self.current;
        let is_known = |row: &SampleRow<'_>| {
            let is_known = is_current && self.known_series.check_and_add(row);
            if !is_known {
                self.metrics.feed.add_series(row);
            }
            is_known
        };
        let prepared = off_runtime_if_large(bytes, || {
            self.journal_state.prepare_flush(producer, scope, watermark, shards, is_known)
        });
        let Some(record) = prepared else { return Ok(()) };
        let appended = self.append_record(&Record::Flush(record.clone())).await;
        let at = appended.inspect_err(|_| self.known_series.forget_all())?;
        self.metrics.flushes.add(1);
        let flush = off_runtime_if_large(bytes, || self.journal_state.flush(at, record));
        let encode = async { off_runtime_if_large(flush.bytes(), || flush.encode()) };
        let flushed = self.commit_during("the encoding of a flush", encode).await;
        if let Some(flushed_bytes) = &mut self.flushed_bytes {
            *flushed_bytes += flushed.iter().map(|batch| batch.payload.len()).sum::<usize>();
        }
        if let Some(queue) = &self.copy_queue {
            for batch in &flushed {
                queue.push(ProducerMessage::Batch(batch.clone()));
            }
        }
        self.unstored.insert(at, by_shard(flushed));
        if injected_bugs::is(InjectedBug::TrimBeforeApply) {
            self.checkpoint(Some(at)).await?;
        }
        self.store_batches().await
    }

    /// Moves the batches of flushes from the journal to the outbox.
    pub(super) async fn store_batches(&mut self) -> Result<(), EdgeError> {
        while let Some((&at, messages)) = self.unstored.iter_mut().next() {
            let mut messages = std::mem::take(messages);
            let outbox = self.outbox.clone();
            let metrics = self.metrics.clone();
            let append = async move { (outbox.append(&mut messages, &metrics).await, messages) };
            let (stored, left) = self.commit_during("the write of a flush", append).await;
            self.unstored.insert(at, left);
            self.wake_senders();
            stored?;
            self.checkpoint(Some(at)).await?;
            self.unstored.remove(&at);
            self.trim().await;
        }
        Ok(())
    }

    /// Writes a checkpoint record to the journal. `stored` is a flush whose batches are in the
    /// outbox now, so the checkpoint no longer lists it as pending.
    async fn checkpoint(&mut self, stored: Option<Index>) -> Result<(), EdgeError> {
        let record = self.journal_state.checkpoint(stored);
        let at = self.append_record(&record).await?;
        self.apply(at, record);
        self.trimmer.checkpoint_at = Some(at);
        Ok(())
    }

    /// Passes the newest watermark and exemplars to the shard senders. Neither goes through the
    /// outbox.
    pub(super) async fn publish_latest(&mut self) {
        let Some(producer) = self.current else { return };
        if let Some(batch_bytes) = self.flushed_bytes.as_mut().map(std::mem::take) {
            let dropped = self.exemplars.defer_excess(batch_bytes, self.watermark);
            self.metrics.exemplars_dropped.add(dropped);
        }
        if let Some(keep) = self.keep_traces.get() {
            let kept = keep(self.exemplars.new_traces(&self.groups));
            let _ = tokio::time::timeout(KEEP_TRACES_TIMEOUT, kept).await;
        }
        let shards = self.senders.len() as u16;
        for (shard, payload) in self.exemplars.propose(self.watermark, shards, &self.groups) {
            if let Some(queue) = &self.copy_queue {
                queue
                    .push(ProducerMessage::Exemplars { producer, payload: payload.clone().into() });
            }
            self.metrics.exemplars_dropped.add(self.exemplar_queue.push(shard, payload));
        }
        self.publish();
    }

    fn publish(&mut self) {
        let Some(producer) = self.current else { return };
        let shards = self.senders.len() as u16;
        let has_closed_earlier = self.journal_state.producers_except(self.current).is_empty();
        for (shard, sender) in (0..shards).map(ShardId).zip(&self.senders) {
            let after = self.journal_state.last_seq(producer, shard);
            sender.send_modify(|latest| {
                latest.watermark = Some(Watermark { after, time: self.watermark });
                latest.has_closed_earlier = has_closed_earlier;
            });
        }
        if has_closed_earlier && let Some(queue) = &self.copy_queue {
            let watermark_ms = self.watermark.as_ms();
            queue.push(ProducerMessage::Watermark { producer, after: Seq(0), watermark_ms });
        }
        self.outbox.observe(&self.metrics);
    }

    fn wake_senders(&self) {
        for sender in &self.senders {
            sender.send_modify(|_| {});
        }
    }

    /// Flushes what old producers left open, and closes them.
    pub(super) async fn finish_old_producers(&mut self) {
        let old = self.journal_state.producers_except(self.current);
        if old.is_empty() || self.senders.is_empty() {
            return;
        }
        if let Err(error) = self.close(&old).await
            && !self.reserve.is_disk_full()
        {
            warn!(%error, "the producers of earlier processes could not be closed; will retry");
        }
    }

    /// Flushes the producers of earlier processes, and adds the messages that close them to the
    /// outbox. The first watermark of this process is added before these messages, so that each
    /// shard always has an open producer that holds the completeness time back.
    async fn close(&mut self, old: &[ProducerId]) -> Result<(), EdgeError> {
        self.store_batches().await?;
        for producer in old {
            self.flush_remaining(*producer).await?;
        }
        let watermark_ms = self.watermark.as_ms();
        let mut messages = ByShard::new();
        for shard in (0..self.senders.len() as u16).map(ShardId) {
            let watermarks = self.current.into_iter().map(|producer| {
                let after = self.journal_state.last_seq(producer, shard);
                ProducerMessage::Watermark { producer, after, watermark_ms }
            });
            let closes = old.iter().map(|&producer| ProducerMessage::Close {
                producer,
                after: self.journal_state.last_seq(producer, shard),
            });
            messages.insert(shard, watermarks.chain(closes).collect());
        }
        let stored = self.outbox.append(&mut messages, &self.metrics).await;
        self.wake_senders();
        stored?;
        for producer in old {
            let record = Record::Closed { producer: *producer };
            let at = self.append_record(&record).await?;
            self.apply(at, record);
            info!(%producer, "all data of an earlier process is in the outbox");
        }
        Ok(())
    }
}

pub(super) fn by_shard(flushed: FlushedBatches) -> ByShard {
    let mut messages = ByShard::new();
    for batch in flushed {
        messages.entry(batch.shard).or_default().push(ProducerMessage::Batch(batch));
    }
    messages
}
