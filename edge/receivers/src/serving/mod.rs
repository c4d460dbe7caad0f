//! The servers of both OTLP ports.
//!
//! A request's message stays encoded until the consumer reads it. A large message that arrives in
//! one frame is never copied.
//!
//! All buffered data is counted before it is received or allocated (see invariant 9 in
//! `ARCHITECTURE.md`). Data that clients may send without waiting for permission counts against
//! [`Limits::flow_control_bytes`]. The bodies of both ports share [`Limits::max_buffered_bytes`],
//! and a body that does not fit is rejected with a retryable error. Decompression stops at the size
//! limit, so a decompression bomb uses no more memory than that, and it regularly yields to other
//! tasks.
//!
//! A request that has been passed to the consumer is processed to the end, even if the client
//! resets it or disconnects. After a panic, the client gets a retryable error.
//!
//! Each rejected request is counted once, by reason. `reject_reason` maps the reasons to gRPC
//! codes, HTTP statuses and counters. Requests that the consumer rejects are counted there.
//!
//! The API key and the limits of a request's tenant are checked before its body is read.

use std::sync::Arc;

use export::ExportHandler;
use futures::future::BoxFuture;
pub use options::{Cors, Limits, MIN_FLOW_CONTROL_BYTES, Options, Timeouts};
pub use remote_write::{WRITE_PATHS, WriteHandler};
use service::Service;
use tokio::net::TcpListener;
use tributary_runtime::Shutdown;

use crate::consumer::{Consumer, Context};

mod body;
mod catch_panic;
mod cors;
mod export;
#[cfg(feature = "testing")]
pub mod fuzzing;
mod grpc;
mod http;
mod options;
mod read_timeout;
mod reject_reason;
mod remote_write;
mod response;
mod server;
mod service;
mod status;

/// The listening sockets of the receivers.
#[derive(Debug, Default)]
pub struct Listeners {
    pub grpc: Vec<TcpListener>,
    pub http: Vec<TcpListener>,
}

/// The receivers of one edge.
pub struct Receivers {
    options: Options,
    listeners: Listeners,
    export_handler: ExportHandler,
    write_handler: Option<WriteHandler>,
}

impl Receivers {
    pub fn new(
        options: Options,
        listeners: Listeners,
        consumer: Arc<dyn Consumer>,
        context: Context,
    ) -> Self {
        let export_handler = ExportHandler::new(consumer, context, options.limits, options.keys);
        Receivers { options, listeners, export_handler, write_handler: None }
    }

    /// Makes the HTTP port serve remote write too. OTLP then shares its memory for bodies.
    #[must_use]
    pub fn with_remote_write(mut self, handler: WriteHandler) -> Self {
        self.export_handler.budget = handler.budget.clone();
        Receivers { write_handler: Some(handler), ..self }
    }

    /// The permits for processing large bodies. While a test holds all of them, such bodies wait.
    #[cfg(feature = "testing")]
    pub fn processing_permits(&self) -> tributary_runtime::Budget {
        self.export_handler.budget.processing.clone()
    }

    /// Serves requests until `shutdown` is requested, then waits for requests in progress, at most
    /// for [`Timeouts::grace`]. The consumer must run until this returns.
    pub fn run(self, shutdown: Shutdown) -> BoxFuture<'static, ()> {
        let Receivers { options, listeners, export_handler, write_handler } = self;
        let service = Service::new(&options, export_handler, write_handler, shutdown);
        Box::pin(server::serve(listeners, options, service))
    }
}

#[cfg(feature = "testing")]
pub use body::compress;
#[cfg(feature = "testing")]
pub use grpc::health;
pub use status::{RetryInfo, RpcStatus};
