//! Sends OTLP over gRPC or HTTP, and decides from the response whether a request is done, rejected,
//! or has to wait.
//!
//! OTLP says which responses are retried. Those that show a wrong address or credential are retried
//! too, although it forbids that: they would reject all data, and an operator can correct them.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use bytes::{BufMut, Bytes};
use http::header::{CONTENT_ENCODING, CONTENT_TYPE, RETRY_AFTER, TE};
use http::{HeaderMap, HeaderValue, StatusCode};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use percent_encoding::percent_decode_str;
use prost::Message;
use reqwest::{Client, Proxy};
use thiserror::Error;
use tonic::Code;
use tributary_forward::{Cause, Export, Exporter, Outcome};
use tributary_http_client::{self as http_client, TlsError, describe};
use tributary_link::ClientTls;
use tributary_model::Tenant;
use tributary_receivers::serving::{RetryInfo, RpcStatus};

/// A request may take this long, and the time that its body needs on a slow link which other
/// requests share.
const TIMEOUT: Duration = Duration::from_secs(30);
const SLOWEST_BYTES_PER_SECOND: u64 = 16 << 10;
/// A connection of HTTP/2 carries all requests, so a dead one has to be noticed. gRPC servers
/// reject pings that are more frequent.
const PING_EVERY: Duration = Duration::from_secs(300);
const GRPC_PREFIX_BYTES: usize = 5;
const MAX_REASON_CHARS: usize = 300;

/// How a destination is reached. The secrets in `headers` and `proxy` must be filled in.
pub struct Options {
    pub endpoint: String,
    pub protocol: Protocol,
    /// The headers of each request. Their values may contain [`Tenant::PLACEHOLDER`].
    pub headers: BTreeMap<String, String>,
    pub tls: ClientTls,
    /// The URL of a proxy. If it is empty, the environment's variables name the proxy.
    pub proxy: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Grpc,
    Http,
}

/// Why an exporter cannot be created. No message quotes a value, since it may be a secret.
#[derive(Debug, Error)]
pub enum OptionsError {
    #[error("the header {0} has a line break or a control character")]
    Header(String),
    #[error("the proxy is not a URL: a password in it has to be percent-encoded")]
    Proxy,
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Client(#[from] reqwest::Error),
}

/// The [`Exporter`] for a server that takes OTLP.
pub struct OtlpExporter {
    client: Client,
    endpoint: String,
    protocol: Protocol,
    headers: BTreeMap<String, String>,
}

impl OtlpExporter {
    pub fn new(options: Options) -> Result<Self, OptionsError> {
        let Options { endpoint, protocol, headers, tls, proxy } = options;
        for (name, value) in &headers {
            HeaderValue::try_from(value).map_err(|_| OptionsError::Header(name.clone()))?;
        }
        let mut builder =
            http_client::builder(&endpoint, &tls)?.http2_keep_alive_interval(PING_EVERY);
        if protocol == Protocol::Grpc {
            builder = builder.http2_prior_knowledge();
            // Without TLS there is no tunnel, and a proxy would not understand HTTP/2.
            if !http_client::is_https(&endpoint) {
                builder = builder.no_proxy();
            }
        }
        if !proxy.is_empty() {
            builder = builder.proxy(Proxy::all(&proxy).map_err(|_| OptionsError::Proxy)?);
        }
        let endpoint = endpoint.trim_end_matches('/').into();
        Ok(OtlpExporter { client: builder.build()?, endpoint, protocol, headers })
    }

    fn request(
        &self,
        Export { signal, tenant, body, is_gzip }: &Export,
    ) -> reqwest::RequestBuilder {
        let (mut request, encoding) = match self.protocol {
            Protocol::Http => {
                let request = self.client.post(format!("{}{}", self.endpoint, signal.http_path()));
                (
                    request.header(CONTENT_TYPE, "application/x-protobuf").body(body.clone()),
                    CONTENT_ENCODING.as_str(),
                )
            }
            Protocol::Grpc => {
                let mut prefix = vec![u8::from(*is_gzip)];
                prefix.put_u32(body.len() as u32);
                let frames = futures::stream::iter(
                    [prefix.into(), body.clone()].map(Ok::<Bytes, std::convert::Infallible>),
                );
                let request = self
                    .client
                    .post(format!("{}{}", self.endpoint, signal.grpc_path()))
                    .header(TE, "trailers");
                (
                    request
                        .header(CONTENT_TYPE, "application/grpc")
                        .body(reqwest::Body::wrap_stream(frames)),
                    "grpc-encoding",
                )
            }
        };
        if *is_gzip {
            request = request.header(encoding, "gzip");
        }
        self.headers.iter().fold(request, |request, (name, value)| {
            request.header(name, value.replace(Tenant::PLACEHOLDER, tenant.as_str()))
        })
    }
}

#[async_trait]
impl Exporter for OtlpExporter {
    async fn export(&self, export: &Export) -> Outcome {
        let timeout =
            TIMEOUT + Duration::from_secs(export.body.len() as u64 / SLOWEST_BYTES_PER_SECOND);
        let exchange =
            async { http_client::read(self.request(export).timeout(timeout).send().await?).await };
        match (exchange.await, self.protocol) {
            (Err(error), _) => unavailable(Cause::Connection, describe(error), String::new(), None),
            (Ok((status, headers, body)), Protocol::Http) => of_http(status, &headers, &body),
            (Ok((status, headers, body)), Protocol::Grpc) => of_grpc(status, &headers, &body),
        }
    }
}

fn of_http(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> Outcome {
    let content_type = header(headers, CONTENT_TYPE.as_str());
    let is_protobuf = content_type.contains("protobuf");
    let message = RpcStatus::decode(body).ok().filter(|_| is_protobuf).map(|status| status.message);
    let text = shorten(&message.unwrap_or_else(|| String::from_utf8_lossy(body).into()));
    let cause = match status.as_u16() {
        200..300 if content_type.starts_with("text/html") => Cause::Address,
        200..300 => return accepted(if is_protobuf { body } else { &[] }),
        400 if http_client::is_wrong_address(&text) => Cause::Address,
        400 | 413 | 422 | 500 => {
            return Outcome::Rejected { reason: format!("it answers {status}: {text}") };
        }
        401 | 403 | 407 => Cause::Credential,
        402 | 408 | 429 | 502..=504 | 506.. => Cause::Busy,
        _ => Cause::Address,
    };
    let retry_after = header(headers, RETRY_AFTER.as_str()).parse().ok().map(Duration::from_secs);
    let what = if status.is_success() { "with a web page".into() } else { status.to_string() };
    unavailable(cause, format!("it answers {what}"), text, retry_after)
}

/// tonic's own reading of the status panics if its details are malformed.
fn of_grpc(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> Outcome {
    let Ok(code) = header(headers, "grpc-status").parse().map(Code::from_i32) else {
        let reason = format!("it answers {status} without a status of gRPC");
        let text = shorten(&String::from_utf8_lossy(body));
        return match status.as_u16() {
            401 | 403 | 413 | 429 | 502..=504 => of_http(status, headers, body),
            _ => unavailable(Cause::Address, reason, text, None),
        };
    };
    let text = shorten(&percent_decode_str(header(headers, "grpc-message")).decode_utf8_lossy());
    let details = STANDARD_NO_PAD
        .decode(header(headers, "grpc-status-details-bin").trim_end_matches('='))
        .unwrap_or_default();
    let details = RpcStatus::decode(&*details).unwrap_or_default().details;
    let retry = details
        .iter()
        .find(|detail| detail.type_url.ends_with("RetryInfo"))
        .and_then(|detail| RetryInfo::decode(&*detail.value).ok());
    let retry_after = retry.map(|retry| {
        Duration::from_secs(retry.retry_delay.map_or(0, |delay| delay.seconds.max(0) as u64))
    });
    let cause = match code {
        Code::Ok => return accepted(body.get(GRPC_PREFIX_BYTES..).unwrap_or_default()),
        Code::Cancelled
        | Code::DeadlineExceeded
        | Code::Aborted
        | Code::Unavailable
        | Code::DataLoss => Cause::Busy,
        // A server with tonic responds like this to a message above its limit.
        Code::OutOfRange if !text.contains("too large") => Cause::Busy,
        Code::ResourceExhausted if retry_after.is_some() => Cause::Busy,
        Code::Unauthenticated | Code::PermissionDenied => Cause::Credential,
        Code::Unimplemented | Code::NotFound => Cause::Address,
        _ => return Outcome::Rejected { reason: format!("it answers {code:?}: {text}") },
    };
    unavailable(cause, format!("it answers {code:?}"), text, retry_after)
}

fn header<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// The responses of all signals have the same field numbers and types.
fn accepted(response: &[u8]) -> Outcome {
    let partial = ExportTraceServiceResponse::decode(response)
        .unwrap_or_default()
        .partial_success
        .unwrap_or_default();
    Outcome::Accepted {
        rejected: partial.rejected_spans.max(0) as u64,
        reason: shorten(&partial.error_message),
    }
}

fn unavailable(
    cause: Cause,
    reason: String,
    detail: String,
    retry_after: Option<Duration>,
) -> Outcome {
    let advice = match cause {
        Cause::Busy => "",
        Cause::Credential => "; check its headers and tls, or the password of its proxy",
        Cause::Connection => "; check its endpoint, protocol and proxy",
        Cause::Address => "; check its endpoint, protocol and signals",
    };
    Outcome::Unavailable { cause, reason: reason + advice, detail, retry_after }
}

fn shorten(text: &str) -> String {
    text.trim()
        .chars()
        .take(MAX_REASON_CHARS)
        .map(|c| if c.is_control() { ' ' } else { c })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kind(outcome: Outcome) -> &'static str {
        match outcome {
            Outcome::Accepted { .. } => "accepted",
            Outcome::Rejected { .. } | Outcome::TooLarge { .. } => "rejected",
            Outcome::Unavailable { .. } => "waits",
        }
    }

    #[test]
    fn data_waits_for_a_wrong_address_or_credential_and_is_dropped_for_its_content() {
        for (status, content_type, body, expected) in [
            (200, "application/json", "{}", "accepted"),
            (200, "text/html", "<title>Jaeger UI</title>", "waits"),
            (400, "text/plain", "Client sent an HTTP request to an HTTPS server.", "waits"),
            (400, "text/plain", "entry of SSL-proxy for HTTPS is too far behind", "rejected"),
            (401, "text/plain", "", "waits"),
            (404, "text/plain", "", "waits"),
            (413, "text/plain", "", "rejected"),
            (503, "text/plain", "", "waits"),
        ] {
            let headers =
                HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(content_type))]);
            assert_eq!(
                kind(of_http(StatusCode::from_u16(status).unwrap(), &headers, body.as_bytes())),
                expected,
                "{status} {body}"
            );
        }
        for (code, expected) in [
            (Code::InvalidArgument, "rejected"),
            (Code::ResourceExhausted, "rejected"),
            (Code::Unauthenticated, "waits"),
            (Code::Unimplemented, "waits"),
        ] {
            let headers = [
                ("grpc-status", (code as i32).to_string()),
                ("grpc-message", "%ff".into()),
                ("grpc-status-details-bin", "?".into()),
            ];
            let headers = headers
                .map(|(name, value)| (http::HeaderName::from_static(name), value.parse().unwrap()));
            assert_eq!(
                kind(of_grpc(StatusCode::OK, &HeaderMap::from_iter(headers), &[])),
                expected,
                "{code}"
            );
        }
    }
}
