//! Sends OTLP over gRPC or HTTP, and decides from the response whether a request is done, rejected,
//! or has to wait.

mod partial_success;

use std::time::Duration;

use async_trait::async_trait;
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use bytes::BufMut;
use percent_encoding::percent_decode_str;
use prost::Message;
use tonic::Code;
use tributary_forward::{Export, Exporter};
use tributary_http_client::{
    Endpoint, EndpointSettings, Request, Response, SettingsError, is_https,
};
use tributary_receivers::serving::{RetryInfo, RpcStatus};
use tributary_runtime::{Cause, Outcome};

/// The interval of HTTP/2 keep-alive pings. One connection carries all requests, so a dead one has
/// to be noticed. gRPC servers reject pings that are more frequent.
const PING_EVERY: Duration = Duration::from_secs(300);
const GRPC_PREFIX_BYTES: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Grpc,
    Http,
}

/// The [`Exporter`] for a server that takes OTLP.
pub struct OtlpExporter {
    endpoint: Endpoint,
    protocol: Protocol,
}

impl OtlpExporter {
    pub fn new(
        url: &str,
        protocol: Protocol,
        settings: EndpointSettings,
    ) -> Result<Self, SettingsError> {
        let has_tls = is_https(url);
        let endpoint = Endpoint::with_client(url, settings, move |client| {
            let client = client.http2_keep_alive_interval(PING_EVERY);
            match protocol {
                Protocol::Http => client,
                Protocol::Grpc if has_tls => client.http2_prior_knowledge(),
                // Without TLS there is no tunnel, and a proxy would not understand HTTP/2.
                Protocol::Grpc => client.http2_prior_knowledge().no_proxy(),
            }
        })?;
        Ok(OtlpExporter { endpoint, protocol })
    }
}

#[async_trait]
impl Exporter for OtlpExporter {
    async fn export(&self, export: &Export) -> Outcome {
        let Export { signal, tenant, body, is_gzip } = export;
        let mut headers = Vec::new();
        let mut request = Request { tenant: tenant.as_str(), ..Request::default() };
        match self.protocol {
            Protocol::Http => {
                headers.push(("content-type", "application/x-protobuf"));
                headers.extend(is_gzip.then_some(("content-encoding", "gzip")));
                request.path = signal.http_path();
            }
            Protocol::Grpc => {
                headers.extend([("content-type", "application/grpc"), ("te", "trailers")]);
                headers.extend(is_gzip.then_some(("grpc-encoding", "gzip")));
                request.path = signal.grpc_path();
                let mut prefix = vec![u8::from(*is_gzip)];
                prefix.put_u32(body.len() as u32);
                request.body.push(prefix.into());
            }
        }
        request.headers = &headers;
        request.body.push(body.clone());
        match (self.endpoint.send(request).await, self.protocol) {
            (Err(failure), _) => failure,
            (Ok(response), Protocol::Http) => http_outcome(response),
            (Ok(response), Protocol::Grpc) => grpc_outcome(response),
        }
    }
}

fn http_outcome(mut response: Response) -> Outcome {
    if response.header("content-type").contains("protobuf") {
        if response.status.is_success() {
            let is_gzip = response.header("content-encoding") == "gzip";
            return accepted(&response, &response.body, is_gzip);
        }
        if let Ok(status) = RpcStatus::decode(&*response.body) {
            response.body = status.message.into();
        }
    }
    // OTLP does not retry this status.
    if response.status == 500 {
        return Outcome::Rejected { reason: response.problem() };
    }
    response.outcome()
}

/// Interprets a gRPC response. The status is read here, because tonic's own parser panics if its
/// details are malformed.
fn grpc_outcome(mut response: Response) -> Outcome {
    let Ok(code) = response.header("grpc-status").parse().map(Code::from_i32) else {
        let what =
            format!("{} without a status of gRPC, so it may need protocol: http", response.status);
        return match response.status.as_u16() {
            401 | 403 | 413 | 429 | 502..=504 => http_outcome(response),
            _ => response.unavailable(Cause::Address, &what, None),
        };
    };
    if code == Code::Ok {
        let message = response.body.get(GRPC_PREFIX_BYTES..).unwrap_or_default();
        return accepted(&response, message, response.body.starts_with(&[1]));
    }
    response.body = percent_decode_str(response.header("grpc-message")).collect::<Vec<_>>().into();
    let text = response.text();
    let details = STANDARD_NO_PAD
        .decode(response.header("grpc-status-details-bin").trim_end_matches('='))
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
    response.unavailable(cause, &format!("{code:?}"), retry_after)
}

fn accepted(response: &Response, message: &[u8], is_gzip: bool) -> Outcome {
    let partial = partial_success::read(message, is_gzip);
    Outcome::Accepted {
        rejected: partial.rejected_spans.max(0) as u64,
        reason: response.quote(&partial.error_message),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use bytes::Bytes;
    use flate2::Compression;
    use flate2::write::GzEncoder;
    use http::header::CONTENT_TYPE;
    use http::{HeaderMap, HeaderValue, StatusCode};
    use opentelemetry_proto::tonic::collector::trace::v1::{
        ExportTracePartialSuccess, ExportTraceServiceResponse,
    };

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
            (500, "text/plain", "", "rejected"),
            (503, "text/plain", "", "waits"),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
            assert_eq!(
                kind(http_outcome(Response::new(
                    StatusCode::from_u16(status).unwrap(),
                    headers,
                    body.into()
                ))),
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
                kind(grpc_outcome(Response::new(
                    StatusCode::OK,
                    headers.into_iter().collect(),
                    Bytes::new()
                ))),
                expected,
                "{code}"
            );
        }
    }

    #[test]
    fn rejected_items_are_counted_in_a_response_that_is_compressed_or_cut() {
        for (repeats, is_gzip) in [(1, false), (1, true), (10_000, false), (10_000, true)] {
            let error_message: String = (0..repeats).map(|n| format!("too old {n};")).collect();
            let partial = ExportTracePartialSuccess { rejected_spans: 3, error_message };
            let mut message =
                ExportTraceServiceResponse { partial_success: Some(partial) }.encode_to_vec();
            if is_gzip {
                let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
                encoder.write_all(&message).unwrap();
                message = encoder.finish().unwrap();
            }
            let mut body = vec![u8::from(is_gzip)];
            body.put_u32(message.len() as u32);
            body.extend(message);
            body.truncate(Request::default().max_response_bytes);
            let mut headers = HeaderMap::new();
            headers.insert("grpc-status", HeaderValue::from_static("0"));
            let outcome = grpc_outcome(Response::new(StatusCode::OK, headers, body.into()));
            let Outcome::Accepted { rejected, reason } = outcome else { panic!("{outcome:?}") };
            assert_eq!(rejected, 3);
            assert!(reason.starts_with("too old 0;"), "{reason}");
        }
    }
}
