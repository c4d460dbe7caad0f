//! Bytes beyond whose end the fast path may read, so that it can load pieces of a fixed size.

/// The number of bytes that must be readable after the span.
pub(super) const WINDOW_BYTES: usize = 160;

/// A field's value in a slice that continues after it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PaddedBytes<'a> {
    pub(super) from: &'a [u8],
    pub(super) len: usize,
}

impl<'a> PaddedBytes<'a> {
    /// The value alone.
    pub(super) fn bytes(self) -> &'a [u8] {
        &self.from[..self.len]
    }
}
