//! The encoding of selected row numbers, as the number of rows skipped before each.

use tributary_model::codec::{DecodeError, Reader, Writer};

use crate::family::column;

/// Writes row numbers, which must be sorted.
pub(super) fn write(rows: &[usize], w: &mut Writer) {
    w.varint_u64(rows.len() as u64);
    if !rows.is_empty() {
        column::write(&skipped_before(rows).collect::<Vec<_>>(), w);
    }
}

/// Reads the selected row numbers of a column that has `row_count` rows.
pub(super) fn read(r: &mut Reader<'_>, row_count: usize) -> Result<Vec<usize>, DecodeError> {
    let len = match r.varint()? {
        0 => return Ok(Vec::new()),
        len if len <= row_count as u64 => len as usize,
        _ => return Err(DecodeError::Bad("samples: number of rows")),
    };
    let mut before = column::read(r, len)?;
    before.resize(len, 0);
    let mut next = 0usize;
    let mut row = |before: u64| {
        let row = usize::try_from(before).ok().and_then(|before| next.checked_add(before));
        let row = row.filter(|row| *row < row_count).ok_or(DecodeError::Bad("samples: row"))?;
        next = row + 1;
        Ok(row)
    };
    before.into_iter().map(&mut row).collect()
}

pub(super) fn skipped_before(rows: &[usize]) -> impl Iterator<Item = u64> {
    let next = std::iter::once(0).chain(rows.iter().map(|row| row + 1));
    rows.iter().zip(next).map(|(row, next)| (row - next) as u64)
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_set;
    use proptest::prelude::*;

    use super::*;

    fn written(rows: &[usize]) -> Vec<u8> {
        let mut w = Writer::new();
        write(rows, &mut w);
        w.into_bytes()
    }

    proptest! {
        #[test]
        fn rows_round_trip(rows in btree_set(0..99usize, 0..99)) {
            let rows: Vec<usize> = rows.into_iter().collect();
            prop_assert_eq!(read(&mut Reader::new(&written(&rows)), 99), Ok(rows));
        }
    }

    #[test]
    fn a_row_after_the_last_is_rejected() {
        let bytes = written(&[0, 7]);
        assert!(read(&mut Reader::new(&bytes), 8).is_ok());
        assert!(read(&mut Reader::new(&bytes), 7).is_err());
        assert!(read(&mut Reader::new(&bytes), 1).is_err());
    }
}
