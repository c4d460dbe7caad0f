//! Decides which rows of a partition are merged into one, and merges them.

use tributary_journal::disk::{Batch, KeyValue};
use tributary_model::Layout;

use crate::family::Damaged;
use crate::family::blocks::summary::{delete_block, put_block};
use crate::family::blocks::{self, Block, BlockKey};
use crate::shard::model::tombstones::{SeriesTombstones, WriteVersion};

/// Rows are merged once they hold together at least this many times the windows of the largest of
/// them. So a window is rewritten at most as often as the logarithm of a partition's length to this
/// base.
const FAN_IN: u64 = 8;

/// When to merge rows. One row for the whole partition takes the fewest bytes, but costs the most
/// writes.
#[derive(Clone, Copy)]
pub(super) enum MergePolicy {
    /// Merge only rows of similar size: see [`FAN_IN`].
    SizeTiered,
    /// The partition has ended: merge all rows if the others hold at least 1/16 of the windows of
    /// the largest.
    Ended,
    /// There is nothing else to do: merge all rows if the others hold at least 1/64 of the windows
    /// of the largest.
    Idle,
}

impl MergePolicy {
    /// How many times larger than all others together the largest row may be if all are merged. 0:
    /// they never are.
    fn max_ratio(self) -> u64 {
        match self {
            MergePolicy::SizeTiered => 0,
            MergePolicy::Ended => 16,
            MergePolicy::Idle => 64,
        }
    }
}

/// Returns the index of the first row to merge: this one and all later ones become one row.
/// `windows` is the number of windows in each row, the oldest first.
pub(super) fn first_to_merge(windows: &[u64], policy: MergePolicy) -> usize {
    let mut sum = 0;
    let mut largest = 0;
    let mut from = windows.len();
    for (at, &held) in windows.iter().enumerate().rev() {
        sum += held;
        largest = held.max(largest);
        if sum >= FAN_IN * largest {
            from = at;
        }
    }
    if (sum - largest) * policy.max_ratio() >= largest.max(1) { 0 } else { from }
}

/// Adds a block to a partition that has the rows `existing`: as one more row, or merged with the
/// last of them. `row_version` is the version of rows that are written now.
pub(super) fn add_to_partition(
    batch: &mut Batch,
    key: &BlockKey,
    layout: &Layout,
    tombstones: &SeriesTombstones<'_>,
    row_version: u64,
    mut block: Block,
    existing: &[KeyValue],
) -> Result<(), Damaged> {
    let width_ms = key.tier.width_ms(layout);
    let window_counts = existing.iter().map(|(_, value)| blocks::windows_of(value));
    let window_counts: Vec<u64> = window_counts.chain([block.len() as u64]).collect();
    let from = first_to_merge(&window_counts, MergePolicy::Ended).min(existing.len());
    block.add(merge_blocks(&existing[from..], layout, tombstones, width_ms)?);
    existing[from..].iter().for_each(|(row, _)| delete_block(batch, key, row));
    // The last row may have the same version: several partitions of a finer tier can be moved to
    // this one between two checkpoints.
    let last = existing.last().and_then(|(key, _)| key.last_chunk());
    let row_version =
        last.map_or(row_version, |last| row_version.max(u64::from_be_bytes(*last) + 1));
    put_block(batch, key, key.row(row_version), &block, layout);
    Ok(())
}

/// Merges rows into one block, without deleted data.
pub(super) fn merge_blocks(
    rows: &[KeyValue],
    layout: &Layout,
    tombstones: &SeriesTombstones<'_>,
    width_ms: i64,
) -> Result<Block, Damaged> {
    let mut merged = Block::default();
    for row in rows {
        merged.add(read_block(row, layout, tombstones, width_ms)?);
    }
    Ok(merged)
}

/// Reads the block of a row without deleted data. The caller writes it with a new row version,
/// after which these tombstones do not apply to it any more.
pub(super) fn read_block(
    (key, value): &KeyValue,
    layout: &Layout,
    tombstones: &SeriesTombstones<'_>,
    width_ms: i64,
) -> Result<Block, Damaged> {
    let mut block = Block::decode(value, layout, width_ms)?;
    tombstones.hide(WriteVersion::in_row(key), &mut block, layout);
    Ok(block)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_merged_once_they_hold_many_times_the_windows_of_the_largest() {
        let first = |windows: &[u64]| first_to_merge(windows, MergePolicy::SizeTiered);
        assert_eq!(first(&[]), 0);
        assert_eq!(first(&[1; 7]), 7);
        assert_eq!(first(&[1; 32]), 0);
        assert_eq!(first(&[32, 1, 1, 1, 1, 1, 1, 1, 1]), 1);
        assert_eq!(first(&[32; 8]), 0);
        assert_eq!(first(&[256, 32, 32, 32, 32, 32, 32, 32, 1, 31]), 1);
    }

    #[test]
    fn an_ended_partition_becomes_one_row_unless_little_was_added_to_its_largest() {
        assert_eq!(first_to_merge(&[2048, 256, 256, 32, 5], MergePolicy::Ended), 0);
        assert_eq!(first_to_merge(&[2800, 100, 75], MergePolicy::Ended), 0);
        assert_eq!(first_to_merge(&[2800, 100, 74], MergePolicy::Ended), 3);
        assert_eq!(first_to_merge(&[2800, 1, 1, 1, 1, 1, 1, 1, 1], MergePolicy::Ended), 1);
        assert_eq!(first_to_merge(&[2800, 44], MergePolicy::Idle), 0);
        assert_eq!(first_to_merge(&[2800, 43], MergePolicy::Idle), 2);
    }
}
