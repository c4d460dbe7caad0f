//! The outcome of a request.

use std::time::Duration;

use tributary_test_client::{ExportError, Response, Status};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ExportOutcome {
    Acked,
    /// The receiver accepted only some of the spans.
    Partial {
        rejected_spans: u64,
    },
    /// The receiver did not accept the request, and allows a retry.
    Retry {
        after: Option<Duration>,
    },
    Refused(String),
    /// The receiver may have accepted the request.
    Unknown(String),
}

impl ExportOutcome {
    pub(crate) fn from_export(exported: Result<Response, ExportError>) -> ExportOutcome {
        let response = match exported {
            Ok(response) => response,
            Err(ExportError::NotSent(_)) => return ExportOutcome::Retry { after: None },
            Err(error @ ExportError::NoResponse(_)) => {
                return ExportOutcome::Unknown(error.to_string());
            }
        };
        match response.status {
            Status::GRPC_OK | Status::Http(200) => match response.rejected_spans() {
                Ok(0) => ExportOutcome::Acked,
                Ok(rejected_spans) => ExportOutcome::Partial { rejected_spans },
                Err(error) => {
                    ExportOutcome::Unknown(format!("the response cannot be read: {error}"))
                }
            },
            Status::GRPC_UNAVAILABLE | Status::Http(429 | 502..=504) => {
                ExportOutcome::Retry { after: response.retry_after }
            }
            _ => ExportOutcome::Refused(response.to_string()),
        }
    }
}
