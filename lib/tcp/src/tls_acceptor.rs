//! Accepts connections with or without TLS. The first byte tells which of the two a client speaks.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use rustls::ServerConfig;
use rustls::server::{Acceptor, NoServerSessionStorage, WebPkiClientVerifier};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;
use tributary_access::Principal;
use tributary_tls::{Alpn, ClientCertificates, ServerCertificates, provider};

use crate::second_protocol::SecondProtocol;

/// The first byte of a TLS handshake.
const HANDSHAKE: u8 = 0x16;
const NEEDS_TLS: &str = "this port speaks TLS: use https://, and trust the node's certificate or 'tributary ctl ca show'\n";
/// How long the rest of a rejected request is read. Closing a connection with unread bytes resets
/// it, and the client would lose the response.
const DISCARD_TIMEOUT: Duration = Duration::from_millis(500);

/// Whether a port speaks TLS.
#[derive(Clone, Debug, Default)]
pub enum TlsPolicy {
    #[default]
    Off,
    Optional(Arc<ServerCertificates>),
    Required(Arc<ServerCertificates>, Option<Arc<ClientCertificates>>),
}

#[derive(Clone)]
pub struct TlsAcceptor {
    tls: Option<Arc<ServerConfig>>,
    is_required: bool,
    clients: Option<Arc<ClientCertificates>>,
}

impl TlsAcceptor {
    pub fn new(policy: &TlsPolicy, alpn: Alpn) -> Self {
        let (certificates, clients) = match policy {
            TlsPolicy::Off => return TlsAcceptor { tls: None, is_required: false, clients: None },
            TlsPolicy::Optional(certificates) => (certificates, None),
            TlsPolicy::Required(certificates, clients) => (certificates, clients.clone()),
        };
        let verifier = clients.as_ref().map(|clients| clients.verifier());
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("the provider has all versions")
            .with_client_cert_verifier(
                verifier.unwrap_or_else(WebPkiClientVerifier::no_client_auth),
            )
            .with_cert_resolver(certificates.clone());
        if clients.is_some() {
            // A resumed session would keep the certificate with which it began.
            config.session_storage = Arc::new(NoServerSessionStorage {});
        }
        config.alpn_protocols = alpn.names();
        TlsAcceptor {
            tls: Some(Arc::new(config)),
            is_required: matches!(policy, TlsPolicy::Required(..)),
            clients,
        }
    }

    /// The rights of the certificate that the client of an accepted connection has presented.
    pub(crate) fn principal(&self, stream: &Stream) -> Option<Principal> {
        let Stream::Tls(tls) = stream else { return None };
        self.clients.as_ref()?.principal(tls.get_ref().1.peer_certificates()?.first()?)
    }

    /// Makes the handshake, or tells a client without TLS that it needs one. Returns `None` if the
    /// connection was passed to the `second` protocol. The caller must set a timeout.
    pub async fn accept(
        &self,
        stream: TcpStream,
        second: Option<&dyn SecondProtocol>,
    ) -> io::Result<Option<Stream>> {
        let Some(tls) = &self.tls else { return Ok(Some(Stream::Plain(stream))) };
        let mut first = [0; 3];
        if stream.peek(&mut first).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if first[0] == HANDSHAKE {
            let address = stream.peer_addr()?;
            let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
            if let Some(second) = second
                && second.is_requested(&start.client_hello())
            {
                second.accept(start, address).await;
                return Ok(None);
            }
            return Ok(Some(Stream::Tls(Box::new(start.into_stream(tls.clone()).await?))));
        }
        if !self.is_required {
            return Ok(Some(Stream::Plain(stream)));
        }
        refuse(stream, &first == b"PRI").await?;
        Err(io::Error::new(io::ErrorKind::InvalidData, "the client does not speak TLS"))
    }
}

async fn refuse(mut stream: TcpStream, is_http2: bool) -> io::Result<()> {
    let length = NEEDS_TLS.len();
    let head = if is_http2 {
        // Empty SETTINGS, and GOAWAY with the code INADEQUATE_SECURITY. The text is its debug data,
        // which gRPC shows.
        let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
        let go_away = [0, 0, 8 + length as u8, 7, 0, 0, 0, 0, 0];
        [&settings[..], &go_away, &[0, 0, 0, 0, 0, 0, 0, 0xc]].concat()
    } else {
        let fields =
            format!("content-type: text/plain\r\ncontent-length: {length}\r\nconnection: close");
        format!("HTTP/1.1 400 Bad Request\r\n{fields}\r\n\r\n").into_bytes()
    };
    stream.write_all(&[&head, NEEDS_TLS.as_bytes()].concat()).await?;
    stream.shutdown().await?;
    let _ = timeout(DISCARD_TIMEOUT, tokio::io::copy(&mut stream, &mut tokio::io::sink())).await;
    Ok(())
}

/// An accepted connection.
pub enum Stream {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

impl Stream {
    /// Whether the client has made a TLS handshake without asking for HTTP/2.
    pub fn is_tls_with_http1(&self) -> bool {
        matches!(self, Stream::Tls(tls) if tls.get_ref().1.alpn_protocol() != Some(b"h2"))
    }
}

/// Calls a method of the stream inside.
macro_rules! forward {
    ($stream:ident.$method:ident($($argument:expr),*)) => {
        match $stream.get_mut() {
            Stream::Plain(inner) => Pin::new(inner).$method($($argument),*),
            Stream::Tls(inner) => Pin::new(inner).$method($($argument),*),
        }
    };
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        forward!(self.poll_read(cx, buffer))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        forward!(self.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        forward!(self.poll_write_vectored(cx, bytes))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        forward!(self.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        forward!(self.poll_shutdown(cx))
    }
}
