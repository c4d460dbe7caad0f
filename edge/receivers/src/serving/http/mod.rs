//! OTLP over HTTP: `POST` of protobuf or JSON to `/v1/traces`, `/v1/metrics` and `/v1/logs`.
//!
//! A response has the content type of its request. The body of an error response is a
//! `google.rpc.Status`. Requests of remote write are passed on to their own handler.

use std::sync::Arc;

use bytes::Bytes;
use h2::server::SendResponse;
use http::header::{ACCEPT_ENCODING, ALLOW, CONTENT_TYPE, EXPECT, RETRY_AFTER, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
pub(crate) use tasks::Tasks;
use tokio::time::timeout;
use tributary_model::{Encoding, Signal};
use tributary_runtime::injected_bugs::{self, InjectedBug};

use crate::serving::body::{Body, Coding, DecodedBody};
use crate::serving::catch_panic::catch_panic;
use crate::serving::export::AdmittedRequest;
use crate::serving::read_timeout::{BodyReadTimeout, DISCARD_TIMEOUT};
use crate::serving::reject_reason::RejectReason;
use crate::serving::remote_write::{WRITE_PATHS, WriteHandler};
use crate::serving::response::ExportResponse;
use crate::serving::service::{CallOutcome, Service};
use crate::serving::status::RpcStatus;

mod tasks;

const SUPPORTED_CONTENT_TYPES: &str = "application/x-protobuf or application/json";

pub(crate) async fn answer_http1(
    service: &Arc<Service>,
    request: Request<Body>,
    tasks: &Tasks,
) -> Response<Bytes> {
    let (head, mut body) = request.into_parts();
    let preflight = service.cors.as_ref().and_then(|rules| rules.preflight(&head));
    if let Some(response) = preflight {
        return response;
    }
    if let Some(handler) = write_handler(service, &head) {
        return answer_remote_write(service, handler, &head, body).await;
    }
    let encoding = encoding_of(&head.headers);
    let answered = catch_panic(async {
        let received = receive(service, &head, encoding, &mut body).await?;
        if injected_bugs::is(InjectedBug::CancelledRequestDropped) {
            return received.export(service).await;
        }
        let service = service.clone();
        tasks.run(async move { received.export(&service).await }).await
    });
    let answered = answered.await;
    if answered.is_err() && !head.headers.contains_key(EXPECT) {
        discard(body, service.export_handler.request_bytes()).await;
    }
    build_response(service, &head, encoding, answered)
}

pub(crate) async fn answer_http2(
    service: &Service,
    request: Request<Body>,
    mut respond: SendResponse<Bytes>,
) -> CallOutcome {
    let (head, mut body) = request.into_parts();
    let preflight = service.cors.as_ref().and_then(|rules| rules.preflight(&head));
    let response = match (preflight, write_handler(service, &head)) {
        (Some(response), _) => response,
        (None, Some(handler)) => answer_remote_write(service, handler, &head, body).await,
        (None, None) => {
            let encoding = encoding_of(&head.headers);
            let answered = catch_panic(async {
                receive(service, &head, encoding, &mut body).await?.export(service).await
            });
            let answered = answered.await;
            if let Err(RejectReason::Cancelled) = answered {
                RejectReason::Cancelled.count(service.metrics());
                return CallOutcome::Cancelled;
            }
            build_response(service, &head, encoding, answered)
        }
    };
    let (head, body) = response.into_parts();
    let sent = respond
        .send_response(Response::from_parts(head, ()), body.is_empty())
        .and_then(|mut send| if body.is_empty() { Ok(()) } else { send.send_data(body, true) });
    if sent.is_ok() { CallOutcome::Answered } else { CallOutcome::Cancelled }
}

/// The handler of remote write, if the request is meant for it.
fn write_handler<'a>(service: &'a Service, head: &Parts) -> Option<&'a WriteHandler> {
    if WRITE_PATHS.contains(&head.uri.path()) { service.write_handler.as_ref() } else { None }
}

async fn answer_remote_write(
    service: &Service,
    handler: &WriteHandler,
    head: &Parts,
    body: Body,
) -> Response<Bytes> {
    let authorized = if head.method == Method::POST {
        let checked = service.check_origin(&head.headers).map_err(RejectReason::from);
        checked.and_then(|()| service.export_handler.authorize(&head.headers))
    } else {
        Err(RejectReason::Method)
    };
    match authorized {
        // The future is boxed, so that it does not enlarge that of each OTLP request.
        Ok(tenant) => Box::pin(handler.answer_receiver(tenant, head, body)).await,
        Err(reason) => {
            if !head.headers.contains_key(EXPECT) {
                discard(body, service.export_handler.request_bytes()).await;
            }
            service.export_handler.report(head, &reason);
            error_response(&reason, Encoding::Json)
        }
    }
}

/// An export request that has been received completely.
struct ReceivedRequest {
    admission: AdmittedRequest,
    encoding: Encoding,
    body: DecodedBody,
}

impl ReceivedRequest {
    async fn export(self, service: &Service) -> Result<ExportResponse, RejectReason> {
        let ReceivedRequest { admission, encoding, body } = self;
        service.export_handler.export(admission, encoding, body).await
    }
}

async fn receive(
    service: &Service,
    head: &Parts,
    encoding: Option<Encoding>,
    body: &mut Body,
) -> Result<ReceivedRequest, RejectReason> {
    let signal = Signal::from_http_path(head.uri.path()).ok_or(RejectReason::UnknownPath(
        "use /v1/traces, /v1/metrics or /v1/logs, or /api/v1/write for remote write",
    ))?;
    if head.method != Method::POST {
        return Err(RejectReason::Method);
    }
    service.check_origin(&head.headers)?;
    let admission = service.export_handler.admit(signal, &head.headers)?;
    let encoding = encoding.ok_or(RejectReason::ContentType(SUPPORTED_CONTENT_TYPES))?;
    let coding = Coding::from_http_headers(&head.headers)?;
    let limit_bytes = service.export_handler.request_bytes();
    let mut read_timeout = BodyReadTimeout::new(service.timeouts.read);
    let mut unpacker = service.export_handler.unpacker(&admission, coding, body.declared_len())?;
    let mut sent = 0;
    while let Some(part) = read_timeout.wait(body.next()).await? {
        let bytes = part.len();
        sent += bytes;
        if sent > limit_bytes {
            return Err(RejectReason::TooLarge { limit_bytes });
        }
        unpacker.take(part).await?;
        body.release(bytes);
    }
    let body = unpacker.finish()?;
    Ok(ReceivedRequest { admission, encoding, body })
}

fn build_response(
    service: &Service,
    head: &Parts,
    encoding: Option<Encoding>,
    answered: Result<ExportResponse, RejectReason>,
) -> Response<Bytes> {
    let encoding = encoding.unwrap_or(Encoding::Json);
    let mut response = match answered {
        Ok(answer) => response(StatusCode::OK, encoding, answer.encode(encoding)),
        Err(reason) => {
            service.export_handler.report(head, &reason);
            error_response(&reason, encoding)
        }
    };
    if let Some(rules) = &service.cors {
        rules.add_headers(&head.headers, response.headers_mut());
    }
    response
}

pub(crate) fn encoding_of(headers: &HeaderMap) -> Option<Encoding> {
    let name = headers.get(CONTENT_TYPE)?.as_bytes().split(|&byte| byte == b';').next()?;
    let is = |other: &[u8]| name.trim_ascii().eq_ignore_ascii_case(other);
    if is(b"application/x-protobuf") {
        Some(Encoding::Protobuf)
    } else if is(b"application/json") {
        Some(Encoding::Json)
    } else {
        None
    }
}

/// Reads and discards the rest of a rejected body, up to a limit. Closing a connection with unread
/// bytes resets it, and the client may lose the response. Clients that sent `Expect: 100-continue`
/// have not sent a body yet.
async fn discard(mut body: Body, limit_bytes: usize) {
    let mut discarded = 0;
    let _ = timeout(DISCARD_TIMEOUT, async {
        while let Ok(Some(part)) = body.next().await {
            discarded += part.len();
            if discarded > limit_bytes {
                break;
            }
        }
    })
    .await;
}

/// An error response with a `google.rpc.Status` as its body.
pub(crate) fn error_response(reason: &RejectReason, encoding: Encoding) -> Response<Bytes> {
    let body = RpcStatus::from_reason(reason).encode_as(encoding);
    let mut response = response(reason.http_status(), encoding, body);
    let headers = response.headers_mut();
    match reason {
        RejectReason::Method => headers.insert(ALLOW, HeaderValue::from_static("POST")),
        RejectReason::Encoding(_) => headers.insert(ACCEPT_ENCODING, Coding::SUPPORTED_BY_HTTP),
        _ if reason.http_status() == StatusCode::UNAUTHORIZED => {
            headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"))
        }
        _ => reason.retry_after_s().and_then(|seconds| headers.insert(RETRY_AFTER, seconds.into())),
    };
    response
}

fn response(status: StatusCode, encoding: Encoding, body: Bytes) -> Response<Bytes> {
    let content_type = match encoding {
        Encoding::Protobuf => "application/x-protobuf",
        Encoding::Json => "application/json",
    };
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}
