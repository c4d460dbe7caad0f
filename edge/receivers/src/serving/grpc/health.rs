//! The standard health service of gRPC, `grpc.health.v1.Health`. It reports SERVING until the
//! receivers shut down.

use std::future::poll_fn;

use bytes::Bytes;
use h2::server::SendResponse;
use http::Response;
use prost::Message;
use tonic::Code;

use super::frame::framed;
use super::{response_head, send_trailers};
use crate::serving::reject_reason::RejectReason;
use crate::serving::service::{CallOutcome, Service};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HealthMethod {
    Check,
    Watch,
}

impl HealthMethod {
    pub(super) fn from_path(path: &str) -> Option<Self> {
        match path {
            "/grpc.health.v1.Health/Check" => Some(HealthMethod::Check),
            "/grpc.health.v1.Health/Watch" => Some(HealthMethod::Watch),
            _ => None,
        }
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct HealthCheckRequest {
    #[prost(string, tag = "1")]
    pub service: String,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub struct HealthCheckResponse {
    #[prost(enumeration = "ServingStatus", tag = "1")]
    pub status: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum ServingStatus {
    Unknown = 0,
    Serving = 1,
    NotServing = 2,
    ServiceUnknown = 3,
}

/// The size limit of a health check request, which contains only a service name.
pub const MAX_REQUEST_BYTES: usize = 4 << 10;

/// The services whose health a client can request. The empty name stands for the whole edge.
pub const SERVICES: [&str; 4] = [
    "",
    "opentelemetry.proto.collector.trace.v1.TraceService",
    "opentelemetry.proto.collector.metrics.v1.MetricsService",
    "opentelemetry.proto.collector.logs.v1.LogsService",
];

/// Decodes a health check request, and returns whether it names one of the [`SERVICES`].
pub(super) fn is_known_service(message: &[u8]) -> Result<bool, RejectReason> {
    let request = HealthCheckRequest::decode(message).map_err(|error| {
        RejectReason::BadData(format!("not a valid HealthCheckRequest: {error}"))
    })?;
    Ok(SERVICES.contains(&request.service.as_str()))
}

/// Returns the response to `Check`, as a framed message.
pub(super) fn check(service: &Service, is_known_service: bool) -> Result<Bytes, RejectReason> {
    if !is_known_service {
        return Err(RejectReason::UnknownService);
    }
    Ok(status_frame(current_status(service)))
}

/// Responds to `Watch`: sends the current status, and NOT_SERVING when the receivers shut down. For
/// an unknown service the protocol requires the status SERVICE_UNKNOWN instead of an error.
pub(super) async fn watch(
    service: &Service,
    is_known_service: bool,
    mut respond: SendResponse<Bytes>,
) -> CallOutcome {
    let status =
        if is_known_service { current_status(service) } else { ServingStatus::ServiceUnknown };
    let Ok(mut send) = respond.send_response(response_head(Response::new(())), false) else {
        return CallOutcome::Cancelled;
    };
    if send.send_data(status_frame(status), false).is_err() {
        return CallOutcome::Cancelled;
    }
    tokio::select! {
        () = service.shutdown.requested() => {}
        // Clients end a watch by resetting it, so this does not count as a cancelled call.
        _ = poll_fn(|cx| send.poll_reset(cx)) => return CallOutcome::Answered,
    }
    if status == ServingStatus::Serving {
        let _ = send.send_data(status_frame(ServingStatus::NotServing), false);
    }
    send_trailers(send, Code::Unavailable)
}

fn current_status(service: &Service) -> ServingStatus {
    if service.shutdown.is_requested() { ServingStatus::NotServing } else { ServingStatus::Serving }
}

fn status_frame(status: ServingStatus) -> Bytes {
    framed(&HealthCheckResponse { status: status as i32 }.encode_to_vec())
}
