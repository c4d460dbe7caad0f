//! Special values: NaN, the infinities and minus zero. They are stored apart from the others, which
//! compress well only without them.
//!
//! ```text
//! rows │ bits XOR those of the stale marker
//! ```
//!
//! Prometheus' stale marker, a NaN, is the most common one: every series that disappears ends with
//! it.

use tributary_model::SampleValue;
use tributary_model::codec::{DecodeError, Reader, Writer};

use super::rows;
use crate::family::column;

const STALE: u64 = SampleValue::STALE_BITS;

#[derive(Debug)]
pub(super) struct SpecialValues {
    rows: Vec<usize>,
    bits: Vec<u64>,
}

fn is_special(bits: u64) -> bool {
    let value = f64::from_bits(bits);
    !value.is_finite() || bits == (-0.0f64).to_bits()
}

/// Writes the special floats among `values` (NaN, the infinities and minus zero) with their row
/// numbers, and returns the ordinary ones. Each value is given as its bits.
pub(super) fn write(values: impl Iterator<Item = u64>, w: &mut Writer) -> Vec<f64> {
    let mut rows = Vec::new();
    let mut special = Vec::new();
    let mut others = Vec::with_capacity(values.size_hint().1.unwrap_or(0));
    for (row, bits) in values.enumerate() {
        if is_special(bits) {
            rows.push(row);
            special.push(bits ^ STALE);
        } else {
            others.push(f64::from_bits(bits));
        }
    }
    rows::write(&rows, w);
    if !special.is_empty() {
        column::write(&special, w);
    }
    others
}

pub(super) fn read(r: &mut Reader<'_>, row_count: usize) -> Result<SpecialValues, DecodeError> {
    let rows = rows::read(r, row_count)?;
    let mut bits = if rows.is_empty() { Vec::new() } else { column::read(r, rows.len())? };
    bits.resize(rows.len(), 0);
    for bits in &mut bits {
        *bits ^= STALE;
    }
    Ok(SpecialValues { rows, bits })
}

impl SpecialValues {
    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Puts the special floats back at their rows among the ordinary ones in `others`, and returns
    /// the bits of all values.
    pub(super) fn merge(self, others: Vec<f64>) -> impl Iterator<Item = u64> {
        let rows = self.rows.len() + others.len();
        let mut special = self.rows.into_iter().zip(self.bits).peekable();
        let mut others = others.into_iter();
        (0..rows).filter_map(move |row| match special.next_if(|(at, _)| *at == row) {
            Some((_, bits)) => Some(bits),
            None => others.next().map(f64::to_bits),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(values: &[f64]) -> (Vec<u8>, Vec<f64>) {
        let mut w = Writer::new();
        let others = write(values.iter().map(|value| value.to_bits()), &mut w);
        (w.into_bytes(), others)
    }

    #[test]
    fn special_values_are_restored_to_their_rows() {
        let values = [f64::NAN, 1.0, -0.0, f64::INFINITY, 0.0, f64::from_bits(STALE)];
        let (bytes, others) = written(&values);
        assert_eq!(others, [1.0, 0.0]);
        let special = read(&mut Reader::new(&bytes), values.len()).expect("its own");
        assert!(special.merge(others).eq(values.map(f64::to_bits)));
    }

    #[test]
    fn a_stale_marker_costs_four_bytes() {
        let (bytes, _) = written(&[1.0, 2.0, f64::from_bits(STALE), 3.0]);
        assert_eq!(bytes, [1, 1, 2, 0]);
    }
}
