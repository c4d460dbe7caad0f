//! The responses to remote write requests. Their bodies are plain text, which senders log.

use bytes::Bytes;
use http::header::{CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderValue, Response, StatusCode};
use tributary_access::Account;

use crate::remote_write::WriteOutcome;
use crate::serving::reject_reason::{RejectReason, reason_of};

/// The error response to a remote write request that is rejected as a whole.
pub(super) struct Refusal {
    status: StatusCode,
    message: String,
    retry_after_s: Option<u64>,
}

impl Refusal {
    pub(super) fn new(status: StatusCode, message: String) -> Self {
        Refusal { status, message, retry_after_s: None }
    }

    /// Adds the request to the tenant's rejections, and to the log.
    pub(super) fn report(&self, account: &Account) {
        account.reject(
            reason_of(self.status),
            1,
            &format!("a remote write request: {}", self.message),
        );
    }

    pub(super) fn response(&self) -> Response<Bytes> {
        let mut response = text_response(self.status, self.message.clone());
        if let Some(seconds) = self.retry_after_s {
            response.headers_mut().insert(RETRY_AFTER, seconds.into());
        }
        response
    }
}

impl From<RejectReason> for Refusal {
    fn from(reason: RejectReason) -> Self {
        // A sender that has given up waiting sends the request again.
        if reason == RejectReason::Cancelled {
            return Refusal::new(StatusCode::SERVICE_UNAVAILABLE, reason.message());
        }
        Refusal {
            status: reason.http_status(),
            message: reason.message(),
            retry_after_s: reason.retry_after_s(),
        }
    }
}

/// Builds the response to a request that was read to its end. `has_counts` adds the headers without
/// which a sender of version 2.0 assumes that nothing was stored. They include the deduplicated
/// samples, which the sender need not repeat either.
pub(super) fn outcome_response(outcome: WriteOutcome, has_counts: bool) -> Response<Bytes> {
    let WriteOutcome { stored, deduplicated, rejection } = outcome;
    let is_duplicate = stored.total() == 0 && deduplicated.total() > 0;
    let mut response = match rejection {
        Some(message) => text_response(StatusCode::BAD_REQUEST, message),
        None if is_duplicate => text_response(StatusCode::ACCEPTED, String::new()),
        None => text_response(StatusCode::NO_CONTENT, String::new()),
    };
    if has_counts {
        let mut written = stored;
        written.include(deduplicated);
        let headers = response.headers_mut();
        headers.insert("x-prometheus-remote-write-samples-written", written.floats.into());
        headers.insert("x-prometheus-remote-write-histograms-written", written.histograms.into());
        headers.insert("x-prometheus-remote-write-exemplars-written", written.exemplars.into());
    }
    response
}

fn text_response(status: StatusCode, text: String) -> Response<Bytes> {
    let mut response = Response::new(Bytes::from(text));
    *response.status_mut() = status;
    if !response.body().is_empty() {
        let plain_text = HeaderValue::from_static("text/plain; charset=utf-8");
        response.headers_mut().insert(CONTENT_TYPE, plain_text);
    }
    response
}
