//! The encoding of finite values as integers: decimals without their point if the values have few
//! decimal places, or else their bits.
//!
//! | form | encoding | content |
//! |---|---|---|
//! | 0 to 9 | decimals with this number of places | the values without their point, then a correction for each |
//! | 10 | floats | the position of each among all floats in order |
//!
//! Most metrics are counts or have few decimal places. A sum of decimals may differ from the
//! nearest decimal by a few floats. The correction is this number, and mostly zero.
//!
//! Every finite value is restored exactly, as the correction also covers rounding errors of the
//! division.

use tributary_model::codec::{DecodeError, Reader, Writer};

use super::integers::{self, Integers};

const POWERS: [f64; 10] = [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9];
const FLOATS: u8 = POWERS.len() as u8;

/// The maximum distance between a value and the decimal that stands for it, counted in
/// representable floats. With a larger limit, any value would be near some decimal.
const MAX_CORRECTION: u64 = 1 << 10;

pub(super) fn write(values: &[f64], w: &mut Writer) {
    let floats = || Integers::new(&values.iter().copied().map(float_index).collect::<Vec<_>>());
    let Some(decimal_places) = decimal_places(values) else {
        w.u8(FLOATS);
        return floats().write(w);
    };
    let power = POWERS[usize::from(decimal_places)];
    let whole: Vec<i64> = values.iter().map(|value| whole(*value, power)).collect();
    let corrections: Vec<i64> = values
        .iter()
        .zip(&whole)
        .map(|(value, whole)| float_index(*value).wrapping_sub(float_index(*whole as f64 / power)))
        .collect();
    let whole = Integers::new(&whole);
    let corrections = Integers::new(&corrections);
    if corrections.bits() > 0 {
        let floats = floats();
        if floats.bits() < whole.bits() + corrections.bits() {
            w.u8(FLOATS);
            return floats.write(w);
        }
    }
    w.u8(decimal_places);
    whole.write(w);
    corrections.write(w);
}

pub(super) fn read(r: &mut Reader<'_>, rows: usize) -> Result<Vec<f64>, DecodeError> {
    let form = r.u8()?;
    if form == FLOATS {
        return Ok(integers::read(r, rows)?.into_iter().map(float_at).collect());
    }
    let power = *POWERS.get(usize::from(form)).ok_or(DecodeError::Bad("samples: form"))?;
    let whole = integers::read(r, rows)?;
    let corrections = integers::read(r, rows)?;
    let values = whole.into_iter().zip(corrections).map(|(whole, correction)| {
        float_at(float_index(whole as f64 / power).wrapping_add(correction))
    });
    Ok(values.collect())
}

/// Returns the smallest number of decimal places with which all values are near a decimal.
fn decimal_places(values: &[f64]) -> Option<u8> {
    let mut decimal_places = 0;
    for value in values {
        let is_near = |power: &f64| {
            let nearest = whole(*value, *power) as f64 / power;
            float_index(*value).abs_diff(float_index(nearest)) <= MAX_CORRECTION
        };
        decimal_places += POWERS[decimal_places..].iter().position(is_near)?;
    }
    Some(decimal_places as u8)
}

/// Scales a decimal to an integer by multiplying it with `power`, a power of ten, and rounding. For
/// example, 1.25 with a `power` of 100 gives 125.
fn whole(value: f64, power: f64) -> i64 {
    (value * power).round_ties_even() as i64
}

/// The position of a value among all floats in order. Zero is at 0, minus zero at -1.
fn float_index(value: f64) -> i64 {
    let bits = value.to_bits() as i64;
    bits ^ ((bits >> 63) & i64::MAX)
}

fn float_at(float_index: i64) -> f64 {
    f64::from_bits((float_index ^ ((float_index >> 63) & i64::MAX)) as u64)
}
