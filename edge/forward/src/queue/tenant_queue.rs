//! The queue of one tenant and signal: its log, and a cursor for each destination.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;
use tributary_access::Account;
use tributary_runtime::Shutdown;
use tributary_wal::{Index, LogError};

use super::cursor::Cursor;
use super::positions::QueuePositions;
use super::queue_key::{QueueFolder, QueueKey};
use crate::addressed_entry::AddressedEntry;
use crate::destination_metrics::{DropReason, MetricsByDestination};
use crate::record_log::{RecordLog, RecordReader};

pub(crate) struct TenantQueue {
    pub(super) folder: QueueFolder,
    pub(crate) log: Arc<RecordLog>,
    account: Arc<Account>,
    metrics: Arc<MetricsByDestination>,
    state: Mutex<State>,
    /// A lock that is held during each append, trim and eviction. So an eviction never meets an
    /// entry that is in the log, but not yet in the cursors.
    changing: tokio::sync::Mutex<()>,
    is_closed: watch::Sender<bool>,
}

struct State {
    /// The index of the first log entry that has not been added to the destinations' cursors yet.
    next: Index,
    cursors: BTreeMap<String, Arc<Cursor>>,
}

impl TenantQueue {
    /// Restores the cursors from the stored positions, and from the entries that are newer.
    pub(super) async fn recover(
        folder: QueueFolder,
        log: Arc<RecordLog>,
        account: Arc<Account>,
        metrics: Arc<MetricsByDestination>,
        stored: QueuePositions,
    ) -> Result<Arc<Self>, LogError> {
        // If the log has lost its end, the positions reach beyond it.
        let next = log.extent().next;
        let in_log = |index| next.min(Index(index));
        let mut cursors = BTreeMap::new();
        for (name, Range { start, end }) in stored.backlogs {
            let cursor = Cursor::new(
                metrics.for_destination(&name),
                account.clone(),
                in_log(start)..in_log(end),
            );
            cursors.insert(name, cursor);
        }
        let mut reader = RecordReader::new(log.clone(), in_log(stored.next));
        let queue = TenantQueue {
            folder,
            log,
            account,
            metrics,
            state: State { next, cursors }.into(),
            changing: Default::default(),
            is_closed: watch::Sender::new(false),
        };
        while let Some((index, entry)) =
            reader.read_up_to(usize::MAX, AddressedEntry::decode).await?
        {
            queue.add_to_cursors(&mut queue.state.lock(), index, &entry);
        }
        Ok(Arc::new(queue))
    }

    pub(crate) fn key(&self) -> &QueueKey {
        &self.folder.key
    }

    /// The signal that the queue was removed, which happens only without a backlog.
    pub(crate) fn closing(&self) -> Shutdown {
        Shutdown::from_sender(&self.is_closed)
    }

    pub(crate) fn cursors(&self) -> Vec<Arc<Cursor>> {
        self.state.lock().cursors.values().cloned().collect()
    }

    /// Removes a cursor unless it has a backlog, and returns whether it is gone.
    pub(crate) fn remove_if_done(&self, cursor: &Cursor) -> bool {
        let mut state = self.state.lock();
        let is_done = cursor.lacking().is_none();
        if is_done {
            state.cursors.remove(cursor.destination());
        }
        is_done
    }

    pub(super) fn bytes(&self) -> u64 {
        self.log.extent().bytes
    }

    pub(super) fn has_backlog(&self) -> bool {
        self.state.lock().cursors.values().any(|cursor| cursor.lacking().is_some())
    }

    pub(super) fn positions(&self) -> QueuePositions {
        let state = self.state.lock();
        let backlogs = state.cursors.iter().filter_map(|(name, cursor)| {
            let lacking = cursor.lacking()?;
            Some((name.clone(), lacking.start.0..lacking.end.0))
        });
        QueuePositions { next: state.next.0, backlogs: backlogs.collect() }
    }

    /// Appends entries to the log, and syncs them. Returns the new cursors, for the destinations
    /// that had none in this queue.
    pub(super) async fn append(
        &self,
        entries: &[&AddressedEntry],
        segment_bytes: u64,
    ) -> Result<Vec<Arc<Cursor>>, LogError> {
        let records: Vec<_> = entries.iter().map(|entry| entry.encode()).collect();
        let _changing = self.changing.lock().await;
        self.log.set_segment_bytes(segment_bytes).await;
        let first = self.log.append(&records).await?;
        let mut state = self.state.lock();
        let mut new_cursors = Vec::new();
        for (index, entry) in (first.0..).map(Index).zip(entries) {
            new_cursors.extend(self.add_to_cursors(&mut state, index, entry));
        }
        state.next = self.log.extent().next;
        Ok(new_cursors)
    }

    /// Deletes the segments that no destination needs. The last one stays until it has half of
    /// `segment_bytes`.
    pub(super) async fn trim(&self, segment_bytes: u64) -> Result<(), LogError> {
        let _changing = self.changing.lock().await;
        self.log.set_segment_bytes(segment_bytes).await;
        self.log.trim(self.first_needed()).await
    }

    /// Deletes the queue's oldest segment. For each destination, the items in it that were not sent
    /// yet are counted as dropped.
    pub(super) async fn evict_oldest_segment(&self) -> Result<(), LogError> {
        let _changing = self.changing.lock().await;
        let end = self.log.end_of_segment(self.log.extent().first).await;
        self.evict(&self.cursors(), self.first_needed()..end, DropReason::QueueFull).await;
        self.log.set_segment_bytes(0).await;
        self.log.trim(end).await
    }

    /// Drops and counts the oldest segment of the backlog of a destination that was removed.
    pub(super) async fn abandon_oldest_segment(&self, cursor: &Arc<Cursor>) {
        if let Some(lacking) = cursor.lacking() {
            let end = self.log.end_of_segment(lacking.start).await.min(lacking.end);
            self.evict(std::slice::from_ref(cursor), lacking.start..end, DropReason::Removed).await;
        }
    }

    pub(super) async fn measure_backlogs(&self) {
        for cursor in self.cursors() {
            let bytes = match cursor.lacking() {
                Some(lacking) => self.log.bytes_from(lacking.start).await,
                None => 0,
            };
            cursor.backlog_bytes.set(bytes);
        }
    }

    pub(super) fn close(&self) {
        self.is_closed.send_replace(true);
    }

    /// The index of the oldest entry that may still have to be sent to a destination. Earlier
    /// entries can be deleted.
    fn first_needed(&self) -> Index {
        let state = self.state.lock();
        let lacking = state.cursors.values().filter_map(|cursor| cursor.lacking());
        lacking.map(|lacking| lacking.start).min().unwrap_or(state.next)
    }

    /// Adds an entry to the cursor of each of its destinations. Returns the cursors that had to be
    /// created.
    fn add_to_cursors(
        &self,
        state: &mut State,
        index: Index,
        addressed: &AddressedEntry,
    ) -> Vec<Arc<Cursor>> {
        let mut new_cursors = Vec::new();
        for name in addressed.recipients.names() {
            if !state.cursors.contains_key(name) {
                let cursor = Cursor::new(
                    self.metrics.for_destination(name),
                    self.account.clone(),
                    index..index,
                );
                state.cursors.insert(name.into(), cursor.clone());
                new_cursors.push(cursor);
            }
            state.cursors[name].add_entry(index, addressed.entry.arrival);
        }
        new_cursors
    }

    /// Moves cursors beyond a range of entries, which it reads in order to count their items.
    async fn evict(&self, cursors: &[Arc<Cursor>], range: Range<Index>, reason: DropReason) {
        let mut entries_by_cursor = vec![Vec::new(); cursors.len()];
        let mut reader = RecordReader::new(self.log.clone(), range.start);
        while reader.position() < range.end {
            match reader.read_up_to(usize::MAX, AddressedEntry::decode).await {
                Ok(Some((index, AddressedEntry { recipients, entry }))) => {
                    for (cursor, entries) in cursors.iter().zip(&mut entries_by_cursor) {
                        if recipients.contains(cursor.destination()) {
                            entries.push((index, entry.items));
                        }
                    }
                }
                Ok(None) => break,
                Err(error) => {
                    reader.report_damage(&error.to_string());
                    reader.skip_to(reader.position().next());
                }
            }
        }
        for (cursor, entries) in cursors.iter().zip(entries_by_cursor) {
            cursor.evict(&entries, range.end, reason);
        }
    }
}
