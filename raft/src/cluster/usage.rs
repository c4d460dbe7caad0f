//! What tenants use of the whole cluster, and their limits of groups.
//!
//! A shard cannot enforce a limit of groups, since what it remembers of active series differs between its replicas. So the leader
//! of the cluster metadata has the groups of the day counted, and marks the tenants that are full in the tenant registry. Edges then
//! count their new groups as overflow.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, warn};
use tributary_access::RegistryChange;
use tributary_journal::disk::DiskError;
use tributary_metadata::{MetadataCommand, id_text};
use tributary_model::Tenant;
use tributary_proto::link::{NodeUsage, Usage, UsageAnswer};
use tributary_proto::node::TenantUse;
use tributary_proto::{Metric, MetricValue};

use crate::cluster::handle::Cluster;
use crate::cluster::membership_error::MembershipError;
use crate::node::peer::Traffic;

const COUNT_EVERY: Duration = Duration::from_secs(10);
/// The pause after a count is at least this many times as long as the count, which reads the index of each tenant.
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

impl Cluster {
    pub async fn usage(&self, count_groups_of: Vec<String>) -> ClusterUsage {
        let request = &Usage { count_groups_of };
        let ask = |core| async move {
            let asked = self.node.ask(core, Traffic::Bulk, request.clone(), Bytes::new());
            timeout(USAGE_TIMEOUT, asked).await.ok()?.ok()
        };
        let others = self.node.peers().into_iter().filter(|peer| self.node.is_up(peer.id));
        let others = join_all(Vec::from_iter(others.map(|peer| ask(peer.id))));
        let (own, others) = tokio::join!(self.own_usage(request), others);
        let (mut usage, mut nodes, mut shards) =
            (ClusterUsage::default(), BTreeMap::new(), Vec::new());
        for answer in others.into_iter().flatten().chain(own) {
            // An edge that has changed its core is in two answers.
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
        usage.is_exact = shards.into_iter().eq(0..self.store.shards().into());
        usage
    }

    pub(super) async fn own_usage(&self, request: &Usage) -> Result<UsageAnswer, DiskError> {
        let mut answer = UsageAnswer { nodes: self.reports.usage(), ..UsageAnswer::default() };
        answer
            .nodes
            .push(NodeUsage { id: id_text(self.node.id), tenants: self.node.access.current_use() });
        let tenants: Vec<_> =
            request.count_groups_of.iter().filter_map(|name| Tenant::new(name).ok()).collect();
        let now_ms = self.node.clock.now_ms();
        for view in self.store.views() {
            if self.groups.leader(view.shard()) != Some(self.node.id) {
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

    /// Keeps the list of full tenants up to date while this core leads the cluster metadata. It never returns.
    pub(super) async fn limit_groups(&self) -> MembershipError {
        let mut pause = COUNT_EVERY;
        loop {
            sleep(pause).await;
            let began = Instant::now();
            if self.groups.meta.leadership().is_some() {
                self.find_full_tenants().await;
            }
            pause = COUNT_EVERY.max(PAUSE_FACTOR * began.elapsed().min(COUNT_EVERY));
        }
    }

    async fn find_full_tenants(&self) {
        let tenant_registry = self.node.access.tenant_registry();
        let limits = tenant_registry
            .tenants
            .iter()
            .filter_map(|(name, spec)| Some((name, spec.limits.groups?)));
        let limits: BTreeMap<_, _> = limits.collect();
        if limits.is_empty() && tenant_registry.full_tenants.is_empty() {
            return;
        }
        let usage = self.usage(limits.keys().map(ToString::to_string).collect()).await;
        if !usage.is_exact {
            return;
        }
        let is_full =
            |(name, limit): &(&Tenant, u64)| usage.groups.get(name.as_str()) >= Some(limit);
        let tenants: BTreeSet<_> =
            limits.into_iter().filter(is_full).map(|(name, _)| name.clone()).collect();
        *self.counted_groups.lock().expect("nothing panics while it is held") = usage.groups;
        if tenants == tenant_registry.full_tenants {
            return;
        }
        for tenant in tenants.difference(&tenant_registry.full_tenants) {
            warn!(%tenant, "a tenant has reached its daily limit of label sets, so new label sets lose their span names and dimensions");
        }
        let change = MetadataCommand::ChangeRegistry(RegistryChange::SetFullTenants { tenants });
        if let Err(error) = self.groups.change_state(&change).await {
            debug!(%error, "the list of full tenants cannot be changed now");
        }
    }

    /// The limits of all tenants, and their groups. Only the leader of the cluster metadata has these metrics.
    pub fn collect_limits(&self) -> Vec<Metric> {
        let mut metrics = Vec::new();
        if self.groups.meta.leader() != Some(self.node.id) {
            return metrics;
        }
        let counted = self.counted_groups.lock().expect("nothing panics while it is held");
        for (tenant, spec) in &self.node.access.tenant_registry().tenants {
            metrics.extend(spec.limits.by_name().map(|(name, limit)| Metric {
                name: "tributary_tenant_limit",
                help: "A limit of a tenant.",
                labels: vec![("tenant", tenant.to_string()), ("limit", name.into())],
                value: MetricValue::Gauge(limit as f64),
            }));
            metrics.extend(spec.limits.groups.and(counted.get(tenant.as_str())).map(|groups| {
                Metric {
                    name: "tributary_tenant_groups",
                    help: "Label sets (groups) that have had spans today, for a tenant that has a limit on them.",
                    labels: vec![("tenant", tenant.to_string())],
                    value: MetricValue::Gauge(*groups as f64),
                }
            }));
        }
        metrics
    }
}
