//! Connects to the admin port of a core.

use std::io;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};
use tributary_link::SystemNetwork;
use tributary_tls::Alpn;
use tributary_tls::pki::{CORE_DNS_NAME, TrustedCas};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Connects to the admin port of a core. If there is a `ca`, it uses TLS, and the core must have a
/// certificate from that CA.
pub async fn connect(address: &str, ca: Option<TrustedCas>) -> Result<Channel> {
    if address.rsplit_once(':').is_none_or(|(_, port)| port.parse::<u16>().is_err()) {
        bail!("{address:?} is not the address of an admin port, such as localhost:7444");
    }
    // Without TLS, a proxy would see the API key.
    let Some(ca) = ca else {
        return channel(tributary_link::connect_directly(address).await?).await;
    };
    let network = SystemNetwork::from_env();
    let failure = match secure(network.connect(address).await?, address, ca).await {
        Ok(channel) => return Ok(channel),
        Err(failure) => failure,
    };
    // The proxy may intercept TLS, and be meant only for the internet.
    if network.proxy_for(address).is_some()
        && let Ok(stream) = tributary_link::connect_directly(address).await
    {
        return secure(stream, address, ca).await;
    }
    Err(failure)
}

async fn secure(stream: TcpStream, address: &str, ca: TrustedCas) -> Result<Channel> {
    let handshake = Box::pin(tributary_tls::connect(stream, ca, CORE_DNS_NAME, Alpn::Http2));
    let stream = timeout(HANDSHAKE_TIMEOUT, handshake).await.with_context(|| {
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
