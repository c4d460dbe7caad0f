//! The encoding of a column of any floats: its [`special`] values, and then the other [`values`].

use tributary_model::codec::{DecodeError, Reader, Writer};

use super::{special, values};

pub(super) fn write(floats: impl Iterator<Item = f64>, w: &mut Writer) {
    let others = special::write(floats.map(f64::to_bits), w);
    values::write(&others, w);
}

pub(super) fn read(r: &mut Reader<'_>, rows: usize) -> Result<Vec<f64>, DecodeError> {
    let special = special::read(r, rows)?;
    let others = values::read(r, rows - special.len())?;
    Ok(if special.len() == 0 {
        others
    } else {
        special.merge(others).map(f64::from_bits).collect()
    })
}
