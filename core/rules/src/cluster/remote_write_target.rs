//! A server to which series are sent by remote write, and the interface by which it is reached.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use tributary_model::{Labels, Tenant};
use tributary_prometheus::Version;
use tributary_proto::EdgeId;
use tributary_reader::LateCursor;
use tributary_runtime::Outcome;
use tributary_selection::Matcher;
use tributary_time::Timestamp;

/// A server that gets some of a tenant's series.
#[derive(Clone)]
pub struct RemoteWriteTarget {
    /// The name under which the target's position is saved.
    pub name: String,
    /// The tenant whose series are sent. `None` stands for all but the cluster's own.
    pub tenant: Option<Tenant>,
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
    /// `None` below format level 3.
    pub(crate) late: Option<LateProgress>,
}

/// What a target still has to get of the samples that have arrived after their time was sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LateProgress {
    /// The late periods up to this cursor have been sent, or are in `parts`.
    pub(crate) cursor: LateCursor,
    pub(crate) parts: Vec<LatePart>,
}

/// A period whose stored samples are sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LatePart {
    /// Whether the results of rules were late. Otherwise the samples of edges were.
    pub(crate) are_results: bool,
    pub(crate) after: Timestamp,
    pub(crate) until: Timestamp,
    /// The edge that has sent all the late samples, if that is known.
    pub(crate) edge: Option<EdgeId>,
}

impl RemoteWriteTarget {
    /// Whether the target gets the series of a tenant. `exists` says whether the cluster has it.
    pub(crate) fn takes(&self, tenant: &Tenant, exists: bool) -> bool {
        self.tenant.as_ref().map_or(exists && !tenant.is_system(), |own| own == tenant)
    }
}

#[async_trait]
pub trait RemoteWriteClient: Send + Sync {
    /// Sends one remote write request with series of a tenant. `body` is compressed, and `samples` is
    /// the number of samples in it.
    async fn send(&self, tenant: &Tenant, body: Bytes, samples: u64) -> Outcome;
}
