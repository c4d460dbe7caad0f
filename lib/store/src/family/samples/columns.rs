//! The encoding of samples in columns, which is the smallest for many of them.
//!
//! ```text
//! rows │ times │ composite values, if there are any │ special values │ form · other values
//! ```
//!
//! [`times`] are stored as their deviation from a regular interval. [`composite`] has histograms
//! and exemplars, and [`special`](super::special) values like NaN. The other
//! [`values`](super::values) are stored as whole numbers where possible (decision 0013).

use std::ops::RangeInclusive;

use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_model::{Point, SampleValue};
use tributary_time::Timestamp;

use super::{composite, floats, times};
use crate::family::EIGHT_HOURS;

/// Writes points in columns. There must be at least one point, and their times must ascend.
pub(super) fn write(points: &[Point], has_composites: bool, w: &mut Writer) {
    w.varint_u64(points.len() as u64);
    times::write(&points.iter().map(|(time, _)| time.as_ms()).collect::<Vec<_>>(), w);
    let values = points.iter().map(|(_, value)| value);
    if has_composites {
        composite::write(values.clone(), w);
    }
    let floats = values.filter(|value| matches!(value, SampleValue::Float(_)));
    floats::write(floats.map(SampleValue::float), w);
}

pub(super) fn read(
    r: &mut Reader<'_>,
    has_composites: bool,
    wanted: &RangeInclusive<Timestamp>,
    points: &mut Vec<Point>,
    charge: impl FnMut(usize) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    let rows = r.varint()?;
    // A period has at most one sample for each millisecond.
    let period = EIGHT_HOURS.end(Timestamp::EPOCH) - Timestamp::EPOCH;
    if rows == 0 || rows > period.as_ms() as u64 {
        return Err(DecodeError::Bad("samples: rows"));
    }
    let rows = rows as usize;
    let times = times::read(r, rows)?;
    let is_wanted = |(time, _): &Point| wanted.contains(time);
    if !has_composites {
        let values = floats::read(r, rows)?.into_iter().map(SampleValue::from);
        points.extend(times.into_iter().map(Timestamp::from_ms).zip(values).filter(is_wanted));
        return Ok(());
    }
    let is_wanted_row = |row: usize| wanted.contains(&Timestamp::from_ms(times[row]));
    let composites = composite::read(r, rows, is_wanted_row, charge)?;
    let floats = composites.iter().filter(|value| value.is_none()).count();
    let mut floats = floats::read(r, floats)?.into_iter().map(SampleValue::from);
    let values = composites.into_iter().filter_map(|value| value.or_else(|| floats.next()));
    points.extend(times.into_iter().map(Timestamp::from_ms).zip(values).filter(is_wanted));
    Ok(())
}
