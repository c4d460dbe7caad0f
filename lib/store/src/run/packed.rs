//! The descriptions of many runs in little memory (decision 0127).
//!
//! The runs of one content follow each other with small differences. So each is a row of numbers,
//! of which only those are written that differ from the row before. The format is never stored.

use tributary_model::codec::{Reader, Writer};
use tributary_time::{Millis, Timestamp};

use super::content::Content;
use super::description::Run;

const FIELDS: usize = 19;
type Row = [u64; FIELDS];

/// The unit in which the start of a period is packed. All periods begin at a full hour.
const START_UNIT: Millis = Millis::HOUR;

/// The packed descriptions of one or more runs with the same content.
#[derive(Clone, Debug)]
pub(super) struct PackedRuns {
    rows: Vec<u8>,
    pub(super) first: Run,
    pub(super) last: Run,
    pub(super) lowest_number: u64,
    pub(super) highest_number: u64,
    /// The size of all streams of these runs, in bytes.
    pub(super) stored_bytes: u64,
}

impl PackedRuns {
    /// Packs `runs`, which must not be empty, after the `earlier` packed runs if there are any.
    pub(super) fn new(earlier: Option<&PackedRuns>, runs: &[Run]) -> Self {
        let mut packed = earlier.cloned().unwrap_or_else(|| PackedRuns {
            rows: Vec::new(),
            first: runs[0].clone(),
            last: runs[0].clone(),
            lowest_number: u64::MAX,
            highest_number: 0,
            stored_bytes: 0,
        });
        let mut w = Writer::onto(std::mem::take(&mut packed.rows));
        let mut before = to_row(&packed.last);
        for run in runs {
            let row = to_row(run);
            let changed = (0..FIELDS).filter(|field| row[*field] != before[*field]);
            w.varint_u64(changed.clone().map(|field| 1 << field).sum());
            for field in changed {
                w.signed(row[field].wrapping_sub(before[field]) as i64);
            }
            before = row;
            packed.lowest_number = packed.lowest_number.min(run.number);
            packed.highest_number = packed.highest_number.max(run.number);
            packed.stored_bytes += run.bytes();
        }
        packed.last = runs[runs.len() - 1].clone();
        packed.rows = w.into_bytes();
        packed.rows.shrink_to_fit();
        packed
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Run> {
        const VALID: &str = "this process has written it";
        let mut r = Reader::new(&self.rows);
        let mut row = to_row(&self.first);
        std::iter::from_fn(move || {
            if r.is_empty() {
                return None;
            }
            let changed = r.varint().expect(VALID);
            for field in (0..FIELDS).filter(|field| changed & 1 << field != 0) {
                row[field] = row[field].wrapping_add(r.signed().expect(VALID) as u64);
            }
            Some(from_row(self.first.content, row))
        })
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.rows.len()
    }
}

/// Converts a description to a row of numbers. The fields that change most often come first, since
/// their bits in the mask of changed fields then fit into one byte.
fn to_row(run: &Run) -> Row {
    let [values, five_minutes, hours, days, months, minute_counts] = run.stream_bytes;
    let start_ms = run.start.as_ms();
    [
        run.number,
        start_ms.div_euclid(START_UNIT.as_ms()) as u64,
        run.last_checkpoint,
        run.version.wrapping_sub(run.last_checkpoint),
        values,
        run.largest_entry,
        run.entries,
        run.first_time.as_ms().wrapping_sub(start_ms) as u64,
        run.last_time.as_ms().wrapping_sub(start_ms) as u64,
        (run.first_id >> u64::BITS) as u64,
        run.first_id as u64,
        (run.last_id >> u64::BITS) as u64,
        run.last_id as u64,
        (run.start.offset_in(START_UNIT).as_ms() as u64) << 9
            | u64::from(run.level) << 1
            | u64::from(run.has_otlp_counters),
        five_minutes,
        hours,
        days,
        months,
        minute_counts,
    ]
}

fn from_row(content: Content, row: Row) -> Run {
    let [number, hour, last_checkpoint, version, values, largest_entry, entries, rest @ ..] = row;
    let [first_ms, last_ms, first_high, first_low, last_high, last_low, flags, sums @ ..] = rest;
    let [five_minutes, hours, days, months, minute_counts] = sums;
    let start_ms = (hour as i64).wrapping_mul(START_UNIT.as_ms()).wrapping_add((flags >> 9) as i64);
    let id = |high: u64, low: u64| u128::from(high) << u64::BITS | u128::from(low);
    Run {
        number,
        content,
        start: Timestamp::from_ms(start_ms),
        last_checkpoint,
        version: version.wrapping_add(last_checkpoint),
        level: (flags >> 1) as u8,
        first_time: Timestamp::from_ms(start_ms.wrapping_add(first_ms as i64)),
        last_time: Timestamp::from_ms(start_ms.wrapping_add(last_ms as i64)),
        first_id: id(first_high, first_low),
        last_id: id(last_high, last_low),
        entries,
        largest_entry,
        stream_bytes: [values, five_minutes, hours, days, months, minute_counts],
        has_otlp_counters: flags & 1 == 1,
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn any_run() -> impl Strategy<Value = Run> {
        let fields = any::<([u64; 5], [u64; 6], [i64; 3], [u128; 2], u8, bool)>();
        fields.prop_map(|(counts, stream_bytes, times, ids, level, has_otlp_counters)| Run {
            number: counts[0],
            content: Content::Samples,
            start: Timestamp::from_ms(times[0]),
            last_checkpoint: counts[1],
            version: counts[2],
            level,
            first_time: Timestamp::from_ms(times[1]),
            last_time: Timestamp::from_ms(times[2]),
            first_id: ids[0],
            last_id: ids[1],
            entries: counts[3],
            largest_entry: counts[4],
            stream_bytes: stream_bytes.map(|bytes| bytes >> 16),
            has_otlp_counters,
        })
    }

    proptest! {
        #[test]
        fn any_runs_come_back_as_they_were(first in vec(any_run(), 1..5), later in vec(any_run(), 1..5)) {
            let packed = PackedRuns::new(Some(&PackedRuns::new(None, &first)), &later);
            prop_assert_eq!(packed.iter().collect::<Vec<_>>(), [first, later].concat());
        }
    }
}
