//! Tests for counts that vary by chance.

/// A number of events, such as failures, with the number of requests or steps in which they were
/// counted.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Share {
    pub(crate) count: f64,
    pub(crate) total: f64,
}

impl Share {
    pub(crate) fn value(self) -> f64 {
        if self.total > 0.0 { self.count / self.total } else { 0.0 }
    }

    /// How clearly this share is more than `factor` times another one, as a log-likelihood ratio.
    /// Both counts may vary by chance.
    pub(crate) fn exceeds(self, other: Share, factor: f64) -> f64 {
        let together = self.count + other.count;
        let expected = together * factor * self.total / (factor * self.total + other.total);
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
