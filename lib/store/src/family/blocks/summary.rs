//! Summaries: a raw block with fewer windows, which gives the same answers to the queries of
//! dashboards.
//!
//! A query needs two things of a group: its counters at some times, called **cuts**, and the times
//! at which it has samples. A summary keeps both. It adds the windows between two cuts to the last
//! of them, and keeps those that begin or end a gap.
//!
//! ```text
//!                    ┊ a multiple of five minutes                          ┊
//! block      ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪
//! summary          █ ▪ ▪                                                 █ ▪ ▪
//! ```
//!
//! A range ends at its step, and its first sample is one window after its start. So each round time
//! has cuts around it, for the ranges that Grafana sends.
//!
//! Each row of a raw block has one summary for each resolution, which is written and deleted with
//! it. A summary that would save little is only a reference to its block.

use tributary_journal::disk::Batch;
use tributary_model::{Delta, Layout, Tenant, WindowEnd};

use super::{Block, BlockKey};
use crate::family::{self, KeyWriter, Tier};

const MINUTE_MS: i64 = 60_000;
/// Grafana's `$__rate_interval` is the step and the scrape interval, which is one of these.
const SCRAPE_INTERVALS_MS: [i64; 2] = [10_000, 15_000];
/// A summary has at most this share of its block's windows, or it is a reference.
const LEAST_SAVING: usize = 6;
/// The version of a value that says "read the block".
const REFERENCE_V1: u8 = 16;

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

    /// The distance of the round times. A summary has a longer distance between two windows only
    /// where its block has it too.
    pub(crate) fn interval_ms(self) -> i64 {
        match self {
            Resolution::FiveMinutes => 5 * MINUTE_MS,
            Resolution::Hour => 60 * MINUTE_MS,
        }
    }

    /// The first cut at or after a time, for windows of this width.
    pub(crate) fn next_cut(self, time_ms: i64, width_ms: i64) -> i64 {
        let first_sample = |before_ms: i64| (-before_ms).div_euclid(width_ms) * width_ms + width_ms;
        let [short, long] = SCRAPE_INTERVALS_MS.map(first_sample);
        let offsets = [0, first_sample(0), short, long, first_sample(5 * MINUTE_MS)];
        let distance = |offset: i64| offset.wrapping_sub(time_ms).rem_euclid(self.interval_ms());
        time_ms.saturating_add(offsets.into_iter().map(distance).fold(i64::MAX, i64::min))
    }

    /// The common prefix of the summaries of a month, in the family `totals`.
    pub(crate) fn of_month(self, tenant: &Tenant, month_ms: i64) -> KeyWriter {
        KeyWriter::tenant(tenant).u8(self as u8).time(month_ms)
    }

    /// The windows that a summary keeps.
    fn kept_windows(self, ends: &[WindowEnd], width_ms: i64) -> Vec<WindowEnd> {
        let mut kept = Vec::new();
        let mut last_kept_ms = i64::MIN;
        let mut cut_ms = i64::MIN;
        for (index, end) in ends.iter().enumerate() {
            if cut_ms < end.0 {
                cut_ms = self.next_cut(end.0, width_ms);
            }
            let latest_ms = cut_ms.min(last_kept_ms.saturating_add(self.interval_ms()));
            if ends.get(index + 1).is_none_or(|next| next.0 > latest_ms) {
                kept.push(*end);
                last_kept_ms = end.0;
            }
        }
        kept
    }

    fn encode(self, block: &Block, layout: &Layout) -> Vec<u8> {
        let windows = &block.visible;
        let width_ms = Tier::Raw.width_ms(layout);
        let kept = self.kept_windows(&Vec::from_iter(windows.ends()), width_ms);
        // Deleted windows, and those without spans, make no samples.
        if !block.hidden.is_empty()
            || windows.iter().any(|(_, delta)| delta.count == 0)
            || kept.len() * LEAST_SAVING > windows.len()
        {
            return family::seal(REFERENCE_V1, |_| {});
        }
        let mut deltas = windows.iter().peekable();
        let added_up = kept.into_iter().map(|kept| {
            let mut sum = Delta::default();
            while let Some((_, delta)) = deltas.next_if(|(end, _)| *end <= kept) {
                sum.merge(delta);
            }
            (kept, sum)
        });
        super::encode(&added_up.collect(), layout, width_ms)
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
    for resolution in resolutions(key.tier) {
        batch.put(
            family::TOTALS,
            with_tag(&key.tenant, &row, *resolution as u8),
            resolution.encode(block, layout),
        );
    }
    batch.put(key.tier.family(), row, block.encode(layout, key.tier.width_ms(layout)));
}

/// Deletes the row of a block, in any tier.
pub(crate) fn delete_block(batch: &mut Batch, key: &BlockKey, row: &[u8]) {
    for resolution in resolutions(key.tier) {
        batch.delete(family::TOTALS, with_tag(&key.tenant, row, *resolution as u8));
    }
    batch.delete(key.tier.family(), row.to_vec());
}

pub(crate) fn is_reference(value: &[u8]) -> bool {
    value.first() == Some(&REFERENCE_V1) && family::open(REFERENCE_V1, value, |_| Ok(())).is_ok()
}

/// The key of the block row that the summary with this key stands for.
pub(crate) fn block_of_summary(tenant: &Tenant, summary: &[u8]) -> Vec<u8> {
    with_tag(tenant, summary, Tier::Raw as u8)
}

fn resolutions(tier: Tier) -> &'static [Resolution] {
    if tier == Tier::Raw { &Resolution::ALL } else { &[] }
}

fn with_tag(tenant: &Tenant, row: &[u8], tag: u8) -> Vec<u8> {
    let mut key = KeyWriter::tenant(tenant).u8(tag).done();
    key.extend_from_slice(row.get(key.len()..).unwrap_or_default());
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept_seconds(resolution: Resolution, ends: impl Iterator<Item = i64>) -> Vec<i64> {
        let ends: Vec<_> = ends.map(|seconds| WindowEnd(seconds * 1000)).collect();
        resolution.kept_windows(&ends, 10_000).into_iter().map(|end| end.0 / 1000).collect()
    }

    #[test]
    fn summary_keeps_the_windows_around_round_times() {
        let every_window = |to_seconds| (100..=to_seconds).step_by(10);
        assert_eq!(
            kept_seconds(Resolution::FiveMinutes, every_window(700)),
            [100, 290, 300, 310, 590, 600, 610, 700]
        );
        assert_eq!(
            kept_seconds(Resolution::Hour, every_window(3700)),
            [100, 3310, 3590, 3600, 3610, 3700]
        );
    }

    #[test]
    fn summary_keeps_both_ends_of_a_pause() {
        let ends = [20, 30, 40, 4000, 4010, 4020, 6000, 6010].into_iter();
        assert_eq!(kept_seconds(Resolution::Hour, ends), [20, 40, 4000, 6010]);
    }
}
