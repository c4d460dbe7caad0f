//! Finds the values of a field that the most series have, for the status page.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::directory::Directory;
use super::row;
use super::term::TermRange;
use super::term_rows::TermRow;
use crate::family::Damaged;

/// Returns the `most` values of a field that have the most series, each with its number of series,
/// the largest first. `rows` must be those of [`Directory::rows_for_field`].
pub(crate) fn largest<R: AsRef<[u8]>>(
    directory: &Directory,
    field: &str,
    rows: &[R],
    most: usize,
) -> Result<Vec<(String, u64)>, Damaged> {
    let mut largest = BinaryHeap::new();
    for (number, row) in row::numbered(directory.rows_for_field(field), rows)? {
        let row = TermRow::decode(number, row)?;
        row.each(&TermRange::for_values(field), |value, number| {
            largest.push((Reverse(row.ordinals(number)?.len()), value.to_owned()));
            if largest.len() > most {
                largest.pop();
            }
            Ok(())
        })?;
    }
    let sorted = largest.into_sorted_vec().into_iter();
    Ok(sorted.map(|(Reverse(series), value)| (value, series)).collect())
}
