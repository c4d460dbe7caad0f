//! The messages between an edge and a core store, and their ids. No IO.
//!
//! ```text
//! edge                                            one shard of the core store
//!  │  Watermark{producer, after, watermark_ms} ──▶ records up to when the producer's data is complete
//!  │  Batch{producer, seq, digest, …}          ──▶ applies the batch if `seq` is the next number
//!  │  Exemplars{producer, …}                   ──▶ stores the slowest spans of each group
//!  │  Gap{producer, from, until}               ──▶ goes on without these batches, which are lost
//!  │  Close{producer, after}                   ──▶ stops waiting for the producer's watermark
//!  │ ◀── Applied │ Duplicate │ OutOfSequence │ DigestMismatch │ ProducerClosed
//! ```
//!
//! Batch numbers (`seq`) are contiguous for each producer and shard. A batch that gets the response
//! `Applied` or `Duplicate` is durable together with its watermark, so the edge may drop it once it
//! is in the backup, if the cluster has one. The payload is opaque here: `tributary_model` defines
//! its encoding.
//!
//! The crate also holds the interfaces that every component shares: [`Clock`], [`Shutdown`],
//! [`Metric`], [`Shards`], [`DecisionRelay`], [`ReplicaElector`] and [`OtherNodes`]. Retries use
//! [`Backoff`], and a request to a server outside the cluster ends with an [`Outcome`].

mod backoff;
mod clock;
mod decision_relay;
mod generated;
mod histogram;
mod ids;
pub mod link;
mod message;
mod metric;
mod metric_spec;
mod off_runtime;
mod other_nodes;
mod outcome;
pub mod query;
mod replica_elector;
mod shards;
mod shutdown;
#[cfg(feature = "testing")]
pub mod testing;
mod timeline;

pub use backoff::Backoff;
pub use clock::{Clock, DAY_MS, SystemClock};
pub use decision_relay::DecisionRelay;
pub use generated::metadata::v1 as metadata;
pub use generated::node::v1 as node;
pub use histogram::Histogram;
pub use ids::{BootId, Digest, EdgeId, InvalidEdgeId, ProducerId, Seq, ShardId};
pub use message::{Ack, DeltaBatch, ProducerMessage, ProposeError};
pub use metric::{Counter, Distribution, Gauge, Instrument, Metric, MetricSample, MetricValue};
pub use metric_spec::{Breakdown, MetricKind, MetricSpec};
pub use off_runtime::{off_runtime, off_runtime_if_large, poll_off_runtime};
pub use other_nodes::{FoundNodes, NodeResponse, OtherNodes};
pub use outcome::{Cause, Outcome};
pub use replica_elector::ReplicaElector;
pub use shards::Shards;
pub use shutdown::Shutdown;
pub use timeline::Timeline;
