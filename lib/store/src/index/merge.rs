//! Merges index parts.

use fst::Streamer;
use fst::map::OpBuilder;
use tributary_model::codec::DecodeError;

use super::directory::Directory;
use super::term_rows::{Ordinals, TermRow, TermRowBuilder};
use super::{members, row, term};
use crate::family::Damaged;

/// Merges parts into one, which is the same as `build` would make of all their series. Each part is
/// given by all of its rows.
pub(crate) fn merge<R: AsRef<[u8]>>(parts: &[Vec<R>]) -> Result<Vec<Vec<u8>>, Damaged> {
    let parts =
        parts.iter().map(|rows| DecodedPart::decode(rows)).collect::<Result<Vec<_>, _>>()?;
    let mut members: Vec<_> = parts.iter().flat_map(|part| &part.members).copied().collect();
    // The stable sort is faster here and below, as it uses the sorted sequences in its input.
    members.sort_by_key(|(id, _)| *id);
    members.dedup_by_key(|(id, _)| *id);
    let ordinals: Vec<_> = parts.iter().map(|part| part.ordinals_among(&members)).collect();
    let mut terms = OpBuilder::new();
    let mut inputs = Vec::new();
    for (part, ordinals) in parts.iter().zip(&ordinals) {
        for row in &part.rows {
            terms.push(&row.map);
            inputs.push((ordinals, row));
        }
    }
    let mut terms = terms.union();
    let mut builder = TermRowBuilder::new(&members);
    let mut open_field = String::new();
    let mut values = Vec::new();
    while let Some((key, found)) = terms.next() {
        let (field, value) = term::split(key)?;
        if field != open_field {
            push_field(
                &std::mem::replace(&mut open_field, field.into()),
                &mut values,
                &mut builder,
            );
        }
        // The builder works out which series lack a field.
        if value.is_empty() {
            continue;
        }
        let mut merged = Vec::new();
        for term in found {
            let (ordinals, row) = inputs[term.index];
            add(row.ordinals(term.value)?, ordinals, &mut merged)?;
        }
        merged.sort();
        merged.dedup();
        values.push((value.to_owned(), merged));
    }
    push_field(&open_field, &mut values, &mut builder);
    Ok(builder.finish())
}

/// Returns the id and the encoded definition of each series in a part, which is given by all of its
/// rows.
pub(crate) fn all_members<R: AsRef<[u8]>>(rows: &[R]) -> Result<Vec<(u128, &[u8])>, Damaged> {
    Ok(DecodedPart::decode(rows)?.members)
}

/// Moves the values of a field to the builder, if it has any.
fn push_field(field: &str, values: &mut Vec<(String, Vec<u32>)>, builder: &mut TermRowBuilder<'_>) {
    if !values.is_empty() {
        let borrowed: Vec<_> =
            values.iter().map(|(value, ordinals)| (value.as_str(), ordinals.as_slice())).collect();
        builder.push_field(field, &borrowed);
        values.clear();
    }
}

/// Translates the ordinals `found` in an input part to those of the merged part, and appends them
/// to `to`. `ordinals` has the new ordinal for each old one.
fn add(found: Ordinals, ordinals: &[u32], to: &mut Vec<u32>) -> Result<(), DecodeError> {
    let ordinal = |old: u32| ordinals.get(old as usize).ok_or(DecodeError::Bad("index: ordinal"));
    match found {
        Ordinals::One(old) => to.push(*ordinal(old)?),
        Ordinals::Many(bitmap) => {
            for old in bitmap {
                to.push(*ordinal(old)?);
            }
        }
    }
    Ok(())
}

struct DecodedPart<'a> {
    rows: Vec<TermRow>,
    members: Vec<(u128, &'a [u8])>,
}

impl<'a> DecodedPart<'a> {
    fn decode<R: AsRef<[u8]>>(rows: &'a [R]) -> Result<Self, Damaged> {
        let directory = Directory::decode(rows.first().ok_or(row::MISSING)?.as_ref())?;
        let terms = directory.term_rows();
        let end = directory.member_rows().end;
        let mut part = DecodedPart { rows: Vec::new(), members: Vec::new() };
        for (number, row) in row::numbered::<[u8]>(0..end, rows)?.skip(1) {
            if terms.contains(&number) {
                part.rows.push(TermRow::decode(number, row)?);
            } else {
                let chunk = members::decode(number, row)?;
                for at in 0..chunk.len() {
                    part.members.push((chunk.id(at), chunk.entry(at)?));
                }
            }
        }
        Ok(part)
    }

    /// The positions of this part's members in `merged`, the sorted members of all parts.
    fn ordinals_among(&self, merged: &[(u128, &[u8])]) -> Vec<u32> {
        let mut others = (0..).zip(merged);
        let ordinal = |(id, _): &(u128, _)| {
            others.find(|(_, (other, _))| other == id).map(|(ordinal, _)| ordinal)
        };
        self.members.iter().filter_map(ordinal).collect()
    }
}
