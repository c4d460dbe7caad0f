//! OTLP over gRPC and HTTP, from the socket to a [`Consumer`] and back.
//!
//! ```text
//! socket ─▶ server ──▶ grpc ┬─▶ body ─▶ export ─▶ Consumer: admit, prepare, commit
//!   limits,  http2,    http ┘  decompressed,
//!   windows  http1             size-limited
//! ```
//!
//! The receivers convert JSON to protobuf, and know nothing else of what a request contains. The
//! edge, which counts spans, is a consumer. The servers are in `serving`, behind the feature
//! `server`, so that a consumer can run in the simulator without them.
//!
//! The HTTP port also serves Prometheus's remote write, for a [`WriteConsumer`].

#![cfg_attr(
    not(feature = "testing"),
    allow(unreachable_pub, reason = "tests use the message types")
)]

mod body_budget;
mod consumer;
mod export_request;
mod ingest_error;
mod memory_limits;
mod metrics;
mod remote_write;
#[cfg(feature = "server")]
pub mod serving;
mod source_offsets;

pub use body_budget::{BodyBudget, BodyPermit};
pub use consumer::{Commit, Consumer, Context, Prepared};
pub use export_request::{ExportRequest, PartialSuccess};
pub use ingest_error::{IngestError, NoMemory};
pub use memory_limits::{LARGE_BYTES, MemoryLimits};
pub use metrics::ReceiverMetrics;
pub use remote_write::{
    RemoteWriteMetrics, Reservation, SampleCounts, WriteConsumer, WriteFormat, WriteOutcome,
    WriteRequest,
};
pub use source_offsets::{SourceOffset, SourceOffsets};

/// The declarations of this crate's metrics.
pub const METRICS: &[&[tributary_runtime::MetricSpec]] =
    &[ReceiverMetrics::SPECS, metrics::SPECS, RemoteWriteMetrics::SPECS];
