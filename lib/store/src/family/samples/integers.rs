//! The encoding of a column of signed integers: the values, or the steps from each value to the
//! next, whichever takes less space.
//!
//! The first byte is a tag:
//!
//! | tag | encoding | content |
//! |---|---|---|
//! | 0 | all zero | nothing |
//! | 1 | all equal | the value |
//! | 2 | values | minimum, unit, a [column](mod@column) of the differences from the minimum, in units |
//! | 3 | steps | the first value, then as for tag 2 |
//! | 4, 5 | sparse values or steps: few differ from the minimum | as for tags 2 and 3, but with only the differing [`rows`] and their column |
//!
//! The unit is the greatest common divisor of the differences, such as the size of a memory page.
//! Sparse steps are typical for a counter that rarely changes. Arithmetic wraps, so any values can
//! be encoded.

use tributary_model::codec::{DecodeError, Reader, Writer};

use super::rows;
use crate::family::column;

const ZERO: u8 = 0;
const SAME: u8 = 1;
const VALUES: u8 = 2;
const STEPS: u8 = 3;
const SPARSE_VALUES: u8 = 4;
const SPARSE_STEPS: u8 = 5;

/// The estimated fixed overhead of the sparse encoding's list of rows, in bits.
const SPARSE_BITS: usize = 32;

/// Integers in the encoding that was chosen for them.
pub(super) enum Integers {
    Same(i64),
    Values(Differences),
    Steps(i64, Differences),
}

pub(super) struct Differences {
    least: i64,
    unit: u64,
    units: Vec<u64>,
    /// The rows that differ from the minimum, if the sparse encoding is used.
    sparse: Option<Vec<usize>>,
    /// The estimated size of the encoding, in bits.
    bits: usize,
}

impl Integers {
    pub(super) fn new(values: &[i64]) -> Self {
        let first = values.first().copied().unwrap_or_default();
        if values.iter().all(|value| *value == first) {
            return Integers::Same(first);
        }
        let steps: Vec<i64> = values.windows(2).map(|pair| pair[1].wrapping_sub(pair[0])).collect();
        let plain = Integers::Values(Differences::new(values));
        let steps = Integers::Steps(first, Differences::new(&steps));
        if steps.bits() < plain.bits() { steps } else { plain }
    }

    /// The estimated size of the encoding in bits, which is used to choose between encodings.
    pub(super) fn bits(&self) -> usize {
        match self {
            Integers::Same(_) => 0,
            Integers::Values(differences) => differences.bits,
            Integers::Steps(first, differences) => varint_bits(*first) + differences.bits,
        }
    }

    pub(super) fn write(&self, w: &mut Writer) {
        match self {
            Integers::Same(0) => w.u8(ZERO),
            Integers::Same(value) => {
                w.u8(SAME);
                w.signed(*value);
            }
            Integers::Values(differences) => {
                w.u8(if differences.sparse.is_some() { SPARSE_VALUES } else { VALUES });
                differences.write(w);
            }
            Integers::Steps(first, differences) => {
                w.u8(if differences.sparse.is_some() { SPARSE_STEPS } else { STEPS });
                w.signed(*first);
                differences.write(w);
            }
        }
    }
}

pub(super) fn read(r: &mut Reader<'_>, rows: usize) -> Result<Vec<i64>, DecodeError> {
    match r.u8()? {
        ZERO => Ok(vec![0; rows]),
        SAME => Ok(vec![r.signed()?; rows]),
        tag @ (VALUES | SPARSE_VALUES) => read_differences(r, rows, tag == SPARSE_VALUES),
        tag @ (STEPS | SPARSE_STEPS) => {
            let first = r.signed()?;
            let steps = read_differences(r, rows.saturating_sub(1), tag == SPARSE_STEPS)?;
            let values = std::iter::once(0).chain(steps).take(rows).scan(first, |value, step| {
                *value = value.wrapping_add(step);
                Some(*value)
            });
            Ok(values.collect())
        }
        _ => Err(DecodeError::Bad("samples: integers")),
    }
}

impl Differences {
    fn new(values: &[i64]) -> Self {
        let least = values.iter().min().copied().unwrap_or_default();
        let mut units: Vec<u64> = values.iter().map(|v| v.wrapping_sub(least) as u64).collect();
        let unit = units.iter().fold(0, |unit, units| common_divisor(unit, *units)).max(1);
        if unit > 1 {
            for units in &mut units {
                *units /= unit;
            }
        }
        let width = widest(units.iter().copied());
        let packed = units.len() * width;
        let bits = varint_bits(least) + varint_bits(unit as i64) + packed;
        let mut differences = Differences { least, unit, units, sparse: None, bits };
        differences.choose_sparse(width, packed);
        differences
    }

    /// Switches to the sparse encoding if it is smaller. Long columns never switch, as pco
    /// compresses a frequent minimum well.
    fn choose_sparse(&mut self, width: usize, packed: usize) {
        let differing = || self.units.iter().enumerate().filter(|(_, units)| **units > 0);
        if self.units.len() >= column::PCO_MIN_LEN || differing().count() > self.units.len() / 2 {
            return;
        }
        let sparse: Vec<usize> = differing().map(|(row, _)| row).collect();
        let sparse_bits =
            SPARSE_BITS + sparse.len() * (width + widest(rows::skipped_before(&sparse)));
        if sparse_bits < packed {
            self.sparse = Some(sparse);
            self.bits -= packed - sparse_bits;
        }
    }

    fn write(&self, w: &mut Writer) {
        w.signed(self.least);
        w.varint_u64(self.unit);
        match &self.sparse {
            None => column::write(&self.units, w),
            Some(sparse) => {
                rows::write(sparse, w);
                column::write(&sparse.iter().map(|row| self.units[*row]).collect::<Vec<_>>(), w);
            }
        }
    }
}

fn varint_bits(value: i64) -> usize {
    widest(std::iter::once(value.unsigned_abs())) / 7 * 8 + 8
}

/// Number of bits of the largest value.
fn widest(values: impl Iterator<Item = u64>) -> usize {
    (u64::BITS - values.max().unwrap_or_default().leading_zeros()) as usize
}

fn read_differences(
    r: &mut Reader<'_>,
    rows: usize,
    sparse: bool,
) -> Result<Vec<i64>, DecodeError> {
    let least = r.signed()?;
    let unit = r.varint()?;
    let value = |units: u64| least.wrapping_add(units.wrapping_mul(unit) as i64);
    if sparse {
        let sparse = rows::read(r, rows)?;
        let mut values = vec![least; rows];
        let units = column::read(r, sparse.len())?;
        for (row, units) in sparse.into_iter().zip(units) {
            values[row] = value(units);
        }
        return Ok(values);
    }
    let mut units = column::read(r, rows)?;
    units.resize(rows, 0);
    Ok(units.into_iter().map(value).collect())
}

/// Greatest common divisor. That of zero and any number is the number.
fn common_divisor(mut a: u64, mut b: u64) -> u64 {
    while a != 0 {
        (a, b) = (b % a, a);
    }
    b
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const SAME_COLUMN: u8 = 1;

    fn written(values: &[i64]) -> Vec<u8> {
        let mut w = Writer::new();
        Integers::new(values).write(&mut w);
        w.into_bytes()
    }

    proptest! {
        #[test]
        fn integers_round_trip(
            start: i64,
            steps in vec(prop_oneof![9 => Just(0), 1 => -9..9i64, 1 => any::<i64>()], 0..40),
            unit in prop_oneof![Just(1), Just(4096), any::<i64>()],
        ) {
            let values: Vec<i64> = steps
                .into_iter()
                .scan(start, |value: &mut i64, step: i64| {
                    *value = value.wrapping_add(step.wrapping_mul(unit));
                    Some(*value)
                })
                .collect();
            let bytes = written(&values);
            let mut r = Reader::new(&bytes);
            prop_assert_eq!(read(&mut r, values.len()), Ok(values));
            prop_assert_eq!(r.finish(), Ok(()));
        }
    }

    #[test]
    fn the_smaller_encoding_is_chosen() {
        assert_eq!(written(&[0, 0]), [ZERO]);
        assert_eq!(written(&[-1, -1]), [SAME, 1]);
        assert_eq!(written(&[7, 9, 7, 10])[0], VALUES);
        let climbs: Vec<i64> = (0..20).map(|at| 70 * at + at % 2).collect();
        assert_eq!(written(&climbs)[0], STEPS);
    }

    #[test]
    fn a_counter_that_rarely_changes_is_stored_by_its_changes() {
        let values: Vec<i64> = (0..60).map(|at| if at < 31 { 5 } else { 900 }).collect();
        // The first value, the minimum step and the unit; then one row and its difference.
        assert_eq!(
            written(&values),
            [SPARSE_STEPS, 10, 0, 0xff, 6, 1, SAME_COLUMN, 30, SAME_COLUMN, 1]
        );
    }

    #[test]
    fn a_common_divisor_is_stored_once() {
        let pages = written(&[3 << 12, 5 << 12, 1 << 12, 2 << 12]);
        assert_eq!(pages[..5], [VALUES, 0x80, 0x40, 0x80, 0x20]);
        // The column's tag, minimum and width, and three bits for each value.
        assert_eq!(pages.len(), 5 + 3 + 2);
    }
}
