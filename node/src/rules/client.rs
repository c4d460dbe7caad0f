//! Posts alerts to one address of an Alertmanager.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::{StatusCode, Uri};
use parking_lot::Mutex;
use reqwest::{Body, RequestBuilder};
use tokio::net::lookup_host;
use tokio::time::timeout;
use tributary_config::Alertmanager;
use tributary_http_client::{self as http_client, describe};
use tributary_link::ClientTls;
use tributary_rules::{AlertmanagerClient, AlertmanagerTarget, Delivery};

const TIMEOUT: Duration = Duration::from_secs(10);

struct Client {
    config: Alertmanager,
    url: Uri,
    /// The client of each address. `addresses` removes those that are gone.
    clients: Mutex<BTreeMap<SocketAddr, reqwest::Client>>,
}

pub(crate) fn alerts_url(config: &Alertmanager) -> String {
    format!("{}/api/v2/alerts", config.url.trim_end_matches('/'))
}

pub(crate) fn alertmanager_target(config: &Alertmanager) -> Result<AlertmanagerTarget> {
    let url = alerts_url(config).parse()?;
    let client = Client { url, config: config.clone(), clients: Mutex::default() };
    // A file that cannot be read is reported at the start.
    drop(client.request(SocketAddr::from(([0; 4], 0)))?);
    Ok(AlertmanagerTarget {
        url: config.url.clone(),
        tenants: config.tenants.clone(),
        client: Arc::new(client),
    })
}

#[async_trait]
impl AlertmanagerClient for Client {
    /// The addresses of the name: those of IPv4, if it has any, since a machine with both kinds
    /// would get each alert twice.
    async fn addresses(&self) -> io::Result<Vec<SocketAddr>> {
        let port = self.url.port_u16().unwrap_or(if self.url.scheme_str() == Some("https") {
            443
        } else {
            80
        });
        let found = timeout(TIMEOUT, lookup_host((self.host(), port)))
            .await
            .unwrap_or_else(|late| Err(late.into()));
        let mut addresses = Vec::from_iter(found.map_err(|error| {
            io::Error::other(format!("the name {} cannot be resolved: {error}", self.host()))
        })?);
        if addresses.iter().any(SocketAddr::is_ipv4) {
            addresses.retain(SocketAddr::is_ipv4);
        }
        self.clients.lock().retain(|address, _| addresses.contains(address));
        Ok(addresses)
    }

    async fn post(
        &self,
        address: SocketAddr,
        body: Bytes,
        may_send: BoxFuture<'static, bool>,
    ) -> Delivery {
        let request = match self.request(address) {
            Ok(request) => request,
            Err(error) => return Delivery::Failed(format!("{error:#}")),
        };
        let request =
            request.header(CONTENT_TYPE, "application/json").header(CONTENT_LENGTH, body.len());
        let body = futures::stream::once(async {
            may_send.await.then_some(body).ok_or("this core no longer evaluates the rules")
        });
        let exchange =
            async { http_client::read(request.body(Body::wrap_stream(body)).send().await?).await };
        let (status, _, text) = match Box::pin(exchange).await {
            Ok(response) => response,
            Err(error) => return Delivery::Failed(describe(error)),
        };
        let text = String::from_utf8_lossy(&text).trim().to_owned();
        match status {
            status if status.is_success() => Delivery::Accepted,
            StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY => Delivery::Rejected(text),
            StatusCode::PAYLOAD_TOO_LARGE => Delivery::TooLarge(text),
            status => Delivery::Failed(format!("it answers {status}: {text}")),
        }
    }
}

impl Client {
    /// Reads the secret each time, so that it can be changed.
    fn request(&self, address: SocketAddr) -> Result<RequestBuilder> {
        let read = |file: &str| {
            std::fs::read_to_string(file).with_context(|| format!("cannot read {file}"))
        };
        let Alertmanager { url, username, password_file, token_file, ca_file, .. } = &self.config;
        let client = match self.clients.lock().entry(address) {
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
