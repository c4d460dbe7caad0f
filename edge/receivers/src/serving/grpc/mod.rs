//! OTLP over gRPC: `Export` of the trace, metrics and logs services, and `grpc.health.v1`.
//!
//! Messages are framed here and not by a tonic server. Tonic responds to a message above the size
//! limit with OUT_OF_RANGE, which OTLP clients retry again and again, and it decompresses a message
//! in one go.

use bytes::Bytes;
use frame::{Unframer, framed};
use h2::SendStream;
use h2::server::SendResponse;
use http::header::{CONTENT_TYPE, HeaderName};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, Request, Response};
use prost::Message;
use tonic::{Code, Status};
use tributary_model::{Encoding, Signal};

use crate::serving::body::{Body, Coding, DecodedBody, Unpacker};
use crate::serving::catch_panic::catch_panic;
use crate::serving::http as otlp_http;
use crate::serving::http::encoding_of;
use crate::serving::read_timeout::BodyReadTimeout;
use crate::serving::reject_reason::RejectReason;
use crate::serving::service::{CallOutcome, Service};
use crate::serving::status::RpcStatus;

mod frame;
pub mod health;

pub(crate) const EXPECTED_CONTENT_TYPE: &str =
    "application/grpc to this port, and OTLP/HTTP to the HTTP port";
const GRPC_ACCEPT_ENCODING: HeaderName = HeaderName::from_static("grpc-accept-encoding");
const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
/// An empty message: only its prefix.
const EMPTY_MESSAGE: Bytes = Bytes::from_static(&[0; 5]);

pub(crate) async fn answer(
    service: &Service,
    request: Request<Body>,
    mut respond: SendResponse<Bytes>,
) -> CallOutcome {
    let (head, mut body) = request.into_parts();
    let encoding = encoding_of(&head.headers).unwrap_or(Encoding::Json);
    let answered = catch_panic(handle(service, &head, &mut body)).await;
    match answered {
        Ok(GrpcReply::Message(frame)) => send_message(frame, &mut respond),
        Ok(GrpcReply::Watch { is_known_service }) => {
            // The watch may last as long as the connection.
            drop((head, body));
            health::watch(service, is_known_service, respond).await
        }
        Err(reason) => {
            service.export_handler.report(&head, &reason);
            match reason {
                RejectReason::ContentType(_) | RejectReason::Method => {
                    send_http_error(&reason, encoding, &mut respond)
                }
                reason => send_error(&reason, &mut respond),
            }
        }
    }
}

enum GrpcReply {
    Message(Bytes),
    Watch { is_known_service: bool },
}

async fn handle(
    service: &Service,
    head: &Parts,
    body: &mut Body,
) -> Result<GrpcReply, RejectReason> {
    if !is_grpc(&head.headers) {
        return Err(RejectReason::ContentType(EXPECTED_CONTENT_TYPE));
    }
    if head.method != Method::POST {
        return Err(RejectReason::Method);
    }
    let path = head.uri.path();
    if let Some(signal) = Signal::from_grpc_path(path) {
        // Reject the request before any of its message has been received.
        let admission = service.export_handler.admit(signal, &head.headers)?;
        let message = receive(service, head, body, |coding, length| {
            service.export_handler.unpacker(&admission, coding, Some(length))
        })
        .await?;
        let exporting = service.export_handler.export(admission, Encoding::Protobuf, message);
        let answer = exporting.await?.encode(Encoding::Protobuf);
        let frame = if answer.is_empty() { EMPTY_MESSAGE } else { framed(&answer) };
        return Ok(GrpcReply::Message(frame));
    }
    let call = health::HealthMethod::from_path(path).ok_or(RejectReason::UnknownPath(
        "use the method Export of OTLP's TraceService, MetricsService or LogsService",
    ))?;
    let message = receive(service, head, body, |coding, length| {
        service.export_handler.unpacker_up_to(health::MAX_REQUEST_BYTES, coding, Some(length))
    })
    .await?;
    let is_known_service = health::is_known_service(&message.bytes)?;
    match call {
        health::HealthMethod::Check => {
            health::check(service, is_known_service).map(GrpcReply::Message)
        }
        health::HealthMethod::Watch => Ok(GrpcReply::Watch { is_known_service }),
    }
}

/// Receives the call's message. `open` creates the decoder for a message of the given compression
/// and length.
async fn receive(
    service: &Service,
    head: &Parts,
    body: &mut Body,
    open: impl Fn(Coding, u64) -> Result<Unpacker, RejectReason>,
) -> Result<DecodedBody, RejectReason> {
    let coding = Coding::from_grpc_headers(&head.headers)?;
    let mut read_timeout = BodyReadTimeout::new(service.timeouts.read);
    let mut unframer = Unframer::new(coding, open);
    while let Some(part) = read_timeout.wait(body.next()).await? {
        let bytes = part.len();
        unframer.take(part).await?;
        body.release(bytes);
    }
    unframer.finish()
}

fn is_grpc(headers: &HeaderMap) -> bool {
    let content_type = headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes).unwrap_or_default();
    let name = content_type.split(|&byte| byte == b';').next().unwrap_or_default().trim_ascii();
    name.eq_ignore_ascii_case(b"application/grpc")
        || name.eq_ignore_ascii_case(b"application/grpc+proto")
}

fn send_message(frame: Bytes, respond: &mut SendResponse<Bytes>) -> CallOutcome {
    let Ok(mut send) = respond.send_response(response_head(Response::new(())), false) else {
        return CallOutcome::Cancelled;
    };
    match send.send_data(frame, false) {
        Ok(()) => send_trailers(send, Code::Ok),
        Err(_) => CallOutcome::Cancelled,
    }
}

fn send_trailers(mut send: SendStream<Bytes>, code: Code) -> CallOutcome {
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(GRPC_STATUS, HeaderValue::from(code as i32));
    match send.send_trailers(trailers) {
        Ok(()) => CallOutcome::Answered,
        Err(_) => CallOutcome::Cancelled,
    }
}

fn response_head(mut response: Response<()>) -> Response<()> {
    let grpc = HeaderValue::from_static("application/grpc");
    response.headers_mut().insert(CONTENT_TYPE, grpc);
    response
}

fn send_error(reason: &RejectReason, respond: &mut SendResponse<Bytes>) -> CallOutcome {
    if let RejectReason::Cancelled = reason {
        return CallOutcome::Cancelled;
    }
    let sent = respond.send_response(error_response(reason), true);
    if sent.is_ok() { CallOutcome::Answered } else { CallOutcome::Cancelled }
}

/// Responds to a request that is not gRPC with a plain HTTP error, because its client would not
/// read a gRPC status.
fn send_http_error(
    reason: &RejectReason,
    encoding: Encoding,
    respond: &mut SendResponse<Bytes>,
) -> CallOutcome {
    let (head, status) = otlp_http::error_response(reason, encoding).into_parts();
    let sent = respond
        .send_response(Response::from_parts(head, ()), false)
        .and_then(|mut send| send.send_data(status, true));
    if sent.is_ok() { CallOutcome::Answered } else { CallOutcome::Cancelled }
}

/// The head of an error response. OTLP clients retry a request only if the status contains
/// RetryInfo.
fn error_response(reason: &RejectReason) -> Response<()> {
    let status = RpcStatus::from_reason(reason);
    let details =
        if status.details.is_empty() { Bytes::new() } else { status.encode_to_vec().into() };
    let mut response = Status::with_details(reason.code(), status.message, details).into_http();
    if let RejectReason::Encoding(_) = reason {
        response.headers_mut().insert(GRPC_ACCEPT_ENCODING, Coding::SUPPORTED_BY_GRPC);
    }
    response
}
