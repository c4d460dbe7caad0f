//! Reads the terms of one field with their series, for listings of label names and values.

use std::ops::Range;
use std::sync::Arc;

use roaring::RoaringBitmap;
use tributary_selection::ValuePrefix;

use super::directory::Directory;
use super::row;
use super::term::{self, TermRange};
use super::term_rows::TermRow;
use crate::family::{Damaged, after_prefix};

/// A range of the terms of one field, and the rows that may contain it.
pub(crate) struct TermScan {
    terms: TermRange,
    rows: Range<u32>,
}

impl TermScan {
    /// Scans all values of a field, including the empty one.
    pub(crate) fn for_field(directory: &Directory, field: &str) -> Self {
        let from = term::key(field, b"");
        Self::new(directory, TermRange { to: after_prefix(&from), from })
    }

    /// Scans the values of a field that are not empty, and that sort before `bound` if there is
    /// one.
    pub(crate) fn for_values(directory: &Directory, field: &str, bound: Option<&str>) -> Self {
        let mut terms = TermRange::for_values(field);
        if let Some(bound) = bound {
            terms.to = term::key(field, bound.as_bytes());
        }
        Self::new(directory, terms)
    }

    /// Scans the empty value of a field, which the series without that field have.
    pub(crate) fn for_absence(directory: &Directory, field: &str) -> Self {
        let empty = ValuePrefix { start: Vec::new(), is_exact: true };
        Self::new(directory, TermRange::for_prefix(field, &empty))
    }

    fn new(directory: &Directory, terms: TermRange) -> Self {
        TermScan { rows: directory.rows_in(&terms), terms }
    }

    /// The term rows that [`postings`](Self::postings) needs, in this order.
    pub(crate) fn rows(&self) -> Range<u32> {
        self.rows.clone()
    }

    /// Returns each wanted value that any series in `among` has, together with those series.
    pub(crate) fn postings(
        &self,
        rows: &[Arc<TermRow>],
        among: &RoaringBitmap,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<Vec<(String, RoaringBitmap)>, Damaged> {
        let mut postings = Vec::new();
        for (_, row) in row::numbered::<TermRow>(self.rows(), rows)? {
            row.each(&self.terms, |value, number| {
                if is_wanted(value) {
                    let series = row.ordinals(number)?.among(among);
                    if !series.is_empty() {
                        postings.push((value.to_owned(), series));
                    }
                }
                Ok(())
            })?;
        }
        Ok(postings)
    }
}
