//! Samples of stored series. If a timestamp has two values, the one of the earlier checkpoint counts.
//!
//! ```text
//! rows │ times │ special values │ form · other values
//! ```
//!
//! [`times`] are stored as their deviation from a regular interval. [`special`] has values like NaN. The other
//! [`values`] are stored as whole numbers where possible (decision 0013). Times and values are encoded by
//! [`integers`].

mod integers;
mod rows;
mod special;
mod times;
mod values;

use std::collections::BTreeMap;

use tributary_model::codec::DecodeError;
use tributary_model::{SampleValue, SeriesId, Tenant};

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
    /// The common prefix of all rows of a month, so that a month can be deleted as one key range. `month_ms` is its
    /// start.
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

pub(crate) fn encode(points: &Points) -> Vec<u8> {
    let times: Vec<i64> = points.keys().copied().collect();
    super::seal(SAMPLES_V3, |w| {
        w.varint_u64(points.len() as u64);
        if !points.is_empty() {
            times::write(&times, w);
            let others = special::write(points.values().map(|value| value.0), w);
            values::write(&others, w);
        }
    })
}

pub(crate) fn decode(value: &[u8]) -> Result<Points, Damaged> {
    super::open(SAMPLES_V3, value, |r| {
        let rows = r.varint()?;
        if rows == 0 {
            return Ok(Points::new());
        }
        // A partition has at most one sample for each millisecond.
        if rows > OF_SAMPLES.end(0) as u64 {
            return Err(DecodeError::Bad("samples: rows"));
        }
        let rows = rows as usize;
        let times = times::read(r, rows)?;
        let special = special::read(r, rows)?;
        let others = values::read(r, rows - special.len())?;
        Ok(times.into_iter().zip(special.merge(others).map(SampleValue)).collect())
    })
}

/// Adds the points of a later checkpoint. Returns how many were dropped because their timestamp had another value.
pub(crate) fn add_later(into: &mut Points, later: Points) -> u64 {
    let mut differs =
        |(time_ms, value): (i64, SampleValue)| *into.entry(time_ms).or_insert(value) != value;
    later.into_iter().map(|point| u64::from(differs(point))).sum()
}

#[cfg(test)]
#[path = "samples_test.rs"]
mod tests;
