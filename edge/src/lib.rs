//! The edge: counts spans, keeps the counts in its journal, and sends them to the store in batches.
//!
//! ```text
//! receivers ─▶ ingest: walk ─▶ ┌ sequencer, owner of the journal           ┐        ┌ outbox: one stream a shard ┐
//!               ◀── response ──┤ request: append ▸ sync ▸ merge ▸ respond  │        │                            │
//!                              │ window end + grace: flush ▸ sync ─────────┼──────▶ │ ─▶ shard senders ─ propose ─▶
//!                              │ in the outbox: checkpoint ▸ trim          │        │ ◀── purge ── ack ───────────
//!                              └                                           ┘        └                            ┘
//! ```
//!
//! A request is acknowledged when its record is on disk (invariant 3). All later steps depend only
//! on the journal and its order: what a flush contains, its batches and their numbers. So a
//! restarted edge proposes the same batches with the same numbers, and the shards count each batch
//! once.
//!
//! Exemplars are sent along with the batches, but are not kept in the journal (`exemplars`).
//!
//! - [`Edge`] opens the journal and runs. Its [`EdgeHandle`] is the
//!   [`Consumer`](tributary_receivers::Consumer) that counts spans.
//! - [`Shards`](tributary_proto::Shards) is the edge's interface to the store: one in the same
//!   process, or a cluster ([`RemoteShards`]).
//! - [`leave`] sends all that a stopped edge still has, and signs it off.
//! - [`TotalsHandle`] returns the totals since the first scrape, for a Prometheus server that
//!   scrapes them.
//! - `disk_reserve` lets an edge whose disk is full send what it has, and so free space.
//! - `windows`, `journal_state` and `dedup` contain the logic without IO.

mod dedup;
mod delivery;
mod departure;
mod disk_reserve;
mod edge;
mod edge_id;
mod error;
mod exemplars;
mod feed_tracker;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod input;
mod journal;
mod known_groups;
mod metrics;
mod options;
mod otlp_metrics;
pub mod remote_write;
mod sequencer;
mod source_feeds;
mod totals;

pub use dedup::FingerprintSample;
pub use delivery::copy_queue::CopyQueue;
pub use delivery::joined_cluster::{ClusterId, JoinedCluster};
pub use delivery::link_report::link_metrics;
pub use delivery::registry_file::saved_scope;
pub use delivery::remote_shards::{RemoteShards, Removed};
pub use departure::{LeaveError, leave};
pub use edge::{BootIdentity, Edge};
pub use error::EdgeError;
pub use exemplars::ExemplarTraces;
pub use input::answer::TraceResponse;
pub use input::ingest::{EdgeHandle, Sample, SampleDelivery};
pub use input::pods::{PodTable, Pods};
pub use input::traces::TraceRequest;
pub use metrics::EdgeMetrics;
pub use options::Options;
pub use source_feeds::{CompleteAt, PendingSources, SourceFeeds};
pub use totals::{GroupTotals, TotalsCursor, TotalsHandle, TotalsPage};

/// The declarations of this crate's metrics.
pub const METRICS: &[&[tributary_runtime::MetricSpec]] =
    &[EdgeMetrics::SPECS, metrics::SPECS, delivery::link_report::SPECS];
