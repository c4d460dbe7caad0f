//! An OTLP request on its way to a consumer, whether it came from a port or from Kafka.

use std::net::IpAddr;

use bytes::Bytes;
use tributary_model::{Encoding, Signal, Tenant};
use tributary_otlp::{Converted, JsonError, convert_json};

use crate::body_budget::BodyBudget;
use crate::ingest_error::{IngestError, NoMemory};
use crate::source_offsets::SourceOffset;

/// An OTLP export request.
#[derive(Clone, Debug)]
pub struct ExportRequest {
    pub signal: Signal,
    pub tenant: Tenant,
    /// The message in protobuf, without compression. It counts against `budget` until its last
    /// clone is dropped.
    pub body: Bytes,
    /// The message as it arrived, if that was one gzip member of protobuf and the consumer wants
    /// it. Its memory is charged together with that of `body`.
    pub gzip: Option<Bytes>,
    /// The memory for the body, and for what a consumer makes of it. `None` has no limit.
    pub budget: Option<BodyBudget>,
    /// The items that the body lacks because their JSON was invalid, or a warning about that JSON.
    pub invalid: Option<PartialSuccess>,
    /// The address at the other end of the connection, unless the headers show that it is a proxy.
    pub sender: Option<IpAddr>,
    /// The request's position in its partition, if it comes from Kafka. It is journaled in the same
    /// record as the request's counts.
    pub offset: Option<SourceOffset>,
    /// True if the request is forwarded to at least one destination.
    pub is_forwarded: bool,
}

/// The number of spans, data points or log records that were rejected in an accepted request, and
/// why. With none rejected, the message is a warning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartialSuccess {
    pub rejected: u64,
    pub message: String,
}

impl ExportRequest {
    /// A request whose body is protobuf.
    pub fn new(signal: Signal, tenant: Tenant, body: Bytes) -> Self {
        ExportRequest {
            signal,
            tenant,
            body,
            gzip: None,
            budget: None,
            invalid: None,
            sender: None,
            offset: None,
            is_forwarded: false,
        }
    }

    /// Makes a request of a body in either encoding. JSON is converted here, once for all
    /// consumers. For a large body that takes long.
    pub fn decode(
        signal: Signal,
        tenant: Tenant,
        encoding: Encoding,
        body: Bytes,
        budget: BodyBudget,
    ) -> Result<Self, IngestError> {
        if encoding == Encoding::Protobuf {
            return Ok(ExportRequest { budget: Some(budget), ..Self::new(signal, tenant, body) });
        }
        let mut permit = budget.permit();
        let limit_bytes = budget.largest_beside(body.len());
        let converted =
            convert_json(signal, &body, limit_bytes, &mut |bytes| permit.grow(bytes).is_ok());
        let Converted { protobuf, rejected, problem } = converted.map_err(|error| match error {
            JsonError::Invalid(problem) => IngestError::BadData(problem),
            JsonError::TooLarge(_) => IngestError::TooLarge(error.to_string()),
            JsonError::NoMemory => NoMemory.into(),
        })?;
        Ok(ExportRequest {
            budget: Some(budget),
            invalid: problem.map(|message| PartialSuccess { rejected, message }),
            ..Self::new(signal, tenant, permit.attach_to(protobuf))
        })
    }

    /// The largest size in bytes that a modified copy of the body may have, given the request size
    /// limit and the memory that the original still holds.
    pub fn largest_copy(&self) -> usize {
        // The buffer of a decompressed body may be twice as large as its content.
        let held_bytes = 2 * (self.body.len() + self.gzip.as_ref().map_or(0, Bytes::len));
        self.budget.as_ref().map_or(usize::MAX, |budget| budget.largest_beside(held_bytes))
    }

    /// Reserves `bytes` in the request's budget, and returns the buffer of at most that size that
    /// `write` builds. The reservation lasts until the buffer is dropped.
    pub fn charged(
        &self,
        bytes: usize,
        write: impl FnOnce() -> Vec<u8>,
    ) -> Result<Bytes, NoMemory> {
        let Some(budget) = &self.budget else { return Ok(write().into()) };
        let mut permit = budget.permit();
        permit.grow(bytes)?;
        Ok(permit.attach_to(write()))
    }
}

impl PartialSuccess {
    /// Merges partial successes: adds up their rejected items, and joins their messages. `None` if
    /// there are none.
    pub fn join(parts: impl IntoIterator<Item = Self>) -> Option<Self> {
        parts.into_iter().reduce(|first, second| PartialSuccess {
            rejected: first.rejected + second.rejected,
            message: format!("{}; {}", first.message, second.message),
        })
    }
}
