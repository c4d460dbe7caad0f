//! The registry of a cluster's edges, including the unreachable ones.

use std::collections::{BTreeMap, HashMap};

use tracing::debug;
use tributary_access::stored::Field;
use tributary_admin_proto::{EdgeStatus, RegistryChanged, SetEdgeScopeRequest, StatusResponse};
use tributary_metadata::{EdgeMember, MetadataCommand};
use tributary_model::Tenant;
use tributary_proto::link::CloseEdges;
use tributary_proto::{EdgeId, ProposeError};
use tributary_raft::Cluster;
use tributary_time::Timestamp;
use tributary_tls::pki::PeerName;

use super::service::{TOO_OLD_FOR_LABELS, can_follow};
use crate::error::ControlError;
use crate::registry_change::change_registry_with;
use crate::status::ClusterStatus;
use crate::tokens::read_scope;

#[derive(Clone)]
pub struct EdgeRegistry {
    cluster: Cluster,
    status: ClusterStatus,
    /// The edges that run in this core's own process. They are listed in addition to the registered
    /// ones.
    own: Vec<EdgeStatus>,
}

impl EdgeRegistry {
    pub(crate) fn new(cluster: Cluster, status: ClusterStatus) -> Self {
        EdgeRegistry { cluster, status, own: Vec::new() }
    }

    /// Returns a registry that also lists these edges of the core's own process.
    pub fn with_own(&self, own: Vec<EdgeStatus>) -> Self {
        EdgeRegistry { own, ..self.clone() }
    }

    /// All edges, sorted by name.
    pub async fn list(&self) -> Vec<EdgeStatus> {
        self.list_from(&self.status.get().await)
    }

    /// Permanently removes the edges with this name or id, and returns them. Their entries in the
    /// cluster metadata go last, so that a repeated call finishes an interrupted one.
    pub async fn remove(&self, edge: &str, force: bool) -> Result<Vec<EdgeStatus>, ControlError> {
        let cluster = &self.cluster;
        let with_role = PeerName::Edge(edge.into()).to_string();
        let status = self.status.get().await;
        let is_meant =
            |known: &EdgeStatus| known.name == edge || known.name == with_role || known.id == edge;
        let (removed, others): (Vec<_>, Vec<_>) =
            self.list_from(&status).into_iter().partition(is_meant);
        let name = &removed.first().ok_or_else(|| ControlError::UnknownEdge(edge.into()))?.name;
        if !force && removed.iter().any(|known| known.is_connected) {
            return Err(ControlError::EdgeConnected(name.clone()));
        }
        if let Some(down) = status.cores.into_iter().find(|core| !core.is_up && !force) {
            return Err(ControlError::CoreDown { core: down.name, problem: down.problem });
        }
        // An id may stand for an earlier data folder of an edge that stays.
        if let Some(registration) = cluster.metadata().registrations.nodes.get(&name.parse()?)
            && others.iter().all(|other| other.name != *name)
        {
            cluster
                .change(MetadataCommand::EndRegistration {
                    key: registration.key.clone(),
                    now: cluster.now(),
                })
                .await?;
        }
        let ids: Vec<_> = removed.iter().map(|known| known.id.clone()).collect();
        self.close(&ids).await?;
        cluster.change(MetadataCommand::RemoveEdges { ids }).await?;
        Ok(removed)
    }

    /// Replaces the scope of the edge with this name, and waits until the connected nodes know.
    pub async fn set_scope(
        &self,
        request: SetEdgeScopeRequest,
    ) -> Result<RegistryChanged, ControlError> {
        let name = request.edge.strip_prefix("edge/").unwrap_or(&request.edge);
        let scope = read_scope(&self.cluster, request.scope.unwrap_or_default())?;
        let edge = PeerName::Edge(name.into());
        let is_too_old = |known: &EdgeMember| {
            known.name == edge && !can_follow(known.levels, &known.region, &scope)
        };
        if self.cluster.metadata().edges.values().any(is_too_old) {
            return Err(ControlError::invalid(TOO_OLD_FOR_LABELS));
        }
        let command = MetadataCommand::SetScope { edge, scope };
        change_registry_with(&self.cluster, &self.status, command).await
    }

    /// The time up to which each region is complete for a tenant.
    pub fn regions(&self, tenant: &Tenant) -> BTreeMap<String, Timestamp> {
        let mut regions = BTreeMap::new();
        let may_feed = |edge: &EdgeStatus| {
            let tenants = edge.scope.as_ref().and_then(|scope| scope.tenants.as_ref());
            tenants.is_none_or(|tenants| tenants.names.iter().any(|name| name == tenant.as_str()))
        };
        for edge in self.list_from(&StatusResponse::default()).into_iter().filter(may_feed) {
            if let Some(to) = edge.complete_to_ms.map(Timestamp::from_ms) {
                regions
                    .entry(edge.region)
                    .and_modify(|known: &mut Timestamp| *known = to.min(*known))
                    .or_insert(to);
            }
        }
        regions
    }

    /// Lists all edges, sorted by name, with the latest report that `status` has of each.
    pub fn list_from(&self, status: &StatusResponse) -> Vec<EdgeStatus> {
        let reports = &status.edges;
        let state = self.cluster.metadata();
        let mut complete_to = HashMap::<String, Timestamp>::new();
        for view in self.cluster.store().views() {
            for (producer, watermark) in &*view.completeness().live {
                let lowest = complete_to.entry(producer.edge.to_string()).or_insert(Timestamp::MAX);
                *lowest = (*lowest).min(*watermark);
            }
        }
        let complete_to_ms = |id: &str| {
            complete_to.get(id).copied().filter(|to| *to > Timestamp::MIN).map(Timestamp::as_ms)
        };
        let mut edges = Vec::new();
        for (id, member) in state.edges.iter().filter(|(_, member)| !member.is_core()) {
            let report =
                reports.iter().find(|report| report.id == *id).cloned().unwrap_or_default();
            edges.push(EdgeStatus {
                name: member.name.to_string(),
                region: member.region.clone(),
                id: id.clone(),
                complete_to_ms: complete_to_ms(id),
                signed_off_ms: member.signed_off.map(Timestamp::as_ms),
                scope: state.registrations.scope_of(&member.name).map(Field::to_field),
                is_connected: report.is_connected && member.is_awaited(),
                is_lagging: report.registry_version < state.tenant_registry.version
                    && member.is_awaited(),
                ..report
            });
        }
        edges.extend(
            self.own
                .iter()
                .map(|own| EdgeStatus { complete_to_ms: complete_to_ms(&own.id), ..own.clone() }),
        );
        // An edge has an id only once it has reached a core over the link.
        for (name, registration) in
            state.registrations.nodes.iter().filter(|(name, _)| !name.is_core())
        {
            if edges.iter().all(|edge| edge.name != name.to_string()) {
                edges.push(EdgeStatus {
                    name: name.to_string(),
                    region: registration.location.clone(),
                    scope: registration.scope.to_field(),
                    is_lagging: true,
                    ..EdgeStatus::default()
                });
            }
        }
        edges.sort_by(|a, b| (&a.name, &a.id).cmp(&(&b.name, &b.id)));
        edges
    }

    /// Forgets the edges that have signed off long ago, if this core leads the cluster metadata.
    pub(crate) async fn expire(&self) {
        let now = self.cluster.now();
        if self.cluster.leads_metadata()
            && self.cluster.metadata().edges.values().any(|edge| edge.has_expired(now))
            && let Err(error) = self.cluster.change(MetadataCommand::ExpireEdges { now }).await
        {
            debug!(%error, "the edges that have signed off cannot be expired yet");
        }
    }

    /// Closes the producers of edges in the shards of which this core has a replica. Returns these
    /// shards.
    pub(crate) async fn close_here(&self, ids: &[String]) -> Result<Vec<u32>, ProposeError> {
        let edges: Vec<EdgeId> = ids.iter().filter_map(|id| id.parse().ok()).collect();
        let mut done = Vec::new();
        for view in self.cluster.store().views() {
            let shard = view.shard();
            // An old replica may not know the latest producers.
            if !self.cluster.is_current(shard) {
                continue;
            }
            for close in view.close_messages() {
                if edges.contains(&close.producer().edge) {
                    self.cluster.store().propose(shard, close).await?;
                }
            }
            done.push(shard.0.into());
        }
        Ok(done)
    }

    /// Closes the producers of edges in all shards.
    pub(super) async fn close(&self, ids: &[String]) -> Result<(), ControlError> {
        let closed_here = self.close_here(ids).await;
        let mut done = closed_here.map_err(|error| ControlError::Unavailable(error.to_string()))?;
        let mut problem = "no core has a healthy replica".to_owned();
        let mut others = self.cluster.other_cores().into_iter();
        let shards = u32::from(self.cluster.store().shards());
        while let Some(missing) = (0..shards).find(|id| !done.contains(id)) {
            let Some(core) = others.next() else {
                return Err(ControlError::Unavailable(format!(
                    "every shard has to forget the edge, but shard {missing} cannot: {problem}"
                )));
            };
            match self.cluster.ask(core, CloseEdges { ids: ids.to_vec() }).await {
                Ok(closed) => done.extend(closed),
                Err(error) => problem = error.to_string(),
            }
        }
        Ok(())
    }
}
