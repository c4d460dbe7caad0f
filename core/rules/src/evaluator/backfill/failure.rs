//! Why a backfill does not fill in a rule.

use thiserror::Error;
use tributary_query::Error as QueryError;
use tributary_query::source::SourceError;

use crate::evaluation::EvaluationError;
use crate::evaluator::context::NoGroupTask;
use crate::evaluator::role::{Deposed, WriteError};

#[derive(Debug, Error)]
pub(super) enum Failure {
    #[error("this core no longer evaluates the rules")]
    Deposed,
    /// The query of a chunk has exceeded a limit or timed out. A smaller chunk may succeed.
    #[error(transparent)]
    TooLarge(QueryError),
    #[error(transparent)]
    Evaluation(#[from] EvaluationError),
    #[error(transparent)]
    Write(#[from] WriteError),
    #[error("it reads {0}, which failed")]
    InputFailed(String),
    #[error(
        "its new results keep building on earlier ones before those are corrected: give its rule group an interval of at least 10 s"
    )]
    Overtaken,
    /// The inputs of an alert may have been healed before the rest of an edge's backlog arrived.
    #[error("more data has arrived during the healing")]
    Outdated,
    #[error("the rule group was deleted")]
    GroupDeleted,
    #[error("the data is still incomplete, because {0}: repeat the backfill later")]
    Incomplete(String),
}

impl Failure {
    /// Whether a backfill has failed because the store could not be read, or a write to a shard can
    /// be retried. The same chunk of evaluation times may then succeed once the cluster has
    /// recovered.
    pub(super) fn is_fault_of_cluster(&self) -> bool {
        match self {
            Failure::Write(WriteError::Shard(error)) => error.is_retryable(),
            Failure::Evaluation(EvaluationError::Query(QueryError::Source(error))) => {
                matches!(error, SourceError::Store(_) | SourceError::Lost(_))
            }
            _ => false,
        }
    }
}

impl From<Deposed> for Failure {
    fn from(_: Deposed) -> Self {
        Failure::Deposed
    }
}

/// The retry finds out whether the rule group was deleted.
impl From<NoGroupTask> for Failure {
    fn from(_: NoGroupTask) -> Self {
        Failure::Incomplete("the rule group is not being evaluated".into())
    }
}

impl From<QueryError> for Failure {
    fn from(error: QueryError) -> Self {
        match error {
            QueryError::Timeout
            | QueryError::TooManySamples { .. }
            | QueryError::Source(SourceError::TooMuch(_)) => Failure::TooLarge(error),
            other => EvaluationError::Query(other).into(),
        }
    }
}
