//! Errors of the API, with Prometheus's error format and status codes.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use tributary_query::source::SourceError;
use tributary_query::{Error as QueryError, ErrorType};

#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct ApiError {
    pub(crate) kind: ApiErrorKind,
    pub(crate) message: String,
}

/// The kind of an error. It is added to the extensions of the response, so that `guard` can count
/// it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ApiErrorKind {
    BadData,
    TooLarge,
    SlowForm,
    NotFound,
    Method,
    Origin,
    Execution,
    Timeout,
    Unavailable,
    TenantLimit,
    Internal,
}

/// The `Retry-After` of a response to a tenant with too many queries, in seconds.
pub(crate) const RETRY_AFTER_S: u64 = 1;
/// Maximum length of an error message. Messages may quote the request, which may be long.
const MAX_MESSAGE_BYTES: usize = 2_000;

impl ApiErrorKind {
    pub(crate) const ALL: [ApiErrorKind; 11] = [
        ApiErrorKind::BadData,
        ApiErrorKind::TooLarge,
        ApiErrorKind::SlowForm,
        ApiErrorKind::NotFound,
        ApiErrorKind::Method,
        ApiErrorKind::Origin,
        ApiErrorKind::Execution,
        ApiErrorKind::Timeout,
        ApiErrorKind::Unavailable,
        ApiErrorKind::TenantLimit,
        ApiErrorKind::Internal,
    ];

    /// The value of the label `reason` in metrics.
    pub(crate) fn reason(self) -> &'static str {
        match self {
            ApiErrorKind::BadData => "bad_data",
            ApiErrorKind::TooLarge => "too_large",
            ApiErrorKind::SlowForm => "read_timeout",
            ApiErrorKind::NotFound => "not_found",
            ApiErrorKind::Method => "method",
            ApiErrorKind::Origin => "origin",
            ApiErrorKind::Execution => "execution",
            ApiErrorKind::Timeout => "timeout",
            ApiErrorKind::Unavailable => "unavailable",
            ApiErrorKind::TenantLimit => "tenant_limit",
            ApiErrorKind::Internal => "internal",
        }
    }

    /// The `errorType` in the response. Prometheus has fewer kinds.
    fn error_type(self) -> &'static str {
        match self {
            ApiErrorKind::TooLarge
            | ApiErrorKind::SlowForm
            | ApiErrorKind::Method
            | ApiErrorKind::Origin => "bad_data",
            ApiErrorKind::TenantLimit => "unavailable",
            other => other.reason(),
        }
    }

    fn status(self) -> StatusCode {
        match self {
            ApiErrorKind::BadData => StatusCode::BAD_REQUEST,
            ApiErrorKind::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            ApiErrorKind::SlowForm => StatusCode::REQUEST_TIMEOUT,
            ApiErrorKind::NotFound => StatusCode::NOT_FOUND,
            ApiErrorKind::Method => StatusCode::METHOD_NOT_ALLOWED,
            ApiErrorKind::Origin => StatusCode::FORBIDDEN,
            ApiErrorKind::Execution => StatusCode::UNPROCESSABLE_ENTITY,
            ApiErrorKind::Timeout | ApiErrorKind::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            ApiErrorKind::TenantLimit => StatusCode::TOO_MANY_REQUESTS,
            ApiErrorKind::Internal => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }
}

impl ApiError {
    pub(crate) fn new(kind: ApiErrorKind, message: impl Into<String>) -> Self {
        let mut message = message.into();
        if message.len() > MAX_MESSAGE_BYTES {
            message = format!("{}…", excerpt(&message, MAX_MESSAGE_BYTES));
        }
        ApiError { kind, message }
    }

    pub(crate) fn bad_parameter(name: &str, problem: impl std::fmt::Display) -> Self {
        ApiError::new(ApiErrorKind::BadData, format!("invalid parameter {name:?}: {problem}"))
    }
}

impl From<QueryError> for ApiError {
    fn from(error: QueryError) -> Self {
        let kind = match error.error_type() {
            ErrorType::BadData => ApiErrorKind::BadData,
            ErrorType::Execution => ApiErrorKind::Execution,
            ErrorType::Timeout => ApiErrorKind::Timeout,
            ErrorType::Internal => ApiErrorKind::Internal,
        };
        if is_in_query_text(&error) {
            return ApiError::bad_parameter("query", error);
        }
        ApiError::new(kind, error.to_string())
    }
}

/// Whether the error is about the text of the query. Prometheus names the parameter `query` in such
/// errors. For errors in `match[]`, the handlers that read it name that parameter.
fn is_in_query_text(error: &QueryError) -> bool {
    matches!(
        error,
        QueryError::Parse(_)
            | QueryError::TooComplex { .. }
            | QueryError::Unsupported(_)
            | QueryError::Matcher(_)
            | QueryError::Duration(_)
            | QueryError::RangeQueryType(_)
    )
}

impl From<SourceError> for ApiError {
    fn from(error: SourceError) -> Self {
        QueryError::from(error).into()
    }
}

#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub(crate) struct ErrorBody<'a> {
    /// Always `error`.
    status: &'a str,
    /// The kind of the error, such as `bad_data`, `timeout` or `unavailable`.
    error_type: &'a str,
    /// A message for the user.
    error: &'a str,
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let body =
            ErrorBody { status: "error", error_type: self.kind.error_type(), error: &self.message };
        let body = serde_json::to_string(&body).expect("it has only strings");
        let content_type = [(header::CONTENT_TYPE, "application/json")];
        let mut response = (self.kind.status(), content_type, body).into_response();
        if self.kind == ApiErrorKind::TenantLimit {
            response.headers_mut().insert(header::RETRY_AFTER, RETRY_AFTER_S.into());
        }
        response.extensions_mut().insert(self.kind);
        response
    }
}

/// At most the first `max_bytes` of a text, without a partial character at the end.
pub(crate) fn excerpt(text: &str, max_bytes: usize) -> &str {
    let mut end = max_bytes.min(text.len());
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_message_is_truncated_between_characters() {
        let error = ApiError::new(ApiErrorKind::BadData, "é".repeat(5_000) + "end");
        assert!(error.message.len() <= MAX_MESSAGE_BYTES + 3 && error.message.ends_with("é…"));
    }
}
