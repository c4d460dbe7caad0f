//! Member rows: the ids and the labels of groups or series, in the order of their ordinals. Each is
//! a [`Chunk`] whose entries are encoded definitions.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use tributary_model::codec::{DecodeError, Reader};
use tributary_model::{Group, GroupId, Labels, SeriesId};

use super::row;
use crate::definition::Definition;
use crate::family::Damaged;
use crate::run::{Chunk, ChunkBuilder, SeriesKind};

/// Number of members in each row but the last.
pub(crate) const MEMBERS_PER_ROW: u32 = 64;

/// A row that has been checked, for the cache.
pub(crate) struct MemberRow {
    chunk: Bytes,
    /// Each group that has been decoded. It is empty for stored series, whose labels are as quick
    /// to decode as to copy.
    groups: Box<[OnceLock<Arc<Group>>]>,
}

/// One group or series of a row.
#[derive(Clone)]
pub(crate) struct Member {
    row: Arc<MemberRow>,
    at: usize,
    pub(crate) id: u128,
}

pub(super) fn encode(members: &[(u128, &[u8])], first_row: u32) -> impl Iterator<Item = Vec<u8>> {
    let mut chunk = ChunkBuilder::default();
    (first_row..).zip(members.chunks(MEMBERS_PER_ROW as usize)).map(move |(number, members)| {
        members.iter().for_each(|(id, definition)| chunk.push(*id, definition));
        row::seal(number, |w| chunk.write(w))
    })
}

pub(super) fn decode(number: u32, row: &[u8]) -> Result<Chunk<'_>, Damaged> {
    row::open(number, row, Chunk::read)
}

impl MemberRow {
    pub(crate) fn decode(kind: SeriesKind, number: u32, row: &[u8]) -> Result<Self, Damaged> {
        let chunk = row::open(number, row, |r| r.raw(r.left()))?;
        let members = Chunk::read(&mut Reader::new(chunk))?.len();
        let groups = if kind == SeriesKind::Series { 0 } else { members };
        // The row shares its buffer with others, which the cache must not keep.
        let chunk = Bytes::copy_from_slice(chunk);
        Ok(MemberRow { chunk, groups: vec![OnceLock::new(); groups].into() })
    }

    pub(crate) fn has_groups(&self) -> bool {
        !self.groups.is_empty()
    }

    /// The member that has this ordinal in its part.
    pub(crate) fn member(self: &Arc<Self>, ordinal: u32) -> Result<Member, DecodeError> {
        let at = (ordinal % MEMBERS_PER_ROW) as usize;
        let chunk = self.chunk()?;
        let id = (at < chunk.len()).then(|| chunk.id(at)).ok_or(DecodeError::Truncated)?;
        Ok(Member { row: Arc::clone(self), at, id })
    }

    fn chunk(&self) -> Result<Chunk<'_>, DecodeError> {
        Chunk::read(&mut Reader::new(&self.chunk))
    }
}

impl Member {
    /// Returns its definition, and the size of that in bytes.
    pub(crate) fn definition(&self) -> Result<(Definition, usize), DecodeError> {
        let encoded = self.row.chunk()?.entry(self.at)?;
        let r = &mut Reader::new(encoded);
        let Some(known) = self.row.groups.get(self.at) else {
            return Ok((Definition::Series(SeriesId(self.id), Labels::decode(r)?), encoded.len()));
        };
        let group = match known.get() {
            Some(group) => group,
            None => {
                let group = Arc::new(Group::decode(r)?);
                known.get_or_init(|| group)
            }
        };
        Ok((Definition::Group(GroupId(self.id), Arc::clone(group)), encoded.len()))
    }
}
