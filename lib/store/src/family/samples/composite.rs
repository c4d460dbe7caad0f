//! The encoding of the histograms and exemplars among the samples of a row.
//!
//! ```text
//! row:     rows with exemplars │ their bytes │ rows with histograms │ segments
//! segment: number of histograms │ size of its columns │ columns
//! columns: number of fields │ for each field: key · histograms that have it · floats
//! ```
//!
//! Each [field](NativeHistogram::fields) is a column of its own, so a bucket that rises steadily
//! takes a few bits for each sample. A column has only the histograms with that field, so its size
//! does not depend on how much their buckets differ.
//!
//! A field takes 16 bytes while columns are built or read, eight times as much as in a
//! [`SampleValue`]. So the histograms of a row are divided into **segments**, and only one segment
//! is in that form at a time.

use std::collections::BTreeMap;

use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_model::{NativeHistogram, SampleValue};

use super::{floats, rows};

/// The total number of histogram fields at which a segment is written, and the next one begins. So
/// many take 2 MiB, and are more than a time partition has if a histogram with 60 buckets is
/// sampled every 15 seconds.
const SEGMENT_FIELDS: usize = 1 << 17;

pub(super) fn write<'a>(values: impl Iterator<Item = &'a SampleValue>, w: &mut Writer) {
    let mut exemplar_rows = Vec::new();
    let mut exemplars = Writer::new();
    let mut histogram_rows = Vec::new();
    let mut segments = Writer::new();
    let mut segment = Segment::default();
    for (row, value) in values.enumerate() {
        if let Some(histogram) = value.histogram() {
            histogram_rows.push(row);
            segment.add(&histogram);
            if segment.fields >= SEGMENT_FIELDS {
                std::mem::take(&mut segment).write(&mut segments);
            }
        } else if matches!(value, SampleValue::Composite(_)) {
            exemplar_rows.push(row);
            value.encode(&mut exemplars);
        }
    }
    if segment.histograms > 0 {
        segment.write(&mut segments);
    }
    rows::write(&exemplar_rows, w);
    w.raw(&exemplars.into_bytes());
    rows::write(&histogram_rows, w);
    w.raw(&segments.into_bytes());
}

/// Decodes the histograms and exemplars among `row_count` samples. Returns the value of each row,
/// or `None` if it is a float. A histogram that is not wanted is not built, and comes as a stale
/// marker. `charge` gets the size in bytes of each wanted value, and ends the read with its error.
pub(super) fn read(
    r: &mut Reader<'_>,
    row_count: usize,
    is_wanted: impl Fn(usize) -> bool,
    mut charge: impl FnMut(usize) -> Result<(), DecodeError>,
) -> Result<Vec<Option<SampleValue>>, DecodeError> {
    let mut values = vec![None; row_count];
    for row in rows::read(r, row_count)? {
        let exemplar = SampleValue::decode(r)?;
        if is_wanted(row) {
            charge(exemplar.heap_bytes())?;
        }
        values[row] = Some(exemplar);
    }
    let histogram_rows = rows::read(r, row_count)?;
    let mut later = &histogram_rows[..];
    while !later.is_empty() {
        let divided = later.split_at_checked(r.varint()? as usize);
        let (segment_rows, rest) = divided.ok_or(DecodeError::Bad("samples: length of a run"))?;
        later = rest;
        let columns = r.bytes()?;
        for row in segment_rows {
            values[*row] = Some(SampleValue::STALE);
        }
        if !segment_rows.iter().any(|row| is_wanted(*row)) {
            continue;
        }
        let fields =
            read_columns(columns, segment_rows.len(), |index| is_wanted(segment_rows[index]))?;
        for (row, fields) in segment_rows.iter().zip(fields).filter(|(row, _)| is_wanted(**row)) {
            let histogram = SampleValue::from(&NativeHistogram::from_fields(fields)?);
            charge(histogram.heap_bytes())?;
            values[*row] = Some(histogram);
        }
    }
    Ok(values)
}

/// Consecutive histograms of a row, as one column for each field.
#[derive(Default)]
struct Segment {
    histograms: usize,
    fields: usize,
    /// One column for each histogram field, by the field's key: the positions of the histograms
    /// that have the field, and its value in each.
    columns: BTreeMap<u32, (Vec<usize>, Vec<f64>)>,
}

impl Segment {
    fn add(&mut self, histogram: &NativeHistogram) {
        for (key, number) in histogram.fields() {
            let (rows, numbers) = self.columns.entry(key).or_default();
            rows.push(self.histograms);
            numbers.push(number);
            self.fields += 1;
        }
        self.histograms += 1;
    }

    fn write(self, w: &mut Writer) {
        let mut columns = Writer::new();
        columns.varint_u64(self.columns.len() as u64);
        let mut last_key = 0;
        for (key, (rows, numbers)) in self.columns {
            columns.varint_u64((key - std::mem::replace(&mut last_key, key)).into());
            rows::write(&rows, &mut columns);
            floats::write(numbers.into_iter(), &mut columns);
        }
        w.varint_u64(self.histograms as u64);
        w.bytes(&columns.into_bytes());
    }
}

/// Decodes the columns of a segment into the fields of each histogram. A histogram that is not
/// wanted gets an empty list.
fn read_columns(
    columns: &[u8],
    histograms: usize,
    is_wanted: impl Fn(usize) -> bool,
) -> Result<Vec<Vec<(u32, f64)>>, DecodeError> {
    let mut r = Reader::new(columns);
    let mut fields = vec![Vec::new(); histograms];
    let mut key = 0u32;
    for _ in 0..r.varint()? {
        key = key.wrapping_add(r.varint()? as u32);
        let rows = rows::read(&mut r, histograms)?;
        for (row, number) in rows.iter().zip(floats::read(&mut r, rows.len())?) {
            if is_wanted(*row) {
                fields[*row].push((key, number));
            }
        }
    }
    r.finish()?;
    Ok(fields)
}
