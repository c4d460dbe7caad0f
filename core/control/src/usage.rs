//! The tenants' usage across the whole cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tributary_metadata::id_text;
use tributary_proto::link::{NodeUsage, Request, Usage, UsageResponse};
use tributary_proto::node::TenantUse;
use tributary_raft::Cluster;
use tributary_store::TenantSizes;

use crate::status::EdgeReports;

const USAGE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the measured sizes of the tenants' data are cached for the metrics. Measuring them
/// visits each tenant in each shard.
const MAX_SIZES_AGE: Duration = Duration::from_secs(55);

pub struct UsageService {
    pub(crate) cluster: Cluster,
    pub(crate) reports: Arc<EdgeReports>,
    /// When the shards were last measured for the metrics.
    pub(crate) measured: Mutex<Option<Instant>>,
}

impl UsageService {
    /// Returns the resource usage of all tenants by tenant name, with one entry for each node on
    /// which the tenant uses anything.
    pub async fn get(&self) -> BTreeMap<String, Vec<TenantUse>> {
        let mut nodes = BTreeMap::new();
        let others = ask_others(&self.cluster, &Usage {}).await;
        for response in others.into_iter().chain([self.own_usage()]) {
            // An edge that has changed its core is in two responses.
            nodes.extend(response.nodes.into_iter().map(|node| (node.id, node.tenants)));
        }
        let mut tenants = BTreeMap::<_, Vec<_>>::new();
        for (tenant, used) in nodes.into_values().flatten() {
            tenants.entry(tenant).or_default().push(used);
        }
        tenants
    }

    pub(crate) fn own_usage(&self) -> UsageResponse {
        let mut nodes = self.reports.usage();
        self.measure_shards();
        let tenants = self.cluster.access().current_use();
        nodes.push(NodeUsage { id: id_text(self.cluster.id()), tenants });
        UsageResponse { nodes }
    }

    pub(crate) fn refresh_metrics(&self) {
        let mut measured = self.measured.lock();
        if measured.is_none_or(|measured| measured.elapsed() > MAX_SIZES_AGE) {
            *measured = Some(Instant::now());
            self.measure_shards();
        }
    }

    /// Notes in each tenant's account what it has in the shards of this core.
    fn measure_shards(&self) {
        let sizes = TenantSizes::from_views(&self.cluster.store().views());
        let access = self.cluster.access();
        // Looking an account up creates it.
        for tenant in sizes.tenants() {
            access.account(tenant);
        }
        for account in access.accounts() {
            let size = sizes.get(&account.tenant);
            account.shard_memory_bytes.set(size.memory_bytes);
            account.stored_bytes.set(size.stored_bytes);
        }
    }
}

/// Returns the responses of the other cores that are up, and respond in time.
pub(crate) async fn ask_others<R: Request>(cluster: &Cluster, request: &R) -> Vec<R::Response> {
    let responses: Vec<_> = cluster
        .other_cores()
        .into_iter()
        .filter(|core| cluster.is_up(*core))
        .map(|core| timeout(USAGE_TIMEOUT, cluster.ask(core, request.clone())))
        .collect();
    join_all(responses).await.into_iter().flatten().flatten().collect()
}
