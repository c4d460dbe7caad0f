//! The connections of the OTLP ports: detects their protocol, and serves them.
//!
//! The [`accept_loop()`] limits the connections of both ports together. A new one also needs a part
//! of the flow control budget. If either is used up, an idle connection is evicted, or the new one
//! waits.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use call_limiter::CallLimiter;
use flow_control::{FlowControlBudget, FlowControlGrant};
use port::Port;
use scheduler::Scheduler;
use sniff::{Protocol, Sniffed};
use tokio::time::{Instant, timeout};
use tracing::debug;
use tributary_access::{ConnectionSlot, Evictable};
use tributary_tcp::{AcceptOptions, ConnectionService, HandshakeError, Incoming, accept_loop};
use tributary_tls::Alpn;

use super::Listeners;
use super::options::Options;
use super::service::Service;
use crate::metrics::ReceiverMetrics;

mod call_limiter;
mod flow_control;
mod head;
mod http1;
mod http2;
mod port;
mod scheduler;
mod sniff;
mod stage;
mod time_slice;
mod timers;

/// Serves both ports until shutdown, then gives requests in progress the grace period to end.
pub(crate) async fn serve(listeners: Listeners, options: Options, service: Service) {
    let Options { tls, limits, timeouts, .. } = options;
    let accept_options = AcceptOptions {
        tls,
        max_connections: limits.connections,
        evictable: Evictable::Unprotected,
        handshake_timeout: timeouts.header,
        grace: timeouts.grace,
    };
    let shutdown = service.shutdown.clone();
    let metrics = service.export_handler.context.metrics.clone();
    let grpc = PortServer {
        port: Port::Grpc,
        service,
        flow_control: FlowControlBudget::new(limits.flow_control_bytes, metrics.clone()),
        calls: CallLimiter::new(limits, &metrics),
        scheduler: Scheduler::for_this_runtime(),
        metrics,
        jitter_hasher: RandomState::new(),
    };
    let http = PortServer { port: Port::Http, ..grpc.clone() };
    let ports = vec![
        tributary_tcp::Port { listeners: listeners.grpc, alpn: Alpn::Http2, service: grpc },
        tributary_tcp::Port { listeners: listeners.http, alpn: Alpn::Both, service: http },
    ];
    accept_loop(ports, accept_options, shutdown).await;
}

/// The server of one port. Its clones share the budgets and the scheduler.
#[derive(Clone)]
struct PortServer {
    port: Port,
    service: Service,
    flow_control: Arc<FlowControlBudget>,
    calls: CallLimiter,
    scheduler: Scheduler,
    metrics: Arc<ReceiverMetrics>,
    jitter_hasher: RandomState,
}

impl ConnectionService for PortServer {
    type Grant = FlowControlGrant;

    async fn admit(&self) -> FlowControlGrant {
        self.flow_control.admit().await
    }

    async fn serve(&self, incoming: Incoming, grant: FlowControlGrant) {
        let _open = OpenConnection::count(&self.metrics);
        let activity = incoming.slot.activity();
        let serving = Box::pin(self.serve_connection(incoming, grant));
        self.scheduler.clone().run(serving, move || activity.is_evicted()).await;
    }

    fn count_eviction(&self) {
        self.metrics.connections_evicted.add(1);
    }
}

impl PortServer {
    async fn serve_connection(&self, incoming: Incoming, mut grant: FlowControlGrant) {
        let peer = incoming.peer;
        let Some((protocol, io, slot)) = self.detect_protocol(incoming).await else { return };
        let service = self.service.connect(peer.ip().to_canonical(), slot.activity()).await;
        // Connections that were opened together must not all reach their maximum age at the same
        // time.
        let age_jitter = self.jitter_hasher.hash_one(peer) as u8;
        if protocol == Protocol::Http2 {
            let calls = self.calls.clone();
            return http2::serve(io, self.port, service, calls, age_jitter, grant, slot).await;
        }
        grant.shrink_to(http1::BUFFER_BYTES);
        match (self.port, protocol) {
            (Port::Http, _) => http1::serve(io, service, age_jitter, &slot).await,
            (Port::Grpc, Protocol::Http1) => tokio::select! {
                () = http1::reject_http1(io, &service) => {}
                () = slot.evicted() => {}
            },
            (Port::Grpc, _) => {
                debug!("a connection does not speak HTTP; it may be TLS");
                self.metrics.connections_ended_not_http.add(1);
            }
        }
    }

    /// Makes the TLS handshake and reads the first bytes, both within one header timeout. Returns
    /// `None` if the connection has ended before that.
    async fn detect_protocol(
        &self,
        incoming: Incoming,
    ) -> Option<(Protocol, Sniffed, ConnectionSlot)> {
        let began = Instant::now();
        let handshake = incoming.handshake().await;
        let (stream, slot) = handshake.inspect_err(|error| self.count_error(*error)).ok()?;
        let time_left = self.service.timeouts.header.saturating_sub(began.elapsed());
        let sniffed = tokio::select! {
            sniffed = timeout(time_left, Sniffed::sniff(stream)) => sniffed,
            () = slot.evicted() => return None,
            () = self.service.shutdown.requested() => return None,
        };
        match sniffed {
            Ok(Ok(Some((protocol, io)))) => Some((protocol, io, slot)),
            Ok(_) => None,
            Err(_) => {
                self.metrics.connections_ended_header_timeout.add(1);
                None
            }
        }
    }

    fn count_error(&self, error: HandshakeError) {
        match error {
            HandshakeError::Closed => {}
            HandshakeError::TimedOut => self.metrics.connections_ended_header_timeout.add(1),
            HandshakeError::Tls => self.metrics.connections_ended_tls.add(1),
        }
    }
}

/// Counts an open connection in the metrics until it is dropped.
struct OpenConnection<'a>(&'a ReceiverMetrics);

impl<'a> OpenConnection<'a> {
    fn count(metrics: &'a ReceiverMetrics) -> Self {
        metrics.connections.add(1);
        OpenConnection(metrics)
    }
}

impl Drop for OpenConnection<'_> {
    fn drop(&mut self) {
        self.0.connections.sub(1);
    }
}
