//! The disk space that is used by anything but stored days: logs, buffers, the files of a running
//! compaction, and other programs.

use std::collections::VecDeque;

/// The number of measurements that are kept: one day of them, at one a minute.
const MAX_MEASUREMENTS: usize = 1440;

/// Estimates the disk space that anything but stored data takes, such as logs and compactions. It
/// uses the median over a day, since the measurements rise and fall in a sawtooth.
#[derive(Default)]
pub(super) struct Overhead {
    measured_bytes: VecDeque<u64>,
}

impl Overhead {
    /// Adds a measurement of the disk overhead, and returns the median of the last day, in bytes.
    pub(super) fn add(&mut self, bytes: u64) -> u64 {
        if self.measured_bytes.len() == MAX_MEASUREMENTS {
            self.measured_bytes.pop_front();
        }
        self.measured_bytes.push_back(bytes);
        let mut sorted: Vec<_> = self.measured_bytes.iter().copied().collect();
        sorted.sort_unstable();
        sorted[sorted.len() / 2]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_saw_tooth_with_spikes_does_not_move_the_usual_overhead() {
        let mut overhead = Overhead::default();
        for minute in 0..3 * 1440 {
            let compaction = if minute % 1440 < 30 { 50_000 } else { 0 };
            let usual = overhead.add(1000 + minute % 240 + compaction);
            assert!(minute < 1440 || (1115..1130).contains(&usual), "minute {minute}: {usual}");
        }
    }

    #[test]
    fn a_lasting_change_counts_after_half_a_day() {
        let mut overhead = Overhead::default();
        let measured = [[1000; 1440], [5000; 1440]].concat();
        let usual: Vec<_> = measured.into_iter().map(|bytes| overhead.add(bytes)).collect();
        assert_eq!([usual[1440 + 700], usual[1440 + 740]], [1000, 5000]);
    }
}
