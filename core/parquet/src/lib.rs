//! The Parquet export: span metrics by the minute, as Parquet files in a bucket.
//!
//! ```text
//! tenant=shop/day=2026-12-27/shard-07.parquet    one row for each group and minute
//! _manifests/shop/shard-07.json                  the revisions from which those files were written
//! ```
//!
//! The leader of a shard writes its files. A file's name does not depend on the core or on the
//! time, and the file is replaced atomically, so each span counts once however often its day is
//! written.
//!
//! ```text
//! the month's revision differs ─▶ count the spans of each day ─▶ the counts differ ─▶ write or remove the day's file
//! ```
//!
//! Revisions and counts depend only on the shard's log, so another leader continues from the same
//! manifest. A day that the shard no longer has by the minute is never touched again.

mod day;
mod encoder;
mod error;
mod manifest;
mod metrics;
mod options;
mod row;
mod service;
mod shard_table;
mod upload;

pub use metrics::ParquetMetrics;
pub use options::Options;
pub use service::ParquetService;

/// The declarations of this crate's metrics.
pub const METRICS: &[&[tributary_runtime::MetricSpec]] = &[ParquetMetrics::SPECS];
