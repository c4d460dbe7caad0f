//! The content of one record in the segment log.
//!
//! ```text
//!   Data, Copied      kind 1 · stream 4 · index 8 · epoch 8 · bytes
//!   Truncate, Purge   kind 1 · stream 4 · index 8
//!   Metadata          kind 1 · stream 4 · key 1 · bytes
//!   Drop              kind 1 · stream 4
//!   Table             kind 1 · see `table`
//!   BatchEnd          kind 1 · see `batch_end`
//! ```
//!
//! There is no checksum here, because the segment log has one for each record.

use bytes::Bytes;

use super::batch_end::{BatchEnd, RecordRange};
use super::record_kind::RecordKind;
use super::table::Table;
use super::wire::{Put, Take};
use crate::streams::{Index, MetadataKey, Position, StreamId};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Item {
    /// A record that was appended to a stream. `epoch` is the position of the stream's last
    /// truncation, or of the record that created the stream. If it differs from the epoch that a
    /// replay knows, the truncation in between is lost.
    Data {
        stream: StreamId,
        index: Index,
        epoch: Position,
    },
    Copied {
        stream: StreamId,
        index: Index,
        epoch: Position,
    },
    Truncate {
        stream: StreamId,
        from: Index,
    },
    /// Removes the records below `before`. If that is beyond the next index, the stream continues
    /// there.
    Purge {
        stream: StreamId,
        before: Index,
    },
    Metadata {
        stream: StreamId,
        key: MetadataKey,
        value: Bytes,
    },
    Drop {
        stream: StreamId,
    },
    Table(Table),
    BatchEnd(BatchEnd),
}

/// The size of what precedes the bytes of a `Data` or `Copied` record.
pub(crate) const HEAD_BYTES: usize = 21;

impl Item {
    /// Describes this record as a range of length one, the form in which the `BatchEnd` record of
    /// its batch lists it.
    pub(crate) fn record_range(&self) -> RecordRange {
        let none = StreamId(0);
        let (stream, index) = match self {
            Item::Data { stream, index, .. } | Item::Copied { stream, index, .. } => {
                (*stream, *index)
            }
            Item::Truncate { stream, from: index } | Item::Purge { stream, before: index } => {
                (*stream, *index)
            }
            Item::Metadata { stream, key, .. } => (*stream, Index(key.0.into())),
            Item::Drop { stream } => (*stream, Index(0)),
            Item::Table(table) => (none, Index(table.rows.len() as u64)),
            Item::BatchEnd(_) => (none, Index(0)),
        };
        RecordRange { kind: self.kind(), stream, index, records: 1 }
    }

    pub(crate) fn kind(&self) -> RecordKind {
        match self {
            Item::Data { .. } => RecordKind::Data,
            Item::Copied { .. } => RecordKind::Copied,
            Item::Truncate { .. } => RecordKind::Truncate,
            Item::Purge { .. } => RecordKind::Purge,
            Item::Metadata { .. } => RecordKind::Metadata,
            Item::Drop { .. } => RecordKind::Drop,
            Item::Table(_) => RecordKind::Table,
            Item::BatchEnd(_) => RecordKind::BatchEnd,
        }
    }

    /// Encodes the record. For `Data` and `Copied` this is only the header, which the bytes follow.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.push(self.kind() as u8);
        match self {
            Item::Data { stream, index, epoch } | Item::Copied { stream, index, epoch } => {
                out.put_u32(stream.0);
                out.put_u64(index.0);
                out.put_u64(epoch.0);
            }
            Item::Truncate { stream, from: index } | Item::Purge { stream, before: index } => {
                out.put_u32(stream.0);
                out.put_u64(index.0);
            }
            Item::Metadata { stream, key, value } => {
                out.put_u32(stream.0);
                out.push(key.0);
                out.extend_from_slice(value);
            }
            Item::Drop { stream } => out.put_u32(stream.0),
            Item::Table(table) => table.encode(out),
            Item::BatchEnd(end) => end.encode(out),
        }
    }

    /// Decodes the payload of a record. Returns `None` if this version does not write such a
    /// record.
    pub(crate) fn parse(payload: &Bytes) -> Option<Item> {
        let mut take = Take(payload.clone());
        let kind = RecordKind::parse(take.u8()?)?;
        let item = match kind {
            RecordKind::Data | RecordKind::Copied => {
                let stream = take.stream()?;
                let index = take.index()?;
                let epoch = take.position()?;
                return Some(match kind {
                    RecordKind::Data => Item::Data { stream, index, epoch },
                    _ => Item::Copied { stream, index, epoch },
                });
            }
            RecordKind::Metadata => {
                let stream = take.stream()?;
                let key = take.metadata_key()?;
                return Some(Item::Metadata { stream, key, value: take.rest() });
            }
            RecordKind::Truncate => Item::Truncate { stream: take.stream()?, from: take.index()? },
            RecordKind::Purge => Item::Purge { stream: take.stream()?, before: take.index()? },
            RecordKind::Drop => Item::Drop { stream: take.stream()? },
            RecordKind::Table => Item::Table(Table::parse(&mut take)?),
            RecordKind::BatchEnd => Item::BatchEnd(BatchEnd::parse(&mut take)?),
        };
        take.is_empty().then_some(item)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STREAM: StreamId = StreamId(0x0102);

    fn pinned(item: &Item, expected: &[u8]) {
        let mut out = Vec::new();
        item.encode(&mut out);
        assert_eq!(out, expected, "{item:?}");
        assert_eq!(Item::parse(&out.into()).as_ref(), Some(item));
    }

    #[test]
    fn the_bytes_of_each_kind_are_pinned() {
        let index = Index(7);
        let epoch = Position(9);
        pinned(
            &Item::Data { stream: STREAM, index, epoch },
            &[1, 2, 1, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0],
        );
        pinned(
            &Item::Copied { stream: STREAM, index, epoch },
            &[2, 2, 1, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0],
        );
        pinned(
            &Item::Truncate { stream: STREAM, from: index },
            &[3, 2, 1, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0],
        );
        pinned(
            &Item::Purge { stream: STREAM, before: index },
            &[4, 2, 1, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0],
        );
        let value = Bytes::from_static(b"vote");
        pinned(
            &Item::Metadata { stream: STREAM, key: MetadataKey(3), value },
            &[5, 2, 1, 0, 0, 3, b'v', b'o', b't', b'e'],
        );
        pinned(&Item::Drop { stream: STREAM }, &[6, 2, 1, 0, 0]);
    }

    #[test]
    fn the_size_of_a_header_is_correct() {
        let mut out = Vec::new();
        Item::Data { stream: STREAM, index: Index(1), epoch: Position(0) }.encode(&mut out);
        assert_eq!(out.len(), HEAD_BYTES);
    }

    #[test]
    fn invalid_records_are_rejected() {
        for bytes in [&[][..], &[0], &[9], &[1, 0, 0], &[6, 1, 0, 0, 0, 0], &[8], &[7]] {
            assert_eq!(Item::parse(&Bytes::copy_from_slice(bytes)), None, "{bytes:?}");
        }
    }
}
