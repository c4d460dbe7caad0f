//! The stretches of time in which a group's series have samples.
//!
//! A window makes samples from one window before its end until the idle time after it. Stretches
//! that touch are one. `Grid` computes the same as a list of timestamps, and handles deleted and
//! merged windows too.

use crate::source::TimeMs;

use super::step_ranges::StepRange;

/// Stretches in ascending order, each with its first and its last sample. Between them there is one
/// sample for each window.
#[derive(Debug, Default)]
pub(super) struct SampledStretches {
    stretches: Vec<(TimeMs, TimeMs)>,
    width_ms: TimeMs,
}

/// The samples of a range that begins or ends outside of the stretches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PartialRange {
    pub(super) first: TimeMs,
    pub(super) last: TimeMs,
    pub(super) count: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sampled {
    /// No sample.
    None,
    /// There are samples at both ends of the range.
    Whole,
    Partial(PartialRange),
}

impl SampledStretches {
    /// Replaces the stretches with those of these window ends, which must ascend.
    pub(super) fn read(
        &mut self,
        ends: impl Iterator<Item = TimeMs>,
        width_ms: TimeMs,
        idle_ms: TimeMs,
    ) {
        self.stretches.clear();
        self.width_ms = width_ms;
        let idle_ms = idle_ms.max(width_ms).div_euclid(width_ms) * width_ms;
        for end in ends {
            match self.stretches.last_mut() {
                Some((_, last)) if end - width_ms <= *last + width_ms => *last = end + idle_ms,
                _ => self.stretches.push((end - width_ms, end + idle_ms)),
            }
        }
    }

    /// Removes samples after `time`.
    pub(super) fn truncate(&mut self, time: TimeMs) {
        let time = time.div_euclid(self.width_ms) * self.width_ms;
        while self.stretches.last().is_some_and(|(first, _)| *first > time) {
            self.stretches.pop();
        }
        if let Some((_, last)) = self.stretches.last_mut() {
            *last = time.min(*last);
        }
    }

    /// The first and the last sample of all.
    pub(super) fn all(&self) -> Option<(TimeMs, TimeMs)> {
        Some((self.stretches.first()?.0, self.stretches.last()?.1))
    }

    /// Whether there are samples after `start`.
    pub(super) fn reach(&self, start: TimeMs) -> bool {
        self.stretches.last().is_some_and(|(_, last)| *last > start)
    }

    /// Returns which samples of a range exist. `at` is where to begin to search; it moves forward
    /// with the ranges.
    pub(super) fn sampled(&self, range: StepRange, at: &mut usize) -> Sampled {
        let StepRange { first, last, .. } = range;
        while self.stretches.get(*at).is_some_and(|stretch| stretch.1 < first) {
            *at += 1;
        }
        match self.stretches.get(*at) {
            Some(stretch) if stretch.0 <= first && last <= stretch.1 && first <= last => {
                Sampled::Whole
            }
            Some(stretch) if stretch.0 <= last && first <= last => self.partial(range, *at),
            _ => Sampled::None,
        }
    }

    fn partial(&self, range: StepRange, at: usize) -> Sampled {
        let StepRange { first, last, .. } = range;
        let inside = self.stretches[at..].iter().take_while(|stretch| stretch.0 <= last);
        let inside = inside.map(|stretch| (stretch.0.max(first), stretch.1.min(last)));
        let mut found = PartialRange { first: TimeMs::MAX, last: TimeMs::MIN, count: 0 };
        for (from, to) in inside {
            found.first = found.first.min(from);
            found.last = to;
            found.count += ((to - from) / self.width_ms) as usize + 1;
        }
        if (found.first, found.last) == (first, last) {
            Sampled::Whole
        } else {
            Sampled::Partial(found)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sampled(first: TimeMs, last: TimeMs) -> Sampled {
        let mut stretches = SampledStretches::default();
        // Samples at 4 to 8 and at 11 to 14, cut off after 13.
        stretches.read([50, 60, 120].into_iter(), 10, 20);
        stretches.truncate(135);
        stretches.sampled(StepRange { end: last, first, last }, &mut 0)
    }

    #[test]
    fn samples_reach_from_one_window_before_until_the_idle_time_after() {
        let partial = |first, last, count| Sampled::Partial(PartialRange { first, last, count });
        assert_eq!(sampled(40, 80), Sampled::Whole);
        assert_eq!(sampled(30, 60), partial(40, 60, 3));
        assert_eq!(sampled(60, 90), partial(60, 80, 3));
        assert_eq!(sampled(90, 100), Sampled::None);
        assert_eq!(sampled(70, 120), Sampled::Whole);
        assert_eq!(sampled(70, 140), partial(70, 130, 5));
        assert_eq!(sampled(0, 30), Sampled::None);
    }
}
