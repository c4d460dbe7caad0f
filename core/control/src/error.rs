//! Why a request to the control plane has failed.

use thiserror::Error;
use tributary_metadata::{LockRejection, Rejection};
use tributary_model::Tenant;
use tributary_raft::ChangeError;
use tributary_rules::RulesError;
use tributary_tls::pki::{PeerName, PkiError};

use crate::status::EdgeReports;

#[derive(Debug, Error)]
pub enum ControlError {
    /// A value in the request is malformed or out of range.
    #[error("{0}")]
    Invalid(String),
    /// The request may or may not have taken effect, and can be repeated.
    #[error("{0}")]
    Unavailable(String),
    #[error(transparent)]
    Refused(#[from] Rejection),
    #[error(transparent)]
    Rules(#[from] RulesError),
    #[error(transparent)]
    Pki(#[from] PkiError),
    #[error("there is no tenant {0:?}: see 'tributary ctl tenant list'")]
    UnknownTenant(String),
    #[error("there is no API key {0:?}: see 'tributary ctl key list'")]
    UnknownKey(String),
    #[error("there is no token {0:?}: see 'tributary ctl token list'")]
    UnknownToken(String),
    #[error("there is no edge {0:?}: see 'tributary ctl edge list'")]
    UnknownEdge(String),
    #[error("every cluster has the tenant {0}")]
    BuiltInTenant(Tenant),
    #[error(
        "this shortens the retention, and older data is deleted immediately and permanently: --force confirms it"
    )]
    ShorterRetention,
    #[error("{0} was connected within the last {seconds} s: stop it, and try again after that time. --force removes it at once", seconds = EdgeReports::UNREACHABLE_AFTER.as_secs())]
    EdgeConnected(String),
    #[error(
        "the edge may be connected to {core}, which does not answer: {problem}. --force removes it anyway"
    )]
    CoreDown { core: String, problem: String },
    #[error(
        "{0} is connected, and its name cannot be reused until it has been disconnected for a while"
    )]
    NameConnected(PeerName),
    #[error("the data folder is not that of a core of this cluster")]
    NotACore,
    #[error("'tributary dev' on loopback has no CA")]
    NoCa,
}

impl ControlError {
    /// Whether the calling node lacks the right to what it asks for, so that it should not ask
    /// again.
    pub fn is_denial(&self) -> bool {
        matches!(
            self,
            Self::NotACore
                | Self::Pki(PkiError::Proof)
                | Self::Refused(
                    Rejection::Join(_) | Rejection::Lock(LockRejection::HasFailed { .. })
                )
        )
    }

    pub(crate) fn unavailable(reason: impl ToString) -> Self {
        ControlError::Unavailable(reason.to_string())
    }

    pub(crate) fn invalid(reason: impl ToString) -> Self {
        ControlError::Invalid(reason.to_string())
    }
}

impl From<ChangeError> for ControlError {
    fn from(error: ChangeError) -> Self {
        match error {
            ChangeError::Refused(refusal) => refusal.into(),
            ChangeError::Unavailable(_) => ControlError::Unavailable(error.to_string()),
        }
    }
}
