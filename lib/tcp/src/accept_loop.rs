//! The accept loop of all TCP ports. It knows nothing of the protocol that a port speaks.
//!
//! ```text
//! listener ─▶ accept ─▶ admit ─▶ a task of its own: Incoming::handshake ─▶ the service's protocol
//!                         └─ at the limit: evict another connection, and wait
//! ```
//!
//! - **Backpressure.** At the limit, one accepted connection for each listener waits until another
//!   has closed, and further ones wait in the kernel's queue. [`ConnectionSlots`] choose the
//!   connection that is evicted for it.
//! - **Graceful shutdown.** The listeners close at once. Connections may finish their requests
//!   within a grace period, and are then closed, so that no client can keep the process alive.
//! - **Isolation.** A panic ends only its own connection, and releases what that has held.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::{JoinError, JoinSet, unconstrained};
use tokio::time::{sleep, timeout};
use tracing::warn;
use tributary_access::{ConnectionSlots, Evictable};
use tributary_runtime::{Shutdown, TaskFailure};
use tributary_tls::Alpn;

use crate::incoming::Incoming;
use crate::tls_acceptor::{TlsAcceptor, TlsPolicy};

/// The backoff of a listener after a failed accept.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// The interval at which unprotected connections are evicted while a new connection waits for
/// capacity.
const UNPROTECTED_EVICTION_INTERVAL: Duration = Duration::from_millis(10);
/// The interval at which connections are evicted while a new one waits for capacity, if an eviction
/// may abort a request.
const ABORTING_EVICTION_INTERVAL: Duration = Duration::from_secs(1);

/// The server for the connections of a port, which implements the port's protocol.
pub trait ConnectionService: Send + Sync + 'static {
    /// What each connection needs besides its slot, such as memory for its buffers.
    type Grant: Send;

    /// Waits until the service has capacity for another connection. Meanwhile others are evicted.
    fn admit(&self) -> impl Future<Output = Self::Grant> + Send;

    /// Serves a connection in its own task, beginning with [`Incoming::handshake`]. After the
    /// handshake, the service has to close the connection when its slot is evicted, and should
    /// drain it at shutdown.
    fn serve(&self, incoming: Incoming, grant: Self::Grant) -> impl Future<Output = ()> + Send;

    /// Records that a connection was evicted for a new one of this service.
    fn count_eviction(&self) {}
}

/// Listeners that speak the same protocol.
pub struct Port<S> {
    pub listeners: Vec<TcpListener>,
    pub alpn: Alpn,
    pub service: S,
}

/// The settings of an accept loop, which apply to all its ports.
#[derive(Clone, Debug)]
pub struct AcceptOptions {
    pub tls: TlsPolicy,
    /// The maximum number of open connections of all ports together.
    pub max_connections: usize,
    /// The connections that may be closed for a new one.
    pub evictable: Evictable,
    /// How long a client may take for its TLS handshake.
    pub handshake_timeout: Duration,
    /// How long connections may stay open after shutdown has begun.
    pub grace: Duration,
}

/// Serves the ports until shutdown, and then for at most the grace period. When it returns, all
/// connections are closed.
pub async fn accept_loop<S: ConnectionService>(
    ports: Vec<Port<S>>,
    options: AcceptOptions,
    shutdown: Shutdown,
) {
    let max_connections = options.max_connections.clamp(1, Semaphore::MAX_PERMITS);
    let permits = Arc::new(Semaphore::new(max_connections));
    let slots = ConnectionSlots::new();
    // The listeners are polled round-robin, so a flood on one cannot starve the others.
    let mut admitted = stream::SelectAll::new();
    for port in ports {
        let tls = TlsAcceptor::new(&options.tls, port.alpn);
        let service = Arc::new(port.service);
        for socket in port.listeners {
            let listener = Listener {
                socket,
                tls: tls.clone(),
                service: service.clone(),
                permits: permits.clone(),
                slots: slots.clone(),
                options: options.clone(),
                shutdown: shutdown.clone(),
            };
            admitted.push(stream::unfold(listener, Listener::next_connection).boxed());
        }
    }
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            () = shutdown.requested() => break,
            Some(ended) = connections.join_next() => record_panic(ended),
            Some(connection) = admitted.next() => {
                connections.spawn(connection.serve());
            }
        }
    }
    // This closes the listeners.
    drop(admitted);
    drain(connections, options.grace).await;
}

struct Listener<S> {
    socket: TcpListener,
    tls: TlsAcceptor,
    service: Arc<S>,
    /// One permit for each connection that may still be opened, on any listener of the loop.
    permits: Arc<Semaphore>,
    slots: Arc<ConnectionSlots>,
    options: AcceptOptions,
    shutdown: Shutdown,
}

impl<S: ConnectionService> Listener<S> {
    /// Accepts and admits a connection. The signature is that of a step of [`stream::unfold`].
    async fn next_connection(self) -> Option<(Admitted<S>, Self)> {
        let (stream, peer) = self.accept().await;
        let admitting = async {
            let permit = self.permits.clone().acquire_owned().await;
            (permit.expect("the semaphore is never closed"), self.service.admit().await)
        };
        let (permit, grant) = tokio::select! {
            // Nothing is evicted while there is capacity. Tokio's cooperative scheduling would make
            // a burst of accepts look like a lack of it.
            biased;
            admitted = unconstrained(admitting) => admitted,
            never = self.evict_repeatedly() => match never {},
        };
        let incoming = Incoming {
            peer,
            slot: self.slots.add(),
            stream,
            tls: self.tls.clone(),
            timeout: self.options.handshake_timeout,
            shutdown: self.shutdown.clone(),
        };
        Some((Admitted { incoming, grant, permit, service: self.service.clone() }, self))
    }

    async fn accept(&self) -> (TcpStream, SocketAddr) {
        loop {
            match self.socket.accept().await {
                Ok(accepted) => return accepted,
                Err(error) => {
                    // Most likely there are no file descriptors left. Some become free as
                    // connections end.
                    warn!(%error, "cannot accept a connection");
                    sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }

    async fn evict_repeatedly(&self) -> Infallible {
        let interval = match self.options.evictable {
            Evictable::All => ABORTING_EVICTION_INTERVAL,
            Evictable::Unprotected => {
                // This waits for the timer's next tick, so that connections that are already
                // closing go first.
                sleep(Duration::ZERO).await;
                UNPROTECTED_EVICTION_INTERVAL
            }
        };
        loop {
            if self.slots.evict(self.options.evictable) {
                self.service.count_eviction();
            }
            sleep(interval).await;
        }
    }
}

/// A connection that counts against the limits, and has no task yet.
struct Admitted<S: ConnectionService> {
    incoming: Incoming,
    grant: S::Grant,
    permit: OwnedSemaphorePermit,
    service: Arc<S>,
}

impl<S: ConnectionService> Admitted<S> {
    async fn serve(self) {
        self.service.serve(self.incoming, self.grant).await;
        drop(self.permit);
    }
}

async fn drain(mut connections: JoinSet<()>, grace: Duration) {
    let all_ended = async {
        while let Some(ended) = connections.join_next().await {
            record_panic(ended);
        }
    };
    if timeout(grace, all_ended).await.is_err() {
        warn!(
            connections = connections.len(),
            "closing connections whose requests did not finish in time"
        );
        connections.shutdown().await;
    }
}

fn record_panic(ended: Result<(), JoinError>) {
    if let Err(Ok(panic)) = ended.map_err(JoinError::try_into_panic) {
        TaskFailure::from_panic("a TCP connection", &*panic);
    }
}

#[cfg(test)]
#[path = "accept_loop_test.rs"]
mod tests;
