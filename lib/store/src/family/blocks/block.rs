//! A decoded block, with the windows that queries see and the deleted ones.
//!
//! Deleted windows (`hidden`) make no samples, but counters still include them. A block that has
//! some uses an encoding of its own, in which they come first, with a resolution of a millisecond.

use tributary_model::codec::{DecodeError, Reader};
use tributary_model::{Delta, Deltas, Layout, WindowEnd};

use super::with_sums::{WITH_SUMS_V8, has_sums};
use super::{BLOCK_V6, BlockReader, MAX_WINDOWS, Wanted, Windows, is_plain, write};
use crate::family::totals::CounterSum;
use crate::family::{self, Damaged, RetentionCutoffs};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Block {
    pub(crate) visible: Windows,
    pub(crate) hidden: Windows,
}

const WITH_HIDDEN_V7: u8 = 7;
/// Limits the number of deleted windows in a block. Each delete adds at most one for each hour.
const MAX_HIDDEN: u64 = 1 << 20;

impl Block {
    pub(crate) fn is_empty(&self) -> bool {
        self.visible.is_empty() && self.hidden.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.visible.len() + self.hidden.len()
    }

    pub(crate) fn first(&self) -> Option<WindowEnd> {
        self.visible.ends().next().into_iter().chain(self.hidden.ends().next()).min()
    }

    pub(crate) fn last(&self) -> Option<WindowEnd> {
        self.visible.ends().next_back().max(self.hidden.ends().next_back())
    }

    /// Adds deltas of the head.
    pub(crate) fn add_deltas(&mut self, deltas: Deltas<'_>, layout: &Layout) {
        let read = deltas.each(Some(layout), &mut Delta::default(), |end, delta| {
            self.visible.add(end, delta.clone());
        });
        read.expect("the deltas were checked when their batch was read");
    }

    pub(crate) fn add(&mut self, other: Block) {
        self.visible.merge(other.visible);
        self.hidden.merge(other.hidden);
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
        family::seal(WITH_HIDDEN_V7, |w| {
            w.varint((self.len() as u64).min(MAX_WINDOWS));
            write(self.hidden.iter(), layout, 1, w);
            if !self.visible.is_empty() {
                write(self.visible.iter(), layout, width_ms, w);
            }
        })
    }

    pub(crate) fn decode(value: &[u8], layout: &Layout, width_ms: i64) -> Result<Self, Damaged> {
        let windows = |r: &mut Reader<'_>, width_ms, max_rows| {
            let mut windows = Windows::default();
            let take = |_, end, delta: &Delta| windows.add(end, delta.clone());
            BlockReader::default().read(r, (layout, width_ms), max_rows, Wanted::ALL, take)?;
            Ok::<_, DecodeError>(windows)
        };
        if is_plain(value) {
            let visible = family::open(BLOCK_V6, value, |r| windows(r, width_ms, MAX_WINDOWS))?;
            return Ok(Block { visible, hidden: Windows::default() });
        }
        if has_sums(value) {
            return family::open(WITH_SUMS_V8, value, |r| {
                r.varint()?;
                r.bytes()?;
                Ok(Block {
                    visible: windows(r, width_ms, MAX_WINDOWS)?,
                    hidden: Windows::default(),
                })
            });
        }
        family::open(WITH_HIDDEN_V7, value, |r| {
            r.varint()?;
            let hidden = windows(r, 1, MAX_HIDDEN)?;
            let visible =
                if r.is_empty() { Windows::default() } else { windows(r, width_ms, MAX_WINDOWS)? };
            Ok(Block { visible, hidden })
        })
    }

    /// The sum of all windows, including the deleted ones.
    pub(crate) fn sum(&self) -> CounterSum {
        let mut sum = CounterSum::default();
        for (_, delta) in self.visible.iter().chain(self.hidden.iter()) {
            sum.add_delta(delta, usize::from);
        }
        sum
    }
}

#[cfg(test)]
mod tests {
    use tributary_model::codec::hex;

    use super::*;

    #[test]
    fn the_bytes_are_pinned() {
        let layout = Layout::new(1000, vec![5, 6]).expect("ascends");
        let mut delta = Delta::default();
        delta.observe(&layout, 6);
        let windows =
            |ends: &[i64]| ends.iter().map(|end| (WindowEnd(*end), delta.clone())).collect();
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
        "0704020201c21301010180080004010000000301000302c03e01010101018008000401000000030100035e6f72d5",
        "070101020001010180080004010000000301000103524dd4",
    ];
}
