//! A decoded block, with the windows that queries see and the deleted ones.
//!
//! Deleted windows (`hidden`) make no samples, but counters still include them. A block that has some uses an
//! encoding of its own, in which they come first, with a resolution of a millisecond.

use tributary_model::{Layout, WindowEnd};

use super::{MAX_WINDOWS, read, write};
use crate::family::delta_columns::{DeltaColumns, Projection};
use crate::family::totals::CounterSum;
use crate::family::{self, Damaged, RetentionCutoffs};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Block {
    pub(crate) visible: DeltaColumns,
    pub(crate) hidden: DeltaColumns,
}

const WITH_SILENT_V1: u8 = 3;
/// Limits the number of deleted windows in a block. Each delete adds at most one for each hour.
const MAX_HIDDEN: u64 = 1 << 20;

impl Block {
    /// `buckets`: number of buckets in the layout.
    pub(crate) fn new(buckets: usize) -> Self {
        Block { visible: DeltaColumns::new(buckets), hidden: DeltaColumns::default() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.visible.is_empty() && self.hidden.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.visible.len() + self.hidden.len()
    }

    pub(crate) fn first(&self) -> Option<WindowEnd> {
        self.visible.ends().first().into_iter().chain(self.hidden.ends().first()).min().copied()
    }

    pub(crate) fn last(&self) -> Option<WindowEnd> {
        self.visible.ends().last().max(self.hidden.ends().last()).copied()
    }

    pub(crate) fn clear(&mut self) {
        self.visible.clear();
        self.hidden.clear();
    }

    pub(crate) fn add(&mut self, other: Block) {
        self.visible.add(other.visible);
        self.hidden.add(other.hidden);
    }

    /// Merges windows into the wider ones of the tier that they belong to.
    pub(crate) fn retained(self, cutoffs: RetentionCutoffs) -> Self {
        Block { visible: self.visible.retained(cutoffs), hidden: self.hidden.retained(cutoffs) }
    }

    /// Splits into the windows that end at `time_ms` or before, and the later ones.
    pub(crate) fn split(self, time_ms: i64) -> (Self, Self) {
        let (visible, later) = self.visible.split(time_ms);
        let (hidden, silent_later) = self.hidden.split(time_ms);
        (Block { visible, hidden }, Block { visible: later, hidden: silent_later })
    }

    /// Encodes the block, which must not be empty.
    pub(crate) fn encode(&self, layout: &Layout, width_ms: i64) -> Vec<u8> {
        if self.hidden.is_empty() {
            return super::encode(&self.visible, layout, width_ms);
        }
        family::seal(WITH_SILENT_V1, |w| {
            w.varint((self.len() as u64).min(MAX_WINDOWS));
            write(&self.hidden, layout, 1, w);
            if !self.visible.is_empty() {
                write(&self.visible, layout, width_ms, w);
            }
        })
    }

    pub(crate) fn decode(value: &[u8], layout: &Layout, width_ms: i64) -> Result<Self, Damaged> {
        if value.first() != Some(&WITH_SILENT_V1) {
            let visible = super::decode(value, layout, width_ms)?;
            return Ok(Block { visible, hidden: DeltaColumns::default() });
        }
        family::open(WITH_SILENT_V1, value, |r| {
            r.varint()?;
            let mut block = Block::new(layout.buckets());
            block.hidden = DeltaColumns::new(layout.buckets());
            read(r, layout, 1, MAX_HIDDEN, Projection::Sums, &mut block.hidden)?;
            if !r.is_empty() {
                read(r, layout, width_ms, MAX_WINDOWS, Projection::Sums, &mut block.visible)?;
            }
            Ok(block)
        })
    }

    /// The sum of all windows, including the deleted ones.
    pub(crate) fn sum(&self) -> CounterSum {
        let mut sum = CounterSum::default();
        for windows in [&self.visible, &self.hidden] {
            windows.add_to(0..windows.len(), &mut sum);
        }
        sum
    }
}

#[cfg(test)]
mod tests {
    use tributary_model::Delta;
    use tributary_model::codec::hex;

    use super::*;

    #[test]
    fn the_bytes_are_pinned() {
        let layout = Layout::explicit(1000, vec![5, 6]).expect("ascends");
        let mut delta = Delta::empty(&layout);
        delta.observe(&layout, 6);
        let windows = |ends: &[i64]| {
            let mut windows = DeltaColumns::new(layout.buckets());
            ends.iter().for_each(|end| windows.push(WindowEnd(*end), &delta));
            windows
        };
        let blocks = [
            Block { visible: windows(&[4000, 6000]), hidden: windows(&[1, 2500]) },
            Block { visible: windows(&[]), hidden: windows(&[1]) },
        ];
        let hex = |block: &Block| -> String {
            let value = block.encode(&layout, 1000);
            assert_eq!(Block::decode(&value, &layout, 1000).as_ref(), Ok(block));
            assert_eq!(super::super::windows_of(&value), block.len() as u64);
            hex(&value)
        };
        assert_eq!(blocks.each_ref().map(hex), PINNED);
    }

    const PINNED: [&str; 2] = [
        "0304020201c2130a0101020200000002c03e01010a01010202000000796985a8",
        "03010102000a01010202000000ec3642c0",
    ];
}
