//! Why a node has no usable credentials.

use std::path::PathBuf;

use thiserror::Error;
use tributary_disk::DiskError;
use tributary_link::IdentityError;
use tributary_tls::UnusableCertificate;
use tributary_tls::pki::PkiError;

pub(crate) type Result<T, E = CredentialsError> = std::result::Result<T, E>;

#[derive(Debug, Error)]
pub enum CredentialsError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Pki(#[from] PkiError),
    #[error(transparent)]
    Tls(#[from] IdentityError),
    #[error(transparent)]
    ServerCertificate(#[from] UnusableCertificate),
    #[error("cannot read {}: --data names the data folder of a node", .0.display())]
    Unreadable(PathBuf, #[source] std::io::Error),
    #[error(
        "the file IDENTITY in the data folder is damaged: delete it, and start the node with a token for its name"
    )]
    Damaged,
    #[error("this node has not joined a cluster yet")]
    NotJoined,
    #[error("the data folder is that of {0}, which has the other role: name another folder")]
    OtherRole(String),
    #[error("the token is malformed: copy all of it, beginning with trb1")]
    MalformedToken,
    /// The cluster has rejected the node, for this reason.
    #[error("{0}")]
    Refused(String),
}
