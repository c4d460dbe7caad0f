//! Requests over real sockets on loopback, with certificates of several CAs.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use async_trait::async_trait;
use bytes::Bytes;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio_rustls::LazyConfigAcceptor;
use tributary_link::quinn::Endpoint;
use tributary_link::{
    Addresses, ByteStream, Identity, Link, LinkError, LinkServer, LinkService, Network,
    PeerIdentity, ProtocolErrors, RequestMemory, TcpAcceptor, Transport,
};
use tributary_proto::link::{Identify, ReadFile, RequestKind, ResponseKind};
use tributary_runtime::{MetricValue, Shutdown};
use tributary_time::{Millis, Timestamp};
use tributary_tls::pki::{CertificateAuthority, NodeKey};

/// Responds to every request with a file that holds the peer's name, the name of the request and
/// the length of the bulk data.
struct Echo;

#[async_trait]
impl LinkService for Echo {
    fn core_id(&self) -> u64 {
        7
    }

    async fn answer(&self, peer: &PeerIdentity, request: RequestKind, bulk: Bytes) -> ResponseKind {
        ResponseKind::ReadFile(format!("{} {} {}", peer.name, request.name(), bulk.len()).into())
    }
}

fn now() -> Timestamp {
    Timestamp::EPOCH + Millis::from_duration(UNIX_EPOCH.elapsed().expect("the clock is set"))
}

fn identity(ca: &CertificateAuthority, name: &str) -> Identity {
    expiring(ca, name, 3600)
}

/// An identity that expires in this many seconds.
fn expiring(ca: &CertificateAuthority, name: &str, seconds: i64) -> Identity {
    let name = name.parse().expect("valid");
    let key = NodeKey::generate();
    let issued = ca.link_certificate(
        &name,
        &key.public(),
        now() + Millis::from_secs(seconds),
        Duration::ZERO,
    );
    Identity::new(&ca.certificate, &issued.expect("issues"), &key).expect("usable")
}

fn ca() -> CertificateAuthority {
    CertificateAuthority::create(now()).expect("creates")
}

const ANYWHERE: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

fn serve(identity: &Identity, at: SocketAddr) -> (SocketAddr, watch::Sender<bool>) {
    let endpoint = Endpoint::server(identity.server_config(), at).expect("binds");
    let address = endpoint.local_addr().expect("bound");
    (address, serve_on(endpoint, identity).1)
}

fn serve_on(endpoint: Endpoint, identity: &Identity) -> (TcpAcceptor, watch::Sender<bool>) {
    let (stop, shutdown) = Shutdown::channel();
    let (acceptor, tcp) = TcpAcceptor::new(identity.clone());
    let memory = RequestMemory::default();
    let server = LinkServer::new(endpoint, tcp, identity.clone(), memory, Arc::new(Echo));
    tokio::spawn(server.run(shutdown));
    (acceptor, stop)
}

/// Serves both transports.
async fn serve_both(identity: &Identity) -> (Addresses, watch::Sender<bool>) {
    let endpoint = Endpoint::server(identity.server_config(), ANYWHERE).expect("binds");
    let listener = TcpListener::bind(ANYWHERE).await.expect("binds");
    let [quic, tcp] = [endpoint.local_addr(), listener.local_addr()]
        .map(|address| vec![address.expect("bound").to_string()]);
    let (acceptor, stop) = serve_on(endpoint, identity);
    tokio::spawn(async move {
        while let Ok((stream, address)) = listener.accept().await {
            if let Ok(start) = LazyConfigAcceptor::new(Default::default(), stream).await {
                acceptor.accept(start, address).await;
            }
        }
    });
    (Addresses { quic, tcp }, stop)
}

/// Loopback, where UDP can be switched off.
#[derive(Clone, Default)]
struct Loopback {
    lacks_udp: Arc<AtomicBool>,
}

#[async_trait]
impl Network for Loopback {
    fn quic_endpoint(&self) -> std::io::Result<Endpoint> {
        if self.lacks_udp.load(Ordering::SeqCst) {
            return Err(std::io::ErrorKind::PermissionDenied.into());
        }
        Endpoint::client(ANYWHERE)
    }

    async fn connect_tcp(&self, address: &str) -> std::io::Result<Box<dyn ByteStream>> {
        Ok(Box::new(TcpStream::connect(address).await?))
    }
}

fn link(identity: Identity, addresses: &[SocketAddr]) -> Link {
    let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
    Link::new(
        Loopback::default(),
        identity,
        addresses,
        Duration::from_secs(2),
        ProtocolErrors::default(),
    )
}

fn link_over(transport: Transport, identity: Identity, mut addresses: Addresses) -> Link {
    match transport {
        Transport::Quic => addresses.tcp.clear(),
        Transport::Tcp => addresses.quic.clear(),
    }
    let timeout = Duration::from_secs(30);
    Link::new(Loopback::default(), identity, addresses, timeout, ProtocolErrors::default())
}

async fn ask(link: &Link, bulk: usize) -> Result<String, LinkError> {
    let answer = link.ask(ReadFile::default(), vec![7; bulk].into()).await?;
    Ok(String::from_utf8_lossy(&answer).into())
}

#[tokio::test]
async fn an_answer_to_another_request_is_an_error_that_is_counted() {
    let ca = ca();
    let (address, _stop) = serve(&identity(&ca, "core/a"), ANYWHERE);
    let endpoint = Endpoint::client(ANYWHERE).expect("binds");
    let own = identity(&ca, "core/b");
    let errors = ProtocolErrors::default();
    let timeout = Duration::from_secs(10);
    let link = Link::new(endpoint, own, vec![address.to_string()], timeout, errors.clone());
    let answer = link.ask(Identify {}, Bytes::new()).await;
    assert!(matches!(answer, Err(LinkError::Protocol { .. })), "{answer:?}");
    ask(&link, 0).await.expect("the link goes on");
    assert_eq!(errors.collect()[0].value, MetricValue::Counter(1.0));
}

#[tokio::test]
async fn requests_are_answered_with_the_name_in_the_certificate() {
    let ca = ca();
    let (addresses, _stop) = serve_both(&identity(&ca, "core/a")).await;
    for transport in [Transport::Quic, Transport::Tcp] {
        let link = link_over(transport, identity(&ca, "edge/b"), addresses.clone());
        assert_eq!(ask(&link, 0).await.expect("answers"), "edge/b ReadFile 0");
        let both = tokio::join!(ask(&link, 3 << 20), ask(&link, 5));
        assert_eq!(both.0.expect("answers"), "edge/b ReadFile 3145728");
        assert_eq!(both.1.expect("answers"), "edge/b ReadFile 5");
        assert!(link.status().sent_bytes > 3 << 20);
    }
}

#[tokio::test]
async fn compressed_requests_that_run_together_take_few_bytes() {
    let ca = ca();
    let (addresses, _stop) = serve_both(&identity(&ca, "core/a")).await;
    for transport in [Transport::Quic, Transport::Tcp] {
        let link = link_over(transport, identity(&ca, "edge/b"), addresses.clone());
        let lengths: Vec<usize> = (0..20).map(|number| number * 50_000).collect();
        let requests = lengths
            .iter()
            .map(|&length| link.ask_compressed(ReadFile::default(), vec![7; length].into()));
        let answers = futures::future::join_all(requests).await;
        for (length, answer) in lengths.iter().zip(answers) {
            assert_eq!(answer.expect("answers"), format!("edge/b ReadFile {length}"));
        }
        assert!(link.status().sent_bytes < 50_000, "{:?}", link.status());
    }
}

#[tokio::test]
async fn a_link_falls_back_to_tcp_and_returns_to_quic() {
    let ca = ca();
    let (addresses, _stop) = serve_both(&identity(&ca, "core/a")).await;
    let network = Loopback { lacks_udp: Arc::new(true.into()) };
    let own = identity(&ca, "edge/b");
    let timeout = Duration::from_secs(30);
    let link = Link::new(network.clone(), own, addresses, timeout, ProtocolErrors::default());
    for expected in [Transport::Tcp, Transport::Quic] {
        ask(&link, 0).await.expect("answers");
        assert_eq!(link.status().connection.expect("it is connected").0, expected);
        network.lacks_udp.store(false, Ordering::SeqCst);
        link.return_to_preferred(ReadFile::default()).await;
    }
}

#[tokio::test]
async fn tcp_refuses_a_stranger_on_either_side() {
    let ours = ca();
    let theirs = ca();
    let (addresses, _stop) = serve_both(&identity(&ours, "core/a")).await;
    let refused = async |identity| {
        let link = link_over(Transport::Tcp, identity, addresses.clone());
        ask(&link, 0).await.expect_err("refused").to_string()
    };
    let intercepted = refused(identity(&theirs, "edge/b")).await;
    assert!(intercepted.contains("intercepts TLS"), "{intercepted}");
    // This edge trusts the core, so only the core can refuse.
    let forged =
        CertificateAuthority { certificate: theirs.certificate + &ours.certificate, ..theirs };
    refused(identity(&forged, "edge/b")).await;
}

#[tokio::test]
async fn certificates_of_others_are_refused() {
    let ours = ca();
    let theirs = ca();
    let (address, _stop) = serve(&identity(&ours, "core/a"), ANYWHERE);
    let refused = async |identity| {
        ask(&link(identity, &[address]), 0).await.expect_err("refused").to_string()
    };
    let stranger = refused(identity(&theirs, "edge/b")).await;
    assert!(stranger.contains("certificate"), "{stranger}");
    let expired = refused(expiring(&ours, "edge/b", -10)).await;
    assert!(expired.contains("clock") || expired.contains("connection has ended"), "{expired}");
    // An edge cannot pass for a core.
    let (posing, _stop) = serve(&identity(&ours, "edge/c"), ANYWHERE);
    let error = ask(&link(identity(&ours, "edge/b"), &[posing]), 0).await;
    let error = error.expect_err("refused").to_string();
    assert!(error.contains("not valid for name") || error.contains("certificate"), "{error}");
}

#[tokio::test]
async fn both_cas_are_trusted_until_the_previous_one_is_withdrawn() {
    let old = ca();
    let new = old.successor(now()).expect("creates");
    let only_new = new.without_previous();
    for (core_ca, edge_ca, is_accepted) in [
        (&old, &new, true),
        (&new, &old, true),
        (&new, &only_new, true),
        (&only_new, &new, true),
        (&only_new, &old, false),
    ] {
        let (address, _stop) = serve(&identity(core_ca, "core/a"), ANYWHERE);
        let answer = ask(&link(identity(edge_ca, "edge/b"), &[address]), 0).await;
        assert_eq!(answer.is_ok(), is_accepted, "{answer:?}");
    }
}

#[tokio::test]
async fn a_withdrawal_ends_the_connection_of_a_certificate_from_the_old_key() {
    let old = ca();
    let new = old.successor(now()).expect("creates");
    let own = identity(&new, "core/a");
    let endpoint = Endpoint::server(own.server_config(), ANYWHERE).expect("binds");
    let _serving = serve_on(endpoint.clone(), &own);
    // The thief trusts the new CA, so only the core can refuse.
    let stolen = CertificateAuthority { certificate: old.certificate + &new.certificate, ..old };
    let thief = link(identity(&stolen, "core/b"), &[endpoint.local_addr().expect("bound")]);
    ask(&thief, 0).await.expect("both CAs are trusted");

    own.renew(&identity(&new.without_previous(), "core/a")).expect("has the same name");
    endpoint.set_server_config(Some(own.server_config()));
    for _ in 0..3 {
        ask(&thief, 0).await.expect_err("the CA is withdrawn");
    }
}

#[tokio::test]
async fn next_core_is_asked_when_one_is_down() {
    let ca = ca();
    let own = identity(&ca, "core/a");
    let (first, stop_first) = serve(&own, ANYWHERE);
    let (second, _stop) = serve(&own, ANYWHERE);
    let link = link(identity(&ca, "edge/b"), &[first, second]);
    ask(&link, 0).await.expect("the first answers");
    stop_first.send(true).expect("the server runs");
    let mut tries = 0;
    while ask(&link, 0).await.is_err() {
        tries += 1;
        assert!(tries < 4, "the second one is not asked");
    }
}

#[tokio::test]
async fn a_core_refuses_requests_for_another_id() {
    let ca = ca();
    let (address, _stop) = serve(&identity(&ca, "core/a"), ANYWHERE);
    let to = |id| link(identity(&ca, "core/b"), &[address]).only_to(id);
    ask(&to(7), 0).await.expect("the id is that of the core");
    assert!(matches!(ask(&to(8), 0).await, Err(LinkError::Unavailable(_))));
}

#[tokio::test]
async fn a_link_passes_a_dead_core_and_returns_to_it_later() {
    let ca = ca();
    let own = identity(&ca, "core/a");
    let silent = std::net::UdpSocket::bind(ANYWHERE).expect("binds");
    let first = silent.local_addr().expect("bound");
    let (second, stop_second) = serve(&own, ANYWHERE);
    let link = link(identity(&ca, "edge/b"), &[first, second]);
    ask(&link, 0).await.expect("the second core answers the very first request");
    drop(silent);
    let (_, _stop) = serve(&own, first);
    link.return_to_preferred(ReadFile::default()).await;
    stop_second.send_replace(true);
    ask(&link, 0).await.expect("the link has left the second core before it stopped");
}

#[tokio::test]
async fn an_existing_link_uses_a_renewed_certificate() {
    let ours = ca();
    let (address, _stop) = serve(&identity(&ours, "core/a"), ANYWHERE);
    let own = identity(&ca(), "edge/b");
    let link = link(own.clone(), &[address]);
    ask(&link, 0).await.expect_err("the certificate is not valid here");
    own.renew(&identity(&ours, "edge/c")).expect_err("the name must stay");
    own.renew(&identity(&ours, "edge/b")).expect("the name is the same");
    ask(&link, 0).await.expect("the new certificate is valid");
}

#[tokio::test]
async fn a_connection_ends_with_its_certificate_unless_that_is_renewed() {
    let ours = ca();
    let (address, _stop) = serve(&identity(&ours, "core/a"), ANYWHERE);
    let [renewed, neglected] = [(); 2].map(|()| expiring(&ours, "edge/b", 3));
    let links = [&renewed, &neglected].map(|own| link(own.clone(), &[address]));
    for link in &links {
        ask(link, 0).await.expect("the certificate is valid");
    }
    renewed.renew(&identity(&ours, "edge/b")).expect("the name is the same");
    while ask(&links[1], 0).await.is_ok() {
        assert!(
            now() < neglected.validity().expires + Millis::from_secs(30),
            "the connection stays"
        );
        ask(&links[0], 0).await.expect("a renewal fails no request");
    }
    ask(&links[0], 0).await.expect("the new certificate is valid");
}
