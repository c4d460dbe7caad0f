//! Packs rows of numbers into a protobuf `bytes` field. `query.proto` describes the format, and why
//! repeated fields are not used.

use tributary_model::codec::{DecodeError, Reader, Writer};

const ALL_ZERO: u8 = 0;
const DIFFERENCES: u8 = 1;
const FLOATS: u8 = 2;
/// The limit up to which an `f64` represents every integer exactly.
const MAX_EXACT: f64 = (1u64 << 53) as f64;
const NEGATIVE_ZERO: u64 = (-0.0f64).to_bits();

pub(crate) fn write_row(row: &[f64], w: &mut Writer) {
    let is_integer = |value: &f64| {
        value.abs() < MAX_EXACT && value.fract() == 0.0 && value.to_bits() != NEGATIVE_ZERO
    };
    if row.iter().all(|value| value.to_bits() == 0) {
        w.u8(ALL_ZERO);
    } else if row.iter().all(is_integer) {
        w.u8(DIFFERENCES);
        write_differences(row.iter().map(|value| *value as i64), w);
    } else {
        w.u8(FLOATS);
        for value in row {
            w.fixed(value.to_le_bytes());
        }
    }
}

/// Reads a row of `len` numbers.
pub(crate) fn read_row(r: &mut Reader<'_>, len: usize) -> Result<Vec<f64>, DecodeError> {
    let mut numbers = Vec::with_capacity(len);
    match r.u8()? {
        ALL_ZERO => numbers.resize(len, 0.0),
        DIFFERENCES => read_differences(r, len, |number| numbers.push(number as f64))?,
        FLOATS => {
            let (floats, _) = r.raw(8 * len)?.as_chunks();
            numbers.extend(floats.iter().copied().map(f64::from_le_bytes));
        }
        _ => return Err(DecodeError::Bad("row")),
    }
    Ok(numbers)
}

/// Writes each integer as its difference from the previous one, which is usually small.
pub(crate) fn write_differences(numbers: impl Iterator<Item = i64>, w: &mut Writer) {
    let mut last = 0;
    for number in numbers {
        w.signed(number.wrapping_sub(last));
        last = number;
    }
}

pub(crate) fn read_differences(
    r: &mut Reader<'_>,
    len: usize,
    mut take: impl FnMut(i64),
) -> Result<(), DecodeError> {
    let mut last = 0i64;
    for _ in 0..len {
        last = last.wrapping_add(r.signed()?);
        take(last);
    }
    Ok(())
}
