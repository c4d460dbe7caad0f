//! Encodes numbers in little endian with a fixed width.

use bytes::Bytes;

use crate::streams::{Index, MetadataKey, Position, StreamId};

pub(crate) trait Put {
    fn put_u16(&mut self, number: u16);
    fn put_u32(&mut self, number: u32);
    fn put_u64(&mut self, number: u64);
}

impl Put for Vec<u8> {
    fn put_u16(&mut self, number: u16) {
        self.extend_from_slice(&number.to_le_bytes());
    }

    fn put_u32(&mut self, number: u32) {
        self.extend_from_slice(&number.to_le_bytes());
    }

    fn put_u64(&mut self, number: u64) {
        self.extend_from_slice(&number.to_le_bytes());
    }
}

/// Decodes values from the front. Each method returns `None` if there are too few bytes left.
pub(crate) struct Take(pub(crate) Bytes);

impl Take {
    pub(crate) fn bytes(&mut self, len: usize) -> Option<Bytes> {
        (len <= self.0.len()).then(|| self.0.split_to(len))
    }

    pub(crate) fn u8(&mut self) -> Option<u8> {
        Some(self.bytes(1)?[0])
    }

    pub(crate) fn u16(&mut self) -> Option<u16> {
        Some(u16::from_le_bytes(*self.bytes(2)?.first_chunk()?))
    }

    pub(crate) fn u32(&mut self) -> Option<u32> {
        Some(u32::from_le_bytes(*self.bytes(4)?.first_chunk()?))
    }

    pub(crate) fn u64(&mut self) -> Option<u64> {
        Some(u64::from_le_bytes(*self.bytes(8)?.first_chunk()?))
    }

    pub(crate) fn stream(&mut self) -> Option<StreamId> {
        self.u32().map(StreamId)
    }

    pub(crate) fn index(&mut self) -> Option<Index> {
        self.u64().map(Index)
    }

    pub(crate) fn position(&mut self) -> Option<Position> {
        self.u64().map(Position)
    }

    pub(crate) fn metadata_key(&mut self) -> Option<MetadataKey> {
        self.u8().map(MetadataKey)
    }

    /// All remaining bytes.
    pub(crate) fn rest(self) -> Bytes {
        self.0
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
