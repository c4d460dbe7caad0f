//! Tracks which segments exist, and how much of each is live.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use super::records::location::RecordLocation;
use super::{Index, Position, StreamId};
use crate::segment::Segment;
use tributary_disk::File;

/// The number of tables of streams that the log always keeps. Each segment begins with such a
/// table. Recovery needs one, and another in case that one is damaged.
const TABLES: usize = 2;

pub(super) struct SegmentUsage {
    pub(super) first: Position,
    pub(super) file: Arc<dyn File>,
    pub(super) bytes: u64,
    /// Whether the table of streams at the beginning of the segment is readable.
    has_table: bool,
    live_records: u64,
    pub(super) live_bytes: u64,
    /// The indexes that were written to this segment, by stream. Some of them may be dead.
    ranges: BTreeMap<StreamId, Vec<Range<Index>>>,
}

impl SegmentUsage {
    fn new(log_segment: &Segment) -> Self {
        SegmentUsage {
            first: log_segment.first.into(),
            file: Arc::clone(&log_segment.file),
            bytes: log_segment.len,
            has_table: false,
            live_records: 0,
            live_bytes: 0,
            ranges: BTreeMap::new(),
        }
    }

    /// Removes and returns some of the segment's index ranges, with at most `records` indexes in
    /// all.
    pub(super) fn take_ranges(&mut self, mut records: u64) -> Vec<(StreamId, Range<Index>)> {
        let mut taken = Vec::new();
        while records > 0
            && let Some(mut stream_ranges) = self.ranges.first_entry()
        {
            let stream = *stream_ranges.key();
            let Some(range) = stream_ranges.get_mut().last_mut() else {
                stream_ranges.remove();
                continue;
            };
            let until = Index(range.end.0.min(range.start.0.saturating_add(records)));
            records -= until.0 - range.start.0;
            taken.push((stream, range.start..until));
            range.start = until;
            if range.is_empty() {
                stream_ranges.get_mut().pop();
            }
        }
        taken
    }

    pub(super) fn note_range(&mut self, stream: StreamId, indexes: Range<Index>) {
        let ranges = self.ranges.entry(stream).or_default();
        match ranges.last_mut() {
            Some(last) if last.end == indexes.start => last.end = indexes.end,
            _ => ranges.push(indexes),
        }
    }
}

/// The segments, oldest first. Segments without records are left out.
#[derive(Default)]
pub(super) struct Segments(VecDeque<SegmentUsage>);

impl Segments {
    /// Updates the sizes of the segments, and adds new ones.
    pub(super) fn update<'a>(
        &mut self,
        log_segments: impl DoubleEndedIterator<Item = &'a Segment>,
    ) {
        let known = self.0.back().map(|last| last.first);
        let new: Vec<&Segment> = log_segments
            .rev()
            .take_while(|segment| Some(Position::from(segment.first)) >= known)
            .collect();
        for new in new.into_iter().rev().filter(|new| new.first < new.next) {
            match self.0.back_mut() {
                Some(last) if last.first == new.first.into() => last.bytes = new.len,
                _ => self.0.push_back(SegmentUsage::new(new)),
            }
        }
    }

    pub(super) fn first(&self) -> Position {
        self.0.front().map_or(Position(0), |segment| segment.first)
    }

    pub(super) fn containing(&self, position: Position) -> Option<&SegmentUsage> {
        self.0.get(self.index_of(position)?)
    }

    fn usage_mut(&mut self, position: Position) -> Option<&mut SegmentUsage> {
        let at = self.index_of(position)?;
        self.0.get_mut(at)
    }

    fn index_of(&self, position: Position) -> Option<usize> {
        self.0.partition_point(|segment| segment.first <= position).checked_sub(1)
    }

    pub(super) fn note_table(&mut self, position: Position) {
        if let Some(segment) = self.usage_mut(position) {
            segment.has_table = true;
        }
    }

    pub(super) fn add_live(&mut self, stream: StreamId, index: Index, location: RecordLocation) {
        if let Some(segment) = self.usage_mut(location.position) {
            segment.live_records += 1;
            segment.live_bytes += location.size();
            segment.note_range(stream, index..index.next());
        }
    }

    pub(super) fn free(&mut self, location: RecordLocation) {
        if location.is_lost() {
            return;
        }
        if let Some(segment) = self.usage_mut(location.position) {
            segment.live_records -= 1;
            segment.live_bytes -= location.size();
        }
    }

    pub(super) fn live_bytes(&self) -> u64 {
        self.0.iter().map(|segment| segment.live_bytes).sum()
    }

    /// The position up to which the log can be trimmed: the beginning of a segment that has a
    /// table, is not the last one with a table, and has no live records before it.
    pub(super) fn trimmable(&self) -> Option<Position> {
        let removable = self.last_removable()?;
        let dead = self.0.iter().take_while(|segment| segment.live_records == 0).count();
        let to = self.0.range(1..=dead.min(removable)).rev().find(|segment| segment.has_table)?;
        Some(to.first)
    }

    pub(super) fn remove_before(&mut self, position: Position) {
        while self.0.front().is_some_and(|segment| segment.first < position) {
            self.0.pop_front();
        }
    }

    /// The oldest segment with live records, if it can be removed once these are gone.
    pub(super) fn oldest_live(&self) -> Option<&SegmentUsage> {
        let removable = self.last_removable()?;
        self.0.range(..removable).find(|segment| segment.live_records > 0)
    }

    pub(super) fn segment_mut(&mut self, first: Position) -> Option<&mut SegmentUsage> {
        self.usage_mut(first).filter(|segment| segment.first == first)
    }

    /// The number of segments that may be removed once their records are dead: those before the
    /// oldest table of streams that has to be kept. It is `None` if there are none.
    fn last_removable(&self) -> Option<usize> {
        let tables = self.0.iter().enumerate().rev().filter(|(_, segment)| segment.has_table);
        tables.map(|(at, _)| at).nth(TABLES - 1).filter(|at| *at > 0)
    }
}
