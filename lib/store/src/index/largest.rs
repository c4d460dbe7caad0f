//! Finds the values of a field that the most series have, for the status page.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::directory::Directory;
use super::row;
use super::term::TermRange;
use super::term_rows::TermRow;
use crate::family::Damaged;

/// Returns at most `most` values of a field with their number of series, the largest first. `rows`
/// must be those of [`Directory::rows_of`].
pub(crate) fn largest<R: AsRef<[u8]>>(
    directory: &Directory,
    field: &str,
    rows: &[R],
    most: usize,
) -> Result<Vec<(String, u64)>, Damaged> {
    let mut largest = BinaryHeap::new();
    for (number, row) in row::numbered(directory.rows_of(field), rows)? {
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
