//! Recent rows that contain their own summary by the hour.
//!
//! Blocks get their summaries only when their partition has ended, so up to 16 hours have none.
//! A recent row with many windows therefore begins with its sums. They also tell a reader which
//! hours the row has, before it decodes the windows.
//!
//! ```text
//! windows · length of the sums │ the sums by the hour, as in a summary │ the windows, as in a block
//! ```

use tributary_model::codec::{Reader, Writer};
use tributary_model::{Delta, Layout, WindowEnd};

use super::summary::{Resolution, add_up, read_sums, write_sums};
use super::{Block, BlockReader, Wanted, write};
use crate::delete::TimeRange;
use crate::family::{self, Damaged, MAX_WINDOWS, Tier};

pub(super) const WITH_SUMS_V8: u8 = 8;
/// A row gets sums if it has at least this many windows for each.
const MIN_WINDOWS_PER_SUM: usize = 64;

/// How many windows and sums were passed on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Passed {
    pub(crate) windows: usize,
    pub(crate) sums: usize,
}

/// Encodes the block of a recent row, which must not be empty.
pub(crate) fn encode_recent(block: &Block, layout: &Layout) -> Vec<u8> {
    let width_ms = Tier::Raw.width_ms(layout);
    let windows = &block.visible;
    // The ends of a sum are those of windows with spans, and here they have to enclose all.
    let may_have_sums = windows.len() >= MIN_WINDOWS_PER_SUM
        && block.hidden.is_empty()
        && windows.iter().all(|(_, delta)| delta.count > 0);
    if !may_have_sums {
        return block.encode(layout, width_ms);
    }
    let sums = add_up(windows.iter().map(|(end, delta)| (end, end, delta)), Resolution::Hour);
    if windows.len() < MIN_WINDOWS_PER_SUM * sums.len() {
        return block.encode(layout, width_ms);
    }
    let mut summary = Writer::new();
    write_sums(&sums, layout, &mut summary);
    family::seal(WITH_SUMS_V8, |w| {
        w.varint(windows.len() as u64);
        w.bytes(&summary.into_bytes());
        write(windows.iter(), layout, width_ms, w);
    })
}

pub(crate) fn has_sums(value: &[u8]) -> bool {
    value.first() == Some(&WITH_SUMS_V8)
}

/// Passes the wanted windows of a row that [has sums](has_sums) to `take`. Where `may_add_up`
/// accepts the ends of a sum's first and last window, it passes that sum in their place.
#[inline]
pub(crate) fn each_window_or_sum(
    reader: &mut BlockReader,
    value: &[u8],
    layout: &Layout,
    wanted: Wanted<'_>,
    may_add_up: impl Fn(WindowEnd, WindowEnd) -> bool,
    mut take: impl FnMut(WindowEnd, WindowEnd, &Delta),
) -> Result<Passed, Damaged> {
    family::open(WITH_SUMS_V8, value, |r| {
        r.varint()?;
        let summary = r.bytes()?;
        let mut of_sums = Vec::new();
        let mut of_windows = Vec::new();
        let only_ends = Wanted { values_after_ms: i64::MAX, ..Wanted::ALL };
        read_sums(reader, &mut Reader::new(summary), layout, only_ends, |first, last, _| {
            let extent = TimeRange { from_ms: first.0.saturating_sub(1), to_ms: last.0 };
            for range in extent.overlapping(wanted.ranges) {
                let part = range.intersection(extent);
                if part == extent && may_add_up(first, last) {
                    of_sums.push(part);
                } else {
                    of_windows.push(part);
                }
            }
        })?;
        let mut passed = Passed::default();
        if !of_sums.is_empty() {
            let wanted = Wanted { ranges: &of_sums, ..wanted };
            passed.sums = read_sums(reader, &mut Reader::new(summary), layout, wanted, &mut take)?;
        }
        if of_windows.is_empty() {
            r.raw(r.left())?;
        } else {
            let wanted = Wanted { ranges: &of_windows, ..wanted };
            let widths = (layout, Tier::Raw.width_ms(layout));
            passed.windows = reader
                .read(r, widths, MAX_WINDOWS, wanted, |_, end, delta| take(end, end, delta))?;
        }
        Ok(passed)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: i64 = 3_600_000;

    fn layout() -> Layout {
        Layout::new(10_000, vec![1_000_000, 1_000_000_000]).expect("valid")
    }

    /// Three hours with a span in every `nth` window.
    fn block(nth: usize) -> Block {
        let window = |number: i64| {
            let mut delta = Delta::default();
            delta.observe(&layout(), number as u64 * 1_234_567);
            (WindowEnd(number * 10_000), delta)
        };
        Block { visible: (1..=1080).step_by(nth).map(window).collect(), ..Block::default() }
    }

    #[test]
    fn only_rows_with_many_windows_in_an_hour_get_sums() {
        for (nth, expected) in [(1, true), (5, true), (6, false), (100, false)] {
            let value = encode_recent(&block(nth), &layout());
            assert_eq!(has_sums(&value), expected, "{nth}");
            assert_eq!(Block::decode(&value, &layout(), 10_000), Ok(block(nth)));
            assert_eq!(super::super::windows_of(&value), block(nth).len() as u64);
        }
    }

    #[test]
    fn sums_stand_for_whole_hours_that_the_reader_accepts() {
        let block = block(1);
        let value = encode_recent(&block, &layout());
        let read = |from_ms, to_ms, accepted_from_ms| {
            let range = TimeRange { from_ms, to_ms };
            let wanted = Wanted { ranges: &[range], ..Wanted::ALL };
            let may_add_up = |first: WindowEnd, _| first.0 > accepted_from_ms;
            let mut total = Delta::default();
            let reader = &mut BlockReader::default();
            let add = |_, _, delta: &Delta| total.merge(delta);
            let passed = each_window_or_sum(reader, &value, &layout(), wanted, may_add_up, add);
            let mut expected = Delta::default();
            let windows = block.visible.iter().filter(|(end, _)| range.contains(end.0));
            windows.for_each(|(_, delta)| expected.merge(delta));
            assert_eq!(total, expected);
            passed.map(|passed| (passed.windows, passed.sums))
        };
        assert_eq!(read(0, 3 * HOUR_MS, 0), Ok((0, 3)));
        assert_eq!(read(0, 3 * HOUR_MS, HOUR_MS), Ok((360, 2)));
        assert_eq!(read(HOUR_MS - 50_000, 2 * HOUR_MS + 20_000, 0), Ok((7, 1)));
        assert_eq!(read(3 * HOUR_MS, 4 * HOUR_MS, 0), Ok((0, 0)));
    }
}
