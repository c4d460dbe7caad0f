//! Takes the place of the crate `kubernetes` in a build without it, such as that of `make dev`.
//! Connecting fails, so a node whose configuration has the section `kubernetes` does not start.

use std::future::{Ready, ready};
use std::sync::Arc;

use thiserror::Error;
use tributary_edge::Pods;

#[derive(Debug, Error)]
#[error("this build cannot use Kubernetes: take a release, or the binary of 'make build'")]
pub(crate) struct ApiError;

pub(crate) struct Client;

#[derive(Clone)]
pub(crate) struct Installation;

pub(crate) struct ReviewedPod {
    pub(crate) name: String,
    pub(crate) is_core: bool,
}

pub(crate) fn connect() -> Result<Client, ApiError> {
    Err(ApiError)
}

pub(crate) fn watch_pods(_: Client, _: Arc<Pods>, _: Box<dyn Send>) -> Ready<()> {
    ready(())
}

impl Installation {
    pub(crate) fn connect(_: &str) -> Result<Self, ApiError> {
        Err(ApiError)
    }

    pub(crate) fn has_pod_name(&self, _: &str) -> bool {
        false
    }

    pub(crate) fn ca_name(&self) -> String {
        String::new()
    }

    pub(crate) async fn published_ca(&self) -> Result<Option<String>, ApiError> {
        Err(ApiError)
    }

    pub(crate) async fn publish_ca(&self, _: &str, _: &str) -> Result<String, ApiError> {
        Err(ApiError)
    }

    pub(crate) async fn replace_ca(&self, _: &str) -> Result<(), ApiError> {
        Err(ApiError)
    }

    pub(crate) async fn declarations(&self) -> Result<Option<String>, ApiError> {
        Err(ApiError)
    }

    pub(crate) async fn secret(&self, _: &str, _: &str) -> Result<Option<Vec<u8>>, ApiError> {
        Err(ApiError)
    }

    pub(crate) async fn review(&self, _: &str) -> Result<Option<ReviewedPod>, ApiError> {
        Err(ApiError)
    }

    pub(crate) async fn zone_of(&self, _: &ReviewedPod) -> Result<String, ApiError> {
        Err(ApiError)
    }
}
