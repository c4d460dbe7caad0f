//! Tests for counts that vary by chance.

use std::ops::Range;

/// A number of events, such as failures, with the number of requests or steps in which they were
/// counted.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Share {
    pub(crate) count: f64,
    pub(crate) of: f64,
}

impl Share {
    pub(crate) fn in_steps(counts: &[f64], of: &[f64], steps: Range<usize>) -> Self {
        Share { count: counts[steps.clone()].iter().sum(), of: of[steps].iter().sum() }
    }

    pub(crate) fn value(self) -> f64 {
        if self.of > 0.0 { self.count / self.of } else { 0.0 }
    }

    /// How clearly this share is more than `factor` times another one, as a log-likelihood ratio.
    /// Both counts may vary by chance.
    pub(crate) fn exceeds(self, other: Share, factor: f64) -> f64 {
        let together = self.count + other.count;
        let expected = together * factor * self.of / (factor * self.of + other.of);
        if self.count > expected && expected > 0.0 {
            surprise(self.count, expected) + surprise(other.count, together - expected)
        } else {
            0.0
        }
    }
}

/// The log-likelihood ratio of a Poisson count against its expected value.
pub(crate) fn surprise(count: f64, expected: f64) -> f64 {
    if count > 0.0 { count * (count / expected).ln() - (count - expected) } else { expected }
}

/// The consecutive steps whose counts most look like `factor` times the expected ones, or more
/// extreme. Empty if there are none.
pub(crate) fn unusual_steps(counts: &[f64], expected: &[f64], factor: f64) -> Range<usize> {
    let rough = best_steps(counts, expected, factor);
    // The real factor finds the ends more exactly.
    let real = Share::in_steps(counts, expected, rough.clone()).value().clamp(0.01, 1000.0);
    if rough.is_empty() { rough } else { best_steps(counts, expected, real) }
}

/// Divides some steps where hardly any requests are counted, for so long that `missed` more would
/// have been at the mean share.
pub(crate) fn split_at_pauses(
    counts: &[f64],
    requests: &[f64],
    steps: Range<usize>,
    missed: f64,
) -> Vec<Range<usize>> {
    let share = Share::in_steps(counts, requests, steps.clone()).value();
    let is_calm = |step: &usize| counts[*step] <= share * requests[*step] / 5.0;
    let mut parts = Vec::new();
    let mut start = steps.start;
    for run in Vec::from_iter(steps.clone()).chunk_by(|a, b| is_calm(a) == is_calm(b)) {
        let pause = run[0]..run[0] + run.len();
        let Share { count, of } = Share::in_steps(counts, requests, pause.clone());
        if is_calm(&run[0]) && share * of - count >= missed {
            parts.push(std::mem::replace(&mut start, pause.end)..pause.start);
        }
    }
    parts.push(start..steps.end);
    parts
}

/// Page's cumulative sum.
fn best_steps(counts: &[f64], expected: &[f64], factor: f64) -> Range<usize> {
    let mut best = 0..0;
    let mut best_sum = 0.0;
    let mut start = 0;
    let mut sum = 0.0;
    let log_factor = factor.ln();
    for (step, (count, expected)) in counts.iter().zip(expected).enumerate() {
        if sum <= 0.0 {
            start = step;
            sum = 0.0;
        }
        sum += count * log_factor - (factor - 1.0) * expected;
        if sum > best_sum {
            best = start..step + 1;
            best_sum = sum;
        }
    }
    best
}
