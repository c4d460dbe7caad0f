//! The HTTP client for a target of remote write.
//!
//! Responses that show a wrong address or credential are retried, although the protocol forbids
//! that: they would drop all samples, and an operator can correct them.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use async_trait::async_trait;
use bytes::Bytes;
use reqwest::{Client, RequestBuilder};
use tributary_client::placeholders::fill_in;
use tributary_config::RemoteWrite;
use tributary_http_client::{self as http_client, describe};
use tributary_model::Tenant;
use tributary_prometheus::Version;
use tributary_query::parse_selector;
use tributary_rules::{Delivery, RemoteWriteClient, RemoteWriteTarget};

const TIMEOUT: Duration = Duration::from_secs(30);
const MAX_REASON_CHARS: usize = 300;

struct HttpTarget {
    client: Client,
    config: RemoteWrite,
}

pub(crate) fn remote_write_target(name: &str, config: &RemoteWrite) -> Result<RemoteWriteTarget> {
    let target = HttpTarget {
        client: http_client::builder(&config.url, &config.tls)?.timeout(TIMEOUT).build()?,
        config: config.clone(),
    };
    // A secret that cannot be read is reported at the start.
    drop(target.request()?);
    Ok(RemoteWriteTarget {
        name: name.into(),
        tenant: Tenant::new(&config.tenant)?,
        selectors: config
            .selectors
            .iter()
            .map(|selector| parse_selector(selector))
            .collect::<Result<_, _>>()?,
        version: config.version,
        delay: config.delay.get(),
        max_wait: config.max_wait.get(),
        resend: config.resend.get(),
        client: Arc::new(target),
    })
}

impl HttpTarget {
    /// Secrets are read for each request, since tokens in files are replaced often.
    fn request(&self) -> Result<RequestBuilder> {
        let RemoteWrite { url, version, headers, tenant, .. } = &self.config;
        let request = version
            .headers()
            .into_iter()
            .fold(self.client.post(url), |request, (name, value)| request.header(name, value));
        headers.iter().try_fold(request, |request, (name, value)| {
            Ok(request.header(name, fill_in(value)?.replace(Tenant::PLACEHOLDER, tenant)))
        })
    }
}

#[async_trait]
impl RemoteWriteClient for HttpTarget {
    async fn send(&self, body: Bytes) -> Delivery {
        let request = match self.request() {
            Ok(request) => request.body(body),
            Err(error) => return Delivery::Failed(format!("{error:#}")),
        };
        let (status, headers, body) =
            match async { http_client::read(request.send().await?).await }.await {
                Ok(answer) => answer,
                Err(error) => return Delivery::Failed(describe(error)),
            };
        let text =
            String::from_iter(String::from_utf8_lossy(&body).trim().chars().take(MAX_REASON_CHARS));
        let is_web_page = headers
            .get("content-type")
            .is_some_and(|kind| kind.as_bytes().starts_with(b"text/html"));
        let confirms = headers.keys().any(|name| {
            name.as_str().starts_with("x-prometheus-remote-write-")
                && name.as_str().ends_with("-written")
        });
        let failed =
            |advice: &str| Delivery::Failed(format!("it answers {status}{advice}: {text}"));
        match status.as_u16() {
            ..500 if is_web_page => failed(", so check the url"),
            400 if http_client::is_wrong_address(&text) => failed(", so check the url"),
            200..300 | 400 | 415 if self.config.version == Version::Two && !confirms => {
                failed(r#" without the headers of remote write 2.0, so set version: "1.0""#)
            }
            200..300 => Delivery::Accepted,
            413 => Delivery::TooLarge(format!("it answers {status}: {text}")),
            400 | 409 | 422 => Delivery::Rejected(format!("it answers {status}: {text}")),
            401 | 403 => failed(", so check the headers"),
            300..400 | 404 | 405 => {
                failed(", so check the url, and that the server accepts remote write")
            }
            _ => failed(""),
        }
    }
}
