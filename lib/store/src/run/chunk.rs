//! Chunks: the entries of neighbouring groups or series in one row.
//!
//! ```text
//! number of entries │ their ids, ascending │ where each entry ends │ the entries
//! ```
//!
//! An entry can be found and read without decoding any other.

use tributary_model::codec::{DecodeError, Reader, Writer};

use crate::family::{self, Damaged};

const CHUNK_V1: u8 = 1;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Chunk<'a> {
    ids: &'a [[u8; 16]],
    ends: &'a [[u8; 4]],
    entries: &'a [u8],
}

#[derive(Debug, Default)]
pub(crate) struct ChunkBuilder {
    ids: Vec<u128>,
    ends: Vec<u32>,
    entries: Vec<u8>,
}

impl<'a> Chunk<'a> {
    /// Checks and decodes the value of a row.
    pub(crate) fn open(value: &'a [u8]) -> Result<Self, Damaged> {
        family::open(CHUNK_V1, value, Chunk::read)
    }

    /// Reads a chunk without an envelope, from all remaining bytes of `r`.
    pub(crate) fn read(r: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let len = usize::try_from(r.varint()?).map_err(|_| DecodeError::Truncated)?;
        let ids = r.raw(len.saturating_mul(size_of::<u128>()))?.as_chunks().0;
        let ends = r.raw(len * size_of::<u32>())?.as_chunks().0;
        Ok(Chunk { ids, ends, entries: r.raw(r.left())? })
    }

    pub(crate) fn len(self) -> usize {
        self.ids.len()
    }

    pub(crate) fn id(self, at: usize) -> u128 {
        u128::from_be_bytes(self.ids[at])
    }

    /// The position of the first entry whose id is at least `id`.
    pub(crate) fn first_from(self, id: u128) -> usize {
        self.ids.partition_point(|other| u128::from_be_bytes(*other) < id)
    }

    pub(crate) fn entry(self, at: usize) -> Result<&'a [u8], DecodeError> {
        let entry_end = |at: usize| self.ends.get(at).map(|end| u32::from_le_bytes(*end) as usize);
        let begin = at.checked_sub(1).map_or(Some(0), entry_end);
        let entry = begin.zip(entry_end(at)).and_then(|(begin, end)| self.entries.get(begin..end));
        entry.ok_or(DecodeError::Bad("chunk: the bounds of an entry"))
    }
}

impl ChunkBuilder {
    /// Adds an entry with a greater id than all others.
    pub(crate) fn push(&mut self, id: u128, entry: &[u8]) {
        debug_assert!(self.last_id() < Some(id));
        self.ids.push(id);
        self.entries.extend_from_slice(entry);
        self.ends.push(self.entries.len().try_into().expect("an entry is far smaller than 4 GiB"));
    }

    pub(crate) fn last_id(&self) -> Option<u128> {
        self.ids.last().copied()
    }

    pub(crate) fn bytes(&self) -> usize {
        size_of_val(&self.ids[..]) + size_of_val(&self.ends[..]) + self.entries.len()
    }

    /// Returns the value of a row, and leaves the builder empty.
    pub(crate) fn seal(&mut self) -> Vec<u8> {
        family::seal(CHUNK_V1, |w| self.write(w))
    }

    /// Writes the chunk without an envelope, and leaves the builder empty.
    pub(crate) fn write(&mut self, w: &mut Writer) {
        w.varint_u64(self.ids.len() as u64);
        for id in self.ids.drain(..) {
            w.fixed(id.to_be_bytes());
        }
        for end in self.ends.drain(..) {
            w.fixed(end.to_le_bytes());
        }
        w.raw(&self.entries);
        self.entries.clear();
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use tributary_model::codec::hex;

    use super::*;

    fn three() -> Vec<u8> {
        let mut builder = ChunkBuilder::default();
        builder.push(3, b"ab");
        builder.push(7, b"");
        builder.push(1 << 100, b"c");
        builder.seal()
    }

    #[test]
    fn entries_are_found_by_their_ids() {
        let value = three();
        let chunk = Chunk::open(&value).unwrap();
        let found = [0, 3, 4, 8, u128::MAX].map(|id| chunk.first_from(id));
        assert_eq!(found, [0, 0, 1, 2, 3]);
        assert_eq!([0, 1, 2].map(|at| chunk.entry(at).unwrap()), [&b"ab"[..], b"", b"c"]);
        assert!(chunk.entry(3).is_err());
    }

    #[test]
    fn the_bytes_are_pinned() {
        assert_eq!(hex(&three()), PINNED);
    }

    #[test]
    fn every_flipped_bit_is_found() {
        for bit in 0..three().len() * 8 {
            let mut value = three();
            value[bit / 8] ^= 1 << (bit % 8);
            assert!(Chunk::open(&value).is_err(), "bit {bit}");
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_rejected_or_decoded(len in 0..4u8, bytes: Vec<u8>) {
            let bytes = [&[len], &bytes[..]].concat();
            if let Ok(chunk) = Chunk::read(&mut Reader::new(&bytes)) {
                for at in 0..chunk.len() {
                    _ = (chunk.id(at), chunk.entry(at));
                }
            }
        }
    }

    const PINNED: &str = "010300000000000000000000000000000003000000000000000000000000000000070000001000000000000000000000000002000000020000000300000061626353a97639";
}
