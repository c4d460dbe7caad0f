//! The memory of a remote write request in the budget that all request bodies share.

use crate::body_budget::BodyPermit;
use crate::ingest_error::IngestError;
use crate::remote_write::Reservation;

/// The minimum step by which a reservation grows, in bytes, so that most series need not touch the
/// budget.
const STEP_BYTES: usize = 64 << 10;

pub(super) struct BodyReservation {
    pub(super) permit: BodyPermit,
    /// The most bytes that the budget gives to one request.
    pub(super) max_bytes: usize,
}

impl Reservation for BodyReservation {
    fn raise_to(&mut self, total_bytes: usize) -> Result<(), IngestError> {
        let held = self.permit.bytes();
        if total_bytes <= held {
            return Ok(());
        }
        // After a retryable error, the sender would repeat this request for ever.
        if total_bytes > self.max_bytes {
            return Err(IngestError::TooLarge(format!(
                "the decoded request needs more than the {} bytes of memory that one request can \
                 have: lower max_samples_per_send, or raise receivers.max_request_size",
                self.max_bytes
            )));
        }
        let wanted = total_bytes.max(held + STEP_BYTES).min(self.max_bytes);
        Ok(self.permit.grow(wanted - held)?)
    }
}
