//! A trace request as its client sends it, and the responses that it may get.

use bytes::Bytes;
use tributary_edge::TraceResponse;
use tributary_model::Tenant;

use super::span::{Limits, SentSpan};

/// An encoded OTLP trace request, with the spans that it contains.
#[derive(Clone)]
pub(crate) struct SentRequest {
    pub(crate) tenant: Tenant,
    pub(crate) body: Bytes,
    /// The spans, including the marker.
    pub(crate) spans: Vec<SentSpan>,
    pub(crate) marker: SentSpan,
}

impl SentRequest {
    /// The correct responses to the first attempt. There are several if the response depends on the
    /// edge's clock.
    pub(crate) fn possible_responses(&self) -> Vec<TraceResponse> {
        let count = |limits| self.spans.iter().filter(|span| span.limits == limits).count() as u64;
        let accepted = count(Limits::Within);
        let late = count(Limits::TooLate);
        let future = count(Limits::TooFarAhead);
        match count(Limits::Borderline) {
            0 => vec![TraceResponse { accepted, late, future }],
            borderline => vec![
                TraceResponse { accepted: accepted + borderline, late, future },
                TraceResponse { accepted, late: late + borderline, future },
            ],
        }
    }
}
