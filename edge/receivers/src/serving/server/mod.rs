//! Accepts connections within the limits, detects their protocol, serves them, and closes them at
//! shutdown.
//!
//! If there is no room for a new connection, an idle one is evicted (see [`ConnectionSlots`]), or
//! the new one waits.

use std::hash::{BuildHasher, RandomState};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use call_limiter::CallLimiter;
use flow_control::{FlowControlBudget, FlowControlGrant};
pub(crate) use port::Port;
use scheduler::Scheduler;
use sniff::{Protocol, Sniffed};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::{JoinError, JoinSet};
use tokio::time::{sleep, timeout};
use tracing::{debug, warn};
use tributary_access::{ConnectionSlot, ConnectionSlots, Evictable};
use tributary_link::tcp::{Alpn, TlsAcceptor};

use super::options::Limits;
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

const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// How long a new connection waits before another one is evicted for it.
const EVICTION_INTERVAL: Duration = Duration::from_millis(10);

/// Limits the connections of all ports together: their number, and the bytes that they may receive
/// unasked.
pub(crate) struct ConnectionLimiter {
    connections: Arc<Semaphore>,
    flow_control: Arc<FlowControlBudget>,
    slots: Arc<ConnectionSlots>,
    calls: CallLimiter,
    scheduler: Scheduler,
    metrics: Arc<ReceiverMetrics>,
    jitter_hasher: RandomState,
}

impl ConnectionLimiter {
    pub(crate) fn new(limits: Limits, metrics: Arc<ReceiverMetrics>) -> Self {
        let connections =
            Arc::new(Semaphore::new(limits.connections.clamp(1, Semaphore::MAX_PERMITS)));
        let flow_control = FlowControlBudget::new(limits.flow_control_bytes, metrics.clone());
        let slots = ConnectionSlots::new();
        ConnectionLimiter {
            connections,
            flow_control,
            slots,
            calls: CallLimiter::new(limits),
            scheduler: Scheduler::for_this_runtime(),
            metrics,
            jitter_hasher: RandomState::new(),
        }
    }

    async fn admit(&self) -> (OpenConnection, FlowControlGrant, ConnectionSlot) {
        let mut admitting = pin!(async {
            let permit = self.connections.clone().acquire_owned().await;
            (permit.expect("the semaphore is never closed"), self.flow_control.admit().await)
        });
        let mut eviction_delay = Duration::ZERO;
        let (permit, grant) = loop {
            tokio::select! {
                // Evict a connection only if there is no room at once.
                biased;
                admitted = &mut admitting => break admitted,
                () = sleep(eviction_delay) => {
                    if self.slots.evict(Evictable::Unprotected) {
                        self.metrics.connections_evicted.add(1);
                    }
                    eviction_delay = EVICTION_INTERVAL;
                }
            }
        };
        self.metrics.connections.add(1);
        (OpenConnection { _permit: permit, metrics: self.metrics.clone() }, grant, self.slots.add())
    }
}

/// Counts an open connection in the metrics and against the limit. Released when it is dropped.
struct OpenConnection {
    _permit: OwnedSemaphorePermit,
    metrics: Arc<ReceiverMetrics>,
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.metrics.connections.sub(1);
    }
}

/// Serves a port until shutdown, then gives requests in progress the grace period to end.
pub(crate) async fn serve(
    listener: TcpListener,
    port: Port,
    service: Arc<Service>,
    limiter: Arc<ConnectionLimiter>,
) {
    let tls =
        TlsAcceptor::new(&service.tls, if port == Port::Grpc { Alpn::Http2 } else { Alpn::Both });
    let mut connections = JoinSet::new();
    let accepting = async {
        // A connection without room waits here, and further ones wait in the kernel's queue.
        loop {
            match listener.accept().await {
                Ok((stream, peer)) => {
                    let (open, grant, slot) = limiter.admit().await;
                    // Connections that were opened together must not all reach their maximum age at
                    // the same time.
                    let age_jitter = limiter.jitter_hasher.hash_one(peer) as u8;
                    while let Some(ended) = connections.try_join_next() {
                        log_panic(ended);
                    }
                    let sender = peer.ip().to_canonical();
                    let activity = slot.activity();
                    let is_evicted = move || activity.is_evicted();
                    let connection =
                        Connection { port, sender, age_jitter, _open: open, grant, slot };
                    let serving = connection.serve(
                        stream,
                        tls.clone(),
                        service.clone(),
                        limiter.calls.clone(),
                    );
                    connections.spawn(limiter.scheduler.clone().run(Box::pin(serving), is_evicted));
                }
                Err(error) => {
                    // Most likely there are no file descriptors left. Some become free as
                    // connections end.
                    warn!(%error, "could not accept a connection");
                    sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    };
    tokio::select! {
        () = service.shutdown.requested() => {}
        () = accepting => {}
    }
    drop(listener);
    let all_ended = async {
        while let Some(ended) = connections.join_next().await {
            log_panic(ended);
        }
    };
    if timeout(service.timeouts.grace, all_ended).await.is_err() {
        warn!(connections = connections.len(), "the grace period is over: closing connections");
        connections.shutdown().await;
    }
}

struct Connection {
    port: Port,
    sender: std::net::IpAddr,
    age_jitter: u8,
    _open: OpenConnection,
    grant: FlowControlGrant,
    slot: ConnectionSlot,
}

impl Connection {
    async fn serve(
        mut self,
        stream: TcpStream,
        tls: TlsAcceptor,
        service: Arc<Service>,
        limiter: CallLimiter,
    ) {
        // This only lowers the latency of the small responses, so an error is ignored.
        let _ = stream.set_nodelay(true);
        let sniffing = timeout(service.timeouts.header, async {
            let stream = Box::pin(tls.accept(stream)).await.inspect_err(|error| {
                // A load balancer checks a port by a connection without any bytes.
                if error.kind() != std::io::ErrorKind::UnexpectedEof {
                    debug!(%error, "a TLS handshake has failed");
                    service.metrics().connections_ended_tls.add(1);
                }
            })?;
            self.slot.set_certificate(tls.principal(&stream));
            Sniffed::sniff(stream).await
        });
        let sniffed = tokio::select! {
            sniffed = sniffing => sniffed,
            () = self.slot.evicted() => return,
            () = service.shutdown.requested() => return,
        };
        let (protocol, io) = match sniffed {
            Ok(Ok(Some(sniffed))) => sniffed,
            Ok(_) => return,
            Err(_) => return service.metrics().connections_ended_header_timeout.add(1),
        };
        let service = service.connect(self.sender, self.slot.activity()).await;
        if protocol == Protocol::Http2 {
            let Connection { port, age_jitter, grant, slot, .. } = self;
            return http2::serve(io, port, service, limiter, age_jitter, grant, slot).await;
        }
        self.grant.shrink_to(http1::BUFFER_BYTES);
        match (self.port, protocol) {
            (Port::Http, _) => http1::serve(io, service, self.age_jitter, &self.slot).await,
            (Port::Grpc, Protocol::Http1) => tokio::select! {
                () = http1::reject_http1(io, &service) => {}
                () = self.slot.evicted() => {}
            },
            (Port::Grpc, _) => {
                debug!("a connection does not speak HTTP; it may be TLS");
                service.metrics().connections_ended_not_http.add(1);
            }
        }
    }
}

fn log_panic(ended: Result<(), JoinError>) {
    if let Err(error) = ended
        && error.is_panic()
    {
        warn!(%error, "a connection panicked");
    }
}
