//! What `rate`, `increase` and quantiles have to return for data that is stored as deltas
//! (decision 0074). Each answer is computed by looking at every window again.

use std::iter::successors;

use crate::timeline::{Boundaries, Timeline};

/// The windows of one label set. `T` is whatever the test knows about a window's spans.
#[derive(Clone, Debug)]
pub struct Counter<T> {
    windows: Vec<Window<T>>,
    deletes: Vec<Delete>,
}

/// The windows of a counter that a range covers.
#[derive(Clone, Debug)]
pub struct Covered<'a, T> {
    range_ms: i64,
    windows: Vec<(&'a T, Boundaries)>,
}

#[derive(Clone, Debug)]
struct Window<T> {
    width_ms: i64,
    end_ms: i64,
    spans: T,
}

#[derive(Clone, Copy, Debug)]
struct Delete {
    from_ms: i64,
    to_ms: i64,
}

impl<T> Counter<T> {
    /// Adds a window that has spans. The same window may be added several times.
    pub fn add(&mut self, width_ms: i64, end_ms: i64, spans: T) {
        self.windows.push(Window { width_ms, end_ms, spans });
    }

    /// Deletes the windows that end after `from_ms` and not after `to_ms`. Windows that are added
    /// later are not affected.
    pub fn delete(&mut self, timeline: &Timeline, from_ms: i64, to_ms: i64) {
        let delete = Delete { from_ms, to_ms };
        self.windows.retain(|window| !delete.contains(window.stored_end_ms(timeline)));
        self.deletes.push(delete);
    }

    /// Returns the windows in the range that ends at `time_ms`, or `None` if the counter has no
    /// sample in that range, and so no value.
    pub fn range(
        &self,
        timeline: &Timeline,
        time_ms: i64,
        range_ms: i64,
    ) -> Option<Covered<'_, T>> {
        let mut has_sample = false;
        let mut windows = Vec::new();
        for window in self.windows.iter().filter(|window| window.end_ms > timeline.expired_until_ms)
        {
            let boundaries = timeline.boundaries(window.width_ms, time_ms, range_ms);
            let end_ms = window.stored_end_ms(timeline);
            if boundaries.first_ms < end_ms && end_ms <= boundaries.last_ms {
                windows.push((&window.spans, boundaries));
            }
            has_sample = has_sample || self.gives_sample(timeline, window, boundaries);
        }
        has_sample.then_some(Covered { range_ms, windows })
    }

    /// Whether a window gives the counter a sample in this range. It gives one at each boundary
    /// from its start until the idle time after its end, except in deleted ranges that it is not
    /// in.
    fn gives_sample(&self, timeline: &Timeline, window: &Window<T>, range: Boundaries) -> bool {
        let end_ms = window.stored_end_ms(timeline);
        let width_ms = timeline.width_ms(window.width_ms, end_ms);
        let last_ms = range.last_ms.min(end_ms + timeline.idle_ms.max(width_ms));
        let is_deleted = |time_ms: i64| {
            self.deletes.iter().any(|delete| delete.contains(time_ms) && !delete.contains(end_ms))
        };
        let next = |time_ms: &i64| Some(time_ms + timeline.width_ms(window.width_ms, time_ms + 1));
        successors(Some(range.first_ms.max(end_ms - width_ms)), next)
            .take_while(|time_ms| *time_ms <= last_ms)
            .any(|time_ms| time_ms > range.first_ms && !is_deleted(time_ms))
    }
}

impl<T> Default for Counter<T> {
    fn default() -> Self {
        Counter { windows: Vec::new(), deletes: Vec::new() }
    }
}

impl<'a, T> Covered<'a, T> {
    pub fn spans(&self) -> impl Iterator<Item = &'a T> {
        self.windows.iter().map(|(spans, _)| *spans)
    }

    /// The result of `increase` over the range. `amount` returns what the spans of a window add to
    /// the counter.
    pub fn increase(&self, amount: impl Fn(&T) -> f64) -> f64 {
        let mut increase = 0.0;
        for (spans, Boundaries { first_ms, last_ms, is_short }) in &self.windows {
            let share =
                if *is_short { self.range_ms as f64 / (last_ms - first_ms) as f64 } else { 1.0 };
            increase += amount(spans) * share;
        }
        increase
    }

    /// The result of `rate` over the range: the increase per second.
    pub fn rate(&self, amount: impl Fn(&T) -> f64) -> f64 {
        let mut rate = 0.0;
        for (spans, Boundaries { first_ms, last_ms, .. }) in &self.windows {
            rate += amount(spans) * 1000.0 / (last_ms - first_ms) as f64;
        }
        rate
    }
}

/// The bounds of the fine bucket that has a quantile of these spans, in nanoseconds. Each span is
/// given by its duration in nanoseconds and its weight. `None` if there are no spans.
pub fn quantile_bounds_ns(quantile: f64, mut spans: Vec<(u64, u64)>) -> Option<(f64, f64)> {
    spans.sort_unstable();
    let rank = quantile * spans.iter().map(|(_, weight)| weight).sum::<u64>() as f64;
    let mut reached = 0;
    let (duration_ns, _) = spans.into_iter().find(|(_, weight)| {
        reached += weight;
        reached as f64 >= rank
    })?;
    let index = (8.0 * (duration_ns as f64 / 1e9).log2()).ceil();
    let bound_ns = |index: f64| 1e9 * (index / 8.0).exp2();
    Some((bound_ns(index - 1.0), bound_ns(index)))
}

impl<T> Window<T> {
    fn stored_end_ms(&self, timeline: &Timeline) -> i64 {
        timeline.stored_end_ms(self.width_ms, self.end_ms)
    }
}

impl Delete {
    fn contains(self, time_ms: i64) -> bool {
        self.from_ms < time_ms && time_ms <= self.to_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timeline() -> Timeline {
        Timeline { idle_ms: 30_000, ..Timeline::complete_to(1_000_000) }
    }

    /// The increase over 10 s at 10 s, 20 s, and so on up to 90 s. It is -1 where there is none.
    fn increases(counter: &Counter<f64>) -> Vec<f64> {
        let ranges = (1..10).map(|step| counter.range(&timeline(), step * 10_000, 10_000));
        ranges.map(|range| range.map_or(-1.0, |range| range.increase(|calls| *calls))).collect()
    }

    #[test]
    fn counter_is_zero_from_one_window_before_its_spans_until_the_idle_time() {
        let mut counter = Counter::default();
        counter.add(10_000, 40_000, 3.0);
        assert_eq!(increases(&counter), [-1.0, -1.0, 0.0, 3.0, 0.0, 0.0, 0.0, -1.0, -1.0]);
    }

    #[test]
    fn rate_includes_empty_windows_and_short_ranges_get_a_share() {
        let mut counter = Counter::default();
        counter.add(10_000, 100_000, 7.0);
        let range = |range_ms| counter.range(&timeline(), 107_000, range_ms).unwrap();
        assert_eq!(range(75_000).rate(|calls| *calls), 0.1);
        assert_eq!(range(5_000).rate(|calls| *calls), 0.7);
        assert_eq!(range(5_000).increase(|calls| *calls), 3.5);
    }

    #[test]
    fn deleted_range_has_only_the_samples_of_later_data() {
        let mut counter = Counter::default();
        counter.add(10_000, 20_000, 1.0);
        counter.add(10_000, 40_000, 2.0);
        counter.delete(&timeline(), 30_000, 70_000);
        assert_eq!(increases(&counter), [0.0, 1.0, 0.0, -1.0, -1.0, -1.0, -1.0, -1.0, -1.0]);
        counter.add(10_000, 60_000, 4.0);
        assert_eq!(increases(&counter), [0.0, 1.0, 0.0, -1.0, 0.0, 4.0, 0.0, 0.0, 0.0]);
    }

    #[test]
    fn quantiles_follow_the_weights() {
        let spans = vec![(2_000_000_000, 1), (1_000_000_000, 9)];
        let upper = |quantile| quantile_bounds_ns(quantile, spans.clone()).unwrap().1;
        assert_eq!([0.5, 0.9, 0.91].map(upper), [1e9, 1e9, 2e9]);
        assert_eq!(quantile_bounds_ns(0.5, Vec::new()), None);
    }
}
