//! Tests of the accept loop with a protocol that echoes bytes. The tests of `lib/http` and of the
//! receivers cover the grace period, and eviction by tenant.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::task::coop::consume_budget;

use super::*;
use crate::HandshakeError;

/// The timeout for events that have to happen in a test.
const LONG: Duration = Duration::from_secs(60);
/// The byte at which the service panics.
const PANIC: u8 = b'!';

#[derive(Debug, PartialEq, Eq)]
enum Event {
    Admitted,
    Evicted,
    Failed(HandshakeError),
}

struct Echo(mpsc::UnboundedSender<Event>);

impl ConnectionService for Echo {
    type Grant = ();

    async fn admit(&self) {
        // A burst of accepts uses up the task's budget like this. Nothing must be evicted for that.
        for _ in 0..1000 {
            consume_budget().await;
        }
        let _ = self.0.send(Event::Admitted);
    }

    async fn serve(&self, incoming: Incoming, (): ()) {
        let (mut stream, slot) = match incoming.handshake().await {
            Ok(connected) => connected,
            Err(error) => {
                let _ = self.0.send(Event::Failed(error));
                return;
            }
        };
        let echoing = async {
            while let Ok(byte) = stream.read_u8().await {
                assert_ne!(byte, PANIC, "the client has asked for a panic");
                stream.write_u8(byte).await.unwrap();
            }
        };
        tokio::select! {
            () = echoing => {}
            () = slot.evicted() => {}
        }
    }

    fn count_eviction(&self) {
        let _ = self.0.send(Event::Evicted);
    }
}

/// An accept loop with two ports.
struct Server {
    addresses: Vec<SocketAddr>,
    events: mpsc::UnboundedReceiver<Event>,
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl Server {
    async fn start(options: AcceptOptions) -> Self {
        let (sender, events) = mpsc::unbounded_channel();
        let mut addresses = Vec::new();
        let mut ports = Vec::new();
        for _ in 0..2 {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            addresses.push(listener.local_addr().unwrap());
            let service = Echo(sender.clone());
            ports.push(Port { listeners: vec![listener], alpn: Alpn::Both, service });
        }
        let (stop, shutdown) = Shutdown::channel();
        let task = tokio::spawn(accept_loop(ports, options, shutdown));
        Server { addresses, events, stop, task }
    }

    /// Opens a connection for which there is capacity.
    async fn connect(&mut self, port: usize) -> TcpStream {
        let client = TcpStream::connect(self.addresses[port]).await.unwrap();
        assert_eq!(self.next_event().await, Event::Admitted);
        client
    }

    async fn next_event(&mut self) -> Event {
        timeout(LONG, self.events.recv()).await.expect("there is an event").unwrap()
    }
}

fn plain(max_connections: usize) -> AcceptOptions {
    AcceptOptions {
        tls: TlsPolicy::Off,
        max_connections,
        evictable: Evictable::All,
        handshake_timeout: 2 * LONG,
        grace: 2 * LONG,
    }
}

fn with_tls(max_connections: usize) -> AcceptOptions {
    AcceptOptions { tls: TlsPolicy::Required(Arc::default(), None), ..plain(max_connections) }
}

async fn is_served(client: &mut TcpStream, byte: u8) -> bool {
    let echo = async {
        client.write_u8(byte).await?;
        client.read_u8().await
    };
    timeout(LONG, echo).await.expect("is served or closed").is_ok()
}

#[tokio::test]
async fn a_panic_closes_only_its_connection_and_releases_its_slot() {
    let mut server = Server::start(plain(2)).await;
    let mut healthy = server.connect(0).await;
    for _ in 0..3 {
        let mut failing = server.connect(0).await;
        assert!(!is_served(&mut failing, PANIC).await);
    }
    assert!(is_served(&mut healthy, 1).await);
}

#[tokio::test]
async fn ports_share_the_limit_and_one_connection_is_evicted_for_a_new_one() {
    let mut server = Server::start(plain(2)).await;
    let mut oldest = server.connect(0).await;
    let mut other = server.connect(0).await;
    let mut new = TcpStream::connect(server.addresses[1]).await.unwrap();
    assert_eq!(server.next_event().await, Event::Evicted);
    assert!(is_served(&mut new, 1).await);
    assert!(is_served(&mut other, 1).await);
    assert!(!is_served(&mut oldest, 1).await);
}

#[tokio::test]
async fn a_handshake_that_takes_too_long_is_ended() {
    let handshake_timeout = Duration::from_millis(20);
    let mut server = Server::start(AcceptOptions { handshake_timeout, ..with_tls(1) }).await;
    let mut silent = server.connect(0).await;
    assert_eq!(server.next_event().await, Event::Failed(HandshakeError::TimedOut));
    assert!(!is_served(&mut silent, 1).await);
}

#[tokio::test]
async fn a_client_without_tls_has_failed_but_one_that_sends_nothing_has_not() {
    let mut server = Server::start(with_tls(2)).await;
    drop(server.connect(0).await);
    assert_eq!(server.next_event().await, Event::Failed(HandshakeError::Closed));
    let mut client = server.connect(0).await;
    client.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    client.shutdown().await.unwrap();
    assert_eq!(server.next_event().await, Event::Failed(HandshakeError::Tls));
}

#[tokio::test]
async fn eviction_and_shutdown_do_not_wait_for_a_handshake() {
    let mut server = Server::start(with_tls(1)).await;
    let _silent = server.connect(0).await;
    let _also_silent = TcpStream::connect(server.addresses[0]).await.unwrap();
    for event in [Event::Evicted, Event::Failed(HandshakeError::Closed), Event::Admitted] {
        assert_eq!(server.next_event().await, event);
    }
    server.stop.send(true).unwrap();
    timeout(LONG, server.task).await.expect("does not wait for the grace period").unwrap();
}
