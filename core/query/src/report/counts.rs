//! How much data a query has read.

use serde::Serialize;
use tributary_proto::query as proto;
use tributary_selection::ReadCounts;
use ts_rs::TS;

/// The amount of data that was read, on all cores together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[ts(rename = "ReadCounts")]
pub struct Counts {
    /// The label sets or aggregates that were found in the index.
    pub label_sets: u64,
    /// The rows that were read from the tables.
    pub rows: u64,
    /// The size of these rows.
    pub bytes: u64,
    /// The size of the recent data that was read from memory.
    pub head_bytes: u64,
    /// The windows that were read at full resolution.
    pub windows: u64,
    /// The counts of aggregates by the minute that were read in place of windows.
    pub minute_counts: u64,
    pub five_minute_sums: u64,
    pub hour_sums: u64,
    pub minute_rollups: u64,
    pub hour_rollups: u64,
    /// The samples of stored series.
    pub samples: u64,
}

impl Counts {
    /// Adds two sets of counts. The sums saturate, since another core may report any number.
    pub(super) fn plus(self, other: Counts) -> Counts {
        Counts {
            label_sets: self.label_sets.saturating_add(other.label_sets),
            rows: self.rows.saturating_add(other.rows),
            bytes: self.bytes.saturating_add(other.bytes),
            head_bytes: self.head_bytes.saturating_add(other.head_bytes),
            windows: self.windows.saturating_add(other.windows),
            minute_counts: self.minute_counts.saturating_add(other.minute_counts),
            five_minute_sums: self.five_minute_sums.saturating_add(other.five_minute_sums),
            hour_sums: self.hour_sums.saturating_add(other.hour_sums),
            minute_rollups: self.minute_rollups.saturating_add(other.minute_rollups),
            hour_rollups: self.hour_rollups.saturating_add(other.hour_rollups),
            samples: self.samples.saturating_add(other.samples),
        }
    }

    pub(super) fn from_store(read: ReadCounts, label_sets: u64) -> Counts {
        Counts {
            label_sets,
            rows: read.rows,
            bytes: read.bytes,
            head_bytes: read.head_bytes,
            windows: read.windows,
            minute_counts: read.minute_counts,
            five_minute_sums: read.five_minute_sums,
            hour_sums: read.hour_sums,
            minute_rollups: read.minute_rollups,
            hour_rollups: read.hour_rollups,
            samples: read.samples,
        }
    }

    pub(super) fn from_message(read: &proto::ReadReport) -> Counts {
        Counts {
            label_sets: read.label_sets,
            rows: read.rows,
            bytes: read.bytes,
            head_bytes: read.head_bytes,
            windows: read.windows,
            minute_counts: read.minute_counts,
            five_minute_sums: read.five_minute_sums,
            hour_sums: read.hour_sums,
            minute_rollups: read.minute_rollups,
            hour_rollups: read.hour_rollups,
            samples: read.samples,
        }
    }

    pub(super) fn to_message(self, duration_us: u64) -> proto::ReadReport {
        proto::ReadReport {
            duration_us,
            label_sets: self.label_sets,
            rows: self.rows,
            bytes: self.bytes,
            head_bytes: self.head_bytes,
            windows: self.windows,
            minute_counts: self.minute_counts,
            five_minute_sums: self.five_minute_sums,
            hour_sums: self.hour_sums,
            minute_rollups: self.minute_rollups,
            hour_rollups: self.hour_rollups,
            samples: self.samples,
        }
    }
}
