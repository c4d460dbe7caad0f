//! Outbox: a log on disk with one stream of messages for each shard. It holds the messages that
//! the shards have not acknowledged or backed up yet.
//!
//! ```text
//!   purged │ kept: acknowledged, but not in the backup │ waiting: not acknowledged │ ◀── the sequencer appends
//!          ▲ the backup has these                      ▲ the cursor of the shard's sender
//! ```
//!
//! A message leaves the journal once it is here. So a shard that does not respond holds up its own
//! stream alone.
//!
//! A crash between the two logs leads to a message that is here twice. A shard counts the first
//! copy, and recognizes the second by its number as long as it is one of the last 128 of its
//! producer. So the cursor must be durable at intervals ([`Outbox::acked`]).
//!
//! On a full disk, all writes borrow from the [`DiskReserve`], and [`Outbox::free_space`] writes
//! the purges.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::{error, warn};
use tributary_disk::Files;
use tributary_model::DeltaSet;
use tributary_proto::{ProducerMessage, ShardId, Timeline};
use tributary_runtime::off_runtime_if_large;
use tributary_time::Timestamp;
use tributary_wal::Index;
use tributary_wal::encode_message;
use tributary_wal::streams::{
    self, MIN_SEGMENTS, MetadataKey, StreamError, StreamId, StreamsHandle, StreamsService,
};

use crate::disk_reserve::{DiskReserve, Purpose};
use crate::journal::flush::batch;
use crate::metrics::EdgeMetrics;

/// The size of a segment, in bytes. Disk space is freed by whole segments.
const SEGMENT_BYTES: u64 = 16 << 20;
/// The number of messages that a shard acknowledges between two saves of its cursor, the index of
/// its first unacknowledged message. After a crash, at most this many are sent again.
const SAVE_CURSOR_EVERY: u64 = 64;
/// The maximum number of messages that are sent to a shard in one request.
pub(crate) const MAX_MESSAGES_PER_SEND: usize = SAVE_CURSOR_EVERY as usize;

/// The metadata key under which each shard's stream stores its cursor, together with the timeline
/// in which the shard has acknowledged all kept messages.
const CURSOR: MetadataKey = MetadataKey(0);
/// The maximum size of one read from the outbox, in bytes.
const READ_BYTES: usize = 1 << 20;
/// The approximate size of a log record that saves a cursor or purges messages, in bytes, rounded
/// up. Such a write borrows this much from the disk reserve.
const SMALL_RECORD_BYTES: usize = 128;
/// How long acknowledged messages that wait for the backup may fill the disk before they are
/// evicted.
const BACKUP_PATIENCE: Duration = Duration::from_secs(60);

/// Whether a shard is known to have stored all batches that were added to the outbox for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Confirmation {
    /// The shard has stored all batches completely.
    Complete,
    /// The shard has not acknowledged all batches yet.
    Pending,
    /// The shard may permanently lack some content of the batches, such as the labels of a series,
    /// which then have to be sent again.
    Doubtful,
}

#[derive(Clone)]
pub(crate) struct Outbox {
    streams: StreamsHandle,
    reserve: Arc<DiskReserve>,
    /// The first message of each shard that is not acknowledged.
    acked: Arc<Mutex<BTreeMap<ShardId, Index>>>,
    /// The shards that have become [`Confirmation::Doubtful`].
    doubtful: Arc<Mutex<BTreeSet<ShardId>>>,
    /// The index of each shard's first message that is not purged. The log on disk lags behind
    /// this, since it writes most purges lazily.
    purged: Arc<Mutex<BTreeMap<ShardId, Index>>>,
    /// True if purges in `purged` were not passed to the log, because the disk was full.
    has_deferred_purges: Arc<AtomicBool>,
    /// The time since which the disk has been full while the outbox had many kept messages and no
    /// waiting ones. `None` if that is not the case now.
    blocking_since: Option<Instant>,
    /// The size of the outbox's messages, in bytes, above which those that are only kept for the
    /// backup are evicted, to free space for unacknowledged ones.
    evict_above_bytes: u64,
    /// The maximum size of one append, in bytes. It has to fit into a segment.
    max_append_bytes: usize,
    /// Whether messages were lost to damage.
    pub(crate) is_damaged: bool,
}

impl Outbox {
    /// Opens the outbox in `dir`. `limit_bytes` is the maximum size of all its files.
    pub(crate) async fn open(
        files: Arc<dyn Files>,
        dir: String,
        limit_bytes: u64,
        reserve: Arc<DiskReserve>,
    ) -> Result<(StreamsService, Self), StreamError> {
        let segment_bytes = SEGMENT_BYTES.min(limit_bytes / MIN_SEGMENTS);
        let mut options =
            streams::Options { segment_bytes, max_bytes: limit_bytes, ..Default::default() };
        let mut opened = StreamsService::open(files.clone(), dir.clone(), options).await?;
        let present_bytes = opened.1.reader().usage().bytes;
        if present_bytes > limit_bytes / 2 {
            // The limit may have been higher. Removing messages needs space in the log too.
            options.max_bytes = limit_bytes.max(present_bytes + MIN_SEGMENTS * segment_bytes);
            drop(opened);
            opened = StreamsService::open(files, dir, options).await?;
        }
        let (service, streams, recovered) = opened;
        let is_waiting = |id| streams.reader().bounds(id).is_some_and(|bounds| !bounds.is_empty());
        let is_damaged =
            !recovered.damaged.is_empty() && streams.reader().streams().into_iter().any(is_waiting);
        if is_damaged {
            for damage in &recovered.damaged {
                error!(%damage, "the outbox is damaged: counts that the core does not have yet are lost; check the disk");
            }
        }
        let max_append_bytes = usize::try_from(segment_bytes / 2).unwrap_or(usize::MAX);
        let evict_above_bytes = limit_bytes / 2;
        let outbox = Outbox {
            streams,
            reserve,
            acked: Default::default(),
            doubtful: Default::default(),
            purged: Default::default(),
            has_deferred_purges: Default::default(),
            blocking_since: None,
            evict_above_bytes,
            max_append_bytes,
            is_damaged,
        };
        for shard in outbox.shards() {
            // Damage may have shortened the stream.
            let cursor = outbox.saved_cursor(shard).0.min(outbox.bounds(shard).end);
            outbox.acked.lock().insert(shard, cursor);
        }
        Ok((service, outbox))
    }

    /// Adds messages to the streams of their shards, and waits until they are durable. Each durable
    /// one is removed from `messages`: after an error, the call can be repeated with the rest.
    pub(crate) async fn append(
        &self,
        messages: &mut BTreeMap<ShardId, Vec<ProducerMessage>>,
        metrics: &EdgeMetrics,
    ) -> Result<(), StreamError> {
        if self.should_evict() {
            self.evict(metrics).await?;
        }
        while !messages.is_empty() {
            let was_disk_full = self.reserve.is_disk_full();
            // The reserve may have space for only one message.
            let max_append_bytes = if was_disk_full { 0 } else { self.max_append_bytes };
            let mut appends = Vec::new();
            let mut encoded_bytes = 0;
            for (shard, messages) in messages.iter() {
                let mut records = Vec::new();
                let mut bytes = 0;
                for message in messages {
                    // Labels that repeat compress so well that one append can stand for very many
                    // bytes.
                    encoded_bytes += message.payload_bytes();
                    let record = off_runtime_if_large(encoded_bytes, || encode_message(message));
                    bytes += record.len();
                    if bytes > max_append_bytes && !records.is_empty() {
                        break;
                    }
                    records.push(record);
                }
                let stream = stream(*shard);
                let first = self.waiting(*shard).end;
                let count = records.len();
                let bytes = records.iter().map(Bytes::len).sum();
                let append = self.streams.append(stream, first, records);
                let append = self.reserve.write(Purpose::Messages, bytes, append);
                appends.push(async move { (*shard, count, append.await) });
            }
            let mut done = Ok(());
            // The appends run together, so they share a sync.
            for (shard, count, appended) in join_all(appends).await {
                let first = messages.get_mut(&shard).and_then(|messages| messages.first_mut());
                match (appended, first) {
                    (Ok(()), _) => {}
                    // Only the flush of a damaged journal is not cut into small batches. The shard
                    // still needs the number.
                    (
                        Err(StreamError::TooLarge { bytes, .. }),
                        Some(ProducerMessage::Batch(lost)),
                    ) => {
                        error!(
                            shard = shard.0,
                            bytes,
                            "a batch is too large for the outbox: its counts are lost, and an empty batch replaces it"
                        );
                        metrics.batches_dropped.add(1);
                        self.note_doubt(shard);
                        let empty = DeltaSet::default().encode();
                        let watermark = Timestamp::from_ms(lost.watermark_ms);
                        *lost = batch(lost.producer, shard, lost.seq, watermark, empty);
                        continue;
                    }
                    (Err(error), _) => {
                        done = Err(error);
                        continue;
                    }
                }
                if let Entry::Occupied(mut entry) = messages.entry(shard) {
                    entry.get_mut().drain(..count);
                    if entry.get().is_empty() {
                        entry.remove();
                    }
                }
            }
            // Appends that have found the disk full are repeated at once, with the reserve. By the
            // next call, the disk may no longer count as full, and still lack space for them.
            if was_disk_full || !self.reserve.is_disk_full() {
                done?;
            }
        }
        Ok(())
    }

    /// The indexes of the messages that a shard has not acknowledged yet.
    pub(crate) fn waiting(&self, shard: ShardId) -> Range<Index> {
        let Range { start, end } = self.bounds(shard);
        self.acked.lock().get(&shard).copied().unwrap_or_default().max(start)..end
    }

    /// Records that a shard may lack content of a batch, so that its next confirmation is
    /// `Doubtful`. It must be called before the cursor moves past that batch.
    pub(crate) fn note_doubt(&self, shard: ShardId) {
        self.doubtful.lock().insert(shard);
    }

    /// Returns whether a shard is known to have stored all its batches. A doubt is reported once,
    /// as [`Confirmation::Doubtful`]. Later results cover only the batches that are added from then
    /// on.
    pub(crate) fn take_confirmation(&self, shard: ShardId) -> Confirmation {
        // The cursor is read first, so that no doubt about a batch before it is missed.
        let is_acked = self.waiting(shard).is_empty();
        if self.doubtful.lock().remove(&shard) {
            Confirmation::Doubtful
        } else if is_acked {
            Confirmation::Complete
        } else {
            Confirmation::Pending
        }
    }

    /// The indexes of the messages that a shard has acknowledged, and that are not purged yet.
    pub(crate) fn kept(&self, shard: ShardId) -> Range<Index> {
        let purged = self.purged.lock().get(&shard).copied().unwrap_or_default();
        purged.max(self.bounds(shard).start)..self.waiting(shard).start
    }

    /// Returns the next encoded messages from `from` on, at least one if any waits. A message that
    /// was lost to damage is an error if it is the first.
    pub(crate) async fn read(
        &self,
        shard: ShardId,
        from: Index,
    ) -> Result<Vec<(Index, Bytes)>, StreamError> {
        let end = self.waiting(shard).end;
        self.streams.reader().read(stream(shard), from..end, READ_BYTES).await
    }

    /// Moves the cursor to `next`, since the shard has acknowledged the messages before it. After a
    /// crash, some may be sent again.
    pub(crate) async fn acked(
        &self,
        shard: ShardId,
        next: Index,
        timeline: Timeline,
    ) -> Result<(), StreamError> {
        self.acked.lock().insert(shard, next);
        if next.0.is_multiple_of(SAVE_CURSOR_EVERY) {
            self.write_cursor(shard, timeline, Purpose::Progress).await?;
        }
        Ok(())
    }

    /// The maximum number of messages from `first` on that may be sent in one request. The range
    /// ends where the cursor is saved, so that a crash repeats no more messages than if they were
    /// sent one by one.
    pub(crate) fn max_messages_from(first: Index) -> usize {
        (SAVE_CURSOR_EVERY - first.0 % SAVE_CURSOR_EVERY) as usize
    }

    /// Makes the cursor durable. The shard must have acknowledged all kept messages in `timeline`.
    pub(crate) async fn save_cursor(
        &self,
        shard: ShardId,
        timeline: Timeline,
    ) -> Result<(), StreamError> {
        self.write_cursor(shard, timeline, Purpose::Recovery).await
    }

    async fn write_cursor(
        &self,
        shard: ShardId,
        timeline: Timeline,
        purpose: Purpose,
    ) -> Result<(), StreamError> {
        let cursor = self.waiting(shard).start;
        let encoded = [&cursor.0.to_le_bytes()[..], &timeline.0.to_le_bytes()].concat();
        let write = self.streams.put_metadata(stream(shard), CURSOR, encoded.into());
        self.reserve.write(purpose, SMALL_RECORD_BYTES, write).await
    }

    /// Returns the cursor and the timeline that were saved last for a shard. If they are missing or
    /// damaged, the result is zero, so that all messages are sent again.
    pub(crate) fn saved_cursor(&self, shard: ShardId) -> (Index, Timeline) {
        let decoded = || {
            let encoded = self.streams.reader().metadata(stream(shard), CURSOR).ok()??;
            let (cursor, timeline) = encoded.split_first_chunk()?;
            Some((
                Index(u64::from_le_bytes(*cursor)),
                Timeline(u32::from_le_bytes(timeline.try_into().ok()?)),
            ))
        };
        decoded().unwrap_or_default()
    }

    /// Removes the messages before `next`, which must be acknowledged. After a crash, some may come
    /// back.
    pub(crate) async fn purge(&self, shard: ShardId, next: Index) -> Result<(), StreamError> {
        if next <= self.kept(shard).start {
            return Ok(());
        }
        self.purged.lock().insert(shard, next);
        if self.reserve.is_disk_full() {
            // One record for each message would use up the reserve.
            self.has_deferred_purges.store(true, Ordering::SeqCst);
            return Ok(());
        }
        self.streams.purge_lazily(stream(shard), next).await
    }

    /// Frees the space of the purged messages now, if the disk is or was full.
    pub(crate) async fn free_space(&self) {
        let has_deferred_purges = self.has_deferred_purges.swap(false, Ordering::SeqCst);
        if (has_deferred_purges || self.reserve.is_disk_full())
            && let Err(error) = self.write_purges().await
        {
            self.has_deferred_purges.store(true, Ordering::SeqCst);
            if !self.reserve.is_disk_full() {
                warn!(%error, "the outbox could not be purged");
            }
        }
    }

    /// Evicts the acknowledged messages that are only kept for the backup, if they have kept the
    /// disk full for longer than `BACKUP_PATIENCE`.
    pub(crate) async fn evict_if_blocking(&mut self, metrics: &EdgeMetrics) {
        let is_blocking = self.reserve.is_disk_full()
            && self.waiting_messages() == 0
            && self.live_bytes() > self.max_append_bytes as u64;
        if !is_blocking {
            self.blocking_since = None;
        } else if self.blocking_since.get_or_insert_with(Instant::now).elapsed() > BACKUP_PATIENCE
            && let Err(error) = self.evict(metrics).await
        {
            warn!(%error, "the outbox could not be purged");
        }
    }

    /// Sets the gauges of the outbox.
    pub(crate) fn observe(&self, metrics: &EdgeMetrics) {
        let waiting = self.waiting_messages();
        metrics.outbox_messages.set(waiting);
        metrics.outbox_kept_messages.set(self.kept_messages());
        metrics.outbox_bytes.set(if waiting == 0 { 0 } else { self.live_bytes() });
    }

    async fn write_purges(&self) -> Result<(), StreamError> {
        let mut purged = self.purged.lock().clone();
        purged.retain(|shard, next| *next > self.bounds(*shard).start);
        if !purged.is_empty() {
            // While a shard is down, its messages may keep every segment from being deleted.
            let purpose =
                if self.waiting_messages() == 0 { Purpose::Recovery } else { Purpose::Progress };
            let bytes = purged.len() * SMALL_RECORD_BYTES;
            let mut purges = Vec::new();
            for (shard, next) in purged {
                purges.push(self.streams.purge(stream(shard), next));
            }
            self.reserve.write(purpose, bytes, try_join_all(purges)).await?;
        }
        if self.live_bytes() == 0 {
            self.reserve.write(Purpose::Recovery, 0, self.streams.compact()).await?;
        }
        Ok(())
    }

    /// The size of all messages in the outbox, in bytes: the unacknowledged ones, and those that
    /// are kept until the backup has them.
    fn live_bytes(&self) -> u64 {
        self.streams.reader().usage().live_bytes
    }

    fn waiting_messages(&self) -> u64 {
        let waiting = self.shards().map(|shard| self.waiting(shard));
        waiting.map(|waiting| waiting.end.0 - waiting.start.0).sum()
    }

    fn kept_messages(&self) -> u64 {
        self.shards().map(|shard| self.kept(shard)).map(|kept| kept.end.0 - kept.start.0).sum()
    }

    /// Whether the acknowledged messages that are kept for the backup should be evicted, to free
    /// space for unacknowledged ones. That is not done while nearly all messages are
    /// unacknowledged, as when the cores are down: the few kept ones may be the only copy then, and
    /// would free little space.
    fn should_evict(&self) -> bool {
        self.live_bytes() > self.evict_above_bytes
            && 4 * self.kept_messages() >= self.waiting_messages()
    }

    /// Removes all acknowledged messages that are kept until the backup has them. The shards have
    /// them, so they would only be missed after the loss of all replicas.
    async fn evict(&self, metrics: &EdgeMetrics) -> Result<(), StreamError> {
        let messages = self.kept_messages();
        for shard in self.shards() {
            let kept = self.kept(shard);
            // A restored shard may lack labels that later batches leave out.
            if !kept.is_empty() {
                self.note_doubt(shard);
            }
            self.purge(shard, kept.end).await?;
        }
        if messages > 0 {
            warn!(
                messages,
                "the outbox is half full or fills the disk, and drops batches that the cores have but their backup lacks: see 'tributary ctl status', or raise edge.outbox.max_size"
            );
        }
        metrics.outbox_evicted_messages.add(messages);
        Ok(())
    }

    fn shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        self.streams.reader().streams().into_iter().map(|stream| ShardId(stream.0 as u16))
    }

    fn bounds(&self, shard: ShardId) -> Range<Index> {
        self.streams.reader().bounds(stream(shard)).unwrap_or_default()
    }
}

fn stream(shard: ShardId) -> StreamId {
    StreamId(shard.0.into())
}

#[cfg(test)]
mod tests {
    use tributary_disk::memory::MemoryDisk;
    use tributary_proto::{BootId, EdgeId, ProducerId, Seq};
    use tributary_runtime::Shutdown;
    use tributary_wal::decode_message;
    use xxhash_rust::xxh3::xxh3_64;

    use super::*;

    #[tokio::test]
    async fn a_batch_that_does_not_fit_is_replaced_by_an_empty_one_with_its_number() {
        let opened =
            Outbox::open(Arc::new(MemoryDisk::new()), "outbox".into(), 8 << 20, Arc::default())
                .await;
        let (service, outbox) = opened.unwrap();
        let (_stop, shutdown) = Shutdown::channel();
        tokio::spawn(service.run(shutdown));
        let producer = ProducerId { edge: EdgeId([1; 16]), boot: BootId([2; 8]) };
        let shard = ShardId(0);
        let message = |seq, payload| {
            ProducerMessage::Batch(batch(producer, shard, Seq(seq), Timestamp::from_ms(5), payload))
        };
        let noise = (0..1u32 << 19).flat_map(|at| xxh3_64(&at.to_le_bytes()).to_le_bytes());
        let mut messages = [(shard, vec![message(1, noise.collect()), message(2, vec![7])])].into();
        let metrics = EdgeMetrics::default();
        outbox.append(&mut messages, &metrics).await.unwrap();
        let stored = outbox.read(shard, Index(0)).await.unwrap();
        let stored: Vec<_> =
            stored.iter().map(|(_, record)| decode_message(record).unwrap()).collect();
        assert_eq!(stored, [message(1, DeltaSet::default().encode()), message(2, vec![7])]);
        assert_eq!(metrics.batches_dropped.get(), 1);
    }

    #[tokio::test]
    async fn kept_messages_are_evicted_only_if_they_fill_much_of_the_outbox() {
        let opened =
            Outbox::open(Arc::new(MemoryDisk::new()), "outbox".into(), 8 << 20, Arc::default())
                .await;
        let (service, mut outbox) = opened.unwrap();
        let (_stop, shutdown) = Shutdown::channel();
        tokio::spawn(service.run(shutdown));
        outbox.evict_above_bytes = 0;
        let producer = ProducerId { edge: EdgeId([1; 16]), boot: BootId([2; 8]) };
        let shard = ShardId(0);
        let metrics = EdgeMetrics::default();
        let append = async |count| {
            let message = ProducerMessage::Batch(batch(
                producer,
                shard,
                Seq(1),
                Timestamp::from_ms(5),
                vec![7],
            ));
            outbox.append(&mut [(shard, vec![message; count])].into(), &metrics).await.unwrap();
        };
        append(20).await;
        for (acked, kept) in [(2, 2), (10, 0)] {
            outbox.acked(shard, Index(acked), Timeline::default()).await.unwrap();
            append(1).await;
            assert_eq!(outbox.kept_messages(), kept);
        }
        assert_eq!(metrics.outbox_evicted_messages.get(), 10);
    }

    #[tokio::test(start_paused = true)]
    async fn kept_messages_that_fill_the_disk_are_evicted_after_a_minute() {
        let disk = MemoryDisk::new();
        disk.create_dir("edge").await.unwrap();
        let metrics = Arc::new(EdgeMetrics::default());
        let reserve =
            DiskReserve::open(&disk, "edge", 64 << 10, Arc::default(), metrics.clone()).await;
        let reserve = Arc::new(reserve.unwrap());
        reserve.restore().await;
        let opened =
            Outbox::open(Arc::new(disk.clone()), "outbox".into(), 8 << 20, reserve.clone());
        let (service, mut outbox) = opened.await.unwrap();
        let (_stop, shutdown) = Shutdown::channel();
        tokio::spawn(service.run(shutdown));
        let producer = ProducerId { edge: EdgeId([1; 16]), boot: BootId([2; 8]) };
        let shard = ShardId(0);
        let noise = (0..1u32 << 13).flat_map(|at| xxh3_64(&at.to_le_bytes()).to_le_bytes());
        let message = ProducerMessage::Batch(batch(
            producer,
            shard,
            Seq(1),
            Timestamp::from_ms(5),
            noise.collect(),
        ));
        outbox.append(&mut [(shard, vec![message; 4])].into(), &metrics).await.unwrap();
        outbox.acked(shard, Index(4), Timeline::default()).await.unwrap();
        disk.set_capacity(Some(disk.used_bytes()));
        reserve.restore().await;
        for kept in [4, 4, 0] {
            outbox.evict_if_blocking(&metrics).await;
            outbox.free_space().await;
            reserve.restore().await;
            assert_eq!((outbox.kept_messages(), reserve.is_disk_full()), (kept, kept > 0));
            tokio::time::sleep(Duration::from_secs(40)).await;
        }
    }
}
