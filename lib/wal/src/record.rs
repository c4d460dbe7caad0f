//! The encoding of one record.

use bytes::Bytes;

use super::Index;
use super::read_ahead::ReadAhead;

/// The maximum size of a payload in bytes. A record that claims more is damaged, and must not cause
/// an allocation.
pub const MAX_RECORD_BYTES: usize = (64 << 20) + (64 << 10);

pub(super) const HEAD_BYTES: usize = 24;

pub(super) struct Record {
    pub(super) index: Index,
    /// Everything below this index was synced before the record's batch was written.
    pub(super) synced_below: Index,
    pub(super) payload: Bytes,
}

impl Record {
    /// The size on disk in bytes.
    pub(super) fn size(&self) -> u64 {
        (HEAD_BYTES + self.payload.len()) as u64
    }
}

pub(super) struct Head {
    crc: u32,
    pub(super) len: usize,
    pub(super) index: Index,
    pub(super) synced_below: Index,
}

impl Head {
    /// Parses the header at the start of `bytes`. Returns `None` if there are fewer bytes than a
    /// header has.
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let (crc, rest) = bytes.split_first_chunk()?;
        let (len, rest) = rest.split_first_chunk()?;
        let (index, rest) = rest.split_first_chunk()?;
        let (synced_below, _) = rest.split_first_chunk()?;
        Some(Head {
            crc: u32::from_le_bytes(*crc),
            len: u32::from_le_bytes(*len) as usize,
            index: Index(u64::from_le_bytes(*index)),
            synced_below: Index(u64::from_le_bytes(*synced_below)),
        })
    }

    /// Whether a log could have written this header, regardless of the checksum.
    pub(super) fn is_plausible(&self) -> bool {
        self.len <= MAX_RECORD_BYTES && self.synced_below <= self.index && self.index <= Index::LAST
    }
}

/// The payload of a record, in one or two parts. Two parts make it possible to put a header before
/// existing bytes without copying them.
pub(super) trait Payload: Sync {
    fn parts(&self) -> [&[u8]; 2];

    fn size(&self) -> usize {
        self.parts().iter().map(|part| part.len()).sum()
    }
}

impl Payload for Bytes {
    fn parts(&self) -> [&[u8]; 2] {
        [self, &[]]
    }
}

impl Payload for [Bytes; 2] {
    fn parts(&self) -> [&[u8]; 2] {
        [&self[0], &self[1]]
    }
}

pub(super) fn encode(out: &mut Vec<u8>, index: Index, synced_below: Index, parts: [&[u8]; 2]) {
    let start = out.len();
    let len = parts.iter().map(|part| part.len()).sum::<usize>();
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(&(len as u32).to_le_bytes());
    out.extend_from_slice(&index.0.to_le_bytes());
    out.extend_from_slice(&synced_below.0.to_le_bytes());
    out.extend_from_slice(parts[0]);
    out.extend_from_slice(parts[1]);
    let crc = crc32fast::hash(&out[start + 4..]);
    out[start..start + 4].copy_from_slice(&crc.to_le_bytes());
}

/// Reads the record at the current position; `None` if there is no valid one.
pub(super) async fn read(input: &mut ReadAhead) -> tributary_disk::Result<Option<Record>> {
    let Some(head) = Head::parse(&input.peek(HEAD_BYTES).await?) else {
        return Ok(None);
    };
    if !head.is_plausible() || (HEAD_BYTES + head.len) as u64 > input.left() {
        return Ok(None);
    }
    Ok(parse(&input.peek(HEAD_BYTES + head.len).await?))
}

/// The record at the start of `bytes`, if it is complete and valid.
pub(super) fn parse(bytes: &Bytes) -> Option<Record> {
    let head = Head::parse(bytes)?;
    let end = HEAD_BYTES + head.len;
    if bytes.len() < end || crc32fast::hash(&bytes[4..end]) != head.crc {
        return None;
    }
    let payload = bytes.slice(HEAD_BYTES..end);
    Some(Record { index: head.index, synced_below: head.synced_below, payload })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_a_record_are_pinned() {
        let mut out = Vec::new();
        encode(&mut out, Index(7), Index(5), [b"ab", b"c"]);
        let pinned: &[u8] = &[
            0x03, 0, 0, 0, // length
            7, 0, 0, 0, 0, 0, 0, 0, // index
            5, 0, 0, 0, 0, 0, 0, 0, // synced below
            b'a', b'b', b'c',
        ];
        assert_eq!(&out[4..], pinned);
        assert_eq!(out[..4], crc32fast::hash(pinned).to_le_bytes());
    }

    #[test]
    fn zeros_are_not_a_valid_record() {
        let head = Head::parse(&[0; HEAD_BYTES]).unwrap();
        assert_ne!(head.crc, crc32fast::hash(&[0; HEAD_BYTES - 4]));
    }
}
