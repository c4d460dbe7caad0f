//! Samples of stored series. If a timestamp has two values, the one of the earlier checkpoint
//! counts.
//!
//! ```text
//! rows │ times │ special values │ form · other values
//! ```
//!
//! [`times`] are stored as their deviation from a regular interval. [`special`] has values like
//! NaN. The other [`values`] are stored as whole numbers where possible (decision 0013). Times and
//! values are encoded by [`integers`].
//!
//! A row that has histograms or exemplars has another version, and this form:
//!
//! ```text
//! decoded size │ rows │ times │ composite values │ special values │ form · other values
//! ```

mod composite;
mod floats;
mod integers;
mod rows;
mod special;
mod times;
mod values;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use tributary_model::codec::{DecodeError, Reader};
use tributary_model::{Point, SampleValue, SeriesId, Tenant};

use super::{Damaged, KeyReader, KeyWriter, OF_SAMPLES, TimePartition};

pub(crate) type Points = BTreeMap<i64, SampleValue>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SampleKey {
    pub(crate) tenant: Tenant,
    pub(crate) series: SeriesId,
    /// The start of the partition.
    pub(crate) partition_ms: i64,
}

impl SampleKey {
    /// The common prefix of all rows of a month, so that a month can be deleted as one key range.
    /// `month_ms` is its start.
    pub(crate) fn of_month(tenant: &Tenant, month_ms: i64) -> KeyWriter {
        KeyWriter::tenant(tenant).time(month_ms)
    }

    pub(crate) fn row(&self, version: u64) -> Vec<u8> {
        self.prefix().u64(version).done()
    }

    pub(crate) fn prefix(&self) -> KeyWriter {
        let month_ms = TimePartition::Month.start(self.partition_ms.saturating_add(1));
        Self::of_month(&self.tenant, month_ms).u128(self.series.0).time(self.partition_ms)
    }

    pub(crate) fn decode(row: &[u8]) -> Option<Self> {
        let (tenant, mut r) = KeyReader::tenant(row)?;
        r.time()?;
        let series = SeriesId(r.u128()?);
        Some(SampleKey { tenant, series, partition_ms: r.time()? })
    }
}

/// Versions 1 and 2 are retired.
const SAMPLES_V3: u8 = 3;

/// The number 4 is retired.
const WITH_COMPOSITES_V2: u8 = 5;

pub(crate) fn encode(points: &Points) -> Vec<u8> {
    let times: Vec<i64> = points.keys().copied().collect();
    let composite_bytes: usize = points.values().map(SampleValue::heap_bytes).sum();
    super::seal(if composite_bytes > 0 { WITH_COMPOSITES_V2 } else { SAMPLES_V3 }, |w| {
        if composite_bytes > 0 {
            w.varint_u64(composite_bytes as u64);
        }
        w.varint_u64(points.len() as u64);
        if points.is_empty() {
            return;
        }
        times::write(&times, w);
        if composite_bytes > 0 {
            composite::write(points.values(), w);
        }
        let floats = points.values().filter(|value| matches!(value, SampleValue::Float(_)));
        floats::write(floats.map(SampleValue::float), w);
    })
}

pub(crate) fn decode(value: &[u8]) -> Result<Points, Damaged> {
    let mut points = Vec::new();
    decode_into(value, &(i64::MIN..=i64::MAX), &mut points, |_| Ok(()))?;
    Ok(points.into_iter().collect())
}

/// Appends the points of a row that have a `wanted` time, in the order of their times. A small row
/// can have many large histograms, so `charge` gets the size in bytes of each histogram and
/// exemplar as it is built, and can end the read.
pub(crate) fn decode_into(
    value: &[u8],
    wanted: &RangeInclusive<i64>,
    points: &mut Vec<Point>,
    charge: impl FnMut(usize) -> Result<(), DecodeError>,
) -> Result<(), Damaged> {
    let has_composites = value.first() == Some(&WITH_COMPOSITES_V2);
    super::open(if has_composites { WITH_COMPOSITES_V2 } else { SAMPLES_V3 }, value, |r| {
        if has_composites {
            r.varint()?;
        }
        let rows = r.varint()?;
        if rows == 0 {
            return Ok(());
        }
        // A partition has at most one sample for each millisecond.
        if rows > OF_SAMPLES.end(0) as u64 {
            return Err(DecodeError::Bad("samples: rows"));
        }
        let rows = rows as usize;
        let times = times::read(r, rows)?;
        let is_wanted = |(time_ms, _): &Point| wanted.contains(time_ms);
        if !has_composites {
            let values = floats::read(r, rows)?.into_iter().map(SampleValue::from);
            points.extend(times.into_iter().zip(values).filter(is_wanted));
            return Ok(());
        }
        let composites = composite::read(r, rows, |row| wanted.contains(&times[row]), charge)?;
        let floats = composites.iter().filter(|value| value.is_none()).count();
        let mut floats = floats::read(r, floats)?.into_iter().map(SampleValue::from);
        let values = composites.into_iter().filter_map(|value| value.or_else(|| floats.next()));
        points.extend(times.into_iter().zip(values).filter(is_wanted));
        Ok(())
    })
}

/// The memory that the histograms and exemplars of a row take when it is decoded, in bytes.
pub(crate) fn composite_bytes(value: &[u8]) -> u64 {
    value
        .strip_prefix(&[WITH_COMPOSITES_V2])
        .and_then(|rest| Reader::new(rest).varint().ok())
        .unwrap_or(0)
}

/// Whether a row has so many histograms that other tasks should run after it was decoded.
pub(crate) fn is_slow_to_decode(value: &[u8]) -> bool {
    composite_bytes(value) > 64 << 10
}

/// Adds the points of a later checkpoint. Returns how many were dropped because their timestamp had
/// another value.
pub(crate) fn add_later(into: &mut Points, later: Points) -> u64 {
    let mut differs =
        |(time_ms, value): Point| *into.entry(time_ms).or_insert_with(|| value.clone()) != value;
    later.into_iter().map(|point| u64::from(differs(point))).sum()
}

#[cfg(test)]
#[path = "samples_test.rs"]
mod tests;
