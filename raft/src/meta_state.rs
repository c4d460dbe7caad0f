//! The state of the cluster (its id, the number of its shards, its edges), and the commands that change it. No IO.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tributary_proto::EdgeId;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetaState {
    /// The id of the cluster, in 32 hexadecimal digits. It is empty until the cluster is formed.
    pub cluster: String,
    pub shards: u16,
    /// The edges by their ids, in hexadecimal digits.
    pub edges: BTreeMap<String, EdgeMember>,
}

/// What the cluster knows of an edge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EdgeMember {
    /// The name in its certificate. Each edge id belongs to the name that used it first: another one has a copy of that
    /// edge's data folder.
    pub name: String,
    pub region: String,
}

impl EdgeMember {
    /// Cores also have an edge, for their own metrics and for the spans that are sent to them. Queries do not wait for it.
    pub fn is_core(&self) -> bool {
        self.name.starts_with("core/")
    }
}

impl MetaState {
    /// Whether queries wait for the data of an edge.
    pub fn is_awaited(&self, edge: EdgeId) -> bool {
        !self.edges.get(&edge.to_string()).is_some_and(EdgeMember::is_core)
    }

    /// The name and the region of an edge, or its id if it is unknown.
    pub fn edge_name(&self, edge: EdgeId) -> String {
        match self.edges.get(&edge.to_string()) {
            Some(EdgeMember { name, region }) => {
                let name = name.strip_prefix("edge/").unwrap_or(name);
                if region.is_empty() { name.to_owned() } else { format!("{name} ({region})") }
            }
            None => edge.to_string(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MetaCommand {
    /// Gives a new cluster its id and its number of shards. Changes nothing afterwards.
    Form {
        cluster: String,
        shards: u16,
    },
    /// Adds an edge, or changes the region of the same edge.
    JoinEdge {
        id: String,
        member: EdgeMember,
    },
    RemoveEdges {
        ids: Vec<String>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MetaAnswer {
    Formed,
    /// The name to which the edge id belongs.
    Owner(String),
    Removed,
}

impl MetaCommand {
    /// Whether the state can give this answer to the command.
    pub(crate) fn allows(&self, answer: &MetaAnswer) -> bool {
        match self {
            MetaCommand::Form { .. } => *answer == MetaAnswer::Formed,
            MetaCommand::JoinEdge { .. } => matches!(answer, MetaAnswer::Owner(_)),
            MetaCommand::RemoveEdges { .. } => *answer == MetaAnswer::Removed,
        }
    }
}

impl MetaState {
    pub(crate) fn apply(&mut self, command: MetaCommand) -> MetaAnswer {
        match command {
            MetaCommand::Form { cluster, shards } => {
                if self.cluster.is_empty() {
                    (self.cluster, self.shards) = (cluster, shards);
                }
                MetaAnswer::Formed
            }
            MetaCommand::JoinEdge { id, member } => {
                let known = self.edges.entry(id).or_insert_with(|| member.clone());
                if known.name == member.name {
                    known.region = member.region;
                }
                MetaAnswer::Owner(known.name.clone())
            }
            MetaCommand::RemoveEdges { ids } => {
                self.edges.retain(|id, _| !ids.contains(id));
                MetaAnswer::Removed
            }
        }
    }
}
