//! Chooses for each part of a range the coarsest sums that no cut divides.
//!
//! ```text
//!  cut 09:47:20     09:50        10:00                 14:00        14:25     14:26:40 cut
//!      ├── windows ───┼── 5 min ───┼────── hours ────────┼── 5 min ───┼── windows ──┤
//! ```

use crate::delete::TimeRange;
use crate::run::Stream;

/// The resolution in which each time range of a run is read: for each stream, the ranges that come
/// from it.
#[derive(Debug, Default)]
pub(super) struct Resolutions {
    has_stream: [bool; Stream::ALL.len()],
    /// The time ranges that are read from each stream, in ascending order.
    ranges: [Vec<TimeRange>; Stream::ALL.len()],
}

impl Resolutions {
    pub(super) fn new(streams: impl Iterator<Item = Stream>) -> Self {
        let mut resolutions = Resolutions::default();
        for stream in streams {
            resolutions.has_stream[stream as usize] = true;
        }
        resolutions
    }

    pub(super) fn for_stream(&self, stream: Stream) -> &[TimeRange] {
        &self.ranges[stream as usize]
    }

    /// Adds a range that may be read as sums, and covers it with the coarsest ones that fit inside
    /// it. It lies between two cuts, the times that no sum may span, and must follow all earlier
    /// ranges.
    pub(super) fn add(&mut self, range: TimeRange) {
        self.divide(range, &Stream::FROM_FINE_TO_COARSE);
    }

    /// Adds a range whose windows are needed one by one. It must follow all earlier ones.
    pub(super) fn add_windows(&mut self, range: TimeRange) {
        self.append(Stream::Values, range);
    }

    fn divide(&mut self, range: TimeRange, streams: &[Stream]) {
        for (finer, &stream) in streams.iter().enumerate().rev() {
            if self.has_stream[stream as usize]
                && let Some(whole) = stream.interval().and_then(|interval| interval.whole_in(range))
            {
                self.divide(TimeRange { to: whole.from, ..range }, &streams[..finer]);
                self.append(stream, whole);
                return self.divide(TimeRange { from: whole.to, ..range }, &streams[..finer]);
            }
        }
        self.append(Stream::Values, range);
    }

    fn append(&mut self, stream: Stream, range: TimeRange) {
        if range.is_empty() {
            return;
        }
        let ranges = &mut self.ranges[stream as usize];
        match ranges.last_mut() {
            Some(last) if last.to == range.from => last.to = range.to,
            _ => ranges.push(range),
        }
    }
}

#[cfg(test)]
mod tests {
    use tributary_time::{Millis, Timestamp};

    use super::*;

    /// The minutes that are read from each of some streams.
    fn divided<const N: usize>(streams: [Stream; N], cuts: &[i64]) -> [Vec<(i64, i64)>; N] {
        let mut resolutions = Resolutions::new(streams.into_iter());
        let time = |minute| Timestamp::EPOCH + Millis::from_mins(minute);
        for pair in cuts.windows(2) {
            resolutions.add(TimeRange { from: time(pair[0]), to: time(pair[1]) });
        }
        let minute = |time: Timestamp| (time - Timestamp::EPOCH) / Millis::MINUTE;
        let minutes = |range: &TimeRange| (minute(range.from), minute(range.to));
        streams.map(|stream| resolutions.for_stream(stream).iter().map(minutes).collect())
    }

    const UP_TO_HOURS: [Stream; 3] = [Stream::Hours, Stream::FiveMinutes, Stream::Values];

    #[test]
    fn fine_sums_are_read_only_around_cuts() {
        assert_eq!(
            divided(UP_TO_HOURS, &[-13, 120, 239, 240, 240, 307]),
            [
                vec![(0, 180), (240, 300)],
                vec![(-10, 0), (180, 235), (300, 305)],
                vec![(-13, -10), (235, 240), (305, 307)],
            ]
        );
    }

    #[test]
    fn short_steps_read_one_range_of_windows() {
        assert_eq!(divided(UP_TO_HOURS, &[0, 2, 4, 6, 8, 10]), [vec![], vec![], vec![(0, 10)]]);
    }

    #[test]
    fn a_finer_stream_takes_the_place_of_a_missing_one() {
        let [days, windows] = divided([Stream::Days, Stream::Values], &[-90, 1500]);
        assert_eq!([days, windows], [vec![(0, 1440)], vec![(-90, 0), (1440, 1500)]]);
    }
}
