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
//! The crate also has the interfaces through which components send these messages: [`Shards`],
//! [`DecisionRelay`], [`ReplicaElector`] and [`OtherNodes`].

mod decision_relay;
mod generated;
mod ids;
pub mod link;
mod message;
mod other_nodes;
pub mod query;
mod replica_elector;
mod shards;
mod timeline;

pub use decision_relay::DecisionRelay;
pub use generated::metadata::v1 as metadata;
pub use generated::node::v1 as node;
pub use ids::{BootId, Digest, EdgeId, InvalidEdgeId, ProducerId, Seq, ShardId};
pub use message::{Ack, DeltaBatch, ProducerMessage, ProposeError};
pub use other_nodes::{FoundNodes, NodeResponse, OtherNodes};
pub use replica_elector::ReplicaElector;
pub use shards::Shards;
pub use timeline::Timeline;
