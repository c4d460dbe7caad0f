//! Posts alerts to one address of an Alertmanager.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::Uri;
use parking_lot::Mutex;
use tokio::net::lookup_host;
use tokio::time::timeout;
use tributary_config::Alertmanager;
use tributary_http_client::{Endpoint, Request, SettingsError, is_https};
use tributary_rules::{AlertmanagerClient, AlertmanagerTarget};
use tributary_runtime::{Cause, Outcome};

const RESOLVE_TIMEOUT: Duration = Duration::from_secs(10);
/// The placeholder address of a target whose name is not resolved here: an Alertmanager behind a
/// proxy, which resolves the name itself, or a webhook, which has to get each alert only once.
const BEHIND_PROXY: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

struct Client {
    config: Alertmanager,
    url: Uri,
    is_webhook: bool,
    /// The endpoint of each address. `addresses` removes those that are gone.
    endpoints: Mutex<BTreeMap<SocketAddr, Arc<Endpoint>>>,
}

pub(crate) fn alerts_url(config: &Alertmanager) -> String {
    format!("{}/api/v2/alerts", config.url.trim_end_matches('/'))
}

pub(crate) fn alertmanager_target(config: &Alertmanager) -> Result<AlertmanagerTarget> {
    target(config, &alerts_url(config), false)
        .with_context(|| format!("the Alertmanager {}", config.url))
}

pub(crate) fn webhook_target(config: &Alertmanager) -> Result<AlertmanagerTarget> {
    let url: Uri = config.url.parse()?;
    // The path of a webhook is often its secret, and logs and metrics name the target.
    let name = format!("the webhook at {}", url.host().unwrap_or_default());
    let target = target(config, &config.url, true).context(name.clone())?;
    Ok(AlertmanagerTarget { url: name, ..target })
}

fn target(config: &Alertmanager, url: &str, is_webhook: bool) -> Result<AlertmanagerTarget> {
    let url = url.parse()?;
    let client = Client { url, config: config.clone(), is_webhook, endpoints: Mutex::default() };
    // A file that cannot be read is reported at the start.
    client.endpoint(BEHIND_PROXY)?;
    Ok(AlertmanagerTarget {
        url: config.url.clone(),
        tenants: config.tenants.clone(),
        is_webhook,
        client: Arc::new(client),
    })
}

#[async_trait]
impl AlertmanagerClient for Client {
    /// Resolves the Alertmanager's host name. Returns only the IPv4 addresses if there are any,
    /// since a machine with both kinds would get each alert twice.
    async fn addresses(&self) -> io::Result<Vec<SocketAddr>> {
        if self.is_webhook || !self.config.proxy_url.is_empty() {
            return Ok(vec![BEHIND_PROXY]);
        }
        let port = self.url.port_u16().unwrap_or(if is_https(&self.config.url) { 443 } else { 80 });
        let found = timeout(RESOLVE_TIMEOUT, lookup_host((self.host(), port)))
            .await
            .unwrap_or_else(|late| Err(late.into()));
        let mut addresses: Vec<_> = found
            .map_err(|error| {
                io::Error::other(format!("the name {} cannot be resolved: {error}", self.host()))
            })?
            .collect();
        if addresses.iter().any(SocketAddr::is_ipv4) {
            addresses.retain(SocketAddr::is_ipv4);
        }
        self.endpoints.lock().retain(|address, _| addresses.contains(address));
        Ok(addresses)
    }

    async fn post(
        &self,
        address: SocketAddr,
        body: Bytes,
        may_send: BoxFuture<'static, bool>,
    ) -> Outcome {
        let endpoint = match self.endpoint(address) {
            Ok(endpoint) => endpoint,
            Err(error) => return Outcome::unavailable(Cause::Credential, error.to_string()),
        };
        let length = body.len().to_string();
        let headers = [("content-type", "application/json"), ("content-length", length.as_str())];
        let request = Request {
            headers: &headers,
            tenant: self.config.tenants.first().map_or("", String::as_str),
            body: vec![body],
            may_send: Some(may_send),
            ..Request::default()
        };
        endpoint.send(request).await.map_or_else(|failure| failure, |response| response.outcome())
    }
}

impl Client {
    /// Returns the endpoint for one address of the Alertmanager, and creates it at its first use. A
    /// proxy from the environment is not used, because it would choose one of the addresses.
    fn endpoint(&self, address: SocketAddr) -> Result<Arc<Endpoint>, SettingsError> {
        match self.endpoints.lock().entry(address) {
            Entry::Occupied(known) => Ok(known.get().clone()),
            Entry::Vacant(new) => {
                let host = self.host().to_owned();
                let settings = self.config.endpoint_settings();
                let has_proxy = !self.config.proxy_url.is_empty();
                let endpoint =
                    Endpoint::with_client(&self.url.to_string(), settings, move |client| {
                        if has_proxy {
                            client
                        } else if address == BEHIND_PROXY {
                            // The proxy of a site is in the way when the site is cut off.
                            client.no_proxy()
                        } else {
                            client.no_proxy().resolve(&host, address)
                        }
                    })?;
                Ok(new.insert(Arc::new(endpoint)).clone())
            }
        }
    }

    fn host(&self) -> &str {
        self.url.host().unwrap_or_default().trim_matches(['[', ']'])
    }
}
