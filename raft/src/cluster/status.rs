//! The cluster as one of its cores sees it: its own shards, and what the other cores say of theirs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use tokio::time::timeout;
use tributary_proto::admin::{
    CoreStatus, EdgeStatus, ReplicaStatus, ShardStatus, StatusAnswer, StatusRequest,
};
use tributary_proto::link::{CloseEdges, CoreMember};
use tributary_proto::{EdgeId, ShardId};
use tributary_store::StoreHandle;

use crate::cluster::edge_reports::EdgeReports;
use crate::cluster::meta::Meta;
use crate::cluster::raft_groups::RaftGroups;

#[derive(Clone)]
pub struct Cluster {
    pub store: StoreHandle,
    pub meta: Arc<Meta>,
    pub groups: Arc<RaftGroups>,
    pub reports: Arc<EdgeReports>,
}

/// How long another core may take to say how it is.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

fn node_text(id: u64) -> String {
    format!("{id:016x}")
}

impl Cluster {
    /// The replicas of this core.
    pub fn own_status(&self) -> StatusAnswer {
        let (views, failures) = self.store.views_and_failures();
        let own = node_text(self.groups.node.id);
        let replica =
            |entries, failure: String| ReplicaStatus { node: own.clone(), entries, failure };
        let state = self.meta.state();
        let open = views.iter().map(|view| ShardStatus {
            shard: view.shard().0.into(),
            entries: view.entries(),
            complete_to_ms: view.completeness().of_awaited(|edge| state.is_awaited(edge)),
            leader: self.groups.leader(view.shard()).map(node_text).unwrap_or_default(),
            replicas: vec![replica(view.entries(), String::new())],
            failure: String::new(),
        });
        let failed = failures.iter().map(|failure| ShardStatus {
            shard: failure.shard.0.into(),
            failure: failure.to_string(),
            replicas: vec![replica(0, failure.to_string())],
            ..ShardStatus::default()
        });
        StatusAnswer {
            cluster: state.cluster.clone(),
            version: env!("CARGO_PKG_VERSION").into(),
            node: own.clone(),
            cores: Vec::new(),
            shards: open.chain(failed).collect(),
            edges: self.reports.all(),
        }
    }

    /// All cores, and the replicas of those that answer.
    pub async fn status(&self) -> StatusAnswer {
        let node = &self.groups.node;
        let ask = |id| async move {
            let answer =
                timeout(STATUS_TIMEOUT, node.ask(id, StatusRequest {}, Bytes::new())).await;
            (id, answer.unwrap_or_else(|_| Err("it does not answer".to_owned())))
        };
        let own = self.own_status();
        let asked: Vec<_> = node.others().map(|(id, _)| ask(id)).collect();
        let mut answers = BTreeMap::from_iter(join_all(asked).await);
        answers.insert(self.groups.node.id, Ok(own.clone()));
        let known = || answers.values().filter_map(|answer| answer.as_ref().ok());
        let shards = merge(self.store.shards(), known().flat_map(|status| &status.shards));
        let mut edges = BTreeMap::new();
        for edge in known().flat_map(|status| &status.edges) {
            let newest = edges.entry(&edge.id).or_insert(edge);
            let order = |edge: &EdgeStatus| (edge.is_connected, edge.reported_ms);
            if order(edge) > order(newest) {
                *newest = edge;
            }
        }
        let core = |(id, member): (&u64, &CoreMember)| {
            let node = node_text(*id);
            let CoreMember { address, name, zone } = member.clone();
            let holds = (0..self.store.shards())
                .filter(|shard| self.groups.of(ShardId(*shard)).holders.contains(id))
                .count();
            let leads = shards.iter().filter(|shard| shard.leader == node).count();
            let problem = answers[id].as_ref().err().cloned().unwrap_or_default();
            let (leads, holds) = (leads as u32, holds as u32);
            let leads_state = self.meta.raft_group.leader() == Some(*id);
            CoreStatus { node, address, name, zone, leads, holds, problem, leads_state }
        };
        let mut cores: Vec<_> = self.groups.node.cores.iter().map(core).collect();
        cores.sort_by(|a, b| a.name.cmp(&b.name));
        let edges = edges.into_values().cloned().collect();
        StatusAnswer { cores, shards, edges, ..own }
    }

    /// Closes the producers of edges in the shards of which this core has a replica. Returns these shards.
    pub(crate) async fn close_edges_here(&self, ids: &[String]) -> Result<Vec<u32>, String> {
        let edges: Vec<EdgeId> = ids.iter().filter_map(|id| id.parse().ok()).collect();
        let mut done = Vec::new();
        for view in self.store.views() {
            let shard = view.shard();
            // An old replica may not know the latest producers.
            if !self.groups.is_current(shard) {
                continue;
            }
            for close in view.close_messages() {
                if edges.contains(&close.producer().edge) {
                    let closed = self.store.propose(shard, close).await;
                    closed.map_err(|error| error.to_string())?;
                }
            }
            done.push(shard.0.into());
        }
        Ok(done)
    }

    /// Closes the producers of edges in all shards.
    pub async fn close_edges(&self, ids: &[String]) -> Result<(), String> {
        let mut done = self.close_edges_here(ids).await?;
        let mut problem = "no core has a sound replica".to_owned();
        let mut others = self.groups.node.others();
        while let Some(missing) = (0..u32::from(self.store.shards())).find(|id| !done.contains(id))
        {
            let Some((core, _)) = others.next() else {
                return Err(format!(
                    "every shard has to forget the edge, but shard {missing} cannot: {problem}"
                ));
            };
            match self.groups.node.ask(core, CloseEdges { ids: ids.to_vec() }, Bytes::new()).await {
                Ok(shards) => done.extend(shards),
                Err(error) => problem = error,
            }
        }
        Ok(())
    }
}

/// Unites what several cores say of the same shards.
fn merge<'a>(shards: u16, reports: impl Iterator<Item = &'a ShardStatus>) -> Vec<ShardStatus> {
    let missing = |shard| ShardStatus {
        shard,
        failure: "no core that answers has a sound replica".into(),
        ..ShardStatus::default()
    };
    let mut all: Vec<_> = (0..u32::from(shards)).map(missing).collect();
    for report in reports {
        let Some(shard) = all.get_mut(report.shard as usize) else { continue };
        if report.failure.is_empty() {
            shard.failure.clear();
        }
        // The leader itself knows best.
        let is_leader = report.replicas.iter().any(|replica| replica.node == report.leader);
        if shard.leader.is_empty() || is_leader {
            shard.leader.clone_from(&report.leader);
        }
        shard.entries = shard.entries.max(report.entries);
        shard.complete_to_ms = shard.complete_to_ms.max(report.complete_to_ms);
        shard.replicas.extend(report.replicas.iter().cloned());
    }
    all
}
