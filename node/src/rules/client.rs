//! Posts alerts to one address of an Alertmanager.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use bytes::Bytes;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::{StatusCode, Uri};
use reqwest::{Body, RequestBuilder};
use tokio::net::lookup_host;
use tokio::time::timeout;
use tributary_config::Alertmanager;
use tributary_link::ClientTls;

use super::lock;
use tributary_http_client::{self as http_client, describe};

const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Client {
    pub(super) config: Alertmanager,
    url: Uri,
    /// The client of each address. `addresses` removes those that are gone.
    clients: Mutex<BTreeMap<SocketAddr, reqwest::Client>>,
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
        let client =
            Client { url: alerts_url(&config).parse()?, config, clients: Mutex::default() };
        client.request(SocketAddr::from(([0; 4], 0))).map(|_| client)
    }

    /// The addresses of the name: those of IPv4, if it has any, since a machine with both kinds would get each alert twice.
    pub(super) async fn addresses(&self) -> Result<Vec<SocketAddr>> {
        let port = self.url.port_u16().unwrap_or(if self.url.scheme_str() == Some("https") {
            443
        } else {
            80
        });
        let found = timeout(TIMEOUT, lookup_host((self.host(), port)))
            .await
            .unwrap_or_else(|late| Err(late.into()));
        let mut addresses = Vec::from_iter(
            found.with_context(|| format!("the name {} cannot be resolved", self.host()))?,
        );
        if addresses.iter().any(SocketAddr::is_ipv4) {
            addresses.retain(SocketAddr::is_ipv4);
        }
        lock(&self.clients).retain(|address, _| addresses.contains(address));
        Ok(addresses)
    }

    /// Connects, and posts `body` unless `may_send` then says otherwise.
    pub(super) async fn post(
        &self,
        address: SocketAddr,
        body: Bytes,
        may_send: impl Future<Output = bool> + Send + 'static,
    ) -> Result<()> {
        let request = self
            .request(address)?
            .header(CONTENT_TYPE, "application/json")
            .header(CONTENT_LENGTH, body.len());
        let body = futures::stream::once(async {
            may_send.await.then_some(body).ok_or("this core no longer evaluates the rules")
        });
        let exchange =
            async { http_client::read(request.body(Body::wrap_stream(body)).send().await?).await };
        let (status, _, text) =
            Box::pin(exchange).await.map_err(|error| anyhow!(describe(error)))?;
        let text = String::from_utf8_lossy(&text).trim().to_owned();
        match status {
            status if status.is_success() => Ok(()),
            StatusCode::BAD_REQUEST
            | StatusCode::PAYLOAD_TOO_LARGE
            | StatusCode::UNPROCESSABLE_ENTITY => Err(Refused(text).into()),
            status => bail!("it answers {status}: {text}"),
        }
    }

    /// Reads the secret each time, so that it can be changed.
    fn request(&self, address: SocketAddr) -> Result<RequestBuilder> {
        let read = |file: &str| {
            std::fs::read_to_string(file).with_context(|| format!("cannot read {file}"))
        };
        let Alertmanager { url, username, password_file, token_file, ca_file, .. } = &self.config;
        let client = match lock(&self.clients).entry(address) {
            Entry::Occupied(known) => known.get().clone(),
            Entry::Vacant(new) => {
                let builder = http_client::builder(
                    url,
                    &ClientTls { ca_file: ca_file.clone(), ..ClientTls::default() },
                )?;
                new.insert(
                    builder.no_proxy().resolve(self.host(), address).timeout(TIMEOUT).build()?,
                )
                .clone()
            }
        };
        let request = client.post(self.url.to_string());
        Ok(match (password_file.as_str(), token_file.as_str()) {
            ("", "") => request,
            ("", file) => request.bearer_auth(read(file)?.trim()),
            (file, _) => request.basic_auth(username, Some(read(file)?.trim())),
        })
    }

    fn host(&self) -> &str {
        self.url.host().unwrap_or_default().trim_matches(['[', ']'])
    }
}
