//! TCP in the simulated world: ordered streams whose segments wait while the network loses them.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quinn::Endpoint;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_rustls::LazyConfigAcceptor;
use tributary_link::{ByteStream, TcpAcceptor};

use super::socket::endpoint;
use super::stream_end::StreamEnd;
use super::switch::Network;
use crate::random::between;

const RETRANSMISSION_TIMEOUT: Duration = Duration::from_millis(200);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
const SEGMENT_BYTES: usize = 16 << 10;

/// The network as an edge's link sees it.
pub(crate) struct EdgeNetwork {
    pub(crate) network: Arc<Network>,
    pub(crate) ip: IpAddr,
}

#[async_trait]
impl tributary_link::Network for EdgeNetwork {
    fn quic_endpoint(&self) -> io::Result<Endpoint> {
        Ok(endpoint(&self.network, (self.ip, between(10_000..60_000) as u16).into(), None))
    }

    async fn connect_tcp(&self, address: &str) -> io::Result<Box<dyn ByteStream>> {
        let EdgeNetwork { network, ip } = self;
        let core = address.parse::<SocketAddr>().map_err(io::Error::other)?.ip();
        let handshake = async {
            network.transmit(*ip, core, Instant::now()).await;
            network.transmit(core, *ip, Instant::now()).await;
        };
        timeout(CONNECT_TIMEOUT, handshake).await.map_err(io::Error::other)?;
        let (to_core, from_edge) = mpsc::unbounded_channel();
        let (to_edge, from_core) = mpsc::unbounded_channel();
        let core_end = StreamEnd { own: core, peer: *ip, outgoing: to_edge, incoming: from_edge };
        let listener = network.listeners.lock().get(&core).cloned();
        listener.and_then(|to| to.send(core_end).ok()).ok_or(io::ErrorKind::ConnectionRefused)?;
        let own = StreamEnd { own: *ip, peer: core, outgoing: to_core, incoming: from_core };
        Ok(Box::new(own.open(network.clone())))
    }
}

/// Accepts TCP connections to `ip` on the calling node, in place of a core's admin port.
pub(crate) fn listen(network: &Arc<Network>, ip: IpAddr, acceptor: TcpAcceptor) {
    let (listener, mut connections) = mpsc::unbounded_channel::<StreamEnd>();
    network.listeners.lock().insert(ip, listener);
    let network = network.clone();
    tokio::spawn(async move {
        while let Some(end) = connections.recv().await {
            let address = SocketAddr::new(end.peer, 0);
            let hello = LazyConfigAcceptor::new(Default::default(), end.open(network.clone()));
            let acceptor = acceptor.clone();
            tokio::spawn(async move {
                if let Ok(start) = hello.await {
                    acceptor.accept(start, address).await;
                }
            });
        }
    });
}

impl StreamEnd {
    /// Turns this end of a connection into a byte stream. Its bytes move as long as the calling
    /// node runs.
    fn open(self, network: Arc<Network>) -> DuplexStream {
        let StreamEnd { own, peer, outgoing, mut incoming } = self;
        let (stream, far) = tokio::io::duplex(SEGMENT_BYTES);
        let (mut written, mut to_read) = tokio::io::split(far);
        tokio::spawn(async move {
            let mut buffer = vec![0; SEGMENT_BYTES];
            while let Ok(length @ 1..) = written.read(&mut buffer).await {
                let _ = outgoing.send((Instant::now(), buffer[..length].to_vec()));
            }
        });
        tokio::spawn(async move {
            while let Some((sent, segment)) = incoming.recv().await {
                network.transmit(peer, own, sent).await;
                if to_read.write_all(&segment).await.is_err() {
                    return;
                }
            }
            // A machine that loses power does not close its connections.
            if between(0..2) == 0 {
                network.transmit(peer, own, Instant::now()).await;
                let _ = to_read.shutdown().await;
            }
        });
        stream
    }
}

impl Network {
    async fn transmit(&self, from: IpAddr, to: IpAddr, sent: Instant) {
        sleep_until(sent + self.latency).await;
        while !self.delivers(from, to) {
            sleep(RETRANSMISSION_TIMEOUT).await;
        }
    }
}
