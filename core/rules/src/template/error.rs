//! Why a template cannot be parsed or expanded.

use thiserror::Error;
use tributary_model::LimitExceeded;

#[derive(Debug, Error)]
pub enum InvalidTemplate {
    #[error(transparent)]
    Limit(#[from] LimitExceeded),
    /// The message of the parser.
    #[error("{0}")]
    Syntax(String),
    #[error("an {{{{ end }}}} is missing")]
    MissingEnd,
    #[error("there is no function {0}")]
    UnknownFunction(String),
    #[error("there is no variable {0}")]
    UnknownVariable(String),
}

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum ExpansionError {
    #[error(transparent)]
    Limit(#[from] LimitExceeded),
    /// The message of an action or a query that has failed.
    #[error("{0}")]
    Execution(String),
}
