//! The receivers: OTLP over gRPC and HTTP, from the socket to [`EdgeHandle::ingest`] and back.
//!
//! ```text
//! socket ─▶ server ──▶ grpc ┬─▶ body ─▶ export ┬ traces ─▶ EdgeHandle::ingest
//!   limits,  http2,    http ┘  decompressed,   └ metrics, logs ─▶ counted, rejected
//!   windows  http1             size-limited
//! ```
//!
//! A request's message stays encoded until the ingest reads it. A large message that arrives in one frame is never
//! copied.
//!
//! All buffered data is counted before it is received or allocated (see invariant 9 in
//! `ARCHITECTURE.md`). Data that clients may send without waiting for permission counts against
//! [`Limits::flow_control_bytes`]. The bodies of both ports share [`Limits::max_buffered_bytes`], and a body that does
//! not fit is rejected with a retryable error. Decompression stops at the size limit, so a decompression bomb uses no
//! more memory than that, and it regularly yields to other tasks.
//!
//! A request that has been passed to the ingest is processed to the end, even if the client resets it or disconnects.
//! After a panic, the client gets a retryable error.
//!
//! Each rejected request is counted once, by reason. `reject_reason` maps the reasons to gRPC codes, HTTP statuses and
//! counters. Requests that the ingest rejects are counted there.
//!
//! The API key and the limits of a request's tenant are checked before its body is read.

use std::sync::Arc;

use futures::future::join_all;
use tokio::net::TcpListener;
use tributary_proto::Shutdown;

use crate::ingest::EdgeHandle;
pub use options::{Cors, Limits, MIN_FLOW_CONTROL_BYTES, Options, Timeouts};
use server::{ConnectionLimiter, Port};
use service::Service;

mod body;
mod cors;
mod count;
mod export;
#[cfg(feature = "fuzzing")]
pub(crate) mod fuzzing;
mod grpc;
mod http;
mod options;
mod read_timeout;
mod reject_reason;
mod response;
mod server;
mod service;
mod signal;
mod slots;
mod status;
#[cfg(test)]
mod testing;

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
    handle: EdgeHandle,
    #[cfg(test)]
    test_hooks: testing::TestHooks,
}

impl Receivers {
    pub fn new(options: Options, listeners: Listeners, handle: EdgeHandle) -> Self {
        Receivers {
            options,
            listeners,
            handle,
            #[cfg(test)]
            test_hooks: testing::TestHooks::default(),
        }
    }

    #[cfg(test)]
    fn with_test_hooks(mut self, test_hooks: testing::TestHooks) -> Self {
        self.test_hooks = test_hooks;
        self
    }

    /// Serves requests until `shutdown` is requested, then waits for requests in progress, at most
    /// for [`Timeouts::grace`]. The edge must run until this returns.
    pub async fn run(self, shutdown: Shutdown) {
        let limiter =
            Arc::new(ConnectionLimiter::new(self.options.limits, self.handle.metrics().clone()));
        #[cfg_attr(not(test), expect(unused_mut, reason = "only tests change the service"))]
        let mut service = Service::new(&self.options, self.handle, shutdown);
        #[cfg(test)]
        self.test_hooks.install(&mut service.export_handler);
        let service = Arc::new(service);
        let Listeners { grpc, http } = self.listeners;
        let grpc = grpc.into_iter().map(|listener| (listener, Port::Grpc));
        let http = http.into_iter().map(|listener| (listener, Port::Http));
        let serving = grpc.chain(http).map(|(listener, port)| {
            server::serve(listener, port, service.clone(), limiter.clone())
        });
        join_all(serving).await;
    }
}
