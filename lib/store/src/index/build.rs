//! Builds an index part.

use std::collections::HashMap;

use super::term;
use super::term_rows::TermRowBuilder;

/// Builds the rows of a part from groups or series. Each is given by its id, its encoded
/// definition and its terms, which are pairs of field and value. A field occurs once.
pub(crate) fn build<'a, T>(series: impl IntoIterator<Item = (u128, &'a [u8], T)>) -> Vec<Vec<u8>>
where
    T: IntoIterator<Item = (&'a str, &'a str)>,
{
    let mut numbers = HashMap::new();
    let mut terms = Vec::new();
    let mut found = Vec::new();
    for (id, definition, member_terms) in series {
        let from = terms.len();
        for term in member_terms.into_iter().filter(|(_, value)| !value.is_empty()) {
            let next = numbers.len() as u32;
            terms.push(*numbers.entry(term).or_insert(next));
        }
        found.push(((id, definition), from..terms.len()));
    }
    found.sort_unstable_by_key(|((id, _), _)| *id);
    found.dedup_by_key(|((id, _), _)| *id);

    let terms_of_each = found.iter().map(|(_, range)| &terms[range.clone()]);
    let by_term = OrdinalsByTerm::new(numbers.len(), terms_of_each);
    let members: Vec<_> = found.iter().map(|(member, _)| *member).collect();
    let mut builder = TermRowBuilder::new(&members);
    for (field, values) in by_field(numbers) {
        let values: Vec<_> =
            values.into_iter().map(|(value, number)| (value, by_term.ordinals(number))).collect();
        builder.push_field(field, &values);
    }
    builder.finish()
}

/// Groups terms by field, sorted by their keys.
fn by_field<'a>(numbers: HashMap<(&'a str, &'a str), u32>) -> Vec<(&'a str, Vec<(&'a str, u32)>)> {
    let mut fields: HashMap<_, Vec<_>> = HashMap::new();
    for ((field, value), number) in numbers {
        fields.entry(field).or_default().push((value, number));
    }
    let mut fields: Vec<_> = fields.into_iter().collect();
    fields.sort_by_cached_key(|(field, _)| term::key(field, b""));
    for (_, values) in &mut fields {
        values.sort_unstable();
    }
    fields
}

/// The ordinals of the groups or series with each term, concatenated for all terms.
struct OrdinalsByTerm {
    ordinals: Vec<u32>,
    ends: Vec<usize>,
}

impl OrdinalsByTerm {
    /// Inverts `series`, which gives the term numbers of each group or series. `terms` is the
    /// number of distinct terms.
    fn new<'a>(terms: usize, series: impl Iterator<Item = &'a [u32]> + Clone) -> Self {
        let mut ends = vec![0; terms];
        for term in series.clone().flatten() {
            ends[*term as usize] += 1;
        }
        let mut total = 0;
        for end in &mut ends {
            // The start of the term's ordinals. Filling them in moves it to their end.
            total += std::mem::replace(end, total);
        }
        let mut by_term = OrdinalsByTerm { ordinals: vec![0; total], ends };
        for (ordinal, terms) in (0..).zip(series) {
            for term in terms {
                let at = &mut by_term.ends[*term as usize];
                by_term.ordinals[*at] = ordinal;
                *at += 1;
            }
        }
        by_term
    }

    fn ordinals(&self, term: u32) -> &[u32] {
        let term = term as usize;
        let from = term.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.ordinals[from..self.ends[term]]
    }
}
