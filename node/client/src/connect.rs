//! Connects to the admin port of a core.

use std::io;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};
use tributary_link::pki::{CORE_DNS_NAME, TrustedCas};
use tributary_link::tcp::{self, Alpn};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Makes one connection: with TLS if there is a `ca`, whose certificate the core must have. Errors
/// say what is wrong.
pub async fn connect(address: &str, ca: Option<TrustedCas>) -> Result<Channel> {
    if address.rsplit_once(':').is_none_or(|(_, port)| port.parse::<u16>().is_err()) {
        bail!("{address:?} is not the address of an admin port, such as localhost:7444");
    }
    let found = lookup_host(address)
        .await
        .with_context(|| format!("the name in {address} cannot be resolved"))?;
    let found = Vec::from_iter(found);
    let stream = timeout(CONNECT_TIMEOUT, TcpStream::connect(&found[..])).await;
    let stream = stream.unwrap_or_else(|late| Err(late.into()));
    let stream = stream.with_context(|| format!("cannot reach a core at {address}: it is not running, or a firewall blocks TCP to this port"))?;
    stream.set_nodelay(true)?;
    let Some(ca) = ca else { return channel(stream).await };
    let stream =
        timeout(CONNECT_TIMEOUT, Box::pin(tcp::connect(stream, ca, CORE_DNS_NAME, Alpn::Http2)))
            .await;
    let stream = stream.with_context(|| {
        format!(
            "the core at {address} does not answer: it may still be starting, as its log would say"
        )
    })?;
    channel(Box::new(stream.with_context(|| format!("{address} is not a core of this cluster"))?))
        .await
}

async fn channel(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) -> Result<Channel> {
    let mut stream = Some(TokioIo::new(stream));
    let connector = tower::service_fn(move |_| {
        std::future::ready(
            stream.take().ok_or_else(|| io::Error::other("the connection has ended")),
        )
    });
    Ok(Endpoint::from_static("http://core.tributary").connect_with_connector(connector).await?)
}
