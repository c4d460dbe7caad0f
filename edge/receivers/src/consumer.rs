//! The interface between the receivers and whatever uses their requests.
//!
//! Every request takes the same path, whatever its signal and its source:
//!
//! ```text
//! authenticate ─▶ admit ─▶ read, decode ─▶ prepare ─▶ commit: forwarding queue, then journal
//! └──────────── can reject the request, and writes nothing ─┘
//! ```

use std::net::IpAddr;
use std::sync::Arc;

use futures::future::{BoxFuture, ready};
use futures::{FutureExt, TryFutureExt};
use tributary_access::Access;
use tributary_model::{Signal, Tenant};
use tributary_otlp::pod::PodLookup;
use tributary_runtime::Clock;

use crate::export_request::{ExportRequest, PartialSuccess};
use crate::ingest_error::IngestError;
use crate::memory_limits::MemoryLimits;
use crate::metrics::ReceiverMetrics;

/// Takes the OTLP requests that the receivers have authorized, read and decoded.
pub trait Consumer: Send + Sync + 'static {
    /// Called for each new connection, whose requests wait until the future ends. An edge uses it
    /// to wait for the sender's Kubernetes pod to be known.
    fn connect(&self, _sender: IpAddr) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    /// Admission control: checks whether there is capacity for another request of this tenant. It
    /// is called before the body is read.
    fn admit(&self, signal: Signal, tenant: &Tenant) -> Result<(), IngestError>;

    /// Whether requests should come with [`ExportRequest::gzip`].
    fn wants_gzip(&self) -> bool {
        false
    }

    /// The pods of the Kubernetes cluster, if the consumer follows them.
    fn pods(&self) -> Option<&dyn PodLookup> {
        None
    }

    /// Does the work that needs the body, and makes every check that can reject the request. It
    /// writes nothing.
    ///
    /// The call may compute for long: for a large body it runs outside the async runtime.
    fn prepare(&self, request: ExportRequest) -> Result<Prepared<'_>, IngestError>;

    /// Prepares a request, and returns the future that commits it.
    fn consume(&self, request: ExportRequest) -> Commit<'_> {
        match self.prepare(request) {
            Ok(prepared) => prepared.commit,
            Err(error) => ready(Err(error)).boxed(),
        }
    }
}

/// A request that a consumer will accept, and for which it has reserved capacity. If it is dropped,
/// the request is not stored, and a retry counts as new.
#[must_use = "nothing is written until it is committed"]
pub struct Prepared<'a, T = Option<PartialSuccess>> {
    /// The number of spans, data points, log records or profiles, including those that are not
    /// stored.
    /// The count is not known for a retry.
    pub items: u64,
    /// True if some of the request's items may not be valid protobuf.
    pub has_invalid_items: bool,
    /// Whether the same request was accepted before, or is being committed. It is not forwarded
    /// again.
    pub is_retry: bool,
    /// A hash of the tenant and the body, if committing the request writes to the journal.
    pub fingerprint: Option<u128>,
    pub commit: Commit<'a, T>,
}

/// Writes a prepared request, and ends when it is durable. It fails only if a disk fails or the
/// node stops. The response has no partial success if all items of the request were accepted.
pub type Commit<'a, T = Option<PartialSuccess>> = BoxFuture<'a, Result<T, IngestError>>;

/// The state that the receivers share with their consumer.
#[derive(Clone)]
pub struct Context {
    pub access: Arc<Access>,
    pub clock: Arc<dyn Clock>,
    pub metrics: Arc<ReceiverMetrics>,
    pub memory_limits: MemoryLimits,
}

impl<'a, T: Send + 'a> Prepared<'a, T> {
    /// Prepares a request for which the consumer has nothing to write. Committing it returns
    /// `response` at once.
    pub fn unwritten(items: u64, response: T) -> Self {
        let commit = ready(Ok(response)).boxed();
        Prepared { items, has_invalid_items: false, is_retry: false, fingerprint: None, commit }
    }

    /// Transforms the response with `then`, once the request is committed.
    pub fn map<U>(self, then: impl FnOnce(T) -> U + Send + 'a) -> Prepared<'a, U> {
        let Prepared { items, has_invalid_items, is_retry, fingerprint, commit } = self;
        Prepared {
            items,
            has_invalid_items,
            is_retry,
            fingerprint,
            commit: commit.map_ok(then).boxed(),
        }
    }
}
