//! Bytes beyond whose end the fast path may read, so that it can load pieces of a fixed size.

/// The number of bytes that must be readable after a span, so that the fast path can load pieces of
/// a fixed size at any position in it.
pub(super) const WINDOW_BYTES: usize = 160;

/// A protobuf field's value: the first `len` bytes of `from`. The slice continues after the value,
/// so that the fast path can read it in pieces of a fixed size.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PaddedBytes<'a> {
    pub(super) from: &'a [u8],
    pub(super) len: usize,
}

impl<'a> PaddedBytes<'a> {
    /// Returns the value without the bytes that follow it.
    pub(super) fn bytes(self) -> &'a [u8] {
        &self.from[..self.len]
    }
}
