//! The settings of a forwarder that do not change while it runs.

use std::sync::Arc;
use std::time::Duration;

use tributary_access::Access;

#[derive(Clone, Debug)]
pub struct Options {
    /// The folder of the forwarding queues, and of the file with each destination's position in
    /// them.
    pub dir: String,
    /// The maximum size of all queues on disk, in bytes. Beyond it, the tenant that has the most
    /// loses its oldest requests, unless `clients_wait` is set.
    pub limit_bytes: u64,
    /// Whether a tenant that has filled its share of `limit_bytes` gets a retryable error for new
    /// requests (backpressure). Otherwise the oldest requests are evicted.
    pub clients_wait: bool,
    /// How long the senders may go on after a shutdown was requested.
    pub shutdown_timeout: Duration,
    /// Whether opening the forwarder fails if a queue has a backlog for a destination that is no
    /// longer configured for it. Otherwise that backlog is dropped later.
    pub needs_all_destinations: bool,
    /// The tenants, and the accounts in which their losses are counted.
    pub access: Arc<Access>,
}
