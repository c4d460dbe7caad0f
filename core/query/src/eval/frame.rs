//! The value of an expression at all evaluation times: each series is a row, and each evaluation time is a column.

use std::collections::{HashMap, HashSet};

use tributary_model::{Labels, METRIC_NAME};

use super::meter::Meter;
use crate::error::Error;

/// The metric name and other labels that describe a metric. Values that are computed from the metric do not have them.
const METADATA: [&str; 3] = [METRIC_NAME, "__type__", "__unit__"];

/// A matrix with a row for each series and a column for each evaluation time. A cell may have no value.
#[derive(Clone, Debug, Default)]
pub(crate) struct Columns {
    /// Number of evaluation times.
    width: usize,
    /// The cells, row by row.
    values: Vec<f64>,
    /// Whether each cell has a value.
    present: Vec<bool>,
}

/// An instant vector for each evaluation time.
#[derive(Debug)]
pub(crate) struct Frame {
    /// The labels of each row. No two rows have equal labels.
    pub(crate) labels: Vec<Labels>,
    pub(crate) columns: Columns,
}

impl Columns {
    /// `values` and `present` have `width` cells for each row.
    pub(crate) fn new(width: usize, values: Vec<f64>, present: Vec<bool>) -> Self {
        Columns { width, values, present }
    }

    /// Creates a matrix in which no cell has a value.
    pub(crate) fn absent(rows: usize, width: usize, meter: &Meter) -> Result<Self, Error> {
        let cells = rows.saturating_mul(width);
        meter.take(cells)?;
        Ok(Columns { width, values: vec![0.0; cells], present: vec![false; cells] })
    }

    pub(crate) fn cells(&self) -> usize {
        self.values.len()
    }

    pub(crate) fn width(&self) -> usize {
        self.width
    }

    pub(crate) fn row(&self, row: usize) -> (&[f64], &[bool]) {
        let cells = row * self.width..(row + 1) * self.width;
        (&self.values[cells.clone()], &self.present[cells])
    }

    /// For each step, whether any row has a value.
    pub(crate) fn steps_with_values(&self) -> Vec<bool> {
        let mut found = vec![false; self.width];
        for row in self.present.chunks_exact(self.width.max(1)) {
            found.iter_mut().zip(row).for_each(|(any, present)| *any |= present);
        }
        found
    }

    pub(crate) fn row_mut(&mut self, row: usize) -> (&mut [f64], &mut [bool]) {
        let cells = row * self.width..(row + 1) * self.width;
        (&mut self.values[cells.clone()], &mut self.present[cells])
    }

    pub(crate) fn cell(&self, row: usize, step: usize) -> Option<f64> {
        let cell = row * self.width + step;
        self.present[cell].then(|| self.values[cell])
    }

    pub(crate) fn remove(&mut self, row: usize, step: usize) {
        self.present[row * self.width + step] = false;
    }

    pub(crate) fn is_empty_row(&self, row: usize) -> bool {
        !self.row(row).1.contains(&true)
    }

    pub(crate) fn append(&mut self, mut other: Columns) {
        self.values.append(&mut other.values);
        self.present.append(&mut other.present);
    }

    /// Copies the values of one row into another. Returns an error if both have a value at the same time.
    fn merge_row(&mut self, into: usize, from: usize) -> Result<(), Error> {
        for step in 0..self.width {
            let Some(value) = self.cell(from, step) else {
                continue;
            };
            let cell = into * self.width + step;
            if self.present[cell] {
                return Err(Error::SameLabels);
            }
            self.values[cell] = value;
            self.present[cell] = true;
        }
        Ok(())
    }

    fn retain(&mut self, keep: &[bool]) {
        let mut kept = 0;
        for row in (0..keep.len()).filter(|&row| keep[row]) {
            let from = row * self.width..(row + 1) * self.width;
            self.values.copy_within(from.clone(), kept * self.width);
            self.present.copy_within(from, kept * self.width);
            kept += 1;
        }
        self.values.truncate(kept * self.width);
        self.present.truncate(kept * self.width);
    }
}

impl Frame {
    pub(crate) fn rows(&self) -> usize {
        self.labels.len()
    }

    /// Drops metric names. Rows that then have equal labels are merged into one.
    pub(crate) fn without_names(mut self) -> Result<Frame, Error> {
        if self.drop_names() { self.merge_equal_rows() } else { Ok(self) }
    }

    /// Drops metric names. Returns an error if two rows with values then have equal labels, even if their values are at
    /// different times. Prometheus is as strict for range functions and unary minus.
    pub(crate) fn without_names_strict(mut self) -> Result<Frame, Error> {
        if self.drop_names() {
            let mut seen = HashSet::with_capacity(self.rows());
            let mut rows = self.labels.iter().enumerate();
            if rows.any(|(row, labels)| !self.columns.is_empty_row(row) && !seen.insert(labels)) {
                return Err(Error::SameLabels);
            }
            return self.merge_equal_rows();
        }
        Ok(self)
    }

    /// Merges rows with equal labels. Returns an error if they have values at the same time.
    pub(crate) fn merge_equal_rows(mut self) -> Result<Frame, Error> {
        let mut first_rows = HashMap::with_capacity(self.rows());
        let mut keep = vec![true; self.rows()];
        for (row, labels) in self.labels.iter().enumerate() {
            let into = *first_rows.entry(labels).or_insert(row);
            if into != row {
                self.columns.merge_row(into, row)?;
                keep[row] = false;
            }
        }
        if keep.contains(&false) {
            self.retain(&keep);
        }
        Ok(self)
    }

    pub(crate) fn retain(&mut self, keep: &[bool]) {
        self.columns.retain(keep);
        let mut keep = keep.iter();
        self.labels.retain(|_| keep.next() == Some(&true));
    }

    /// Drops metric names. Returns whether rows may have equal labels afterwards: not if all had the same name.
    fn drop_names(&mut self) -> bool {
        let names_differ = self
            .labels
            .windows(2)
            .any(|pair| METADATA.iter().any(|name| pair[0].get(name) != pair[1].get(name)));
        self.labels.iter_mut().for_each(drop_metadata);
        names_differ
    }
}

pub(crate) fn drop_metadata(labels: &mut Labels) {
    labels.retain(|name| !METADATA.contains(&name));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(rows: &[(&str, [Option<f64>; 2])]) -> Frame {
        let meter = Meter::new(100, Default::default());
        let mut columns = Columns::absent(rows.len(), 2, &meter).expect("within the limit");
        for (row, (_, cells)) in rows.iter().enumerate() {
            let (values, present) = columns.row_mut(row);
            for (step, cell) in cells.iter().enumerate() {
                values[step] = cell.unwrap_or(0.0);
                present[step] = cell.is_some();
            }
        }
        let labels = rows.iter().map(|(name, _)| Labels::from_pairs([(METRIC_NAME, *name)]));
        Frame { labels: labels.collect(), columns }
    }

    #[test]
    fn rows_with_equal_labels_at_different_times_are_merged() {
        let at_different_times = frame(&[("a", [Some(1.0), None]), ("b", [None, Some(2.0)])]);
        let merged = at_different_times.without_names().expect("no value at the same time");
        assert_eq!(merged.rows(), 1);
        assert_eq!(merged.columns.row(0), (&[1.0, 2.0][..], &[true, true][..]));
    }

    #[test]
    fn rows_with_the_same_labels_at_the_same_time_are_an_error() {
        let conflict = || frame(&[("a", [Some(1.0), None]), ("b", [Some(1.0), None])]);
        assert!(matches!(conflict().without_names(), Err(Error::SameLabels)));
        let at_different_times = frame(&[("a", [Some(1.0), None]), ("b", [None, Some(2.0)])]);
        assert!(matches!(at_different_times.without_names_strict(), Err(Error::SameLabels)));
    }

    #[test]
    fn limit_is_checked_before_allocating() {
        let too_many = Columns::absent(usize::MAX, 3, &Meter::new(100, Default::default()));
        assert!(matches!(too_many, Err(Error::TooManySamples { .. })));
    }
}
