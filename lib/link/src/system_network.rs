//! The machine's network, with the HTTP proxy that its environment names.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use async_trait::async_trait;
use http::uri::{Scheme, Uri};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use quinn::Endpoint;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use crate::{ByteStream, Network};

/// The timeout for the TCP handshake with one IP address, which takes one round trip.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a proxy may take to resolve the core's name and to reach it.
const TUNNEL_TIMEOUT: Duration = Duration::from_secs(10);
/// The most bytes of a proxy's response before its body.
const MAX_HEAD_BYTES: usize = 16 << 10;

pub struct SystemNetwork(Matcher);

/// An HTTP proxy that opens tunnels with the method CONNECT.
pub struct Proxy(Intercept);

impl SystemNetwork {
    /// Reads `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY`, also in lower case.
    pub fn from_env() -> Self {
        SystemNetwork(Matcher::from_env())
    }

    /// The proxy for an address, if it has one. `localhost` never has one, since the name would
    /// mean the proxy's machine.
    pub fn proxy_for(&self, address: &str) -> Option<Proxy> {
        let url: Uri = format!("https://{address}").parse().ok()?;
        if url.host() == Some("localhost") {
            return None;
        }
        self.0.intercept(&url).map(Proxy)
    }

    /// Connects through the proxy, or else directly: a node may have a proxy that is only meant for
    /// its destinations on the internet. The connection is only fit for TLS.
    pub async fn connect(&self, address: &str) -> io::Result<TcpStream> {
        let Some(proxy) = self.proxy_for(address) else { return connect_directly(address).await };
        match proxy.tunnel(address).await {
            Ok(stream) => Ok(stream),
            Err(refusal) => connect_directly(address).await.map_err(|_| refusal),
        }
    }
}

#[async_trait]
impl Network for SystemNetwork {
    fn quic_endpoint(&self) -> io::Result<Endpoint> {
        // An IPv6 socket reaches IPv4 addresses too.
        Endpoint::client((Ipv6Addr::UNSPECIFIED, 0).into())
            .or_else(|_| Endpoint::client((Ipv4Addr::UNSPECIFIED, 0).into()))
    }

    async fn connect_tcp(&self, address: &str) -> io::Result<Box<dyn ByteStream>> {
        Ok(Box::new(self.connect(address).await?))
    }

    async fn connect_around_proxy(&self, address: &str) -> Option<Box<dyn ByteStream>> {
        self.proxy_for(address)?;
        Some(Box::new(connect_directly(address).await.ok()?))
    }
}

/// Connects to a core without a proxy.
pub async fn connect_directly(address: &str) -> io::Result<TcpStream> {
    open(address, |error| {
        format!("cannot reach a core at {address}: it is not running, or a firewall blocks TCP to this port: {error}")
    })
    .await
}

async fn open(address: &str, unreachable: impl Fn(io::Error) -> String) -> io::Result<TcpStream> {
    let found = lookup_host(address).await.map_err(|error| {
        io::Error::other(format!("the name in {address} cannot be resolved: {error}"))
    })?;
    let mut failure = io::ErrorKind::AddrNotAvailable.into();
    for socket in found {
        match timeout(CONNECT_TIMEOUT, TcpStream::connect(socket)).await {
            Ok(Ok(stream)) => return stream.set_nodelay(true).map(|()| stream),
            Ok(Err(error)) => failure = error,
            Err(_) => failure = io::ErrorKind::TimedOut.into(),
        }
    }
    Err(io::Error::other(unreachable(failure)))
}

impl Proxy {
    /// The host and the port, without the credentials.
    pub fn address(&self) -> String {
        let url = self.0.uri();
        format!("{}:{}", url.host().unwrap_or_default(), url.port_u16().unwrap_or(80))
    }

    pub async fn tunnel(&self, address: &str) -> io::Result<TcpStream> {
        let proxy = self.address();
        let failure = |what: &str| io::Error::other(format!("the proxy {proxy} {what}"));
        if self.0.uri().scheme() != Some(&Scheme::HTTP) {
            return Err(failure("is not supported: HTTPS_PROXY must begin with http://"));
        }
        let connected = open(&proxy, |error| format!("{proxy}: {error}")).await;
        let mut stream = connected.map_err(|error| {
            io::Error::other(format!(
                "the proxy in HTTPS_PROXY cannot be reached: {error}. Special characters in its password need percent-encoding"
            ))
        })?;
        let status = match timeout(TUNNEL_TIMEOUT, self.ask(&mut stream, address)).await {
            Ok(Ok(status)) => status,
            Ok(Err(error)) => return Err(failure(&format!("gives no valid response: {error}"))),
            Err(_) => return Err(failure(&format!("does not connect to {address} in time"))),
        };
        let advice = match status {
            200..300 => return Ok(stream),
            401 | 407 => {
                "put the right user and password into HTTPS_PROXY, as in http://user:password@host:port. Only Basic authentication is supported"
            }
            403 | 405 => {
                "ask for CONNECT to this host and port to be allowed. Many proxies allow only port 443: if the cores serve that, start the edge with --join HOST:443"
            }
            _ => "it cannot resolve or reach that address, or the core is not running",
        };
        Err(failure(&format!("refuses a tunnel to {address} with status {status}: {advice}")))
    }

    /// Sends the request for a tunnel, and returns the status of the response.
    async fn ask(&self, stream: &mut TcpStream, address: &str) -> io::Result<u16> {
        let credentials = self.0.basic_auth().and_then(|value| value.to_str().ok());
        let credentials = credentials.map(|value| format!("Proxy-Authorization: {value}\r\n"));
        let credentials = credentials.unwrap_or_default();
        let request = format!("CONNECT {address} HTTP/1.1\r\nHost: {address}\r\n{credentials}\r\n");
        stream.write_all(request.as_bytes()).await?;
        // One byte at a time, so that none of the tunnel's bytes is taken.
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") && !head.ends_with(b"\n\n") {
            if head.len() == MAX_HEAD_BYTES {
                return Err(io::Error::other("its headers are too long"));
            }
            head.push(stream.read_u8().await?);
        }
        let head = String::from_utf8_lossy(&head);
        let status = head.strip_prefix("HTTP/1.").and_then(|line| line.get(2..5)?.parse().ok());
        status.ok_or_else(|| io::Error::other("it does not speak HTTP"))
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// Connects to a name that only the proxy knows. Returns the outcome, and the proxy's request.
    async fn connect_through(response: &'static [u8]) -> (Result<u8, String>, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://site:p%40ss@{}", listener.local_addr().unwrap());
        let network = SystemNetwork(Matcher::builder().https(url).build_strict().unwrap());
        let client = async {
            let connected = network.connect("core.invalid:443").await;
            Ok(connected.map_err(|error| error.to_string())?.read_u8().await.unwrap())
        };
        let proxy = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                request.push(stream.read_u8().await.unwrap());
            }
            stream.write_all(response).await.unwrap();
            String::from_utf8(request).unwrap()
        };
        tokio::join!(client, proxy)
    }

    #[tokio::test]
    async fn a_tunnel_has_basic_authentication_and_begins_after_the_headers() {
        let (first_byte, request) = connect_through(b"HTTP/1.0 200 OK\r\nVia: a\r\n\r\nx").await;
        assert_eq!(first_byte, Ok(b'x'));
        assert!(request.starts_with("CONNECT core.invalid:443 HTTP/1.1\r\n"), "{request}");
        assert!(request.contains("Proxy-Authorization: Basic c2l0ZTpwQHNz\r\n"), "{request}");
    }

    #[tokio::test]
    async fn a_refusal_says_what_to_do_and_shows_no_password() {
        for (response, advice) in [
            (&b"HTTP/1.1 407 Denied\r\n\r\n"[..], "user and password"),
            (b"HTTP/1.1 403 Forbidden\r\n\r\n", "only port 443"),
            (b"SSH-2.0\r\n\r\n", "does not speak HTTP"),
            (&[b'x'; MAX_HEAD_BYTES], "too long"),
        ] {
            let error = connect_through(response).await.0.unwrap_err();
            assert!(error.contains(advice) && !error.contains("site"), "{error}");
        }
    }

    #[test]
    fn localhost_and_the_names_in_no_proxy_have_no_proxy() {
        let proxies = Matcher::builder().https("proxy:3128").no(".internal");
        let network = SystemNetwork(proxies.build_strict().unwrap());
        let proxy_for = |address| network.proxy_for(address).map(|proxy| proxy.address());
        assert_eq!(proxy_for("127.0.0.1:7444").as_deref(), Some("proxy:3128"));
        assert_eq!([proxy_for("localhost:7444"), proxy_for("core.internal:443")], [None, None]);
    }
}
