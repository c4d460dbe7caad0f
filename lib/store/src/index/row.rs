//! The envelope of a row, which contains the row's number, so that a missing or exchanged row is
//! detected.

use tributary_model::codec::{DecodeError, Reader, Writer};

use crate::family::{self, Damaged};

const ROW_V1: u8 = 1;
pub(crate) const MISSING: Damaged = Damaged::Content(DecodeError::Bad("index: a row is missing"));

pub(super) fn seal(number: u32, write: impl FnOnce(&mut Writer)) -> Vec<u8> {
    family::seal(ROW_V1, |w| {
        w.varint(number);
        write(w);
    })
}

pub(super) fn open<'a, T>(
    number: u32,
    row: &'a [u8],
    read: impl FnOnce(&mut Reader<'a>) -> Result<T, DecodeError>,
) -> Result<T, Damaged> {
    family::open(ROW_V1, row, |r| {
        if r.varint()? == u64::from(number) {
            read(r)
        } else {
            Err(DecodeError::Bad("index: another row"))
        }
    })
}

/// Pairs each row with its number. Fails if there are not as many rows as numbers.
pub(super) fn numbered<'a, T: ?Sized + 'a>(
    numbers: impl ExactSizeIterator<Item = u32>,
    rows: &'a [impl AsRef<T>],
) -> Result<impl Iterator<Item = (u32, &'a T)>, Damaged> {
    if numbers.len() == rows.len() {
        Ok(numbers.zip(rows.iter().map(AsRef::as_ref)))
    } else {
        Err(MISSING)
    }
}
