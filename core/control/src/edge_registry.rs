//! What a core knows of the edges of its cluster, including those that are unreachable.

use std::collections::{BTreeMap, HashMap};

use tributary_link::pki::PeerName;
use tributary_metadata::{EdgeMember, MetadataCommand};
use tributary_proto::admin::{EdgeStatus, StatusAnswer};
use tributary_raft::Cluster;

use crate::error::ControlError;

pub struct EdgeRegistry {
    pub cluster: Cluster,
    /// Edges of this process that are listed too.
    pub own: Vec<EdgeStatus>,
}

impl EdgeRegistry {
    pub fn of(cluster: Cluster) -> Self {
        EdgeRegistry { cluster, own: Vec::new() }
    }

    /// All edges, sorted by name.
    pub async fn list(&self) -> Vec<EdgeStatus> {
        self.list_from(&self.cluster.status().await)
    }

    /// Removes the edges with this name or id for good, and returns them. They are forgotten last, so that a repeated call finishes
    /// an interrupted one.
    pub async fn remove(&self, edge: &str, force: bool) -> Result<Vec<EdgeStatus>, ControlError> {
        let (cluster, with_role) = (&self.cluster, PeerName::Edge(edge.into()).to_string());
        let status = cluster.status().await;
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
                    now_ms: cluster.now_ms(),
                })
                .await?;
        }
        let ids: Vec<_> = removed.iter().map(|known| known.id.clone()).collect();
        cluster.close_edges(&ids).await.map_err(ControlError::Unavailable)?;
        cluster.change(MetadataCommand::RemoveEdges { ids }).await?;
        Ok(removed)
    }

    /// The time up to which each region is complete.
    pub fn regions(&self) -> BTreeMap<String, i64> {
        let mut regions = BTreeMap::new();
        for edge in self.list_from(&StatusAnswer::default()) {
            if let Some(to_ms) = edge.complete_to_ms {
                regions
                    .entry(edge.region)
                    .and_modify(|known: &mut i64| *known = to_ms.min(*known))
                    .or_insert(to_ms);
            }
        }
        regions
    }

    /// `status` has the latest report of each edge.
    pub fn list_from(&self, status: &StatusAnswer) -> Vec<EdgeStatus> {
        let (reports, state) = (&status.edges, self.cluster.metadata());
        let mut complete_to_ms = HashMap::<String, i64>::new();
        for view in self.cluster.store().views() {
            for (producer, watermark_ms) in &*view.completeness().live {
                let lowest = complete_to_ms.entry(producer.edge.to_string()).or_insert(i64::MAX);
                *lowest = (*lowest).min(*watermark_ms);
            }
        }
        let complete_to_ms =
            |id: &str| complete_to_ms.get(id).copied().filter(|to_ms| *to_ms > i64::MIN);
        let status = |(id, member): (&String, &EdgeMember)| {
            let report =
                reports.iter().find(|report| report.id == *id).cloned().unwrap_or_default();
            EdgeStatus {
                name: member.name.to_string(),
                region: member.region.clone(),
                id: id.clone(),
                complete_to_ms: complete_to_ms(id),
                signed_off_ms: member.signed_off_ms,
                is_connected: report.is_connected && member.is_awaited(),
                is_lagging: report.registry_version < state.tenant_registry.version
                    && member.is_awaited(),
                ..report
            }
        };
        let mut edges: Vec<_> =
            state.edges.iter().filter(|(_, member)| !member.is_core()).map(status).collect();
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
                    is_lagging: true,
                    ..EdgeStatus::default()
                });
            }
        }
        edges.sort_by(|a, b| (&a.name, &a.id).cmp(&(&b.name, &b.id)));
        edges
    }
}
