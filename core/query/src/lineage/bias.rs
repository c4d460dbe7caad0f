//! In which direction missing data moves a value.

use crate::source::TimeMs;

/// How a value can differ from the true one while the latest data of some series is missing. Values
/// are taken to be positive, as nearly all metrics are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Bias {
    /// The value is right for the series that are there, as a ratio or a quantile is.
    #[default]
    None,
    /// The value may be too low, as a sum is. The less far back it reaches, the more it lacks.
    Low {
        reach_ms: TimeMs,
    },
    High,
    Any,
}

impl Bias {
    pub(super) fn negated(self) -> Bias {
        match self {
            Bias::Low { .. } => Bias::High,
            Bias::High => Bias::Low { reach_ms: 0 },
            Bias::None | Bias::Any => self,
        }
    }

    /// The bias of a sum or a product, or of a value that is either of two.
    pub(super) fn with(self, other: Bias) -> Bias {
        match (self, other) {
            (Bias::None, only) | (only, Bias::None) => only,
            (Bias::Low { reach_ms }, Bias::Low { reach_ms: other_ms }) => {
                Bias::Low { reach_ms: reach_ms.min(other_ms) }
            }
            (Bias::High, Bias::High) => Bias::High,
            _ => Bias::Any,
        }
    }

    /// The bias of a quotient. Two sums over the same period lack the same series.
    pub(super) fn divided_by(self, other: Bias) -> Bias {
        match (self, other) {
            (Bias::Low { .. }, Bias::Low { .. }) if self == other => Bias::None,
            (Bias::Low { reach_ms }, Bias::Low { reach_ms: other_ms }) => {
                if reach_ms < other_ms {
                    self
                } else {
                    Bias::High
                }
            }
            _ => self.with(other.negated()),
        }
    }

    /// The bias of a difference. That of two sums over the same period is a sum itself.
    pub(super) fn minus(self, other: Bias) -> Bias {
        match self {
            Bias::Low { .. } if self == other => self,
            _ => self.divided_by(other),
        }
    }

    /// The bias of a function of the value that neither only rises nor only falls with it.
    pub(super) fn scrambled(self) -> Bias {
        if self == Bias::None { Bias::None } else { Bias::Any }
    }
}
