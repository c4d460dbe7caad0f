//! The content of a log object: sections with consecutive entries of several shards.
//!
//! ```text
//! version · length of the index │ index · its checksum │ the records, compressed │ checksum
//! ```
//!
//! The index says which entries the object has. So its first bytes suffice to find a gap.

use std::time::Duration;

use bytes::Bytes;
use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_proto::{ShardId, Timeline};
use tributary_wal::message::{compress, decompress};
use xxhash_rust::xxh3::xxh3_64;

const LOG_V1: u8 = 2;

/// One section of a log object: consecutive entries of a shard, as the records that its log holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogSection {
    pub(crate) shard: ShardId,
    pub(crate) timeline: Timeline,
    pub(crate) first: u64,
    pub(crate) records: Vec<Bytes>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogIndex {
    /// The time between two uploads of the core that wrote the object.
    pub(crate) every: Duration,
    pub(crate) ranges: Box<[EntryRange]>,
}

/// A range of a shard's log entries, from `first` up to, but not including, `end`. The index of a
/// log object has one for each section.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EntryRange {
    pub(crate) shard: ShardId,
    pub(crate) timeline: Timeline,
    pub(crate) first: u64,
    pub(crate) end: u64,
}

impl LogSection {
    /// The index after the last entry.
    pub(crate) fn end(&self) -> u64 {
        self.first.saturating_add(self.records.len() as u64)
    }
}

pub(crate) fn encode(sections: &[LogSection], every: Duration) -> Bytes {
    let mut index = Writer::new();
    let mut content = Writer::new();
    index.varint_u64(every.as_millis() as u64);
    for LogSection { shard, timeline, first, records } in sections {
        index.fixed(shard.0.to_le_bytes());
        index.fixed(timeline.0.to_le_bytes());
        index.varint_u64(*first);
        index.varint_u64(records.len() as u64);
        for record in records {
            content.bytes(record);
        }
    }
    let mut object = Writer::new();
    object.u8(LOG_V1);
    object.bytes(&with_checksum(index.into_bytes()));
    compress(&content.into_bytes().into(), &mut object);
    with_checksum(object.into_bytes()).into()
}

/// Decodes a log object into its sections. Returns `None` if the object is damaged.
pub(crate) fn decode(object: &Bytes) -> Option<Vec<LogSection>> {
    decode_checked(&object.slice_ref(checked(object)?)).ok()
}

/// Decodes the index from the first bytes of a log object. Returns `None` if they are damaged or
/// too few.
pub(crate) fn decode_index(beginning: &[u8]) -> Option<LogIndex> {
    let index = index_bytes(&mut Reader::new(beginning)).ok()?;
    read_index(checked(index)?).ok()
}

pub(crate) fn decode_checked(object: &Bytes) -> Result<Vec<LogSection>, DecodeError> {
    let mut r = Reader::new(object);
    // The checksum of the whole object has covered the index too.
    let (index, _) = index_bytes(&mut r)?.split_last_chunk::<8>().ok_or(DecodeError::Truncated)?;
    let index = read_index(index)?;
    let content = decompress(object, &mut r)?;
    let mut r = Reader::new(&content);
    let mut sections = Vec::new();
    for EntryRange { shard, timeline, first, end } in index.ranges {
        let records = (first..end)
            .map(|_| Ok(content.slice_ref(r.bytes()?)))
            .collect::<Result<_, DecodeError>>()?;
        sections.push(LogSection { shard, timeline, first, records });
    }
    r.finish()?;
    Ok(sections)
}

fn index_bytes<'a>(r: &mut Reader<'a>) -> Result<&'a [u8], DecodeError> {
    match r.u8()? {
        LOG_V1 => r.bytes(),
        other => Err(DecodeError::UnknownVersion(other)),
    }
}

fn read_index(index: &[u8]) -> Result<LogIndex, DecodeError> {
    let mut r = Reader::new(index);
    let every = Duration::from_millis(r.varint()?);
    let mut ranges = Vec::new();
    while !r.is_empty() {
        let shard = ShardId(u16::from_le_bytes(r.fixed()?));
        let timeline = Timeline(u32::from_le_bytes(r.fixed()?));
        let first = r.varint()?;
        let end = first.checked_add(r.varint()?).ok_or(DecodeError::Bad("log: range"))?;
        ranges.push(EntryRange { shard, timeline, first, end });
    }
    Ok(LogIndex { every, ranges: ranges.into() })
}

fn with_checksum(mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.extend(xxh3_64(&bytes).to_le_bytes());
    bytes
}

fn checked(bytes: &[u8]) -> Option<&[u8]> {
    let (content, checksum) = bytes.split_last_chunk()?;
    (xxh3_64(content).to_le_bytes() == *checksum).then_some(content)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sections_round_trip_and_any_flipped_bit_is_noticed() {
        let shard = ShardId(3);
        let timeline = Timeline(2);
        let every = Duration::from_secs(10);
        let records = vec![Bytes::from("entry ".repeat(200)), Bytes::from("another")];
        let sections = [LogSection { shard, timeline, first: 40, records }];
        let object = encode(&sections, every);
        assert_eq!(decode(&object).unwrap(), sections);
        let index_bytes = 20;
        let ranges = [EntryRange { shard, timeline, first: 40, end: 42 }].into();
        assert_eq!(decode_index(&object[..index_bytes]), Some(LogIndex { every, ranges }));
        for at in 0..object.len() {
            let mut damaged = object.to_vec();
            damaged[at] ^= 1;
            assert_eq!(decode_index(&damaged).is_none(), at < index_bytes, "byte {at}");
            assert_eq!(decode(&damaged.into()), None, "byte {at}");
        }
    }
}
