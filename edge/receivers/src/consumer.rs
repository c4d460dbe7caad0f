//! The interface between the receivers and whatever uses their requests.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use tributary_access::Access;
use tributary_model::{Encoding, Signal, Tenant};
use tributary_proto::Clock;

use crate::ingest_error::IngestError;
use crate::memory_limits::MemoryLimits;
use crate::metrics::ReceiverMetrics;
use crate::source_offsets::SourceOffset;

/// Takes the OTLP requests that the receivers have authorized, read and decompressed.
///
/// A consumer counts the errors that it returns, with [`ReceiverMetrics::count_error`].
pub trait Consumer: Send + Sync + 'static {
    /// Prepares for the requests of a new connection, which wait meanwhile.
    fn connect(&self, _sender: IpAddr) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    /// Checks whether there is room for another request of this tenant. It is called before the
    /// body is read.
    fn admit(&self, tenant: &Tenant) -> Result<(), IngestError>;

    /// Whether requests should come with [`ExportRequest::gzip`].
    fn wants_gzip(&self) -> bool {
        false
    }

    /// Whether the consumer has accepted this request before, and would now treat it as a retry.
    fn has_accepted(&self, _request: &ExportRequest) -> bool {
        false
    }

    /// Does the work that needs the body, and returns a future that ends when the result is
    /// durable.
    ///
    /// The call itself may compute for long: for a large body it runs outside the async runtime.
    fn consume(&self, request: ExportRequest) -> Consumed<'_>;
}

/// The response of a consumer. It has no partial success if all items of the request were accepted.
pub type Consumed<'a> = BoxFuture<'a, Result<Option<PartialSuccess>, IngestError>>;

/// An OTLP export request.
#[derive(Clone, Debug)]
pub struct ExportRequest {
    pub signal: Signal,
    pub tenant: Tenant,
    pub encoding: Encoding,
    /// The decompressed message. It counts against the receivers' memory for bodies until its last
    /// clone is dropped.
    pub body: Bytes,
    /// The message as it arrived, if that was one gzip member and the consumer wants it. It counts
    /// with `body`.
    pub gzip: Option<Bytes>,
    /// The address at the other end of the connection, unless the headers show that it is a proxy.
    pub sender: Option<IpAddr>,
    /// Where the request was read, if it comes from Kafka. The journal has it in one record with
    /// the counts.
    pub offset: Option<SourceOffset>,
}

impl ExportRequest {
    pub fn new(signal: Signal, tenant: Tenant, encoding: Encoding, body: Bytes) -> Self {
        ExportRequest { signal, tenant, encoding, body, gzip: None, sender: None, offset: None }
    }
}

/// The number of spans, data points or log records that were rejected in an accepted request, and
/// why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartialSuccess {
    pub rejected: u64,
    pub message: String,
}

/// The state that the receivers share with their consumer.
#[derive(Clone)]
pub struct Context {
    pub access: Arc<Access>,
    pub clock: Arc<dyn Clock>,
    pub metrics: Arc<ReceiverMetrics>,
    pub memory_limits: MemoryLimits,
}
