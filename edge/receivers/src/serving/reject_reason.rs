//! The reasons for rejecting a request, each with its gRPC code, HTTP status and counter.

use std::time::Duration;

use http::StatusCode;
use thiserror::Error;
use tonic::Code;
use tributary_access::Denied;

use crate::ingest_error::{IngestError, NoMemory};
use crate::metrics::ReceiverMetrics;

/// The maximum length of an error message to a client, in bytes. Only messages that quote the
/// request are longer.
const MAX_MESSAGE_BYTES: usize = 1 << 10;

/// The usual delay after which clients should retry, in seconds. OTLP SDKs wait this long before
/// each of their six attempts over HTTP, and give up after 10 s in total. With 1 s they would give
/// up after 5 s. With 2 s they continue for 8 s, which outlasts a restart of the edge. A longer
/// delay would only hold back data after a short overload.
const RETRY_AFTER_SECONDS: u64 = 2;

/// Why a request is rejected. The messages do not quote the request, which may be large. Only
/// [`RejectReason::BadData`] may contain a decoder's text that does, so responses use
/// [`RejectReason::message`], which truncates it.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub(crate) enum RejectReason {
    #[error("{0}")]
    BadData(String),
    #[error(
        "the request is larger than {limit_bytes} bytes, as sent or decompressed: \
         send it in smaller parts"
    )]
    TooLarge { limit_bytes: usize },
    #[error("unsupported content type: send {0}")]
    ContentType(&'static str),
    #[error("unsupported compression: send {0}")]
    Encoding(&'static str),
    #[error("unsupported method: send POST")]
    Method,
    #[error("unknown path: {0}")]
    UnknownPath(&'static str),
    #[error("{NoMemory}")]
    Busy,
    #[error("the request body did not arrive within {limit:?}; try again")]
    Slow { limit: Duration },
    /// The client has reset the call or disconnected, so the message is never sent.
    #[error("the client cancelled the request")]
    Cancelled,
    #[error("an internal error occurred while handling this request; try again")]
    Panic,
    #[error("unknown service: use \"\" or the name of an OTLP service")]
    UnknownService,
    #[error(transparent)]
    Denied(#[from] Denied),
    #[error(transparent)]
    Ingest(#[from] IngestError),
}

impl From<NoMemory> for RejectReason {
    fn from(_: NoMemory) -> Self {
        RejectReason::Busy
    }
}

impl RejectReason {
    /// The message for the client, truncated to [`MAX_MESSAGE_BYTES`].
    pub(crate) fn message(&self) -> String {
        let mut message = self.to_string();
        if message.len() > MAX_MESSAGE_BYTES {
            message.truncate(message.floor_char_boundary(MAX_MESSAGE_BYTES));
            message.push_str(" ...");
        }
        message
    }

    /// Whether the same request may succeed when it is sent again.
    pub(crate) fn is_retryable(&self) -> bool {
        match self {
            RejectReason::Busy | RejectReason::Slow { .. } | RejectReason::Panic => true,
            RejectReason::Ingest(error) => error.is_retryable(),
            RejectReason::Denied(denied) => *denied == Denied::NoRegistry,
            _ => false,
        }
    }

    /// The delay after which the client should send the request again, in seconds.
    pub(crate) fn retry_after_s(&self) -> Option<u64> {
        match self {
            RejectReason::Ingest(IngestError::OverLimit(over)) => Some(over.retry_after_s),
            _ => self.is_retryable().then_some(RETRY_AFTER_SECONDS),
        }
    }

    /// The gRPC code. Of the codes used here, OTLP clients retry only UNAVAILABLE and
    /// DEADLINE_EXCEEDED, and RESOURCE_EXHAUSTED if it comes with a delay.
    pub(crate) fn code(&self) -> Code {
        match self {
            RejectReason::TooLarge { .. } | RejectReason::Ingest(IngestError::TooLarge(_)) => {
                Code::ResourceExhausted
            }
            RejectReason::Encoding(_) | RejectReason::Method | RejectReason::UnknownPath(_) => {
                Code::Unimplemented
            }
            RejectReason::UnknownService => Code::NotFound,
            RejectReason::Cancelled => Code::Cancelled,
            RejectReason::Slow { .. } => Code::DeadlineExceeded,
            RejectReason::Ingest(IngestError::OverLimit(_)) => Code::ResourceExhausted,
            _ if self.is_retryable() => Code::Unavailable,
            RejectReason::Denied(denied) if denied.status() == StatusCode::FORBIDDEN => {
                Code::PermissionDenied
            }
            RejectReason::Denied(_) => Code::Unauthenticated,
            _ => Code::InvalidArgument,
        }
    }

    pub(crate) fn http_status(&self) -> StatusCode {
        match self {
            RejectReason::TooLarge { .. } | RejectReason::Ingest(IngestError::TooLarge(_)) => {
                StatusCode::PAYLOAD_TOO_LARGE
            }
            RejectReason::ContentType(_) | RejectReason::Encoding(_) => {
                StatusCode::UNSUPPORTED_MEDIA_TYPE
            }
            RejectReason::Method => StatusCode::METHOD_NOT_ALLOWED,
            RejectReason::UnknownPath(_) | RejectReason::UnknownService => StatusCode::NOT_FOUND,
            RejectReason::Denied(denied) => denied.status(),
            RejectReason::Ingest(IngestError::OverLimit(_)) => StatusCode::TOO_MANY_REQUESTS,
            // This includes `Slow`: OTLP clients do not retry after a 408.
            _ if self.is_retryable() => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::BAD_REQUEST,
        }
    }

    pub(crate) fn count(&self, metrics: &ReceiverMetrics) {
        let counter = match self {
            RejectReason::BadData(_) => &metrics.refused_bad_data,
            RejectReason::TooLarge { .. } => &metrics.refused_too_large,
            RejectReason::ContentType(_) => &metrics.refused_content_type,
            RejectReason::Encoding(_) => &metrics.refused_encoding,
            RejectReason::Method => &metrics.refused_method,
            RejectReason::UnknownPath(_) | RejectReason::UnknownService => {
                &metrics.refused_unknown_path
            }
            RejectReason::Busy => &metrics.refused_overload,
            RejectReason::Slow { .. } => &metrics.refused_slow,
            RejectReason::Cancelled => &metrics.refused_cancelled,
            RejectReason::Panic => &metrics.refused_panic,
            RejectReason::Denied(_) => &metrics.refused_key,
            RejectReason::Ingest(error) => return metrics.count_error(error),
        };
        counter.add(1);
    }
}

/// The reason under which a tenant sees a request with this status among its rejections.
pub(crate) fn reason_of(status: StatusCode) -> &'static str {
    match status {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => "request_denied",
        StatusCode::PAYLOAD_TOO_LARGE => "request_too_large",
        StatusCode::TOO_MANY_REQUESTS => "request_over_limit",
        StatusCode::SERVICE_UNAVAILABLE => "request_unavailable",
        _ => "request_invalid",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retryable_reasons_have_retryable_codes_in_both_protocols() {
        let overload = RejectReason::Ingest(IngestError::Overload { waiting_bytes: 7 });
        let memory = RejectReason::Ingest(IngestError::Memory { used_bytes: 9, limit_bytes: 7 });
        let journal = RejectReason::Ingest(IngestError::Journal("disk full".into()));
        let stopping = RejectReason::Ingest(IngestError::Stopping);
        for (reason, code) in [
            (overload, Code::Unavailable),
            (memory, Code::Unavailable),
            (journal, Code::Unavailable),
            (stopping, Code::Unavailable),
            (RejectReason::Busy, Code::Unavailable),
            (RejectReason::Panic, Code::Unavailable),
            (RejectReason::Slow { limit: Duration::from_secs(30) }, Code::DeadlineExceeded),
        ] {
            assert!(reason.is_retryable(), "{reason}");
            assert_eq!(reason.code(), code, "{reason}");
            assert_eq!(reason.http_status(), StatusCode::SERVICE_UNAVAILABLE, "{reason}");
        }
    }

    #[test]
    fn long_messages_are_truncated_at_a_character_boundary() {
        let short = RejectReason::BadData("broken".into());
        assert_eq!(short.message(), "broken");
        let quoted = RejectReason::BadData(format!("x{}", "\u{e9}".repeat(1 << 20)));
        assert_eq!(quoted.message(), format!("x{} ...", "\u{e9}".repeat(511)));
    }

    #[test]
    fn permanent_rejections_have_no_retryable_code() {
        for reason in [
            RejectReason::BadData("broken".into()),
            RejectReason::TooLarge { limit_bytes: 1 },
            RejectReason::ContentType("x"),
            RejectReason::Encoding("x"),
            RejectReason::Method,
            RejectReason::UnknownPath("x"),
            RejectReason::UnknownService,
        ] {
            assert!(!reason.is_retryable(), "{reason}");
            assert!(reason.http_status().is_client_error(), "{reason}");
            let retried_by_clients = [
                Code::Cancelled,
                Code::DeadlineExceeded,
                Code::Aborted,
                Code::OutOfRange,
                Code::Unavailable,
                Code::DataLoss,
            ];
            assert!(!retried_by_clients.contains(&reason.code()), "{reason}");
        }
    }
}
