//! The connection to the Kubernetes API.

use std::time::Duration;

use kube::config::InClusterError;
use kube::{Client, Config};
use thiserror::Error;
use tokio::time::timeout;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Error)]
pub enum ApiError {
    #[error("the section `kubernetes` is for a pod that has its service account mounted: {0}")]
    NotInPod(#[from] InClusterError),
    #[error("a request to the Kubernetes API has failed: {0}")]
    Failed(Box<kube::Error>),
    #[error("the Kubernetes API has not answered within {} s", ANSWER_TIMEOUT.as_secs())]
    Timeout,
}

/// Returns a client with the service account of the pod. It sends no request.
pub fn connect() -> Result<Client, ApiError> {
    Client::try_from(Config::incluster()?).map_err(|error| ApiError::Failed(error.into()))
}

pub(crate) async fn call<T>(request: impl Future<Output = kube::Result<T>>) -> Result<T, ApiError> {
    let answer = timeout(ANSWER_TIMEOUT, Box::pin(request)).await;
    answer.map_err(|_| ApiError::Timeout)?.map_err(|error| ApiError::Failed(error.into()))
}
