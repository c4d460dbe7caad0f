//! The encoding of timestamps, which are mostly a regular interval apart.
//!
//! ```text
//! first time · interval │ intervals skipped before each time │ deviation of each time from the regular grid
//! ```
//!
//! For a series that is scraped on time, both columns are zero and take no space. Jitter takes as
//! many bits for each time as it needs, and a missed scrape one bit, as it does not shift the grid.

use tributary_model::codec::{DecodeError, Reader, Writer};

use super::integers::{self, Integers};
use crate::family::column;

/// Writes timestamps. There must be at least one, and they must be sorted.
pub(super) fn write(times: &[i64], w: &mut Writer) {
    let gaps: Vec<u64> =
        times.windows(2).map(|pair| pair[1].wrapping_sub(pair[0]) as u64).collect();
    let interval = interval(&gaps);
    let mut deviation = 0i64;
    let mut skipped = Vec::with_capacity(gaps.len());
    let mut deviations = Vec::with_capacity(gaps.len());
    for gap in gaps {
        let intervals = intervals(gap, interval);
        skipped.push(intervals - 1);
        let late = gap.wrapping_sub(intervals.wrapping_mul(interval)) as i64;
        deviation = deviation.wrapping_add(late);
        deviations.push(deviation);
    }
    w.signed(times[0]);
    w.varint_u64(interval);
    column::write(&skipped, w);
    Integers::new(&deviations).write(w);
}

pub(super) fn read(r: &mut Reader<'_>, rows: usize) -> Result<Vec<i64>, DecodeError> {
    let first = r.signed()?;
    let interval = r.varint()?;
    let mut skipped = column::read(r, rows - 1)?;
    skipped.resize(rows - 1, 0);
    let deviations = integers::read(r, rows - 1)?;
    let mut on_time = first;
    let mut times = Vec::with_capacity(rows);
    times.push(first);
    for (skipped, deviation) in skipped.into_iter().zip(deviations) {
        let gap = skipped.wrapping_add(1).wrapping_mul(interval);
        on_time = on_time.wrapping_add(gap as i64);
        times.push(on_time.wrapping_add(deviation));
    }
    if times.is_sorted_by(|time, next| time < next) {
        Ok(times)
    } else {
        Err(DecodeError::Bad("samples: times"))
    }
}

/// Finds the scrape interval. The median gap gives an estimate, and the average over all intervals
/// makes it exact, as jitter cancels out.
fn interval(gaps: &[u64]) -> u64 {
    if gaps.is_empty() {
        return 0;
    }
    let middle = *gaps.to_vec().select_nth_unstable(gaps.len() / 2).1;
    let total: u128 = gaps.iter().map(|gap| u128::from(*gap)).sum();
    let parts: u128 = gaps.iter().map(|gap| u128::from(intervals(*gap, middle))).sum();
    ((total + parts / 2) / parts) as u64
}

fn intervals(gap: u64, interval: u64) -> u64 {
    (gap / interval + u64::from(gap % interval > interval / 2)).max(1)
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_set;
    use proptest::prelude::*;

    use super::*;

    fn written(times: &[i64]) -> Vec<u8> {
        let mut w = Writer::new();
        write(times, &mut w);
        w.into_bytes()
    }

    proptest! {
        #[test]
        fn times_round_trip(times in btree_set(prop_oneof![-99..99i64, any::<i64>()], 1..40)) {
            let times: Vec<i64> = times.into_iter().collect();
            let bytes = written(&times);
            let mut r = Reader::new(&bytes);
            prop_assert_eq!(read(&mut r, times.len()), Ok(times));
            prop_assert_eq!(r.finish(), Ok(()));
        }
    }

    #[test]
    fn regular_times_take_no_space_for_each_row() {
        let times: Vec<i64> = (0..2880).map(|at| 5 + at * 10_000).collect();
        assert_eq!(written(&times), [10, 0x90, 0x4e, 0, 0]);
    }

    #[test]
    fn a_missed_scrape_takes_one_bit_for_each_row() {
        let times: Vec<i64> = (0..60).filter(|at| *at != 7).map(|at| at * 10_000).collect();
        assert_eq!(written(&times).len(), 3 + 3 + 58usize.div_ceil(8) + 1);
    }

    #[test]
    fn jitter_takes_only_the_bits_that_it_needs() {
        let times: Vec<i64> = (0..60).map(|at| at * 10_000 + at * at % 8).collect();
        assert!(written(&times).len() <= 12 + (59 * 3usize).div_ceil(8));
    }
}
