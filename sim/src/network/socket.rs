//! quinn's UDP sockets and timers in the simulated world.

use std::fmt;
use std::io::{self, IoSliceMut};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use parking_lot::Mutex;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncTimer, AsyncUdpSocket, Endpoint, EndpointConfig, ServerConfig, UdpPoller};

use super::inbox::{Datagram, Inbox};
use super::switch::Network;

/// Opens an endpoint, whose tasks run on the calling node.
pub(crate) fn endpoint(
    network: &Arc<Network>,
    address: SocketAddr,
    server: Option<ServerConfig>,
) -> Endpoint {
    let socket =
        Arc::new(SimSocket { network: network.clone(), address, inbox: network.bind(address) });
    Endpoint::new_with_abstract_socket(
        EndpointConfig::default(),
        server,
        socket,
        Arc::new(SimRuntime),
    )
    .expect("the socket has an address")
}

#[derive(Debug)]
struct SimRuntime;

impl quinn::Runtime for SimRuntime {
    fn new_timer(&self, deadline: Instant) -> Pin<Box<dyn AsyncTimer>> {
        Box::pin(SimTimer { sleep: tokio::time::sleep_until(deadline), is_armed: false })
    }

    fn spawn(&self, task: Pin<Box<dyn Future<Output = ()> + Send>>) {
        tokio::spawn(task);
    }

    fn wrap_udp_socket(&self, _: std::net::UdpSocket) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        Err(io::Error::other("the simulated world has sockets of its own"))
    }

    /// Returns the simulated time, since the simulator replaces the clock of the standard library.
    fn now(&self) -> Instant {
        Instant::now()
    }
}

/// A timer for quinn that registers one wake-up for each deadline. madsim adds a wake-up each time
/// that a sleep is polled. quinn polls its timer after each datagram, and always from the same
/// task, so one is enough.
#[derive(Debug)]
struct SimTimer {
    sleep: tokio::time::Sleep,
    is_armed: bool,
}

impl AsyncTimer for SimTimer {
    fn reset(mut self: Pin<&mut Self>, deadline: Instant) {
        Pin::new(&mut self.sleep).reset(deadline);
        self.is_armed = false;
    }

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if std::mem::replace(&mut self.is_armed, true) && !self.sleep.is_elapsed() {
            return Poll::Pending;
        }
        Pin::new(&mut self.sleep).poll(context)
    }
}

struct SimSocket {
    network: Arc<Network>,
    address: SocketAddr,
    inbox: Arc<Mutex<Inbox>>,
}

impl fmt::Debug for SimSocket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SimSocket({})", self.address)
    }
}

#[derive(Debug)]
struct AlwaysWritable;

impl UdpPoller for AlwaysWritable {
    fn poll_writable(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl AsyncUdpSocket for SimSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(AlwaysWritable)
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        self.network.send(self.address, transmit.destination, transmit.contents);
        Ok(())
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        metas: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let Datagram { from, content, .. } = ready!(self.inbox.lock().poll_next(context));
        buffers[0][..content.len()].copy_from_slice(&content);
        metas[0] = RecvMeta::default();
        metas[0].addr = from;
        metas[0].len = content.len();
        metas[0].stride = content.len();
        Poll::Ready(Ok(1))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }

    fn may_fragment(&self) -> bool {
        false
    }
}
