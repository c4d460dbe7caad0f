//! Counters of what the reads of a query have loaded and decoded.

use std::sync::atomic::{AtomicU64, Ordering};

/// Statistics of a query's reads: how much they have loaded and decoded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadCounts {
    /// The number of database rows, which are chunks and rows of the index.
    pub rows: u64,
    /// The size of the keys and values of the database rows that were read.
    pub bytes: u64,
    /// The size of the deltas, labels and samples that were read from the head.
    pub head_bytes: u64,
    /// The number of windows that were decoded at full resolution.
    pub windows: u64,
    /// The counts of aggregates by the minute that were read in place of windows.
    pub minute_counts: u64,
    pub five_minute_sums: u64,
    /// The number of sums by the hour, the day or the month.
    pub hour_sums: u64,
    pub minute_rollups: u64,
    pub hour_rollups: u64,
    /// The number of stored samples.
    pub samples: u64,
}

/// [`ReadCounts`] to which all shards of a query add.
#[derive(Debug, Default)]
pub struct ReadCounters {
    rows: AtomicU64,
    bytes: AtomicU64,
    head_bytes: AtomicU64,
    windows: AtomicU64,
    minute_counts: AtomicU64,
    five_minute_sums: AtomicU64,
    hour_sums: AtomicU64,
    minute_rollups: AtomicU64,
    hour_rollups: AtomicU64,
    samples: AtomicU64,
}

impl ReadCounters {
    pub fn get(&self) -> ReadCounts {
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        ReadCounts {
            rows: get(&self.rows),
            bytes: get(&self.bytes),
            head_bytes: get(&self.head_bytes),
            windows: get(&self.windows),
            minute_counts: get(&self.minute_counts),
            five_minute_sums: get(&self.five_minute_sums),
            hour_sums: get(&self.hour_sums),
            minute_rollups: get(&self.minute_rollups),
            hour_rollups: get(&self.hour_rollups),
            samples: get(&self.samples),
        }
    }

    pub fn add(&self, counts: ReadCounts) {
        let add = |counter: &AtomicU64, count: u64| {
            if count > 0 {
                counter.fetch_add(count, Ordering::Relaxed);
            }
        };
        add(&self.rows, counts.rows);
        add(&self.bytes, counts.bytes);
        add(&self.head_bytes, counts.head_bytes);
        add(&self.windows, counts.windows);
        add(&self.minute_counts, counts.minute_counts);
        add(&self.five_minute_sums, counts.five_minute_sums);
        add(&self.hour_sums, counts.hour_sums);
        add(&self.minute_rollups, counts.minute_rollups);
        add(&self.hour_rollups, counts.hour_rollups);
        add(&self.samples, counts.samples);
    }
}
