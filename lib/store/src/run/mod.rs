//! Log-structured merge (LSM) storage: runs are the form in which a shard stores deltas, samples,
//! exemplars and its index (decision 0080).
//!
//! A **run** has one [`Content`] of one tenant in one **period** of time, such as the samples of
//! eight hours. It never changes. A checkpoint adds runs, and compaction replaces several by one.
//! Each new run gets the next number, with which the keys of all its rows begin.
//!
//! ```text
//! run ─┬─ stream: the windows ───────┬─ slice: 08:00 to 09:00 ─┬─ chunk: entries of many series
//!      ├─ stream: sums by 5 minutes  ├─ slice: 09:00 to 10:00  ├─ chunk
//!      └─ stream: sums by the hour   └─ …                      └─ …
//!
//! key of a chunk:  number of the run · stream · start of the slice · the last id in the chunk
//! ```
//!
//! An **entry** has the data of one group or series in one slice. Entries are sorted by id, so the
//! groups of a service, and the series of a metric, lie in the same chunks. A run of the index has
//! numbered rows in place of chunks: see [`crate::index`].
//!
//! A [`Run`] describes these rows. It is stored in the family `commit`, and a shard keeps the
//! descriptions of all its runs in memory. So a read knows its slices before it touches the disk.

mod builder;
mod chunk;
mod content;
mod description;
mod list;
mod packed;
mod slice;

pub(crate) use builder::RunBuilder;
pub(crate) use chunk::{Chunk, ChunkBuilder};
pub(crate) use content::{Content, SeriesKind, Stream};
pub(crate) use description::{FINAL_LEVEL, Run, RunRows};
pub(crate) use list::{RunList, overlapping};
pub(crate) use slice::Slice;
