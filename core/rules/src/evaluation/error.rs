//! Why the evaluation of a rule fails.

use std::time::Duration;

use thiserror::Error;
use tributary_model::{Labels, LimitExceeded};

use crate::shortened::shortened;

/// The most characters of an error or a warning that the state of a rule keeps.
pub(super) const MESSAGE_CHARS: usize = 1000;

#[derive(Debug, Error)]
pub(crate) enum EvaluationError {
    #[error("the query is too slow: it took more than {0:?}")]
    Timeout(Duration),
    #[error(transparent)]
    Query(tributary_query::Error),
    #[error("the result is neither an instant vector nor a scalar")]
    WrongType,
    #[error("the rule has {found} {what}, and the limit is {limit}: aggregate them")]
    TooMany { found: usize, limit: usize, what: &'static str },
    #[error("two results have the same labels once those of the rule are set: {0}")]
    SameLabels(Labels),
    #[error(
        "{count} of its results are too large and are not stored, such as {series}: {limit}; \
         aggregate fewer histograms, or record shorter labels"
    )]
    TooLarge { count: usize, series: String, limit: LimitExceeded },
    #[error(
        "{count} of the series that it writes are new and are not stored, such as {series}: {limit}; \
         aggregate labels that keep changing, or ask an operator to raise the limit"
    )]
    TooManySeries { count: usize, series: String, limit: LimitExceeded },
    #[error(
        "{0}: aggregate the results of the largest rules, shorten their labels and annotations, or \
         ask an operator to raise the limit"
    )]
    OverBudget(#[from] LimitExceeded),
}

impl EvaluationError {
    /// The text that is saved. It is shortened, since it may quote large labels.
    pub(super) fn message(&self) -> String {
        shortened(&self.to_string(), MESSAGE_CHARS)
    }
}
