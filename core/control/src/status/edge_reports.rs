//! The reports that edges have sent since this node started.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tributary_admin_proto::EdgeStatus;
use tributary_proto::EdgeId;
use tributary_proto::link::NodeUsage;
use tributary_proto::node::{EdgeLink, TenantUse};
use tributary_raft::Cluster;
use tributary_time::{Millis, Timestamp};

#[derive(Clone, Debug, Default)]
pub(crate) struct EdgeReport {
    /// The number of messages that were waiting in the edge's outbox.
    pub(crate) waiting_messages: u64,
    pub(crate) waiting_bytes: u64,
    pub(crate) registry_version: u64,
    pub(crate) tenants: BTreeMap<String, TenantUse>,
    /// How far the edge's clock is ahead of the cluster time. Release 0.1.0 does not say.
    pub(crate) clock_offset: Option<Millis>,
    pub(crate) link: Option<EdgeLink>,
    /// When the report arrived at this core.
    pub(crate) arrived_at: Timestamp,
}

pub(crate) struct EdgeReports {
    cluster: Cluster,
    by_edge: Mutex<BTreeMap<EdgeId, EdgeReport>>,
}

impl EdgeReports {
    /// An edge that has not reported for this long counts as unreachable. It reports every ten
    /// seconds.
    pub(crate) const UNREACHABLE_AFTER: Millis = Millis::from_secs(30);

    pub(crate) fn new(cluster: Cluster) -> Self {
        EdgeReports { cluster, by_edge: Mutex::default() }
    }

    /// Returns all reports. Other cores ask for them, since each edge reports to only one core.
    pub(crate) fn all(&self) -> Vec<EdgeStatus> {
        let reports = self.by_edge.lock();
        reports
            .iter()
            .map(|(id, report)| EdgeStatus {
                id: id.to_string(),
                reported_ms: Some(report.arrived_at.as_ms()),
                waiting_messages: report.waiting_messages,
                waiting_bytes: report.waiting_bytes,
                registry_version: report.registry_version,
                clock_offset_ms: report.clock_offset.map(Millis::as_ms),
                link: report.link,
                is_connected: self.is_recent(report),
                ..EdgeStatus::default()
            })
            .collect()
    }

    /// Returns the tenants' usage on the connected edges.
    pub(crate) fn usage(&self) -> Vec<NodeUsage> {
        let reports = self.by_edge.lock();
        let recent = reports.iter().filter(|(_, report)| self.is_recent(report));
        recent
            .map(|(id, report)| NodeUsage { id: id.to_string(), tenants: report.tenants.clone() })
            .collect()
    }

    /// Forgets the edges that the cluster metadata no longer has.
    pub(crate) fn expire(&self) {
        let edges = &self.cluster.metadata().edges;
        self.by_edge.lock().retain(|id, _| edges.contains_key(&id.to_string()));
    }

    fn is_recent(&self, report: &EdgeReport) -> bool {
        self.cluster.now().abs_diff(report.arrived_at) <= Self::UNREACHABLE_AFTER
    }

    /// Stores an edge's report. Returns whether the edge was unreachable before.
    pub(crate) fn add(&self, edge: EdgeId, report: EdgeReport) -> bool {
        let report = EdgeReport { arrived_at: self.cluster.now(), ..report };
        let mut reports = self.by_edge.lock();
        let before = reports.insert(edge, report);
        before.is_none_or(|before| !self.is_recent(&before))
    }
}
