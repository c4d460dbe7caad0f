//! The tenants' usage across the whole cluster, and their limits of groups.
//!
//! A shard cannot enforce a limit of groups, since what it remembers of active series differs
//! between its replicas. So the leader of the cluster metadata has the groups of the day counted,
//! and marks the tenants that are full in the tenant registry. Edges then count their new groups as
//! overflow.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, warn};
use tributary_access::RegistryChange;
use tributary_journal::disk::DiskError;
use tributary_metadata::{MetadataCommand, RaftGroupId, id_text};
use tributary_model::Tenant;
use tributary_proto::link::{NodeUsage, Usage, UsageResponse};
use tributary_proto::node::TenantUse;
use tributary_proto::{Metric, metric_specs};
use tributary_raft::Cluster;

use crate::status::EdgeReports;

metric_specs! {
    /// Label sets that have had spans today. Only for tenants with the limit `groups`, and only on
    /// the leader of the cluster metadata.
    Gauge "tributary_tenant_groups" ["tenant"] => GROUPS;
    /// The tenant's limits. Only on the leader of the cluster metadata.
    Gauge "tributary_tenant_limit" ["tenant", "limit"] => LIMIT;
}

const COUNT_EVERY: Duration = Duration::from_secs(10);
/// The delay after a count is at least this many times as long as the count, which reads the index
/// of each tenant.
const PAUSE_FACTOR: u32 = 20;
const USAGE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub struct ClusterUsage {
    /// For each tenant, its use on each node that has any.
    pub tenants: BTreeMap<String, Vec<TenantUse>>,
    /// The number of today's groups of the tenants that were asked for.
    pub groups: BTreeMap<String, u64>,
    /// Whether each shard was counted once. That is not so while leaders change.
    pub is_exact: bool,
}

pub struct UsageService {
    cluster: Cluster,
    reports: Arc<EdgeReports>,
    /// The number of today's groups of the tenants that have a limit, at this core's last count.
    counted_groups: Mutex<BTreeMap<String, u64>>,
}

impl UsageService {
    pub(crate) fn new(cluster: Cluster, reports: Arc<EdgeReports>) -> Self {
        UsageService { cluster, reports, counted_groups: Mutex::default() }
    }

    /// Asks all cores that are up.
    pub async fn get(&self, count_groups_of: Vec<String>) -> ClusterUsage {
        let request = &Usage { count_groups_of };
        let ask = |core| async move {
            let asked = self.cluster.ask(core, request.clone());
            timeout(USAGE_TIMEOUT, asked).await.ok()?.ok()
        };
        let others =
            self.cluster.other_cores().into_iter().filter(|core| self.cluster.is_up(*core));
        let others = join_all(Vec::from_iter(others.map(ask)));
        let (own, others) = tokio::join!(self.own_usage(request), others);
        let mut usage = ClusterUsage::default();
        let mut nodes = BTreeMap::new();
        let mut shards = Vec::new();
        for answer in others.into_iter().flatten().chain(own) {
            // An edge that has changed its core is in two responses.
            nodes.extend(answer.nodes.into_iter().map(|node| (node.id, node.tenants)));
            shards.extend(answer.shards);
            for (tenant, groups) in answer.groups {
                *usage.groups.entry(tenant).or_default() += groups;
            }
        }
        for (tenant, used) in nodes.into_values().flatten() {
            usage.tenants.entry(tenant).or_default().push(used);
        }
        shards.sort_unstable();
        usage.is_exact = shards.into_iter().eq(0..self.cluster.store().shards().into());
        usage
    }

    pub(crate) async fn own_usage(&self, request: &Usage) -> Result<UsageResponse, DiskError> {
        let mut answer = UsageResponse { nodes: self.reports.usage(), ..UsageResponse::default() };
        answer.nodes.push(NodeUsage {
            id: id_text(self.cluster.id()),
            tenants: self.cluster.access().current_use(),
        });
        let tenants: Vec<_> =
            request.count_groups_of.iter().filter_map(|name| Tenant::new(name).ok()).collect();
        let now_ms = self.cluster.now_ms();
        for view in self.cluster.store().views() {
            if self.cluster.leader(view.shard()) != Some(self.cluster.id()) {
                continue;
            }
            for tenant in &tenants {
                let groups = view.groups_today(tenant, now_ms).await?;
                *answer.groups.entry(tenant.to_string()).or_default() += groups;
            }
            answer.shards.push(view.shard().0.into());
        }
        Ok(answer)
    }

    /// Keeps the list of full tenants up to date while this core leads the cluster metadata.
    pub(crate) async fn limit_groups(&self) -> Infallible {
        let mut pause = COUNT_EVERY;
        loop {
            sleep(pause).await;
            let began = Instant::now();
            if self.cluster.leads_metadata() {
                self.find_full_tenants().await;
            }
            pause = COUNT_EVERY.max(PAUSE_FACTOR * began.elapsed().min(COUNT_EVERY));
        }
    }

    async fn find_full_tenants(&self) {
        let tenant_registry = self.cluster.access().tenant_registry();
        let limits = tenant_registry
            .tenants
            .iter()
            .filter_map(|(name, spec)| Some((name, spec.limits.groups?)));
        let limits: BTreeMap<_, _> = limits.collect();
        if limits.is_empty() && tenant_registry.full_tenants.is_empty() {
            return;
        }
        let usage = self.get(limits.keys().map(ToString::to_string).collect()).await;
        if !usage.is_exact {
            return;
        }
        let is_full =
            |(name, limit): &(&Tenant, u64)| usage.groups.get(name.as_str()) >= Some(limit);
        let tenants: BTreeSet<_> =
            limits.into_iter().filter(is_full).map(|(name, _)| name.clone()).collect();
        *self.counted_groups.lock() = usage.groups;
        if tenants == tenant_registry.full_tenants {
            return;
        }
        for tenant in tenants.difference(&tenant_registry.full_tenants) {
            warn!(%tenant, "a tenant has reached its daily limit of label sets, so new label sets lose their span names and dimensions");
        }
        let change = MetadataCommand::ChangeRegistry(RegistryChange::SetFullTenants { tenants });
        if let Err(error) = self.cluster.change(change).await {
            debug!(%error, "the list of full tenants cannot be changed now");
        }
    }

    /// The limits of all tenants, and their groups. Only the leader of the cluster metadata has
    /// these metrics.
    pub(crate) fn collect_limits(&self) -> Vec<Metric> {
        let mut metrics = Vec::new();
        if self.cluster.leader(RaftGroupId::METADATA) != Some(self.cluster.id()) {
            return metrics;
        }
        let counted = self.counted_groups.lock();
        for (tenant, spec) in &self.cluster.access().tenant_registry().tenants {
            let tenant = tenant.as_str();
            let limits = spec.limits.by_name();
            metrics.extend(limits.map(|(name, limit)| LIMIT.of(&[tenant, name], limit as f64)));
            let groups = spec.limits.groups.and(counted.get(tenant));
            metrics.extend(groups.map(|groups| GROUPS.of(&[tenant], *groups as f64)));
        }
        metrics
    }
}
