//! The services of one core, and the work that they do without being asked.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tributary_identity::NodeIdentity;
use tributary_metadata::RaftGroupId;
use tributary_raft::Cluster;
use tributary_reader::Reader;
use tributary_rules::Rules;
use tributary_runtime::Metric;

use crate::api_keys::ApiKeys;
use crate::ca_rotation::CaRotation;
use crate::cardinality::Cardinality;
use crate::core_registry::CoreRegistry;
use crate::disk::DiskMonitor;
use crate::edges::{DuplicateFinder, EdgeAccounts, EdgeRegistry, RelayService};
use crate::registrations::Registrations;
use crate::settings::ClusterSettings;
use crate::shard_repairs::ShardRepairs;
use crate::status::{BackupProblem, ClusterStatus, EdgeReports, NodeMetrics};
use crate::templates::{TemplateLearner, Templates};
use crate::tenants::Tenants;
use crate::tokens::Tokens;
use crate::upgrades::Upgrades;
use crate::usage::UsageService;

/// The time between two checks for dead cores, and for edges and decisions that have expired.
const CHECK_EVERY: Duration = Duration::from_secs(2);

/// The services of one core.
pub struct Control {
    pub status: ClusterStatus,
    pub disk: Arc<DiskMonitor>,
    pub cores: CoreRegistry,
    pub edges: EdgeRegistry,
    pub repairs: ShardRepairs,
    pub tenants: Tenants,
    pub usage: Arc<UsageService>,
    pub cardinality: Arc<Cardinality>,
    pub templates: Templates,
    pub api_keys: ApiKeys,
    pub tokens: Tokens,
    pub registrations: Registrations,
    pub ca: Arc<CaRotation>,
    pub upgrades: Upgrades,
    pub settings: ClusterSettings,
    pub relay: Arc<RelayService>,
    pub duplicates: DuplicateFinder,
    pub(crate) cluster: Cluster,
    pub(crate) reports: Arc<EdgeReports>,
    pub(crate) accounts: EdgeAccounts,
}

impl Control {
    /// Creates the services of a core. Without an `identity`, the core issues no certificates.
    pub fn new(
        cluster: Cluster,
        rules: Arc<Rules>,
        series: Reader,
        identity: Option<Arc<NodeIdentity>>,
        backup_problem: BackupProblem,
        configured_settings: BTreeMap<String, u64>,
    ) -> Self {
        let reports = Arc::new(EdgeReports::new(cluster.clone()));
        let disk = Arc::new(DiskMonitor::new(cluster.clone()));
        let status = ClusterStatus::new(
            cluster.clone(),
            reports.clone(),
            disk.clone(),
            rules.clone(),
            backup_problem,
            configured_settings,
        );
        let usage = Arc::new(UsageService {
            cluster: cluster.clone(),
            reports: reports.clone(),
            measured: Default::default(),
        });
        let cardinality =
            Arc::new(Cardinality::new(cluster.clone(), series.clone(), usage.clone()));
        let learner =
            TemplateLearner::new(cluster.clone(), rules.clone(), series, cardinality.clone());
        let ca = Arc::new(CaRotation::new(cluster.clone(), identity));
        Control {
            edges: EdgeRegistry::new(cluster.clone(), status.clone()),
            cores: CoreRegistry { cluster: cluster.clone(), status: status.clone() },
            repairs: ShardRepairs { cluster: cluster.clone(), status: status.clone() },
            tenants: Tenants {
                cluster: cluster.clone(),
                status: status.clone(),
                usage: usage.clone(),
                cardinality: cardinality.clone(),
                rules,
            },
            templates: Templates {
                cluster: cluster.clone(),
                status: status.clone(),
                learner: Arc::new(learner),
            },
            api_keys: ApiKeys { cluster: cluster.clone(), status: status.clone() },
            tokens: Tokens { cluster: cluster.clone() },
            registrations: Registrations::new(cluster.clone(), status.clone(), ca.clone()),
            ca,
            upgrades: Upgrades { cluster: cluster.clone(), status: status.clone() },
            settings: ClusterSettings { cluster: cluster.clone() },
            relay: Arc::new(RelayService::new(cluster.clone())),
            duplicates: DuplicateFinder::new(cluster.clone()),
            status,
            disk,
            usage,
            cardinality,
            cluster,
            reports,
            accounts: EdgeAccounts::default(),
        }
    }

    /// Replaces dead cores, expires edges and sampling decisions, counts the groups of tenants,
    /// follows a rotation of the CA, compares replicas, and forecasts when the disk is full.
    pub async fn run(&self) -> Infallible {
        let checks = Box::pin(async {
            loop {
                self.cores.replace_dead_core().await;
                self.edges.expire().await;
                self.relay.expire();
                self.reports.expire();
                self.accounts.expire(&self.cluster.metadata().registrations);
                self.duplicates.send_to_leader().await;
                sleep(CHECK_EVERY).await;
            }
        });
        tokio::select! {
            never = checks => never,
            never = Box::pin(self.ca.run()) => never,
            never = Box::pin(self.cardinality.run()) => never,
            never = Box::pin(self.disk.run()) => never,
            never = Box::pin(self.status.keep_comparing()) => never,
        }
    }

    /// The metrics about tenants' limits, the other nodes, the relay and the disk.
    pub fn collect(&self) -> Vec<Metric> {
        self.usage.refresh_metrics();
        let mut metrics = Vec::new();
        if self.cluster.leader(RaftGroupId::METADATA) == Some(self.cluster.id()) {
            metrics.extend(self.cardinality.collect());
            metrics.extend(self.templates.collect());
        }
        let Control { cluster, status, reports, .. } = self;
        metrics.extend(NodeMetrics { cluster, status, reports }.collect());
        metrics.push(self.relay.metric());
        metrics.push(self.duplicates.metric());
        metrics.extend(self.disk.metric());
        metrics
    }
}
