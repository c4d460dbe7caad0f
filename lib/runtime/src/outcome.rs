//! What became of a request to a server outside the cluster.

use std::time::Duration;

/// The outcome of one request to a destination, a target of remote write or an Alertmanager.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The server has the request, except for the number of items that it reports as rejected.
    Accepted { rejected: u64, reason: String },
    /// The server will never accept this request, because of its content. It may have stored the
    /// valid part.
    Rejected { reason: String },
    /// The server takes only smaller requests.
    TooLarge { reason: String },
    /// The request has to be repeated, after `retry_after` if the server has said so. The server
    /// may have stored it nevertheless. Anyone can read the `reason`, so the server's own text is
    /// in `detail`, which only the log has.
    Unavailable { cause: Cause, reason: String, detail: String, retry_after: Option<Duration> },
}

/// The reason why a server does not accept requests for now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The server is unreachable, or does not respond.
    Connection,
    Busy,
    Credential,
    /// The address is wrong: the server there does not accept this data by this protocol.
    Address,
}

impl Outcome {
    /// The outcome of a request that the server has accepted in full.
    pub fn accepted() -> Self {
        Outcome::Accepted { rejected: 0, reason: String::new() }
    }

    /// The outcome of a request that has failed without a response from the server.
    pub fn unavailable(cause: Cause, reason: impl Into<String>) -> Self {
        let reason = reason.into();
        Outcome::Unavailable { cause, reason, detail: String::new(), retry_after: None }
    }

    /// The reason together with the server's own text.
    pub fn log_text(&self) -> String {
        match self {
            Outcome::Unavailable { reason, detail, .. } if !detail.is_empty() => {
                format!("{reason}: {detail}")
            }
            Outcome::Accepted { reason, .. }
            | Outcome::Rejected { reason }
            | Outcome::TooLarge { reason }
            | Outcome::Unavailable { reason, .. } => reason.clone(),
        }
    }
}
