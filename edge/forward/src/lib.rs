//! Forwards OTLP requests to other servers, through a queue on disk.
//!
//! ```text
//! receivers ─▶ consumer ─append, sync─▶ queue of the tenant ─┬─▶ sender ─▶ Exporter ─▶ destination
//!                  │                    and signal           └─▶ sender ─▶ …
//!                  └─▶ the next consumer, which checks each request before, and stores it afterwards
//! ```
//!
//! A queue has each request once, as it arrived, with the names of its destinations. Each of those
//! has a position in it. A position passes a request only when the destination has accepted or
//! rejected it, or when it is counted as dropped (invariant 11).
//!
//! A request is durable in the queue before the next consumer stores it. That one recognises
//! retries, so in the other order a crash between the two would lose the request.
//!
//! - [`ForwardingService`] runs the writers and the senders. [`ForwardingConsumer`] is the
//!   [`Consumer`](tributary_receivers::Consumer) in front of it.
//! - `queue` shares the disk among the tenants, and `delivery` shares the destinations and the
//!   memory (invariant 7).
//! - [`Sampler`] holds traces back until it is known whether they are kept, and then appends them
//!   to the queue.
//! - [`Exporter`] is the interface to the network.
//! - `message` has the logic without IO: it edits and splits encoded messages without building them
//!   in memory.

mod addressed_entry;
mod delivery;
mod destination;
mod destination_metrics;
mod entry;
mod forwarding_consumer;
mod forwarding_handle;
mod forwarding_service;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod message;
mod options;
mod queue;
mod record_log;
mod sampling;
#[cfg(test)]
mod tests;

pub use destination::{Compression, Destination, Export, Exporter};
pub use forwarding_consumer::{ForwardingConsumer, Unfinished};
pub use forwarding_handle::ForwardingHandle;
pub use forwarding_service::{ForwardingService, OpenError, Undelivered};
pub use message::edits::{AttributeEdits, Edits};
pub use message::filter::Filter;
pub use message::mask::Masks;
pub use options::Options;
pub use sampling::{Sampler, SamplerHandle, SamplerOptions};
pub use tributary_runtime::{Cause, Outcome};

/// The declarations of this crate's metrics.
pub const METRICS: &[&[tributary_runtime::MetricSpec]] = &[
    destination_metrics::SPECS,
    queue::SPECS,
    sampling::metrics::SamplerMetrics::SPECS,
    sampling::tenant::SPECS,
];
