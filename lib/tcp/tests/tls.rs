//! A new node recognises a core by the hash of the CA alone.

use std::sync::Arc;
use std::time::UNIX_EPOCH;

use tokio::net::{TcpListener, TcpStream};
use tributary_tcp::{TlsAcceptor, TlsPolicy};
use tributary_time::{Millis, Timestamp};
use tributary_tls::pki::{CORE_DNS_NAME, CertificateAuthority, NodeKey, TrustedCas};
use tributary_tls::{Alpn, ServerCertificates, connect};

/// Connects to a server that has a certificate of `issuer`, and sends that of `trusted` after it.
async fn handshake(
    issuer: &CertificateAuthority,
    trusted: &CertificateAuthority,
    name: &str,
) -> Result<(), String> {
    handshake_as(CORE_DNS_NAME, issuer, trusted, name).await
}

async fn handshake_as(
    host: &'static str,
    issuer: &CertificateAuthority,
    trusted: &CertificateAuthority,
    name: &str,
) -> Result<(), String> {
    let name = name.parse().expect("valid");
    let key = NodeKey::generate();
    let own = issuer.server_certificate(&name, &key.public(), &[], now()).expect("issues");
    let certificates = Arc::new(ServerCertificates::default());
    certificates
        .set_cluster_certificate(&(own + &trusted.certificate), &key.pem())
        .expect("usable");
    let acceptor = TlsAcceptor::new(&TlsPolicy::Required(certificates, None), Alpn::Http2);
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
    let stream = TcpStream::connect(listener.local_addr().expect("bound")).await.expect("connects");
    let accepted = acceptor.accept(listener.accept().await.expect("accepts").0, None);
    let ca = TrustedCas::from_pem(&trusted.certificate).expect("is PEM");
    let (_, connected) = tokio::join!(accepted, connect(stream, ca, host, Alpn::Http2));
    connected.map(drop).map_err(|error| error.to_string())
}

fn now() -> Timestamp {
    Timestamp::EPOCH + Millis::from_duration(UNIX_EPOCH.elapsed().expect("the clock is set"))
}

#[tokio::test]
async fn neither_an_edge_nor_a_stranger_who_shows_the_ca_passes_for_a_core() {
    let [ours, theirs] = [(); 2].map(|()| CertificateAuthority::create(now()).expect("creates"));
    handshake(&ours, &ours, "core/a").await.expect("is a core");
    assert!(handshake(&theirs, &ours, "core/a").await.unwrap_err().contains("another cluster"));
    assert!(handshake(&ours, &ours, "edge/a").await.unwrap_err().contains("not that of a core"));
}

#[tokio::test]
async fn an_edge_does_not_pass_for_a_core_at_the_end_of_a_tunnel() {
    let ours = CertificateAuthority::create(now()).expect("creates");
    for host in ["localhost", "127.0.0.1"] {
        handshake_as(host, &ours, &ours, "core/a").await.expect("is valid for loopback");
        assert!(handshake_as(host, &ours, &ours, "edge/a").await.is_err(), "{host}");
    }
}
