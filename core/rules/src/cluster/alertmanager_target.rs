//! An Alertmanager to which alerts are sent, and the interface by which it is reached.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use tributary_runtime::Outcome;

/// One entry of the setting `rules.alertmanagers`. Its alerts are sent to every address that its
/// host name resolves to.
#[derive(Clone)]
pub struct AlertmanagerTarget {
    /// The URL by which logs and metrics name the Alertmanager.
    pub url: String,
    /// The tenants whose alerts the Alertmanager gets. An empty list means all tenants.
    pub tenants: Vec<String>,
    /// Whether the target is a webhook of a local copy, and no Alertmanager. A webhook gets what an
    /// Alertmanager would send to it: a request when an alert fires, and one when it is resolved.
    pub is_webhook: bool,
    pub client: Arc<dyn AlertmanagerClient>,
}

#[async_trait]
pub trait AlertmanagerClient: Send + Sync {
    /// Resolves the Alertmanager's name.
    async fn addresses(&self) -> io::Result<Vec<SocketAddr>>;

    /// Posts alerts as JSON to one address. Connecting can take long, and another core may
    /// become the evaluator meanwhile. So the client awaits `may_send` once it is connected, and
    /// fails without sending the body if that is false.
    async fn post(
        &self,
        address: SocketAddr,
        body: Bytes,
        may_send: BoxFuture<'static, bool>,
    ) -> Outcome;
}
