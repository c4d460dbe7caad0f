//! Id rows: the ids of groups or series, in the order of their ordinals.

use tributary_model::codec::DecodeError;

use super::row;
use crate::family::Damaged;

/// Number of ids in each row but the last.
pub(super) const IDS: u32 = 128;

pub(super) fn encode(ids: &[u128], first_row: u32) -> impl Iterator<Item = Vec<u8>> {
    (first_row..).zip(ids.chunks(IDS as usize)).map(|(number, ids)| {
        row::seal(number, |w| ids.iter().for_each(|id| w.fixed(id.to_be_bytes())))
    })
}

pub(super) fn decode(number: u32, row: &[u8]) -> Result<&[[u8; 16]], Damaged> {
    row::open(number, row, |r| match r.raw(r.left())?.as_chunks() {
        (ids, []) => Ok(ids),
        _ => Err(DecodeError::Truncated),
    })
}
