//! The content of a log object: runs of entries of several shards, compressed, and then a checksum.

use bytes::Bytes;
use tributary_journal::message::{compress, decompress};
use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_proto::{ShardId, Timeline};
use xxhash_rust::xxh3::xxh3_64;

const LOG_V1: u8 = 1;

/// Consecutive entries of a shard, as the records that its log holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) shard: ShardId,
    pub(crate) timeline: Timeline,
    pub(crate) first: u64,
    pub(crate) records: Vec<Bytes>,
}

impl Run {
    /// The index after the last entry.
    pub(crate) fn end(&self) -> u64 {
        self.first.saturating_add(self.records.len() as u64)
    }
}

pub(crate) fn encode(runs: &[Run]) -> Bytes {
    let mut content = Writer::new();
    for Run { shard, timeline, first, records } in runs {
        content.fixed(shard.0.to_le_bytes());
        content.fixed(timeline.0.to_le_bytes());
        content.varint_u64(*first);
        content.varint_u64(records.len() as u64);
        records.iter().for_each(|record| content.bytes(record));
    }
    let mut object = Writer::new();
    object.u8(LOG_V1);
    compress(&content.into_bytes().into(), &mut object);
    let mut object = object.into_bytes();
    object.extend(xxh3_64(&object).to_le_bytes());
    object.into()
}

/// Returns `None` if the object is damaged.
pub(crate) fn decode(object: &Bytes) -> Option<Vec<Run>> {
    let (checked, checksum) = object.split_last_chunk()?;
    (xxh3_64(checked).to_le_bytes() == *checksum).then_some(())?;
    decode_checked(&object.slice_ref(checked)).ok()
}

pub(crate) fn decode_checked(object: &Bytes) -> Result<Vec<Run>, DecodeError> {
    let mut r = Reader::new(object);
    let content = match r.u8()? {
        LOG_V1 => decompress(object, &mut r)?,
        other => return Err(DecodeError::UnknownVersion(other)),
    };
    let mut r = Reader::new(&content);
    let mut runs = Vec::new();
    while !r.is_empty() {
        let shard = ShardId(u16::from_le_bytes(r.fixed()?));
        let timeline = Timeline(u32::from_le_bytes(r.fixed()?));
        let first = r.varint()?;
        let count = r.varint()?;
        let records = (0..count)
            .map(|_| Ok(content.slice_ref(r.bytes()?)))
            .collect::<Result<_, DecodeError>>()?;
        runs.push(Run { shard, timeline, first, records });
    }
    Ok(runs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_round_trip_and_any_flipped_bit_is_noticed() {
        let records = vec![Bytes::from("entry ".repeat(200)), Bytes::from("another")];
        let runs = [Run { shard: ShardId(3), timeline: Timeline(2), first: 40, records }];
        let object = encode(&runs);
        assert_eq!(decode(&object).unwrap(), runs);
        for at in 0..object.len() {
            let mut damaged = object.to_vec();
            damaged[at] ^= 1;
            assert_eq!(decode(&damaged.into()), None, "byte {at}");
        }
    }
}
