//! A block, with the windows that queries see and the deleted ones.
//!
//! Deleted windows (`hidden`) make no samples, but counters still include them.

use tributary_model::codec::{DecodeError, Reader};
use tributary_model::{Delta, Deltas, Layout, WindowEnd};
use tributary_time::Timestamp;

use super::{BlockReader, Wanted, Windows};
use crate::family::TimePartition;

#[derive(Debug, Default)]
pub(crate) struct Block {
    pub(crate) visible: Windows,
    pub(crate) hidden: Windows,
}

/// The two parts of a block's encoding, either of which may be empty. A [`BlockReader`] reads them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EncodedBlock<'a> {
    pub(crate) visible: &'a [u8],
    pub(crate) hidden: &'a [u8],
}

impl Block {
    /// Removes all windows, and keeps the memory.
    pub(crate) fn clear(&mut self) {
        self.visible.clear();
        self.hidden.clear();
    }

    /// Adds deltas from the head as visible windows. `delta` is a scratch buffer.
    pub(crate) fn add_deltas(&mut self, deltas: Deltas<'_>, layout: &Layout, delta: &mut Delta) {
        deltas
            .each(Some(layout), delta, |end, delta| self.visible.push(end, end, delta))
            .expect("the deltas were checked when their batch was read");
    }

    /// Decodes a run's entry, and adds its visible and its hidden windows to this block.
    pub(crate) fn add_entry(
        &mut self,
        entry: &[u8],
        layout: &Layout,
        reader: &mut BlockReader,
    ) -> Result<(), DecodeError> {
        let EncodedBlock { visible, hidden } = EncodedBlock::from_entry(entry)?;
        for (bytes, windows) in [(visible, &mut self.visible), (hidden, &mut self.hidden)] {
            reader.read(bytes, layout, Wanted::ALL, |first, end, delta: &Delta| {
                windows.push(first, end, delta);
            })?;
        }
        Ok(())
    }

    /// Moves all windows of another block here.
    pub(crate) fn append(&mut self, other: &mut Block) {
        other.visible.move_to(&mut self.visible, |_| true);
        other.hidden.move_to(&mut self.hidden, |_| true);
    }

    /// Moves each window to the end that `new_end` returns for it, and merges windows with the same
    /// end. Visible and hidden windows stay apart. See [`Windows::merge`].
    pub(crate) fn merge(&mut self, new_end: impl Fn(WindowEnd) -> WindowEnd) {
        self.visible.merge(&new_end);
        self.hidden.merge(&new_end);
    }

    /// Returns a copy without the sums of durations and the buckets. Deleted windows are visible in
    /// it, as in all sums.
    pub(crate) fn counts(&self) -> Block {
        let mut counts = Block::default();
        for window in self.visible.as_slice().iter().chain(self.hidden.as_slice()) {
            let Delta { count, spans, .. } = window.delta;
            let delta = Delta { count, spans, ..Delta::default() };
            counts.visible.push(window.first, window.end, &delta);
        }
        counts
    }

    /// Replaces the windows by one sum for each `interval`. The sums include the deleted windows.
    pub(crate) fn add_up(&mut self, interval: TimePartition) {
        self.hidden.move_to(&mut self.visible, |_| true);
        self.visible.add_up(interval);
    }

    /// The first and the last end of the windows, which must be sorted. `None` if there are none.
    pub(crate) fn extent(&self) -> Option<(Timestamp, Timestamp)> {
        let lists = [self.visible.as_slice(), self.hidden.as_slice()];
        let ends = lists.into_iter().flat_map(|list| list.first().into_iter().chain(list.last()));
        let ends = ends.map(|window| window.end.timestamp());
        ends.clone().min().zip(ends.max())
    }
}

impl<'a> EncodedBlock<'a> {
    pub(crate) fn from_entry(entry: &'a [u8]) -> Result<Self, DecodeError> {
        let mut r = Reader::new(entry);
        Ok(EncodedBlock { hidden: r.bytes()?, visible: r.raw(r.left())? })
    }
}
