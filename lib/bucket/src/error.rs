//! Why a bucket cannot be opened.

use std::error::Error as _;
use std::iter::successors;
use std::path::PathBuf;

use thiserror::Error;

#[derive(Debug, Error)]
pub enum OpenError {
    #[error("cannot read the credentials in {path}: {error}")]
    UnreadableCredentials { path: PathBuf, error: std::io::Error },
    #[error("line {line} of {path} is not of the form NAME=value, such as AWS_ACCESS_KEY_ID=…")]
    MalformedCredentials { path: PathBuf, line: usize },
    #[error("{name} has to be a URL such as https://minio.example.com:9000")]
    MalformedEndpoint { name: String },
    #[error("cannot create the folder {path}: {error}")]
    Folder { path: PathBuf, error: std::io::Error },
    #[error(
        "this machine has no CA certificates: install the package ca-certificates, or name a file with them in SSL_CERT_FILE"
    )]
    NoCaCertificates,
    #[error(transparent)]
    Store(object_store::Error),
}

impl From<object_store::Error> for OpenError {
    fn from(error: object_store::Error) -> Self {
        // The TLS library has only a text for this case.
        let lacks_certificates = successors(error.source(), |&cause| cause.source())
            .any(|cause| cause.to_string().contains("No CA certificates"));
        if lacks_certificates { OpenError::NoCaCertificates } else { OpenError::Store(error) }
    }
}
