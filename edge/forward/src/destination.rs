//! A server to which requests are forwarded, and the interface by which it is reached.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tributary_model::{Signal, Tenant};
use tributary_runtime::Outcome;

use crate::entry::Audience;
use crate::message::edits::Edits;

#[derive(Clone)]
pub struct Destination {
    /// The name under which requests are queued for this destination.
    pub name: String,
    pub signals: Vec<Signal>,
    /// The tenants whose requests the destination gets. If the list is empty, it gets those of all
    /// tenants.
    pub tenants: Vec<Tenant>,
    /// Whether the destination gets only the traces that the sampling policies of their tenant
    /// keep.
    pub is_sampled: bool,
    pub edits: Edits,
    pub compression: Compression,
    /// The maximum size of a message to the destination before compression, in bytes.
    pub message_bytes: usize,
    /// The maximum number of requests in flight to the destination.
    pub concurrency: usize,
    pub exporter: Arc<dyn Exporter>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Compression {
    /// With gzip if the request arrived with gzip.
    #[default]
    AsReceived,
    Gzip,
    None,
}

#[async_trait]
pub trait Exporter: Send + Sync {
    /// Sends one request, once. It must end within a time limit of its own.
    async fn export(&self, request: &Export) -> Outcome;

    /// Whether the server rejects a malformed request. If not, requests are validated before they
    /// are joined: a Kafka broker stores any bytes, and its consumers would lose all that was
    /// joined with a malformed request.
    fn rejects_malformed(&self) -> bool {
        true
    }
}

/// An OTLP export request in protobuf.
#[derive(Clone, Debug)]
pub struct Export {
    pub signal: Signal,
    pub tenant: Tenant,
    pub body: Bytes,
    /// Whether the body is one gzip member.
    pub is_gzip: bool,
}

impl Destination {
    /// A destination that gets the traces of all tenants as they arrived.
    pub fn for_traces(name: &str, exporter: Arc<dyn Exporter>) -> Self {
        Destination {
            name: name.into(),
            signals: vec![Signal::Traces],
            tenants: Vec::new(),
            is_sampled: false,
            edits: Edits::default(),
            compression: Compression::AsReceived,
            message_bytes: 4 << 20,
            concurrency: 2,
            exporter,
        }
    }

    pub(crate) fn takes(&self, signal: Signal, tenant: &Tenant, audience: Audience) -> bool {
        (audience == Audience::All || (audience == Audience::Sampled) == self.is_sampled)
            && self.serves(signal, tenant)
    }

    /// Whether the destination gets requests of this signal and tenant, sampled or not.
    pub(crate) fn serves(&self, signal: Signal, tenant: &Tenant) -> bool {
        self.signals.contains(&signal) && (self.tenants.is_empty() || self.tenants.contains(tenant))
    }
}
