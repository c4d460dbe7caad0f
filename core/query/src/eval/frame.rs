//! The value of an expression at all evaluation times: each series is a row, and each evaluation
//! time is a column.

use std::collections::{HashMap, HashSet};

use tributary_model::{Labels, METRIC_NAME, NativeHistogram};

use super::meter::Meter;
use crate::error::Error;
use crate::native_column::{NativeColumn, points_of};
use crate::shared_histogram::SharedHistogram;

/// The metric name and other labels that describe a metric. Values that are computed from the
/// metric do not have them.
const METADATA: [&str; 3] = [METRIC_NAME, "__type__", "__unit__"];

/// A matrix with a row for each series and a column for each evaluation time. A cell may have no
/// value.
#[derive(Clone, Debug, Default)]
pub(crate) struct Columns {
    /// Number of evaluation times.
    width: usize,
    /// The cells, row by row.
    values: Vec<f64>,
    /// Whether each cell has a value.
    present: Vec<bool>,
    natives: NativeColumn,
}

/// The value of a cell, for the operators that also take native histograms.
#[derive(Clone, Debug)]
pub(crate) enum Cell {
    Float(f64),
    Histogram(SharedHistogram),
}

/// An instant vector for each evaluation time.
#[derive(Clone, Debug)]
pub(crate) struct Frame {
    /// The labels of each row. No two rows have equal labels.
    pub(crate) labels: Vec<Labels>,
    pub(crate) columns: Columns,
}

impl Cell {
    /// A cell with a histogram that was just computed, which counts towards the query's limit.
    pub(crate) fn computed(histogram: NativeHistogram, meter: &Meter) -> Result<Self, Error> {
        meter.take(points_of(&histogram))?;
        Ok(Cell::Histogram(SharedHistogram::new(histogram, meter.memory())?))
    }

    #[inline]
    pub(crate) fn new(value: f64, histogram: Option<&SharedHistogram>) -> Self {
        histogram.map_or(Cell::Float(value), |histogram| Cell::Histogram(histogram.clone()))
    }

    /// Whether both cells share one histogram.
    pub(crate) fn is_same_histogram(&self, other: &Cell) -> bool {
        matches!((self, other), (Cell::Histogram(a), Cell::Histogram(b)) if a.is_same(b))
    }

    /// The cost of computing with this cell, counted in floats: 1 for a float, more for a
    /// histogram.
    #[inline]
    pub(crate) fn size(&self) -> usize {
        match self {
            Cell::Float(_) => 1,
            Cell::Histogram(histogram) => points_of(histogram),
        }
    }
}

impl Columns {
    /// Creates a matrix from its cells, row by row. `values` and `present` have `width` cells for
    /// each row.
    pub(crate) fn new(
        width: usize,
        values: Vec<f64>,
        present: Vec<bool>,
        natives: NativeColumn,
    ) -> Self {
        Columns { width, values, present, natives }
    }

    /// Creates a matrix in which no cell has a value.
    pub(crate) fn absent(rows: usize, width: usize, meter: &Meter) -> Result<Self, Error> {
        let cells = rows.saturating_mul(width);
        meter.take(cells)?;
        meter.memory().check_more(cells.saturating_mul(size_of::<f64>() + size_of::<bool>()))?;
        Ok(Columns::new(width, vec![0.0; cells], vec![false; cells], NativeColumn::default()))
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
            for (has_value, present) in found.iter_mut().zip(row) {
                *has_value |= present;
            }
        }
        found
    }

    pub(crate) fn row_mut(&mut self, row: usize) -> (&mut [f64], &mut [bool]) {
        let cells = row * self.width..(row + 1) * self.width;
        (&mut self.values[cells.clone()], &mut self.present[cells])
    }

    /// Returns the value of a cell, or `None` if it has none. The value is NaN if the cell has a
    /// histogram.
    pub(crate) fn cell(&self, row: usize, step: usize) -> Option<f64> {
        let cell = row * self.width + step;
        self.present[cell].then(|| self.values[cell])
    }

    #[inline]
    pub(crate) fn float_or_histogram(&self, row: usize, step: usize) -> Option<Cell> {
        Some(Cell::new(self.cell(row, step)?, self.natives.get(row * self.width + step)))
    }

    #[inline]
    pub(crate) fn histogram(&self, row: usize, step: usize) -> Option<&SharedHistogram> {
        let cell = row * self.width + step;
        let histogram = self.natives.get(cell)?;
        self.present[cell].then_some(histogram)
    }

    /// The native histograms by cell index. They may include those of cells that were removed.
    pub(crate) fn natives(&self) -> &NativeColumn {
        &self.natives
    }

    #[inline]
    pub(crate) fn set(&mut self, row: usize, step: usize, value: Option<Cell>) {
        let cell = row * self.width + step;
        self.present[cell] = value.is_some();
        let (float, histogram) = match value {
            None => (0.0, None),
            Some(Cell::Float(value)) => (value, None),
            Some(Cell::Histogram(histogram)) => (f64::NAN, Some(histogram)),
        };
        self.values[cell] = float;
        self.natives.set(cell, histogram);
    }

    /// Removes the cells with histograms, and returns whether there were any.
    pub(crate) fn remove_histograms(&mut self) -> bool {
        let natives = std::mem::take(&mut self.natives);
        let mut has_removed = false;
        for (cell, _) in natives.iter() {
            has_removed |= self.present[cell];
            self.present[cell] = false;
        }
        has_removed
    }

    /// Discards the native histograms, but keeps their cells, which then count as floats. The
    /// caller has to set their values.
    pub(crate) fn forget_histograms(&mut self) {
        self.natives = NativeColumn::default();
    }

    pub(crate) fn remove(&mut self, row: usize, step: usize) {
        self.present[row * self.width + step] = false;
    }

    pub(crate) fn is_empty_row(&self, row: usize) -> bool {
        !self.row(row).1.contains(&true)
    }

    pub(crate) fn append(&mut self, mut other: Columns) {
        for (cell, histogram) in other.natives.iter() {
            self.natives.set(self.values.len() + cell, Some(histogram.clone()));
        }
        self.values.append(&mut other.values);
        self.present.append(&mut other.present);
    }

    /// Copies the values of one row into another. Returns an error if both have a value at the same
    /// time.
    fn merge_row(&mut self, into: usize, from: usize) -> Result<(), Error> {
        for step in 0..self.width {
            let Some(value) = self.float_or_histogram(from, step) else {
                continue;
            };
            if self.cell(into, step).is_some() {
                return Err(Error::SameLabels);
            }
            self.set(into, step, Some(value));
        }
        Ok(())
    }

    fn retain(&mut self, keep: &[bool]) {
        let mut kept = 0;
        let width = self.width;
        self.natives = self.natives.select((0..self.cells()).filter(|cell| keep[cell / width]));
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
    pub(crate) fn empty(width: usize) -> Self {
        Frame { labels: Vec::new(), columns: Columns { width, ..Columns::default() } }
    }

    /// Appends the rows of another frame. Rows may have equal labels afterwards.
    pub(crate) fn append(&mut self, other: Frame) {
        if self.labels.is_empty() {
            *self = other;
        } else {
            self.labels.extend(other.labels);
            self.columns.append(other.columns);
        }
    }

    pub(crate) fn rows(&self) -> usize {
        self.labels.len()
    }

    /// Drops metric names. Rows that then have equal labels are merged into one.
    pub(crate) fn without_names(mut self) -> Result<Frame, Error> {
        if self.drop_names() { self.merge_equal_rows() } else { Ok(self) }
    }

    /// Drops metric names. Returns an error if two rows with values then have equal labels, even if
    /// their values are at different times. Prometheus is as strict for range functions.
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

    /// Drops metric names. Returns whether rows may have equal labels afterwards: not if all had
    /// the same name.
    fn drop_names(&mut self) -> bool {
        let names_differ = self
            .labels
            .windows(2)
            .any(|pair| METADATA.iter().any(|name| pair[0].get(name) != pair[1].get(name)));
        for labels in &mut self.labels {
            drop_metadata(labels);
        }
        names_differ
    }
}

pub(crate) fn drop_metadata(labels: &mut Labels) {
    labels.retain(|name| !is_metadata(name));
}

pub fn is_metadata(label: &str) -> bool {
    METADATA.contains(&label)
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
        let conflict = frame(&[("a", [Some(1.0), None]), ("b", [Some(1.0), None])]);
        assert!(matches!(conflict.without_names(), Err(Error::SameLabels)));
        let at_different_times = frame(&[("a", [Some(1.0), None]), ("b", [None, Some(2.0)])]);
        assert!(matches!(at_different_times.without_names_strict(), Err(Error::SameLabels)));
    }

    #[test]
    fn limit_is_checked_before_allocating() {
        let too_many = Columns::absent(usize::MAX, 3, &Meter::new(100, Default::default()));
        assert!(matches!(too_many, Err(Error::TooManySamples { .. })));
    }
}
