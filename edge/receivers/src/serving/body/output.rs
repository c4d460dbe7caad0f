//! The output buffer of a body: it reserves memory in the budget before it grows, and stops at the
//! size limit.

use bytes::Bytes;
use tributary_runtime::off_runtime;

use crate::body_budget::BodyPermit;
use crate::serving::reject_reason::RejectReason;

const INITIAL_CAPACITY_BYTES: usize = 4 << 10;
/// The size in bytes from which a part is kept without copying. A smaller part is copied, because
/// it is a slice of the connection's read buffer: keeping it would keep the whole buffer (8 KiB or
/// more) in memory, while only the part itself is counted.
const MIN_UNCOPIED_BYTES: usize = 64 << 10;
/// The greatest factor by which the buffer of a body with a declared length may exceed the bytes
/// received so far. A false length therefore costs little memory, and a true one needs only one or
/// two allocations.
const MAX_PREALLOCATION_FACTOR: usize = 16;
/// The size in bytes from which a buffer grows outside the async runtime. Moving that much takes
/// milliseconds, mostly for page faults.
const LONG_COPY_BYTES: usize = 4 << 20;
/// The most bytes that a decoder writes in one step.
const STEP_BYTES: usize = 256 << 10;

/// The result of one decompression step.
#[derive(Debug)]
pub(crate) struct DecodeProgress {
    /// The number of input bytes that were read.
    pub(crate) consumed: usize,
    /// Whether the decoder may have output left that did not fit into the buffer.
    pub(crate) has_more: bool,
}

pub(crate) struct Output {
    /// A large body that arrived in one part, kept without copying. `bytes` is empty then.
    whole: Bytes,
    bytes: Vec<u8>,
    /// Receives a decoder's output when `bytes` has more spare capacity than one step may fill.
    step: Vec<u8>,
    permit: BodyPermit,
    limit_bytes: usize,
    /// The length of the whole body, if the client or a compression header declared it.
    declared_len: Option<usize>,
}

impl Output {
    pub(crate) fn new(limit_bytes: usize, declared_len: Option<usize>, permit: BodyPermit) -> Self {
        Output {
            whole: Bytes::new(),
            bytes: Vec::new(),
            step: Vec::new(),
            permit,
            limit_bytes,
            declared_len,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.whole.len() + self.bytes.len()
    }

    pub(crate) fn left_bytes(&self) -> usize {
        self.limit_bytes - self.len()
    }

    pub(crate) fn permit(&mut self) -> &mut BodyPermit {
        &mut self.permit
    }

    pub(crate) fn set_declared_len(&mut self, len: usize) {
        self.declared_len = Some(len);
    }

    pub(crate) fn too_large(&self) -> RejectReason {
        RejectReason::TooLarge { limit_bytes: self.limit_bytes }
    }

    /// Appends a part. The first part is kept without copying if it is large and no more parts are
    /// known to follow.
    pub(crate) fn push(&mut self, part: Bytes) -> Result<(), RejectReason> {
        if part.len() > self.left_bytes() {
            return Err(self.too_large());
        }
        let is_first = self.len() == 0 && part.len() >= MIN_UNCOPIED_BYTES;
        if is_first && self.declared_len.is_none_or(|declared_len| declared_len <= part.len()) {
            self.permit.grow(part.len())?;
            self.whole = part;
            return Ok(());
        }
        if !self.whole.is_empty() {
            let first = std::mem::take(&mut self.whole);
            // Both copies are in memory for a moment.
            self.reserve(first.len() + part.len())?;
            self.bytes.extend_from_slice(&first);
            self.permit.shrink(first.len());
        }
        self.reserve(part.len())?;
        self.bytes.extend_from_slice(&part);
        Ok(())
    }

    /// Returns a vector with spare capacity for at least one byte and at most one step, or `None`
    /// at the size limit. Call [`Output::append_step`] after writing to it.
    pub(crate) fn spare_capacity(
        &mut self,
        wanted: usize,
    ) -> Result<Option<&mut Vec<u8>>, RejectReason> {
        let wanted = wanted.max(1).min(self.left_bytes());
        if wanted == 0 {
            return Ok(None);
        }
        if self.bytes.capacity() == self.bytes.len() {
            self.reserve(wanted)?;
        }
        if self.bytes.capacity() - self.bytes.len() <= STEP_BYTES {
            return Ok(Some(&mut self.bytes));
        }
        if self.step.capacity() == 0 {
            self.permit.grow(STEP_BYTES)?;
            self.step.reserve_exact(STEP_BYTES);
        }
        Ok(Some(&mut self.step))
    }

    pub(crate) fn append_step(&mut self) {
        self.bytes.append(&mut self.step);
    }

    pub(crate) fn finish(mut self) -> (Bytes, BodyPermit) {
        self.permit.shrink(self.step.capacity());
        let bytes = if self.whole.is_empty() { self.bytes.into() } else { self.whole };
        (bytes, self.permit)
    }

    fn reserve(&mut self, more: usize) -> Result<(), RejectReason> {
        let len = self.bytes.len();
        let capacity = self.bytes.capacity();
        let needed = len + more;
        if needed <= capacity {
            return Ok(());
        }
        let grown = match self.declared_len {
            Some(declared_len) => declared_len.min(needed.saturating_mul(MAX_PREALLOCATION_FACTOR)),
            None => (2 * capacity).max(INITIAL_CAPACITY_BYTES),
        };
        let wanted = grown.max(needed).min(self.limit_bytes);
        self.permit.grow(wanted - capacity)?;
        let mut grow = || self.bytes.reserve_exact(wanted - len);
        if len < LONG_COPY_BYTES {
            grow();
        } else {
            off_runtime(grow);
        }
        Ok(())
    }
}
