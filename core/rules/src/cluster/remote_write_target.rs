//! A server to which series are sent by remote write, and the interface by which it is reached.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use tributary_model::{Labels, Tenant};
use tributary_prometheus::Version;
use tributary_runtime::Outcome;
use tributary_store::Matcher;

/// A server that gets some of a tenant's series.
#[derive(Clone)]
pub struct RemoteWriteTarget {
    /// The name under which its position is saved.
    pub name: String,
    pub tenant: Tenant,
    pub selectors: Vec<Vec<Matcher>>,
    pub version: Version,
    /// How long samples have to arrive before their time is sent.
    pub delay: Duration,
    /// How long a lagging edge or rule group holds the target up.
    pub max_wait: Duration,
    /// Unless this is zero, each sample is sent a second time, this long after the server has
    /// acknowledged it.
    pub resend: Duration,
    pub client: Arc<dyn RemoteWriteClient>,
}

/// How far a target is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TargetPosition {
    /// All samples up to this time were sent.
    pub(crate) sent_ms: i64,
    /// The end of the chunk that is being sent, with the last of its series that the target has.
    /// They are sent in the order of their labels.
    pub(crate) chunk: Option<(i64, Option<Labels>)>,
    /// The samples up to this time were also sent for the second time, if the target has `resend`.
    pub(crate) settled_ms: i64,
    /// The end of a chunk that was given up after it had begun, so that the target may have any of
    /// the samples before it.
    pub(crate) abandoned_ms: i64,
}

#[async_trait]
pub trait RemoteWriteClient: Send + Sync {
    /// Sends one request. The body is compressed, and has that many samples.
    async fn send(&self, body: Bytes, samples: u64) -> Outcome;
}
