//! Access to the body decoder for fuzz tests.

use std::sync::Arc;

use bytes::Bytes;
use http::header::CONTENT_ENCODING;
use http::{HeaderMap, HeaderValue};

use super::body::{Coding, DecodedBody, Unpacker};
use super::reject_reason::RejectReason;
use crate::body_budget::BodyBudget;
use crate::memory_limits::MemoryLimits;
use crate::metrics::ReceiverMetrics;

#[derive(Debug)]
pub struct Unpacked {
    pub body: Result<Bytes, Refused>,
    /// The peak reservation in the memory budget, in bytes. It is measured after each part of the
    /// body, and at the end.
    pub most_bytes: u64,
    /// The bytes that are still reserved after everything was dropped.
    pub left_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refused {
    BadData(String),
    TooLarge,
    Busy,
    Other(String),
}

impl From<RejectReason> for Refused {
    fn from(reason: RejectReason) -> Self {
        match reason {
            RejectReason::BadData(message) => Refused::BadData(message),
            RejectReason::TooLarge { .. } => Refused::TooLarge,
            RejectReason::Busy => Refused::Busy,
            other => Refused::Other(other.to_string()),
        }
    }
}

/// Decompresses a body according to its `content-encoding`, with a memory budget of its own.
pub async fn unpack(
    content_encoding: &'static str,
    limit_bytes: usize,
    budget_bytes: usize,
    parts: impl Iterator<Item = Bytes>,
) -> Unpacked {
    let metrics = Arc::<ReceiverMetrics>::default();
    let budget =
        BodyBudget::new(budget_bytes, budget_bytes, metrics.clone(), MemoryLimits::default());
    let headers = [(CONTENT_ENCODING, HeaderValue::from_static(content_encoding))];
    let mut most_bytes = 0;
    let mut record_reserved = || most_bytes = metrics.bodies.used.get().max(most_bytes);
    let decoding = async {
        let coding = Coding::from_http_headers(&headers.into_iter().collect::<HeaderMap>())?;
        let mut unpacker = Unpacker::new(coding, limit_bytes, None, &budget)?;
        for part in parts {
            unpacker.take(part).await?;
            record_reserved();
        }
        let DecodedBody { bytes, permit, .. } = unpacker.finish()?;
        record_reserved();
        assert!(permit.bytes() >= bytes.len(), "every buffered byte is reserved");
        Ok(bytes)
    };
    let body = decoding.await.map_err(|reason: RejectReason| reason.into());
    Unpacked { body, most_bytes, left_bytes: metrics.bodies.used.get() }
}
