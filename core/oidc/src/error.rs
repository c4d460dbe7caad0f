//! Why a user is not signed in.

use axum::http::StatusCode;
use thiserror::Error;
use tributary_access::Denied;

pub(crate) type Result<T> = std::result::Result<T, SignInError>;

/// The reason for which a user is not signed in. No message contains a token.
#[derive(Clone, Debug, Error)]
pub enum SignInError {
    #[error("{0}")]
    Refused(String),
    #[error("single sign-on does not work now, but API keys do: {0}")]
    Unavailable(String),
}

impl SignInError {
    pub fn not_configured() -> Self {
        Self::refused("this cluster has no single sign-on: use an API key, or configure oidc")
    }

    pub(crate) fn refused(reason: impl ToString) -> Self {
        SignInError::Refused(reason.to_string())
    }

    pub(crate) fn unavailable(reason: impl ToString) -> Self {
        SignInError::Unavailable(reason.to_string())
    }

    pub(crate) fn status(&self) -> StatusCode {
        match self {
            SignInError::Refused(_) => StatusCode::UNAUTHORIZED,
            SignInError::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

impl From<SignInError> for Denied {
    fn from(error: SignInError) -> Self {
        match error {
            SignInError::Refused(reason) => Denied::NotSignedIn(reason),
            SignInError::Unavailable(_) => Denied::SignInUnavailable,
        }
    }
}
