//! Member rows: the ids and the labels of groups or series, in the order of their ordinals. Each is
//! a [`Chunk`] whose entries are encoded definitions.

use std::sync::Arc;

use tributary_model::codec::{DecodeError, Reader};

use super::row;
use crate::family::Damaged;
use crate::run::{Chunk, ChunkBuilder};

/// Number of members in each row but the last.
pub(crate) const MEMBERS_PER_ROW: u32 = 64;

/// A member row whose checksum has been verified, in the form in which the index cache keeps it.
pub(crate) struct MemberRow {
    chunk: Vec<u8>,
}

/// One group or series in a member row.
#[derive(Clone)]
pub(crate) struct Member {
    row: Arc<MemberRow>,
    at: usize,
    pub(crate) id: u128,
}

pub(super) fn encode(members: &[(u128, &[u8])], first_row: u32) -> impl Iterator<Item = Vec<u8>> {
    let mut chunk = ChunkBuilder::default();
    (first_row..).zip(members.chunks(MEMBERS_PER_ROW as usize)).map(move |(number, members)| {
        for (id, definition) in members {
            chunk.push(*id, definition);
        }
        row::seal(number, |w| chunk.write(w))
    })
}

pub(crate) fn decode(number: u32, row: &[u8]) -> Result<Chunk<'_>, Damaged> {
    row::open(number, row, Chunk::read)
}

impl MemberRow {
    pub(crate) fn decode(number: u32, row: &[u8]) -> Result<Self, Damaged> {
        // The row shares its buffer with others, which the cache must not keep.
        let chunk = row::open(number, row, |r| r.raw(r.left()))?.to_vec();
        Ok(MemberRow { chunk })
    }

    /// The member that has this ordinal in its part.
    pub(crate) fn member(self: &Arc<Self>, ordinal: u32) -> Result<Member, DecodeError> {
        let at = (ordinal % MEMBERS_PER_ROW) as usize;
        let chunk = self.chunk()?;
        if at >= chunk.len() {
            return Err(DecodeError::Truncated);
        }
        Ok(Member { row: Arc::clone(self), at, id: chunk.id(at) })
    }

    fn chunk(&self) -> Result<Chunk<'_>, DecodeError> {
        Chunk::read(&mut Reader::new(&self.chunk))
    }
}

impl Member {
    /// Returns the encoded definition of the group or series.
    pub(crate) fn definition(&self) -> Result<&[u8], DecodeError> {
        self.row.chunk()?.entry(self.at)
    }
}
