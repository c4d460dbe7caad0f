//! Forwards OTLP requests to other servers, through a queue on disk.
//!
//! ```text
//! receivers ─▶ consumer ──append, sync──▶ queue ─┬─▶ sender: join or edit, split ─▶ Exporter ─▶ destination
//!                  │                             └─▶ sender ─▶ …
//!                  └─ then, for traces and metrics ─▶ the consumer that counts and stores them
//! ```
//!
//! The queue has each request once, as it arrived, and each destination has a position in it. A
//! position passes a request only when the destination has accepted or rejected it, so a request is
//! delivered at least once (invariant 11).
//!
//! A request is durable in the queue before the other consumer sees it. That consumer recognises
//! retries, so in the other order a crash between the two would lose the request.
//!
//! - [`ForwardingService`] owns the queue and runs the senders. [`ForwardingConsumer`] is the
//!   [`Consumer`](tributary_receivers::Consumer) in front of it.
//! - [`Sampler`] holds traces back until it is known whether they are kept, and then appends them
//!   to the queue.
//! - [`Exporter`] is the interface to the network.
//! - `message` has the logic without IO: it edits and splits encoded messages without building them
//!   in memory.

mod destination;
mod entry;
mod forwarding_consumer;
mod forwarding_service;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod message;
mod progress;
mod record_log;
mod sampling;
mod sender;

pub use destination::{Compression, Destination, Export, Exporter};
pub use forwarding_consumer::ForwardingConsumer;
pub use forwarding_service::{
    ForwardingHandle, ForwardingService, OpenError, Options, Undelivered,
};
pub use message::edits::{AttributeEdits, Edits};
pub use message::filter::Filter;
pub use message::mask::Masks;
pub use sampling::{Sampler, SamplerHandle, SamplerOptions};
pub use tributary_proto::{Cause, Outcome};

/// The declarations of this crate's metrics.
pub const METRICS: &[&[tributary_proto::MetricSpec]] = &[
    progress::SPECS,
    forwarding_service::SPECS,
    sampling::metrics::SamplerMetrics::SPECS,
    sampling::tenant::SPECS,
];
