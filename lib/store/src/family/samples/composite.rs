//! The encoding of the histograms and exemplars among the samples of a row.
//!
//! ```text
//! rows with exemplars │ their bytes │ rows with histograms │ number of fields │ for each field: key · histograms that have it · floats
//! ```
//!
//! Each [field](NativeHistogram::fields) is a column of its own, so a bucket that rises steadily
//! takes a few bits for each sample. A column has only the histograms with that field, so its size
//! does not depend on how much their buckets differ.

use std::collections::BTreeMap;

use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_model::{NativeHistogram, SampleValue};

use super::{floats, rows};

pub(super) fn write<'a>(values: impl Iterator<Item = &'a SampleValue>, w: &mut Writer) {
    let mut exemplar_rows = Vec::new();
    let mut exemplars = Writer::new();
    let mut histogram_rows = Vec::new();
    let mut columns = BTreeMap::<u32, (Vec<usize>, Vec<f64>)>::new();
    for (row, value) in values.enumerate() {
        if let Some(histogram) = value.histogram() {
            for (key, number) in histogram.fields() {
                let (rows, numbers) = columns.entry(key).or_default();
                rows.push(histogram_rows.len());
                numbers.push(number);
            }
            histogram_rows.push(row);
        } else if matches!(value, SampleValue::Composite(_)) {
            exemplar_rows.push(row);
            value.encode(&mut exemplars);
        }
    }
    rows::write(&exemplar_rows, w);
    w.raw(&exemplars.into_bytes());
    rows::write(&histogram_rows, w);
    w.varint_u64(columns.len() as u64);
    let mut last_key = 0;
    for (key, (rows, numbers)) in columns {
        w.varint_u64((key - std::mem::replace(&mut last_key, key)).into());
        rows::write(&rows, w);
        floats::write(numbers.into_iter(), w);
    }
}

/// Returns the value of each row, or `None` if it is a float. A histogram that is not wanted is not
/// built, and comes as a stale marker.
pub(super) fn read(
    r: &mut Reader<'_>,
    of: usize,
    is_wanted: impl Fn(usize) -> bool,
) -> Result<Vec<Option<SampleValue>>, DecodeError> {
    let mut values = vec![None; of];
    for row in rows::read(r, of)? {
        values[row] = Some(SampleValue::decode(r)?);
    }
    let histogram_rows = rows::read(r, of)?;
    let mut fields = vec![Vec::new(); histogram_rows.len()];
    let mut key = 0u32;
    for _ in 0..r.varint()? {
        key = key.wrapping_add(r.varint()? as u32);
        let rows = rows::read(r, fields.len())?;
        for (row, number) in rows.iter().zip(floats::read(r, rows.len())?) {
            if is_wanted(histogram_rows[*row]) {
                fields[*row].push((key, number));
            }
        }
    }
    for (row, fields) in histogram_rows.into_iter().zip(fields) {
        values[row] = Some(if is_wanted(row) {
            (&NativeHistogram::from_fields(fields)?).into()
        } else {
            SampleValue::STALE
        });
    }
    Ok(values)
}
