//! An edge's response to a request: the number of spans that it counted.

use tributary_otlp::Walked;

/// The outcome of the spans of an accepted request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TraceResponse {
    pub accepted: u64,
    /// Spans that were dropped because they ended too long ago.
    pub late: u64,
    /// Spans that were dropped because they end too far ahead of the clock.
    pub future: u64,
}

impl TraceResponse {
    pub(crate) fn from_walked(walked: &Walked) -> Self {
        TraceResponse { accepted: walked.accepted, late: walked.late, future: walked.future }
    }

    pub(crate) fn spans(self) -> u64 {
        self.accepted + self.late + self.future
    }
}
