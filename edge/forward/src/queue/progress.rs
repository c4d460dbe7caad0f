//! How far one destination has come in one queue. No IO.
//!
//! ```text
//!    done    │ batch │ batch │ batch │   unread   │ only for other destinations
//!            ▲                       ▲            ▲
//!         position                `unread`      `end`
//! ```
//!
//! A batch is a range of entries that a sender has begun. It has no data, so a batch that waits for
//! its retry takes no memory: the sender reads it again.

use std::collections::VecDeque;
use std::ops::Range;

use tributary_time::Timestamp;
use tributary_wal::Index;

#[derive(Default)]
pub(super) struct Progress {
    batches: VecDeque<Batch>,
    unread: Index,
    /// The index after the last entry for the destination.
    end: Index,
    /// A lower bound of the arrival time of the first unread entry, if one is known.
    unread_since: Option<Timestamp>,
}

/// The position in a queue at which a batch continues. It can lie inside an entry that is sent in
/// pieces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Bookmark {
    pub(crate) index: Index,
    /// The offset in the entry's uncompressed body.
    pub(crate) offset: usize,
    /// The number of the entry's items before `offset`.
    pub(crate) items: u64,
    /// The size in bytes, before edits, of the next piece into which the entry's request is split.
    /// It adapts to how large the earlier pieces were after their edits.
    pub(crate) piece_bytes: usize,
    /// The total size of the entry's pieces so far, after their edits. It limits the work for one
    /// entry.
    pub(crate) edited_bytes: usize,
}

/// The entries that a sender should read next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) start: Bookmark,
    pub(crate) end: Index,
    /// True if the entries form a new batch, which may end before `end`. False if an earlier batch
    /// continues.
    pub(crate) is_new: bool,
    pub(crate) may_join: bool,
}

struct Batch {
    /// The batch's entries that are still in the queue. The end of the range identifies the batch.
    entries: Range<Index>,
    next: Bookmark,
    arrival: Option<Timestamp>,
    is_in_flight: bool,
    may_join: bool,
    /// The number of the batch's items that were sent or dropped.
    settled_items: u64,
    /// The number of the batch's items whose entries were evicted from the queue. Both this and
    /// `settled_items` count from the batch's beginning, so any excess over `settled_items` is the
    /// number of items that were lost unsent.
    evicted_items: u64,
}

impl Bookmark {
    /// The position at the beginning of the entry with this index.
    pub(crate) fn at(index: Index) -> Self {
        Bookmark { index, ..Bookmark::default() }
    }
}

impl Progress {
    pub(super) fn new(backlog: Range<Index>) -> Self {
        Progress { unread: backlog.start, end: backlog.end, ..Progress::default() }
    }

    /// The range of indexes that contains the destination's unsent entries, or `None` if it has
    /// none.
    pub(super) fn backlog(&self) -> Option<Range<Index>> {
        match self.batches.front() {
            Some(oldest) => Some(oldest.entries.start..self.end),
            None => self.has_unread().then_some(self.unread..self.end),
        }
    }

    pub(super) fn backlog_since(&self) -> Option<Timestamp> {
        self.batches.iter().find_map(|batch| batch.arrival).or(self.unread_since)
    }

    pub(super) fn has_unread(&self) -> bool {
        self.unread < self.end
    }

    /// Takes note of a new entry for the destination.
    pub(super) fn add_entry(&mut self, index: Index, arrival: Timestamp) {
        if !self.has_unread() {
            self.unread = index;
            self.unread_since = Some(arrival);
        }
        self.end = index.next();
    }

    /// Plans the next round: it continues the oldest waiting batch, or else begins a new one.
    /// Returns `None` if there is nothing to send, or `window` batches are unfinished.
    pub(super) fn plan(&self, window: usize) -> Option<Plan> {
        if let Some(batch) = self.batches.iter().find(|batch| batch.is_waiting()) {
            let may_join = batch.may_join && batch.next.offset == 0;
            return Some(Plan {
                start: batch.next,
                end: batch.entries.end,
                is_new: false,
                may_join,
            });
        }
        let start = Bookmark::at(self.unread);
        let new = Plan { start, end: self.end, is_new: true, may_join: true };
        (self.has_unread() && self.batches.len() < window).then_some(new)
    }

    /// Marks the planned batch as in flight. The sender has read its entries up to `read_end`.
    /// Returns the batch's end index, which identifies it, or `None` if entries of the plan were
    /// evicted meanwhile.
    pub(super) fn begin(
        &mut self,
        plan: &Plan,
        read_end: Index,
        arrival: Option<Timestamp>,
    ) -> Option<Index> {
        if !plan.is_new {
            let batch = self.batch(plan.end)?;
            if batch.next != plan.start {
                return None;
            }
            batch.is_in_flight = true;
            return Some(plan.end);
        }
        if self.unread != plan.start.index {
            return None;
        }
        self.batches.push_back(Batch {
            entries: self.unread..read_end,
            next: plan.start,
            arrival,
            is_in_flight: true,
            may_join: true,
            settled_items: 0,
            evicted_items: 0,
        });
        self.unread = read_end;
        self.unread_since = arrival.or(self.unread_since);
        Some(read_end)
    }

    /// Records that a batch in flight has been handled up to the position `next`. `items` is the
    /// number of items that were sent or dropped since the last call.
    pub(super) fn advance(&mut self, batch: Index, next: Bookmark, items: u64) {
        let batch = self.batch(batch).expect(IN_FLIGHT);
        batch.next = next;
        batch.settled_items += items;
    }

    pub(super) fn forbid_joining(&mut self, batch: Index) {
        self.batch(batch).expect(IN_FLIGHT).may_join = false;
    }

    /// Records that a batch is no longer in flight. Returns the number of items that are lost,
    /// because they were evicted meanwhile and have not arrived.
    pub(super) fn end_flight(&mut self, batch: Index) -> u64 {
        let batch = self.batch(batch).expect(IN_FLIGHT);
        batch.is_in_flight = false;
        let lost = batch.settle_evicted();
        self.remove_done();
        lost
    }

    /// Skips all entries before `end`, because they are evicted from the queue. `entries` has the
    /// index and the number of items of those that are for the destination. Returns the number of
    /// items that are lost, not counting those in flight.
    pub(super) fn evict(&mut self, entries: &[(Index, u32)], end: Index) -> u64 {
        let items_in = |range: Range<Index>| -> u64 {
            let inside = entries.iter().filter(|(index, _)| range.contains(index));
            inside.map(|(_, items)| u64::from(*items)).sum()
        };
        let mut lost = items_in(self.unread..end);
        self.unread = self.unread.max(end);
        for batch in &mut self.batches {
            let first_kept = end.clamp(batch.entries.start, batch.entries.end);
            batch.evicted_items += items_in(batch.entries.start..first_kept);
            batch.entries.start = first_kept;
            if !batch.is_in_flight {
                lost += batch.settle_evicted();
            }
        }
        self.remove_done();
        lost
    }

    fn batch(&mut self, end: Index) -> Option<&mut Batch> {
        self.batches.iter_mut().find(|batch| batch.entries.end == end)
    }

    fn remove_done(&mut self) {
        while self.batches.front().is_some_and(|batch| !batch.is_in_flight && !batch.is_waiting()) {
            self.batches.pop_front();
        }
    }
}

const IN_FLIGHT: &str = "a batch stays while it is in flight";

impl Batch {
    fn is_waiting(&self) -> bool {
        !self.is_in_flight && self.next.index < self.entries.end
    }

    /// Moves the batch's position past its evicted entries, and returns the number of unsent items
    /// that they had.
    fn settle_evicted(&mut self) -> u64 {
        if self.next.index >= self.entries.start {
            return 0;
        }
        self.next = Bookmark::at(self.entries.start);
        let lost = self.evicted_items.saturating_sub(self.settled_items);
        self.settled_items += lost;
        lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The progress in four entries of ten items each, with a batch of the first three in flight.
    fn in_flight() -> (Progress, Index) {
        let mut progress = Progress::new(Index(0)..Index(4));
        let batch = progress.begin(&progress.plan(2).unwrap(), Index(3), None).unwrap();
        (progress, batch)
    }

    fn evict(progress: &mut Progress, end: u64) -> u64 {
        progress.evict(&(0..end).map(|index| (Index(index), 10)).collect::<Vec<_>>(), Index(end))
    }

    #[test]
    fn an_evicted_batch_that_arrives_all_the_same_is_not_lost() {
        let (mut progress, batch) = in_flight();
        assert_eq!(evict(&mut progress, 4), 10);
        progress.advance(batch, Bookmark::at(batch), 30);
        assert_eq!((progress.end_flight(batch), progress.backlog()), (0, None));
    }

    #[test]
    fn an_evicted_batch_that_fails_loses_only_what_has_not_arrived_and_only_once() {
        let (mut progress, batch) = in_flight();
        progress.advance(batch, Bookmark { offset: 50, items: 4, ..Bookmark::at(Index(0)) }, 4);
        assert_eq!(evict(&mut progress, 1), 0);
        assert_eq!(progress.end_flight(batch), 6);
        assert_eq!([1, 2, 2].map(|end| evict(&mut progress, end)), [0, 10, 0]);
        assert_eq!(progress.plan(2).unwrap().start, Bookmark::at(Index(2)));
    }

    #[test]
    fn entries_that_were_evicted_while_they_were_read_are_not_sent() {
        let (mut progress, batch) = in_flight();
        let new = progress.plan(2).unwrap();
        progress.end_flight(batch);
        let retry = progress.plan(2).unwrap();
        assert_eq!(evict(&mut progress, 1), 10);
        assert_eq!(progress.begin(&retry, batch, None), None);
        assert_eq!(evict(&mut progress, 4), 30);
        assert_eq!(progress.begin(&new, Index(4), None), None);
    }
}
