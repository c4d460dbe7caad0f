//! In which direction missing data moves a value.

use tributary_time::Millis;

/// How a value can differ from the true one while the latest data of some series is missing. Values
/// are taken to be positive, as nearly all metrics are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Bias {
    /// The value is right for the series that are there, as a ratio or a quantile is.
    #[default]
    None,
    /// The value may be too low, as a sum over incomplete data is. `reach` is how far back in time
    /// the value's data goes: the shorter that is, the larger the share that is missing.
    Low {
        reach: Millis,
    },
    High,
    Any,
}

impl Bias {
    pub(super) fn negated(self) -> Bias {
        match self {
            Bias::Low { .. } => Bias::High,
            Bias::High => Bias::Low { reach: Millis::ZERO },
            Bias::None | Bias::Any => self,
        }
    }

    /// Returns the bias of the sum or product of two values, or of a value that may be either.
    pub(super) fn with(self, other: Bias) -> Bias {
        match (self, other) {
            (Bias::None, only) | (only, Bias::None) => only,
            (Bias::Low { reach }, Bias::Low { reach: other_reach }) => {
                Bias::Low { reach: reach.min(other_reach) }
            }
            (Bias::High, Bias::High) => Bias::High,
            _ => Bias::Any,
        }
    }

    /// Returns the bias of the quotient `self / other`. Two sums over the same period lack the same
    /// series, so their quotient has no bias.
    pub(super) fn divided_by(self, other: Bias) -> Bias {
        match (self, other) {
            (Bias::Low { .. }, Bias::Low { .. }) if self == other => Bias::None,
            (Bias::Low { reach }, Bias::Low { reach: other_reach }) => {
                if reach < other_reach {
                    self
                } else {
                    Bias::High
                }
            }
            _ => self.with(other.negated()),
        }
    }

    /// Returns the bias of a difference. The difference of two sums over the same period is biased
    /// as a sum is.
    pub(super) fn minus(self, other: Bias) -> Bias {
        match self {
            Bias::Low { .. } if self == other => self,
            _ => self.divided_by(other),
        }
    }

    /// Returns the bias of a non-monotonic function of the value, such as `abs`.
    pub(super) fn scrambled(self) -> Bias {
        if self == Bias::None { Bias::None } else { Bias::Any }
    }
}
