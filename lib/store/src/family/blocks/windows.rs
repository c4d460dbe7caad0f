//! A list of windows, or of their sums, whose memory is reused from one group to the next.

use tributary_model::{Delta, WindowEnd};

use crate::family::TimePartition;

/// A window, or the sum of several.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Window {
    /// The end of the first window with spans, or of the first window if none has spans.
    pub(crate) first: WindowEnd,
    /// The end of the last window with spans, or of the first window if none has spans.
    pub(crate) end: WindowEnd,
    pub(crate) delta: Delta,
}

#[derive(Debug, Default)]
pub(crate) struct Windows {
    /// The storage of the list, which is its first `len` elements. The others are kept so that the
    /// memory of their buckets is reused.
    pool: Vec<Window>,
    len: usize,
    /// A scratch buffer for the units of each bucket while windows are added up. It is all zeros at
    /// other times.
    units: Vec<u64>,
}

impl Windows {
    pub(crate) fn as_slice(&self) -> &[Window] {
        &self.pool[..self.len]
    }

    pub(crate) fn clear(&mut self) {
        self.len = 0;
    }

    #[inline]
    pub(crate) fn push(&mut self, first: WindowEnd, end: WindowEnd, delta: &Delta) {
        let window = self.next_window();
        window.first = first;
        window.end = end;
        window.delta.count = delta.count;
        window.delta.spans = delta.spans;
        window.delta.sum = delta.sum;
        window.delta.buckets.clone_from(&delta.buckets);
    }

    /// Moves the windows that `is_moved` selects to another list. It may change them first.
    pub(crate) fn move_to(
        &mut self,
        other: &mut Windows,
        mut is_moved: impl FnMut(&mut Window) -> bool,
    ) {
        let mut kept = 0;
        for at in 0..self.len {
            if is_moved(&mut self.pool[at]) {
                std::mem::swap(&mut self.pool[at], other.next_window());
            } else {
                self.pool.swap(kept, at);
                kept += 1;
            }
        }
        self.len = kept;
    }

    /// Gives each window the end that `new_end` returns for it. Then sorts the windows, and merges
    /// those with the same end.
    pub(crate) fn merge(&mut self, new_end: impl Fn(WindowEnd) -> WindowEnd) {
        for window in &mut self.pool[..self.len] {
            window.end = new_end(window.end);
            window.first = window.end;
        }
        self.combine(|windows| {
            windows.iter().take_while(|window| window.end == windows[0].end).count()
        });
    }

    /// Adds up windows, or finer sums, by interval. An interval gets several sums if one would
    /// overflow.
    pub(crate) fn add_up(&mut self, interval: TimePartition) {
        self.combine(|windows| {
            let end = interval.end(interval.start(windows[0].end.timestamp()));
            let mut units = 0;
            let fits_into_sum = |window: &&Window| {
                units += largest_number(&window.delta);
                window.end.timestamp() <= end && units <= u128::from(u64::MAX)
            };
            windows.iter().take_while(fits_into_sum).count().max(1)
        });
    }

    fn next_window(&mut self) -> &mut Window {
        if self.len == self.pool.len() {
            let end = WindowEnd(0);
            self.pool.push(Window { first: end, end, delta: Delta::default() });
        }
        self.len += 1;
        &mut self.pool[self.len - 1]
    }

    /// Sorts the windows, and replaces consecutive ones by their sum. `parts` gets the remaining
    /// windows, and returns how many of them make the next sum.
    fn combine(&mut self, mut parts: impl FnMut(&[Window]) -> usize) {
        let windows = &mut self.pool[..self.len];
        // This sort is fast for input that consists of sorted sequences.
        windows.sort_by_key(|window| window.end);
        self.len = 0;
        let mut from = 0;
        while from < windows.len() {
            let until = from + parts(&windows[from..]);
            if until > from + 1 {
                add_to_first(&mut windows[from..until], &mut self.units);
            }
            if self.len < from {
                windows.swap(self.len, from);
            }
            self.len += 1;
            from = until;
        }
    }
}

/// The largest of a delta's numbers that have 64 bits.
fn largest_number(delta: &Delta) -> u128 {
    let buckets = delta.buckets.iter().map(|(_, units)| *units);
    buckets.fold(delta.count.max(delta.spans), u64::max).into()
}

/// Adds all windows to the first one. Overflow wraps, as in [`Delta::merge`].
fn add_to_first(windows: &mut [Window], units: &mut Vec<u64>) {
    let with_spans = windows.iter().filter(|window| window.delta.count > 0);
    let first = with_spans.clone().map(|window| window.first).min();
    let ends = first.zip(with_spans.map(|window| window.end).next_back());
    let mut total = Delta::default();
    let mut lowest = usize::MAX;
    let mut above_highest = 0;
    for Window { delta, .. } in &*windows {
        total.count = total.count.wrapping_add(delta.count);
        total.spans = total.spans.wrapping_add(delta.spans);
        total.sum = total.sum.wrapping_add(delta.sum);
        let Some((first, last)) = delta.buckets.first().zip(delta.buckets.last()) else { continue };
        lowest = lowest.min(first.0.into());
        above_highest = above_highest.max(usize::from(last.0) + 1);
        if units.len() < above_highest {
            units.resize(above_highest, 0);
        }
        for (bucket, more) in &delta.buckets {
            let sum = &mut units[usize::from(*bucket)];
            *sum = sum.wrapping_add(*more);
        }
    }
    let sum = &mut windows[0];
    if let Some((first, end)) = ends {
        sum.first = first;
        sum.end = end;
    }
    total.buckets = std::mem::take(&mut sum.delta.buckets);
    total.buckets.clear();
    for (bucket, units) in units.iter_mut().enumerate().take(above_highest).skip(lowest) {
        if *units > 0 {
            total.buckets.push((bucket as u16, std::mem::take(units)));
        }
    }
    sum.delta = total;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::family::HOUR;

    /// The first second, the last second and the count of each sum by the hour.
    fn by_hour(counts_by_second: impl IntoIterator<Item = (i64, u64)>) -> Vec<(i64, i64, u64)> {
        let mut windows = Windows::default();
        for (second, count) in counts_by_second {
            let end = WindowEnd(second * 1000);
            windows.push(end, end, &Delta { count, ..Delta::default() });
        }
        windows.add_up(HOUR);
        let sums = windows.as_slice().iter();
        sums.map(|sum| (sum.first.0 / 1000, sum.end.0 / 1000, sum.delta.count)).collect()
    }

    #[test]
    fn each_interval_has_one_sum_with_its_first_and_last_window() {
        let seconds = (325..=370).rev().map(|window| (10 * window, 1));
        assert_eq!(by_hour(seconds), [(3250, 3600, 36), (3610, 3700, 10)]);
    }

    #[test]
    fn windows_without_spans_are_neither_first_nor_last() {
        let sums = by_hour([(10, 0), (400, 1), (410, 1), (420, 0), (3610, 0), (3620, 0)]);
        assert_eq!(sums, [(400, 410, 2), (3610, 3610, 0)]);
    }

    #[test]
    fn sums_do_not_overflow() {
        let sums = by_hour([(10, u64::MAX - 1), (20, 1), (20, 1)]);
        assert_eq!(sums, [(10, 20, u64::MAX), (20, 20, 1)]);
    }
}
