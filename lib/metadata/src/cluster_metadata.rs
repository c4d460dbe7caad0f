//! The cluster metadata: the membership, the tenant registry, the node registrations, the rule
//! files, and where the replicas are.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tributary_access::TenantRegistry;
use tributary_model::{EdgeScope, Feed, FeedSource, Tenant};
use tributary_proto::link::{CoreMember, Levels};
use tributary_proto::{EdgeId, ShardId, Timeline};
use tributary_time::{Millis, Timestamp};
use tributary_tls::pki::PeerName;

use crate::audit::{AuditLog, AuditOwner, AuditRecord};
use crate::backup::BackupState;
use crate::delete_log::DeleteLog;
use crate::losses::Losses;
use crate::membership::Membership;
use crate::raft_group_id::RaftGroupId;
use crate::registrations::{Registration, Registrations};
use crate::rollout::Rollout;
use crate::rule_states::Documents;
use crate::sign_outs::SignOuts;
use crate::topology::Topology;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterMetadata {
    pub membership: Membership,
    /// The tenants and their API keys. Like the other large parts it is behind an `Arc`, since the
    /// whole metadata is cloned after each entry.
    pub tenant_registry: Arc<TenantRegistry>,
    pub registrations: Arc<Registrations>,
    pub rollout: Arc<Rollout>,
    pub rule_files: Arc<Documents>,
    /// The edges by their ids, in hexadecimal digits.
    pub edges: BTreeMap<String, EdgeMember>,
    /// What the edges have sent lately, by their ids.
    pub feeds: BTreeMap<String, Arc<Feed>>,
    pub placements: BTreeMap<RaftGroupId, Placement>,
    pub backup: Arc<BackupState>,
    pub losses: Arc<Losses>,
    pub audit: Arc<AuditLog>,
    pub sign_outs: Arc<SignOuts>,
    /// The log of deletes for the edges' local copies. It is `None` before its first entry, since
    /// format level 1 has no such log.
    pub deletes: Option<Arc<DeleteLog>>,
}

/// The committed members of a Raft group, as its leader has reported them. The Raft group may have
/// made one more change since.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// The timeline in which this membership was committed. Together with `entries`, it puts the
    /// reports in order.
    pub timeline: Timeline,
    /// The length of the log up to and including the entry of this membership.
    pub entries: u64,
    pub voters: BTreeSet<u64>,
    pub learners: BTreeSet<u64>,
}

/// The cluster's record of an edge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EdgeMember {
    /// The name in the edge's certificate. Each edge id belongs to the name that used it first:
    /// another name with that id has a copy of that edge's data folder.
    pub name: PeerName,
    pub region: String,
    pub levels: Levels,
    /// When the edge has ended after sending all its data. It is `None` again once the edge
    /// reports.
    pub signed_off: Option<Timestamp>,
}

impl EdgeMember {
    /// How long an edge stays registered after it has signed off. No certificate lives longer.
    pub const EXPIRES_AFTER: Millis = Millis::from_days(30);

    /// Whether the edge may have data that the cores lack.
    pub fn is_awaited(&self) -> bool {
        !self.is_core() && self.signed_off.is_none()
    }

    pub fn has_expired(&self, now: Timestamp) -> bool {
        self.signed_off.is_some_and(|at| at + Self::EXPIRES_AFTER <= now)
    }

    /// Whether this is the built-in edge of a core, for its own metrics and for the spans that are
    /// sent to it. Queries do not wait for such an edge.
    pub fn is_core(&self) -> bool {
        self.name.is_core()
    }
}

impl ClusterMetadata {
    /// The state of a new cluster, in which each replica is where it should be.
    pub fn first(membership: Membership) -> Self {
        let topology = Topology::new(Arc::new(membership.clone()));
        let mut placements = BTreeMap::new();
        for (id, voters) in &topology.voters {
            let learners =
                topology.holders(*id).into_iter().filter(|core| !voters.contains(core)).collect();
            let voters = voters.iter().copied().collect();
            placements.insert(*id, Placement { voters, learners, ..Placement::default() });
        }
        let tenant_registry = TenantRegistry {
            default_retention: Some(membership.settings.retention.into()),
            has_collector_defaults: membership.level >= Levels::METRIC_VIEWS,
            limits_weights: membership.level >= Levels::LIMITED_WEIGHTS,
            ..TenantRegistry::first()
        };
        let mut state = ClusterMetadata {
            membership,
            tenant_registry: Arc::new(tenant_registry),
            placements,
            ..ClusterMetadata::default()
        };
        for core in topology.membership.cores.values() {
            state.note_first_core(core);
        }
        state
    }

    /// Registers the first core, which needs no token because it has bootstrapped the cluster.
    pub(crate) fn note_first_core(&mut self, core: &CoreMember) {
        let name = PeerName::Core(core.name.clone());
        if !core.key.is_empty() && !self.registrations.nodes.contains_key(&name) {
            let registration = Registration { key: core.key.clone(), ..Registration::default() };
            Arc::make_mut(&mut self.registrations).nodes.insert(name, registration);
        }
    }

    pub fn add_to_audit_log(&mut self, record: AuditRecord) {
        Arc::make_mut(&mut self.audit).put(record, &self.tenant_registry);
    }

    /// Whether a core has a replica of a shard, as far as its leader has reported.
    pub fn has_replica(&self, shard: ShardId, core: u64) -> bool {
        self.placements.get(&shard.into()).is_some_and(|placement| placement.voters.contains(&core))
    }

    /// A copy of the metadata without the parts that change all the time, or that any user can
    /// change. The backup uploads each change of what remains at once.
    pub fn for_backup(&self) -> Self {
        let mut audit = AuditLog::clone(&self.audit);
        audit.sections.retain(|owner, _| *owner == AuditOwner::Operators);
        ClusterMetadata {
            feeds: BTreeMap::new(),
            placements: BTreeMap::new(),
            backup: Arc::default(),
            audit: Arc::new(audit),
            sign_outs: Arc::default(),
            deletes: None,
            ..self.clone()
        }
    }

    pub fn delete_log(&self) -> Arc<DeleteLog> {
        self.deletes.clone().unwrap_or_else(|| DeleteLog::new(self.membership.generation).into())
    }

    /// The feed of an edge, that is, what it may have sent lately, limited to its scope.
    pub fn feed(&self, edge: EdgeId) -> Arc<Feed> {
        let id = edge.to_string();
        let feed = match self.feeds.get(&id) {
            Some(feed) => feed.clone(),
            None => Feed::unreported(self.edges.get(&id).map_or("", |edge| &edge.region)).into(),
        };
        let owner = feed.source.as_ref().map_or(Some(edge), |source| source.edge.parse().ok());
        match owner.and_then(|owner| self.scope_of(owner)) {
            Some(scope) => feed.within(scope).into(),
            None => feed,
        }
    }

    /// The Kafka sources that an id stands for, if it is not that of an edge.
    pub fn source_of(&self, id: EdgeId) -> Option<&FeedSource> {
        self.feeds.get(&id.to_string())?.source.as_ref()
    }

    pub fn has_edge_or_source(&self, id: EdgeId) -> bool {
        self.edges.contains_key(&id.to_string()) || self.source_of(id).is_some()
    }

    /// The Kafka sources that are behind or down, each with its watermark.
    pub fn held_sources(&self) -> BTreeMap<EdgeId, Timestamp> {
        let held = self.feeds.iter().filter_map(|(id, feed)| {
            let held_at = feed.source.as_ref()?.held_at?;
            Some((id.parse().ok()?, held_at))
        });
        held.collect()
    }

    /// The scope that limits what an edge may send, or `None` if it may send anything. The cores
    /// register each edge's id before its first message, so an unknown id is that of an edge that
    /// was forgotten, perhaps with requests under way. If any node has a scope, such an edge gets a
    /// scope that allows no tenant.
    pub fn scope_of(&self, edge: EdgeId) -> Option<&EdgeScope> {
        static NO_TENANTS: EdgeScope =
            EdgeScope { tenants: Some(BTreeSet::new()), labels: BTreeMap::new(), max_rate: 0 };
        match self.edges.get(&edge.to_string()) {
            Some(member) => self.registrations.scope_of(&member.name),
            None if self.registrations.nodes.values().any(|node| node.scope.is_some()) => {
                Some(&NO_TENANTS)
            }
            None => None,
        }
    }

    /// Whether the cores accept data of a tenant from an edge.
    pub fn may_feed(&self, edge: &EdgeMember, tenant: &Tenant) -> bool {
        self.registrations.tenants_of(&edge.name).is_none_or(|tenants| tenants.contains(tenant))
    }

    /// The name and the region of an edge, or its id if it is unknown.
    pub fn edge_name(&self, edge: EdgeId) -> String {
        match self.edges.get(&edge.to_string()) {
            Some(EdgeMember { name, region, .. }) => {
                let name = if name.is_core() { name.to_string() } else { name.short().to_owned() };
                if region.is_empty() { name } else { format!("{name} ({region})") }
            }
            None => match self.source_of(edge).map(|source| source.edge.parse()) {
                Some(Ok(owner)) => format!("{}/kafka", self.edge_name(owner)),
                Some(Err(_)) => "built-in/kafka".into(),
                None => edge.to_string(),
            },
        }
    }
}
