//! Summaries: the sums of a raw block's windows by five minutes and by the hour.
//!
//! A summary has one sum for each aligned interval in which a window of the block ends. With each
//! sum, it keeps the ends of the first and the last window that have spans.
//!
//! ```text
//!               ┊ 12:00              ┊ 12:05              ┊ 12:10              ┊ 12:15
//! block           ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪                          ▪ ▪   ▪ ▪
//! summary         ├─────────────────┤                          ├───────┤
//!
//! value:  sums · the distance from each first window to the last │ the sums, as a block of last windows
//! ```
//!
//! Each row of a raw block has one summary for each resolution, which is written and deleted with
//! it. A summary by five minutes that would save little is only a reference to its block.

use tributary_journal::disk::Batch;
use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_model::{Delta, Layout, Tenant, WindowEnd};

use super::{Block, BlockKey, BlockReader, Wanted, rows, write};
use crate::family::totals::CounterSum;
use crate::family::{self, Damaged, KeyWriter, MAX_WINDOWS, Tier, TimePartition, column};

const MINUTE_MS: i64 = 60_000;
/// A summary by five minutes is a reference unless its block has this many windows for each sum.
pub(crate) const MIN_WINDOWS_PER_SUM: usize = 4;
/// The version of a value that says "read the block".
const REFERENCE_V1: u8 = 16;
const SUMS_V1: u8 = 17;

/// The resolution of a summary. Its number takes the place of the tier's tag in the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Resolution {
    FiveMinutes = 16,
    Hour = 17,
}

impl Resolution {
    /// The coarsest one is first.
    pub(crate) const ALL: [Resolution; 2] = [Resolution::Hour, Resolution::FiveMinutes];

    pub(crate) fn is_tag(tag: u8) -> bool {
        Resolution::ALL.into_iter().any(|resolution| resolution as u8 == tag)
    }

    /// The length of the intervals whose windows are added up.
    pub(crate) fn interval_ms(self) -> i64 {
        match self {
            Resolution::FiveMinutes => 5 * MINUTE_MS,
            Resolution::Hour => 60 * MINUTE_MS,
        }
    }

    /// The common prefix of the summaries of a month, in the family `totals`.
    pub(crate) fn of_month(self, tenant: &Tenant, month_ms: i64) -> KeyWriter {
        KeyWriter::tenant(tenant).u8(self as u8).time(month_ms)
    }
}

/// Writes the row of a block, in any tier. `row` is its key.
pub(crate) fn put_block(
    batch: &mut Batch,
    key: &BlockKey,
    row: Vec<u8>,
    block: &Block,
    layout: &Layout,
) {
    if key.tier == Tier::Raw {
        for (resolution, value) in summaries(block, layout) {
            batch.put(family::TOTALS, with_tag(&key.tenant, &row, resolution as u8), value);
        }
    }
    batch.put(key.tier.family(), row, block.encode(layout, key.tier.width_ms(layout)));
}

/// Deletes the row of a block, in any tier.
pub(crate) fn delete_block(batch: &mut Batch, key: &BlockKey, row: &[u8]) {
    if key.tier == Tier::Raw {
        for resolution in Resolution::ALL {
            batch.delete(family::TOTALS, with_tag(&key.tenant, row, resolution as u8));
        }
    }
    batch.delete(key.tier.family(), row.to_vec());
}

pub(crate) fn is_reference(value: &[u8]) -> bool {
    value.first() == Some(&REFERENCE_V1) && family::open(REFERENCE_V1, value, |_| Ok(())).is_ok()
}

/// Passes the wanted sums of a summary to `take`, in ascending order, each with the ends of its
/// first and last window. Returns their number. The wanted ranges must not divide an interval.
#[inline]
pub(crate) fn each_sum(
    reader: &mut BlockReader,
    value: &[u8],
    layout: &Layout,
    wanted: Wanted<'_>,
    take: impl FnMut(WindowEnd, WindowEnd, &Delta),
) -> Result<usize, Damaged> {
    family::open(SUMS_V1, value, |r| read_sums(reader, r, layout, wanted, take))
}

/// The same for a summary without its envelope.
#[inline]
pub(super) fn read_sums(
    reader: &mut BlockReader,
    r: &mut Reader<'_>,
    layout: &Layout,
    wanted: Wanted<'_>,
    mut take: impl FnMut(WindowEnd, WindowEnd, &Delta),
) -> Result<usize, DecodeError> {
    let width_ms = Tier::Raw.width_ms(layout);
    let sums = rows(r, MAX_WINDOWS)?;
    let distances = column::read(r, sums)?;
    reader.read(r, (layout, width_ms), MAX_WINDOWS, wanted, |row, last, delta| {
        let distance = distances.get(row).copied().unwrap_or(0) as i64;
        take(WindowEnd(last.0.wrapping_sub(distance.wrapping_mul(width_ms))), last, delta);
    })
}

/// The sum of consecutive windows.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct IntervalSum {
    /// The ends of the first and the last window with spans. If none has spans, both are the end of
    /// the first window.
    first: WindowEnd,
    last: WindowEnd,
    delta: Delta,
}

fn summaries(block: &Block, layout: &Layout) -> [(Resolution, Vec<u8>); 2] {
    let reference = || family::seal(REFERENCE_V1, |_| {});
    // A reader needs deleted windows one by one.
    if !block.hidden.is_empty() {
        return Resolution::ALL.map(|resolution| (resolution, reference()));
    }
    let windows = block.visible.iter().map(|(end, delta)| (end, end, delta));
    let fine = add_up(windows, Resolution::FiveMinutes);
    let coarse = add_up(fine.iter().map(|sum| (sum.first, sum.last, &sum.delta)), Resolution::Hour);
    let saves_enough = fine.len() * MIN_WINDOWS_PER_SUM <= block.len();
    [
        (Resolution::Hour, encode(&coarse, layout)),
        (Resolution::FiveMinutes, if saves_enough { encode(&fine, layout) } else { reference() }),
    ]
}

/// Adds up windows, or finer sums, by interval. An interval gets several sums if one would
/// overflow.
pub(super) fn add_up<'a>(
    parts: impl Iterator<Item = (WindowEnd, WindowEnd, &'a Delta)>,
    resolution: Resolution,
) -> Vec<IntervalSum> {
    let interval = TimePartition::Part { length_ms: resolution.interval_ms() };
    let mut parts = parts.peekable();
    let mut sums = Vec::new();
    let mut total = CounterSum::default();
    while let Some((mut first, mut last, delta)) = parts.next() {
        let end_ms = interval.end(interval.start(last.0));
        let mut units = units_of(delta);
        total.clear();
        total.add_delta(delta, usize::from);
        while let Some((next_first, next_last, next)) = parts.next_if(|(_, end, next)| {
            units += units_of(next);
            end.0 <= end_ms && units <= u128::from(u64::MAX)
        }) {
            if next.count > 0 {
                if total.count == 0 {
                    first = next_first;
                }
                last = next_last;
            }
            total.add_delta(next, usize::from);
        }
        sums.push(IntervalSum { first, last, delta: narrowed(&total) });
    }
    sums
}

/// The sum of all numbers of a delta that have 64 bits.
fn units_of(delta: &Delta) -> u128 {
    let buckets = delta.buckets.iter().map(|(_, units)| *units);
    buckets.chain([delta.count, delta.spans]).map(u128::from).sum()
}

/// The delta for a sum whose numbers fit into one.
fn narrowed(total: &CounterSum) -> Delta {
    let buckets = (0..).zip(&total.buckets).filter(|(_, units)| **units > 0);
    Delta {
        count: total.count as u64,
        spans: total.spans as u64,
        sum: total.sum,
        buckets: buckets.map(|(bucket, units)| (bucket, *units as u64)).collect(),
    }
}

fn encode(sums: &[IntervalSum], layout: &Layout) -> Vec<u8> {
    family::seal(SUMS_V1, |w| write_sums(sums, layout, w))
}

pub(super) fn write_sums(sums: &[IntervalSum], layout: &Layout, w: &mut Writer) {
    let width_ms = Tier::Raw.width_ms(layout);
    let distance = |sum: &IntervalSum| ((sum.last.0 - sum.first.0) / width_ms) as u64;
    w.varint(sums.len() as u64);
    column::write(&Vec::from_iter(sums.iter().map(distance)), w);
    write(sums.iter().map(|sum| (sum.last, &sum.delta)), layout, width_ms, w);
}

fn with_tag(tenant: &Tenant, row: &[u8], tag: u8) -> Vec<u8> {
    let mut key = KeyWriter::tenant(tenant).u8(tag).done();
    key.extend_from_slice(row.get(key.len()..).unwrap_or_default());
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first second, the last second and the count of each sum, by the hour and by five
    /// minutes. `None` stands for a reference.
    type Sums = [Option<Vec<(i64, i64, u64)>>; 2];

    fn sums_of(counts_by_second: impl IntoIterator<Item = (i64, u64)>) -> Sums {
        let layout = Layout::default();
        let window = |(second, count): (i64, u64)| {
            (WindowEnd(second * 1000), Delta { count, ..Delta::default() })
        };
        let visible = counts_by_second.into_iter().map(window).collect();
        summaries(&Block { visible, ..Block::default() }, &layout).map(|(_, value)| {
            if is_reference(&value) {
                return None;
            }
            let mut sums = Vec::new();
            let mut reader = BlockReader::default();
            each_sum(&mut reader, &value, &layout, Wanted::ALL, |first, last, delta| {
                sums.push((first.0 / 1000, last.0 / 1000, delta.count));
            })
            .expect("it was just written");
            Some(sums)
        })
    }

    #[test]
    fn each_interval_has_one_sum_with_its_first_and_last_window() {
        let [hours, five_minutes] = sums_of((3250..=3700).step_by(10).map(|second| (second, 1)));
        assert_eq!(hours, Some(vec![(3250, 3600, 36), (3610, 3700, 10)]));
        assert_eq!(five_minutes, Some(vec![(3250, 3300, 6), (3310, 3600, 30), (3610, 3700, 10)]));
    }

    #[test]
    fn few_windows_have_sums_only_by_the_hour() {
        assert_eq!(sums_of([(10, 1), (900, 2)]), [Some(vec![(10, 900, 3)]), None]);
    }

    #[test]
    fn windows_without_spans_are_neither_first_nor_last() {
        let [hours, _] = sums_of([(10, 0), (400, 1), (410, 1), (420, 0), (3610, 0), (3620, 0)]);
        assert_eq!(hours, Some(vec![(400, 410, 2), (3610, 3610, 0)]));
    }

    #[test]
    fn sums_do_not_overflow() {
        let [hours, _] = sums_of([(10, u64::MAX - 1), (20, 1), (30, 1)]);
        assert_eq!(hours, Some(vec![(10, 20, u64::MAX), (30, 30, 1)]));
    }
}
