//! Why the evaluation of a rule fails.

use std::time::Duration;

use thiserror::Error;
use tributary_model::{Labels, LimitExceeded};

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
}
