//! The state of all streams at the beginning of a segment.
//!
//! ```text
//!   unknown 8 · streams 4 · for each:
//!     stream 4 · first 8 · next 8 · epoch 8 · metadata values 2 · for each:
//!       key 1 · length 4, all ones if the value is lost · bytes
//! ```

use std::collections::BTreeMap;

use bytes::Bytes;

use super::wire::{Put, Take};
use crate::streams::{Index, MAX_METADATA_BYTES, MetadataKey, Position, StreamId};

/// The metadata of a stream. A lost value is `None`.
pub(crate) type Metadata = BTreeMap<MetadataKey, Option<Bytes>>;

const LOST: u32 = u32::MAX;
const ROW_BYTES: usize = 30;
const METADATA_HEAD_BYTES: usize = 5;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Table {
    /// The number of lost records whose content is not known.
    pub(crate) unknown: u64,
    pub(crate) rows: Vec<TableRow>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TableRow {
    pub(crate) stream: StreamId,
    pub(crate) first: Index,
    pub(crate) next: Index,
    pub(crate) epoch: Position,
    pub(crate) metadata: Metadata,
}

/// The bytes that a stream with this metadata takes in the table of streams that begins each
/// segment.
pub(crate) fn row_bytes(metadata: &Metadata) -> usize {
    ROW_BYTES + metadata.values().map(|value| metadata_bytes(value.as_ref())).sum::<usize>()
}

pub(crate) fn metadata_bytes(value: Option<&Bytes>) -> usize {
    METADATA_HEAD_BYTES + value.map_or(0, Bytes::len)
}

impl Table {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.put_u64(self.unknown);
        out.put_u32(self.rows.len() as u32);
        for row in &self.rows {
            out.put_u32(row.stream.0);
            out.put_u64(row.first.0);
            out.put_u64(row.next.0);
            out.put_u64(row.epoch.0);
            out.put_u16(row.metadata.len() as u16);
            for (key, value) in &row.metadata {
                out.push(key.0);
                out.put_u32(value.as_ref().map_or(LOST, |value| value.len() as u32));
                out.extend_from_slice(value.as_deref().unwrap_or_default());
            }
        }
    }

    pub(crate) fn parse(take: &mut Take) -> Option<Table> {
        let unknown = take.u64()?;
        let count = take.u32()?;
        let mut rows = Vec::new();
        for _ in 0..count {
            let stream = take.stream()?;
            let first = take.index()?;
            let next = take.index()?;
            let epoch = take.position()?;
            if first > next {
                return None;
            }
            rows.push(TableRow { stream, first, next, epoch, metadata: parse_metadata(take)? });
        }
        Some(Table { unknown, rows })
    }
}

fn parse_metadata(take: &mut Take) -> Option<Metadata> {
    let mut metadata = Metadata::new();
    for _ in 0..take.u16()? {
        let key = take.metadata_key()?;
        let value = match take.u32()? {
            LOST => None,
            len if len as usize <= MAX_METADATA_BYTES => Some(take.bytes(len as usize)?),
            _ => return None,
        };
        metadata.insert(key, value);
    }
    Some(metadata)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_a_table_are_pinned() {
        let value = Some(Bytes::from_static(b"v"));
        let metadata = [(MetadataKey(1), value), (MetadataKey(2), None)].into_iter().collect();
        let row = TableRow {
            stream: StreamId(5),
            first: Index(3),
            next: Index(9),
            epoch: Position(2),
            metadata,
        };
        let table = Table { unknown: 4, rows: vec![row] };
        let mut out = Vec::new();
        table.encode(&mut out);
        let pinned: &[u8] = &[
            4, 0, 0, 0, 0, 0, 0, 0, // unknown
            1, 0, 0, 0, // streams
            5, 0, 0, 0, // stream
            3, 0, 0, 0, 0, 0, 0, 0, // first
            9, 0, 0, 0, 0, 0, 0, 0, // next
            2, 0, 0, 0, 0, 0, 0, 0, // epoch
            2, 0, // metadata values
            1, 1, 0, 0, 0, b'v', // a value
            2, 0xff, 0xff, 0xff, 0xff, // a lost one
        ];
        assert_eq!(out, pinned);
        assert_eq!(out.len(), 12 + row_bytes(&table.rows[0].metadata));
        assert_eq!(Table::parse(&mut Take(out.into())), Some(table));
    }

    #[test]
    fn a_table_has_space_for_all_metadata_of_a_stream() {
        let metadata: Metadata = (0..=255).map(|n| (MetadataKey(n), Some(Bytes::new()))).collect();
        let stream = StreamId(0);
        let first = Index(0);
        let epoch = Position(0);
        let row = TableRow { stream, first, next: first, epoch, metadata };
        let table = Table { unknown: 0, rows: vec![row] };
        let mut out = Vec::new();
        table.encode(&mut out);
        assert_eq!(Table::parse(&mut Take(out.into())), Some(table));
    }
}
