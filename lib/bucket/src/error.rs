//! Why a bucket cannot be opened.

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
    #[error(transparent)]
    Store(#[from] object_store::Error),
}
