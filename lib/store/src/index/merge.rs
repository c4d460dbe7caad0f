//! Merges index parts.

use fst::Streamer;
use fst::map::OpBuilder;
use tributary_model::codec::DecodeError;

use super::directory::Directory;
use super::term_rows::{Ordinals, TermRow, TermRowBuilder};
use super::{ids, row, term};
use crate::family::Damaged;

/// Merges parts into one, which is the same as `build` would make of all their series. Each part is
/// given by all of its rows.
pub(crate) fn merge<R: AsRef<[u8]>>(parts: &[Vec<R>]) -> Result<Vec<Vec<u8>>, Damaged> {
    let parts =
        parts.iter().map(|rows| DecodedPart::decode(rows)).collect::<Result<Vec<_>, _>>()?;
    let mut ids: Vec<u128> = parts.iter().flat_map(|part| &part.ids).copied().collect();
    // The stable sort is faster here and below, as it uses the sorted runs in its input.
    ids.sort();
    ids.dedup();
    let ordinals: Vec<_> = parts.iter().map(|part| part.ordinals_among(&ids)).collect();

    let mut terms = OpBuilder::new();
    let mut inputs = Vec::new();
    for (part, ordinals) in parts.iter().zip(&ordinals) {
        for row in &part.rows {
            terms.push(&row.map);
            inputs.push((ordinals, row));
        }
    }
    let mut terms = terms.union();
    let mut builder = TermRowBuilder::new(&ids);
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

/// Moves the values of a field to the builder, if it has any.
fn push_field(field: &str, values: &mut Vec<(String, Vec<u32>)>, builder: &mut TermRowBuilder<'_>) {
    if !values.is_empty() {
        let borrowed = values.iter().map(|(value, ordinals)| (value.as_str(), ordinals.as_slice()));
        builder.push_field(field, &Vec::from_iter(borrowed));
        values.clear();
    }
}

fn add(found: Ordinals, ordinals: &[u32], to: &mut Vec<u32>) -> Result<(), DecodeError> {
    let ordinal = |of: u32| ordinals.get(of as usize).ok_or(DecodeError::Bad("index: ordinal"));
    match found {
        Ordinals::One(one) => to.push(*ordinal(one)?),
        Ordinals::Many(bitmap) => {
            for one in bitmap {
                to.push(*ordinal(one)?);
            }
        }
    }
    Ok(())
}

struct DecodedPart<'a> {
    rows: Vec<TermRow<'a>>,
    ids: Vec<u128>,
}

impl<'a> DecodedPart<'a> {
    fn decode<R: AsRef<[u8]>>(rows: &'a [R]) -> Result<Self, Damaged> {
        let directory = Directory::decode(rows.first().ok_or(row::MISSING)?.as_ref())?;
        let terms = directory.term_rows();
        let ids = directory.id_rows();
        let mut part = DecodedPart { rows: Vec::new(), ids: Vec::new() };
        for (number, row) in row::numbered(0..ids.end, rows)?.skip(1) {
            if terms.contains(&number) {
                part.rows.push(TermRow::decode(number, row)?);
            } else {
                part.ids.extend(ids::decode(number, row)?.iter().copied().map(u128::from_be_bytes));
            }
        }
        Ok(part)
    }

    /// Positions of the part's ids in `all`, the sorted ids of all parts.
    fn ordinals_among(&self, all: &[u128]) -> Vec<u32> {
        let mut others = (0..).zip(all);
        let ordinal = |id| others.find(|(_, other)| *other == id).map(|(ordinal, _)| ordinal);
        self.ids.iter().filter_map(ordinal).collect()
    }
}
