//! Posts alerts to one address of an Alertmanager.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HOST, USER_AGENT};
use http::{Request, StatusCode, Uri};
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::rt::TokioIo;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tributary_config::Alertmanager;

const TIMEOUT: Duration = Duration::from_secs(10);
/// How much of a refusal is read, in bytes.
const MAX_ANSWER_BYTES: usize = 4 << 10;

pub(super) struct Client {
    pub(super) config: Alertmanager,
    url: Uri,
    tls: Option<TlsConnector>,
}

/// The Alertmanager has refused the alerts for their content, so sending them again does not help.
#[derive(Debug, thiserror::Error)]
#[error("the Alertmanager refuses some alerts: {0}")]
pub(super) struct Refused(String);

pub(crate) fn alerts_url(config: &Alertmanager) -> String {
    format!("{}/api/v2/alerts", config.url.trim_end_matches('/'))
}

impl Client {
    /// Checks that the files of the configuration can be read.
    pub(super) fn new(config: Alertmanager) -> Result<Self> {
        let url: Uri = alerts_url(&config).parse()?;
        let tls =
            (url.scheme_str() == Some("https")).then(|| connector(&config.ca_file)).transpose()?;
        let client = Client { config, url, tls };
        client.authorization().map(|_| client)
    }

    /// The addresses of the name: those of IPv4, if it has any, since a machine with both kinds would get each alert twice.
    pub(super) async fn addresses(&self) -> Result<Vec<SocketAddr>> {
        let port = self.url.port_u16().unwrap_or(if self.tls.is_some() { 443 } else { 80 });
        let found = timeout(TIMEOUT, lookup_host((self.host(), port)))
            .await
            .unwrap_or_else(|late| Err(late.into()));
        let mut addresses = Vec::from_iter(
            found.with_context(|| format!("the name {} cannot be resolved", self.host()))?,
        );
        if addresses.iter().any(SocketAddr::is_ipv4) {
            addresses.retain(SocketAddr::is_ipv4);
        }
        Ok(addresses)
    }

    /// Connects, and posts `body` unless `may_send` then says otherwise.
    pub(super) async fn post(
        &self,
        address: SocketAddr,
        body: Bytes,
        may_send: impl Future<Output = bool>,
    ) -> Result<()> {
        let post = async {
            let stream = TcpStream::connect(address).await.context("cannot connect")?;
            let Some(tls) = &self.tls else { return self.exchange(stream, body, may_send).await };
            let stream = tls.connect(ServerName::try_from(self.host().to_owned())?, stream).await;
            self.exchange(
                stream.context("the TLS handshake failed; ca_file names the CA to trust")?,
                body,
                may_send,
            )
            .await
        };
        timeout(TIMEOUT, Box::pin(post)).await.context("it does not answer")?
    }

    async fn exchange(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        body: Bytes,
        may_send: impl Future<Output = bool>,
    ) -> Result<()> {
        let mut request = Request::post(self.url.path())
            .header(HOST, self.url.authority().map_or("", |authority| authority.as_str()))
            .header(CONTENT_TYPE, "application/json")
            .header(USER_AGENT, concat!("Tributary/", env!("CARGO_PKG_VERSION")));
        if let Some(authorization) = self.authorization()? {
            request = request.header(AUTHORIZATION, authorization);
        }
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        if !may_send.await {
            return Ok(());
        }
        let exchange = async move {
            let (head, body) =
                sender.send_request(request.body(Full::new(body))?).await?.into_parts();
            let text = Limited::new(body, MAX_ANSWER_BYTES)
                .collect()
                .await
                .map(http_body_util::Collected::to_bytes)
                .unwrap_or_default();
            let text = String::from_utf8_lossy(&text).trim().to_owned();
            match head.status {
                status if status.is_success() => Ok(()),
                StatusCode::BAD_REQUEST
                | StatusCode::PAYLOAD_TOO_LARGE
                | StatusCode::UNPROCESSABLE_ENTITY => Err(Refused(text).into()),
                status => bail!("it answers {status}: {text}"),
            }
        };
        // The connection ends once the exchange has dropped its sender.
        tokio::join!(exchange, connection).0
    }

    /// Reads the secret each time, so that it can be changed.
    fn authorization(&self) -> Result<Option<String>> {
        let read = |file: &str| {
            anyhow::Ok(
                std::fs::read_to_string(file)
                    .with_context(|| format!("cannot read {file}"))?
                    .trim()
                    .to_owned(),
            )
        };
        let Alertmanager { username, password_file, token_file, .. } = &self.config;
        if !password_file.is_empty() {
            return Ok(Some(format!(
                "Basic {}",
                STANDARD.encode(format!("{username}:{}", read(password_file)?))
            )));
        }
        (!token_file.is_empty()).then(|| Ok(format!("Bearer {}", read(token_file)?))).transpose()
    }

    fn host(&self) -> &str {
        self.url.host().unwrap_or_default().trim_matches(['[', ']'])
    }
}

fn connector(ca_file: &str) -> Result<TlsConnector> {
    let certificates = if ca_file.is_empty() {
        rustls_native_certs::load_native_certs().certs
    } else {
        CertificateDer::pem_file_iter(ca_file)
            .and_then(Iterator::collect)
            .with_context(|| format!("cannot read {ca_file}"))?
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates);
    ensure!(
        !roots.is_empty(),
        "no certificate authority was found: name a file that has one as ca_file"
    );
    let config = ClientConfig::builder_with_provider(tributary_link::provider());
    Ok(Arc::new(
        config
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth(),
    )
    .into())
}
