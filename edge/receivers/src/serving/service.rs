//! The state that the calls of both ports share.

use std::net::IpAddr;
use std::sync::Arc;

use http::HeaderMap;
use tributary_access::{AllowedHosts, ConnectionActivity, Denied, KeyPolicy};
use tributary_runtime::Shutdown;

use super::cors::CorsRules;
use super::export::ExportHandler;
use super::options::{Options, Timeouts};
use super::remote_write::WriteHandler;
use crate::metrics::ReceiverMetrics;

#[derive(Clone)]
pub(crate) struct Service {
    pub(crate) export_handler: ExportHandler,
    pub(crate) write_handler: Option<WriteHandler>,
    pub(crate) timeouts: Timeouts,
    pub(crate) cors: Option<Arc<CorsRules>>,
    pub(crate) shutdown: Shutdown,
    keys: KeyPolicy,
    hosts: AllowedHosts,
}

/// How a call has ended: with a response, or cancelled by the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallOutcome {
    Answered,
    /// The client reset the call or disconnected.
    Cancelled,
}

impl Service {
    pub(crate) fn new(
        options: &Options,
        export_handler: ExportHandler,
        write_handler: Option<WriteHandler>,
        shutdown: Shutdown,
    ) -> Self {
        Service {
            export_handler,
            write_handler,
            timeouts: options.timeouts,
            cors: options.cors.as_ref().map(CorsRules::new).map(Arc::new),
            shutdown,
            keys: options.keys,
            hosts: options.hosts.clone(),
        }
    }

    /// Rejects the requests of web pages that may not use this port.
    pub(crate) fn check_origin(&self, headers: &HeaderMap) -> Result<(), Denied> {
        let is_allowed =
            self.cors.as_ref().is_some_and(|cors| cors.allowed_origin(headers).is_some());
        self.hosts.check(self.keys, headers, is_allowed)
    }

    /// Returns the service for the calls of one connection.
    pub(crate) async fn connect(
        &self,
        sender: IpAddr,
        activity: Arc<ConnectionActivity>,
    ) -> Arc<Self> {
        let export_handler = self.export_handler.connect(sender, activity).await;
        Arc::new(Service { export_handler, ..self.clone() })
    }

    pub(crate) fn metrics(&self) -> &ReceiverMetrics {
        self.export_handler.metrics()
    }
}
