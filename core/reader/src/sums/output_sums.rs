//! The sums of one output at each step.
//!
//! A window lies in the ranges of several consecutive steps, for example in 20 for `[5m]` at steps
//! of 15 s. So the sums are stored as differences from step to step: a window is added at its first
//! step and subtracted after its last one, however many steps lie between. The integers wrap
//! around, so their prefix sums are exact in any order of additions.

use std::ops::Range;

use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_query::pushdown::StepSums;
use tributary_time::Millis;

/// An upper limit for the number of window widths that a tenant can have used. A width is a whole
/// number of seconds that divides a day, and there are 96 such numbers.
const MAX_WIDTHS: usize = 96;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct OutputSums {
    columns: usize,
    /// The number of groups that have a value, as differences from step to step. Like all
    /// differences here, it has one entry for each step and one more.
    groups: Vec<u32>,
    /// The cells of the table, row by row, for each window width in ascending order. The range of a
    /// step depends on the width, so the rate is computed separately for each.
    by_width: Vec<(Millis, Vec<u128>)>,
    pub(super) fine: StepSums,
    /// For `min` and `max`, the extreme values so far, column by column. NaN means that there is
    /// none.
    pub(super) extremes: Vec<f64>,
}

/// The cells for one window width.
pub(super) struct Cells<'a> {
    columns: usize,
    cells: &'a mut [u128],
}

impl OutputSums {
    pub(super) fn new(steps: usize, columns: usize) -> Self {
        OutputSums {
            columns,
            groups: vec![0; steps + 1],
            by_width: Vec::new(),
            fine: StepSums::default(),
            extremes: Vec::new(),
        }
    }

    /// Whether this is still the default value, which has allocated no memory for steps.
    pub(super) fn is_unused(&self) -> bool {
        self.groups.is_empty()
    }

    /// Counts a group that has a value at these steps.
    pub(super) fn add_group(&mut self, steps: Range<usize>) {
        self.groups[steps.start] = self.groups[steps.start].wrapping_add(1);
        self.groups[steps.end] = self.groups[steps.end].wrapping_sub(1);
    }

    /// Whether any group has a value at any step.
    pub(super) fn has_values(&self) -> bool {
        self.groups.iter().any(|difference| *difference != 0)
    }

    /// The number of groups that have a value at each step.
    pub(super) fn groups(&self) -> impl Iterator<Item = u32> {
        self.groups[..self.steps()].iter().scan(0u32, |groups, difference| {
            *groups = groups.wrapping_add(*difference);
            Some(*groups)
        })
    }

    pub(super) fn present(&self) -> Vec<bool> {
        self.groups().map(|groups| groups > 0).collect()
    }

    pub(super) fn by_width(&self) -> impl Iterator<Item = (Millis, &[u128])> {
        self.by_width.iter().map(|(window, cells)| (*window, &cells[..]))
    }

    #[inline(always)]
    pub(super) fn cells(&mut self, window: Millis) -> Cells<'_> {
        let known = self.by_width.iter().position(|(width, _)| *width == window);
        let at = known.unwrap_or_else(|| self.add_width(window));
        Cells { columns: self.columns, cells: &mut self.by_width[at].1 }
    }

    /// Adds the sums of another output of the same table, which has no extremes.
    pub(super) fn add(&mut self, other: &OutputSums) {
        for (groups, more) in self.groups.iter_mut().zip(&other.groups) {
            *groups = groups.wrapping_add(*more);
        }
        for (window, theirs) in other.by_width() {
            for (cell, more) in self.cells(window).cells.iter_mut().zip(theirs) {
                *cell = cell.wrapping_add(*more);
            }
        }
        self.fine.add(&other.fine, other.steps());
    }

    /// Adds the sums of `other`, but only at these steps, which must ascend.
    pub(super) fn add_at(&mut self, other: &OutputSums, steps: &[Range<usize>]) {
        let columns = self.columns;
        for (window, theirs) in other.by_width() {
            let mut mine = self.cells(window);
            for column in 0..columns {
                let mut sum = 0u128;
                let mut next = 0;
                for step in steps.iter().cloned().flatten() {
                    for row in next..=step {
                        sum = sum.wrapping_add(theirs[row * columns + column]);
                    }
                    next = step + 1;
                    mine.add(column, &(step..next), sum);
                }
            }
        }
    }

    /// Updates the extremes with `values`. `choose` is the minimum or the maximum function.
    pub(super) fn add_extremes(&mut self, values: &[f64], choose: fn(f64, f64) -> f64) {
        self.extremes.resize(values.len(), f64::NAN);
        for (best, value) in self.extremes.iter_mut().zip(values) {
            *best = choose(*best, *value);
        }
    }

    /// Encodes the sums as `query.proto` describes.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut w = Writer::new();
        for difference in &self.groups {
            w.signed((*difference as i32).into());
        }
        w.varint_u64(self.by_width.len() as u64);
        for (window, cells) in &self.by_width {
            w.signed(window.as_ms());
            for difference in cells.iter().map(|cell| *cell as i128) {
                w.varint(((difference << 1) ^ (difference >> 127)) as u128);
            }
        }
        self.fine.encode(self.steps(), &mut w);
        for value in &self.extremes {
            w.fixed(value.to_le_bytes());
        }
        w.into_bytes()
    }

    /// Adds encoded sums of the same table. `choose` is needed if they have extremes.
    pub(super) fn add_encoded(
        &mut self,
        bytes: &[u8],
        choose: Option<fn(f64, f64) -> f64>,
    ) -> Result<(), DecodeError> {
        let mut r = Reader::new(bytes);
        for groups in &mut self.groups {
            *groups = groups.wrapping_add(r.signed()? as u32);
        }
        for _ in 0..r.varint()? {
            let window = Millis::from_ms(r.signed()?);
            if !(Millis::ONE..=Millis::DAY).contains(&window) || self.by_width.len() > MAX_WIDTHS {
                return Err(DecodeError::Bad("width of windows"));
            }
            for cell in self.cells(window).cells {
                let zigzag = r.varint_u128()?;
                *cell = cell.wrapping_add((zigzag >> 1) ^ (zigzag & 1).wrapping_neg());
            }
        }
        let steps = self.steps();
        self.fine.add_encoded(&mut r, steps)?;
        if let Some(choose) = choose {
            let (floats, _) = r.raw(self.columns * steps * size_of::<f64>())?.as_chunks();
            let values: Vec<_> = floats.iter().copied().map(f64::from_le_bytes).collect();
            self.add_extremes(&values, choose);
        }
        r.finish()
    }

    fn steps(&self) -> usize {
        self.groups.len() - 1
    }

    #[inline(never)]
    fn add_width(&mut self, window: Millis) -> usize {
        let at = self.by_width.partition_point(|(width, _)| *width < window);
        self.by_width.insert(at, (window, vec![0; self.groups.len() * self.columns]));
        at
    }
}

impl Cells<'_> {
    #[inline(always)]
    pub(super) fn add(&mut self, column: usize, steps: &Range<usize>, value: u128) {
        let first = &mut self.cells[steps.start * self.columns + column];
        *first = first.wrapping_add(value);
        let after = &mut self.cells[steps.end * self.columns + column];
        *after = after.wrapping_sub(value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sums() -> OutputSums {
        let mut sums = OutputSums::new(3, 2);
        sums.add_group(1..3);
        sums.cells(Millis::MINUTE).add(1, &(0..2), u128::MAX / 3);
        sums.cells(Millis::from_secs(10)).add(0, &(1..3), 1024);
        sums.fine.add_buckets(&[(32, 2048), (47, 1024)], 1..3, 3);
        sums.add_extremes(&[0.5, -1.0, 0.0, 7.0, 1e300, 2.0], f64::max);
        sums
    }

    #[test]
    fn encoded_sums_add_up_to_the_same() {
        let mut decoded = OutputSums::new(3, 2);
        decoded.add_encoded(&sums().encode(), Some(f64::max)).unwrap();
        assert_eq!(decoded, sums());
        decoded.add_encoded(&sums().encode(), Some(f64::max)).unwrap();
        assert_eq!(decoded.groups().collect::<Vec<_>>(), [0, 2, 2]);
    }

    #[test]
    fn sums_that_are_cut_off_or_of_another_table_are_refused() {
        let bytes = sums().encode();
        for length in 0..bytes.len() {
            assert!(OutputSums::new(3, 2).add_encoded(&bytes[..length], Some(f64::max)).is_err());
        }
        assert!(OutputSums::new(3, 2).add_encoded(&bytes, None).is_err());
    }
}
