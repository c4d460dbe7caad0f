//! The column families of a shard and the encoding of their keys and values, with a file for each
//! family.
//!
//! | family | key | value |
//! |---|---|---|
//! | commit | a name; for some followed by a producer, a tenant or a log entry | the shard's metadata: last checkpoint, producers, retention cutoffs, layouts, tombstones |
//! | dictionary | tenant, kind, id | the labels of a group or a stored series |
//! | index | tenant, kind, day, checkpoint, row | an inverted index of a day's groups or series, by label |
//! | recent | tenant, partition, kind, id, version | the deltas and samples that checkpoints wrote in partitions that are not over |
//! | blocks | tenant, tier, month, group, partition, layout, version | the deltas of a time partition |
//! | totals | as in blocks; or tenant, group, month, layout | the sum of a partition, and the summaries of each raw block; the sum of a month |
//! | rollups | as in blocks | the deltas of a time partition in wider windows, after those in blocks have expired |
//! | samples | tenant, month, series, partition, version | the samples of a time partition |
//! | exemplars | tenant, day, hour, group, version | the slowest span of each minute |
//!
//! A row's **version** tells which checkpoint wrote it, and orders the rows of one partition. Their
//! deltas are summed when they are read, so late data is written as a new row without reading the
//! old ones.
//!
//! A delta is in only one of the families recent, blocks and rollups. Every value begins with the
//! version of its encoding and ends with a checksum.

mod bits;
pub(crate) mod blocks;
mod calendar;
mod check;
mod column;
pub(crate) mod commit;
pub(crate) mod dictionary;
mod envelope;
pub(crate) mod exemplars;
pub(crate) mod index;
mod key;
mod partition;
pub(crate) mod recent;
pub(crate) mod samples;
mod tier;
pub(crate) mod tombstone;
pub(crate) mod totals;

pub use calendar::date;
pub(crate) use check::check;
pub(crate) use envelope::{Damaged, check as check_envelope, open, seal};
pub(crate) use key::{KeyReader, KeyWriter, after_key, after_prefix, all_of, one};
pub(crate) use partition::{DAY, DAY_MS, Day, HOUR, MAX_WINDOWS, OF_SAMPLES, TimePartition};
pub(crate) use tier::CutoffsByTenant;
pub use tier::{RetentionCutoffs, Tier};
use tributary_journal::disk::ColumnFamilyId;

pub(crate) const NAMES: &[&str] = &[
    "commit",
    "dictionary",
    "recent",
    "blocks",
    "totals",
    "rollups",
    "samples",
    "index",
    "exemplars",
];
pub(crate) const COMMIT: ColumnFamilyId = 0;
pub(crate) const DICTIONARY: ColumnFamilyId = 1;
pub(crate) const RECENT: ColumnFamilyId = 2;
pub(crate) const BLOCKS: ColumnFamilyId = 3;
pub(crate) const TOTALS: ColumnFamilyId = 4;
pub(crate) const ROLLUPS: ColumnFamilyId = 5;
pub(crate) const SAMPLES: ColumnFamilyId = 6;
pub(crate) const INDEX: ColumnFamilyId = 7;
pub(crate) const EXEMPLARS: ColumnFamilyId = 8;
