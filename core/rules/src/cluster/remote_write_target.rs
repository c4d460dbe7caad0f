//! A server to which series are sent by remote write, and the interface by which it is reached.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use tributary_model::{Labels, Tenant};
use tributary_prometheus::Version;
use tributary_runtime::Outcome;
use tributary_selection::Matcher;
use tributary_time::Timestamp;

/// A server that gets some of a tenant's series.
#[derive(Clone)]
pub struct RemoteWriteTarget {
    /// The name under which the target's position is saved.
    pub name: String,
    pub tenant: Tenant,
    pub selectors: Vec<Vec<Matcher>>,
    pub version: Version,
    /// How far sending stays behind the present, so that samples have time to arrive.
    pub delay: Duration,
    /// The longest time for which the target waits for a lagging edge or rule group.
    pub max_wait: Duration,
    /// The time after the server's acknowledgement at which each sample is sent a second time. Zero
    /// turns this off.
    pub resend: Duration,
    pub client: Arc<dyn RemoteWriteClient>,
}

/// The saved progress of a remote write target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TargetPosition {
    /// The time up to which all samples were sent.
    pub(crate) sent_until: Timestamp,
    /// The end of the chunk that is being sent, with the last of its series that the target has.
    /// The series are sent in the order of their labels. `None` between two chunks.
    pub(crate) chunk: Option<(Timestamp, Option<Labels>)>,
    /// The time up to which samples were also sent for the second time, if the target has `resend`.
    pub(crate) settled_until: Timestamp,
    /// The end of a time range that was partly sent and then abandoned, for example because it
    /// became too large to read. The target may already have any of the samples before this time.
    pub(crate) abandoned_until: Timestamp,
}

#[async_trait]
pub trait RemoteWriteClient: Send + Sync {
    /// Sends one remote write request. `body` is compressed, and `samples` is the number of samples
    /// in it.
    async fn send(&self, body: Bytes, samples: u64) -> Outcome;
}
