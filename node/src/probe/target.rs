//! The targets of probes, and their results.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use http::Method;
use http::header::{CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, HOST};
use reqwest::RequestBuilder;
use tributary_http_client::{self as http_client, Response, root_cause};
use tributary_model::{Labels, Signal};
use tributary_time::Timestamp;
use tributary_tls::pki::NODE_DNS_NAME;
use tributary_tls::{Alpn, ClientTls, ServerCertificates, client_config};

#[derive(Clone, Debug)]
pub struct Target {
    method: Method,
    address: SocketAddr,
    path: String,
    key: Option<String>,
    /// The node's certificates, if the port speaks TLS. Their CA can change.
    tls: Option<Arc<ServerCertificates>>,
    /// The labels of the target's samples: `job`, `instance` and others.
    pub labels: Labels,
}

impl Target {
    /// An endpoint that is expected to respond to HEAD with a status of 2xx.
    pub fn page(job: &str, address: SocketAddr, path: &str) -> Self {
        let labels = Labels::from_pairs([("job", job), ("instance", &address.to_string())]);
        Target { method: Method::HEAD, address, path: path.into(), key: None, tls: None, labels }
    }

    /// An OTLP/HTTP receiver, which is expected to accept a request without spans. The probe sends
    /// such a request because the receiver would count a request that is not valid OTLP as
    /// rejected.
    pub fn receiver(job: &str, address: SocketAddr) -> Self {
        Target { method: Method::POST, ..Target::page(job, address, Signal::Traces.http_path()) }
    }

    /// Sends an API key with each probe, over TLS if there are certificates.
    pub fn with_credentials(mut self, key: &str, tls: Option<Arc<ServerCertificates>>) -> Self {
        self.key = Some(key.into());
        self.tls = tls;
        self
    }

    pub fn with_label(mut self, name: &str, value: &str) -> Self {
        self.labels.set(name, value);
        self
    }

    pub fn url(&self) -> String {
        format!("{}://{}{}", self.scheme(), self.address, self.path)
    }

    pub fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn path(&self) -> &str {
        &self.path
    }

    pub fn job(&self) -> &str {
        self.labels.get("job").unwrap_or_default()
    }

    /// Sends one probe, which succeeds if the response has a status of 2xx. The caller must set a
    /// timeout.
    pub(super) async fn probe(&self) -> Result<()> {
        let explain = |error: reqwest::Error| {
            if error.is_connect() {
                anyhow!("cannot connect to {}: {}", self.address, root_cause(error))
            } else {
                anyhow!("the connection failed: {}", root_cause(error))
            }
        };
        let response = self.request()?.send().await.map_err(explain)?;
        // An unread body would reset the connection, which the server may log as an error.
        let status = Response::read(response, 0).await.map_err(explain)?.status;
        ensure!(status.is_success(), "server returned HTTP status {}", status.as_u16());
        Ok(())
    }

    /// Builds the request of a probe. Each request has a client of its own, so that it also checks
    /// that the port accepts connections.
    fn request(&self) -> Result<RequestBuilder> {
        let (builder, url) = match self.tls.as_ref().and_then(|certificates| certificates.ca()) {
            // A port presents the certificate of the cluster's CA only for this name.
            Some(ca) => (
                http_client::builder_with_tls(client_config(ca, Alpn::Http1))
                    .resolve(NODE_DNS_NAME, self.address),
                format!("https://{NODE_DNS_NAME}:{}{}", self.address.port(), self.path),
            ),
            None => (http_client::builder(&self.url(), &ClientTls::default())?, self.url()),
        };
        let client = builder.no_proxy().user_agent("tributary-probe").build()?;
        let mut request = client
            .request(self.method.clone(), url)
            .header(HOST, self.address.to_string())
            .header(CONNECTION, "close");
        if self.method == Method::POST {
            // A request without spans is an empty protobuf message.
            request =
                request.header(CONTENT_TYPE, "application/x-protobuf").header(CONTENT_LENGTH, 0);
        }
        if let Some(key) = &self.key {
            request = request.header("X-API-Key", key);
        }
        Ok(request)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetHealth {
    /// The target has not been probed yet.
    Unknown,
    Up,
    Down,
}

impl TargetHealth {
    pub fn as_str(self) -> &'static str {
        match self {
            TargetHealth::Unknown => "unknown",
            TargetHealth::Up => "up",
            TargetHealth::Down => "down",
        }
    }
}

/// A target with the result of its last probe.
#[derive(Clone, Debug)]
pub struct TargetState {
    pub target: Target,
    pub health: TargetHealth,
    /// The reason why the last probe failed. The string is empty if the target is up or has not
    /// been probed yet.
    pub last_error: String,
    pub last_probe: Option<Timestamp>,
    pub last_duration: Duration,
}

impl TargetState {
    pub(super) fn unknown(target: Target) -> Self {
        TargetState {
            target,
            health: TargetHealth::Unknown,
            last_error: String::new(),
            last_probe: None,
            last_duration: Duration::ZERO,
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::routing::post;
    use http::HeaderMap;
    use tributary_runtime::{Clock, Shutdown, SystemClock};
    use tributary_tcp::TlsPolicy;
    use tributary_tls::pki::{CertificateAuthority, NodeKey, PeerName};

    use super::*;
    use crate::process::ports::listen_anywhere;

    #[tokio::test]
    async fn probe_over_tls_sends_its_key_and_trusts_only_the_ca_of_the_cluster() {
        let now = SystemClock.now();
        let ca = CertificateAuthority::create(now).unwrap();
        let key = NodeKey::generate();
        // The certificate of an edge is not valid for the address that is probed.
        let name = PeerName::Edge("north".into());
        let certificates_of = |ca: &CertificateAuthority| {
            let own = ca.server_certificate(&name, &key.public(), &[], now).unwrap();
            let certificates = Arc::<ServerCertificates>::default();
            certificates.set_cluster_certificate(&(own + &ca.certificate), &key.pem()).unwrap();
            certificates
        };

        let receive = |headers: HeaderMap| async move {
            assert_eq!(headers["x-api-key"], "secret");
            assert_eq!(headers[CONTENT_TYPE], "application/x-protobuf");
        };
        let router = Router::new().route("/v1/traces", post(receive));
        let tls = TlsPolicy::Required(certificates_of(&ca), None);
        let options = tributary_http::Options { tls, ..Default::default() };
        let (listener, address) = listen_anywhere().await.unwrap();
        let (_stop, shutdown) = Shutdown::channel();
        tokio::spawn(tributary_http::serve(vec![listener], router, options, shutdown));

        let trusting = |ca: &CertificateAuthority| {
            Target::receiver("edge", address).with_credentials("secret", Some(certificates_of(ca)))
        };
        trusting(&ca).probe().await.unwrap();
        let other = CertificateAuthority::create(now).unwrap();
        let error = trusting(&other).probe().await.unwrap_err().to_string();
        assert!(error.contains("cannot connect") && error.contains("certificate"), "{error}");
    }
}
