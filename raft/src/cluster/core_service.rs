//! Answers the requests of edges and of other cores.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use tracing::info;
use tributary_journal::decode_message;
use tributary_link::LinkService;
use tributary_link::pki::PeerName;
use tributary_proto::link::{
    AnswerKind, CloseEdges, ClosedEdges, Hello, HelloAnswer, LINK_VERSION, Propose, RaftAnswer,
    ReadShards, RequestKind,
};
use tributary_proto::{EdgeId, ShardId};

use crate::cluster::edge_reports::EdgeReport;
use crate::cluster::meta::{EdgeMember, META_GROUP, MetaAnswer, MetaCommand, MetaError};
use crate::cluster::shard_reads::ShardReader;
use crate::cluster::status::Cluster;

pub struct CoreService {
    pub cluster: Cluster,
    pub reader: Arc<dyn ShardReader>,
}

const NOT_FORMED: &str = "this core does not hear most of its cluster yet";

#[async_trait]
impl LinkService for CoreService {
    async fn answer(&self, peer: &PeerName, request: RequestKind, bulk: Bytes) -> AnswerKind {
        match request {
            RequestKind::Hello(hello) => self.hello(peer, hello).await,
            RequestKind::Propose(propose) => self.propose(peer, &propose, &bulk).await,
            _ if !matches!(peer, PeerName::Core(_)) => {
                AnswerKind::Rejected(format!("{peer} is no core"))
            }
            RequestKind::Raft(request) => {
                let answered = match request.group {
                    META_GROUP => self.cluster.meta.answer(request, bulk).await,
                    _ => self.cluster.groups.answer(request, bulk).await,
                };
                let answer = |kind| AnswerKind::Raft(RaftAnswer { kind: Some(kind) });
                answered.map_or_else(AnswerKind::Unavailable, answer)
            }
            RequestKind::Read(ReadShards { shards }) => {
                let id = |shard: &u32| ShardId(*shard as u16);
                let lags = |shard: &u32| !self.cluster.groups.follows(id(shard));
                let lagging: Vec<_> = shards.iter().copied().filter(lags).collect();
                if !lagging.is_empty() {
                    return AnswerKind::LagsIn(ReadShards { shards: lagging });
                }
                let read = self.reader.read(shards.iter().map(id).collect(), bulk).await;
                read.map_or_else(AnswerKind::Unavailable, AnswerKind::Read)
            }
            RequestKind::CloseEdges(CloseEdges { ids }) => {
                let closed = self.cluster.close_edges_here(&ids).await;
                let answer = |shards| AnswerKind::ClosedEdges(ClosedEdges { shards });
                closed.map_or_else(AnswerKind::Unavailable, answer)
            }
            RequestKind::Status(_) => AnswerKind::Status(self.cluster.own_status()),
            // `LinkedCore` answers it.
            RequestKind::Identify(_) => AnswerKind::Rejected("this node forms no cluster".into()),
        }
    }
}

impl CoreService {
    /// The id of the cluster, as edges send it.
    fn cluster(&self) -> [u8; 16] {
        u128::from_str_radix(&self.cluster.meta.state().cluster, 16)
            .unwrap_or_default()
            .to_be_bytes()
    }

    async fn hello(&self, peer: &PeerName, hello: Hello) -> AnswerKind {
        if hello.version != LINK_VERSION {
            return AnswerKind::Elsewhere(format!(
                "the edge speaks version {} of the link, and this core {LINK_VERSION}: run the same release on both",
                hello.version
            ));
        }
        let Ok(id) = hello.edge.try_into().map(EdgeId) else {
            return AnswerKind::Rejected("the edge's id is malformed".into());
        };
        let joined = self.join(id, peer, hello.region.clone()).await;
        if let Err(refused) = joined {
            return refused;
        }
        if self.cluster.meta.state().cluster.is_empty() {
            return AnswerKind::Elsewhere(NOT_FORMED.into());
        }
        let Hello { waiting_messages, waiting_bytes, .. } = hello;
        if self.cluster.reports.add(id, EdgeReport { waiting_messages, waiting_bytes, at_ms: 0 }) {
            info!(%peer, region = hello.region, "an edge has connected");
        }
        AnswerKind::Hello(HelloAnswer {
            version: LINK_VERSION,
            cluster: self.cluster().to_vec(),
            shards: self.cluster.store.shards().into(),
        })
    }

    async fn propose(&self, peer: &PeerName, propose: &Propose, encoded: &Bytes) -> AnswerKind {
        if self.cluster.meta.state().cluster.is_empty() {
            return AnswerKind::Elsewhere(NOT_FORMED.into());
        }
        if propose.cluster != self.cluster() {
            return AnswerKind::Elsewhere(format!(
                "this core belongs to cluster {}, and the edge to another one: correct link.cores of the edge",
                self.cluster.meta.state().cluster
            ));
        }
        let Some(shard) =
            u16::try_from(propose.shard).ok().filter(|shard| *shard < self.cluster.store.shards())
        else {
            return AnswerKind::Rejected(format!("there is no shard {}", propose.shard));
        };
        let message = match decode_message(encoded) {
            Ok(message) => message,
            Err(invalid) => {
                return AnswerKind::Elsewhere(format!(
                    "this core cannot read the edge's messages ({invalid}): run the same release on both"
                ));
            }
        };
        let edge = message.producer().edge;
        let name = peer.to_string();
        let is_known = self
            .cluster
            .meta
            .state()
            .edges
            .get(&edge.to_string())
            .is_some_and(|member| member.name == name);
        if !is_known && let Err(refused) = self.join(edge, peer, String::new()).await {
            return refused;
        }
        AnswerKind::of_propose(self.cluster.store.propose(ShardId(shard), message).await)
    }

    /// Enters an edge into the cluster's state. Fails if its id belongs to another name.
    async fn join(&self, id: EdgeId, peer: &PeerName, region: String) -> Result<(), AnswerKind> {
        let name = peer.to_string();
        let member = EdgeMember { name: name.clone(), region };
        let copied = |owner: &str| {
            // The edge keeps its data: it may be the original that was renamed.
            AnswerKind::Unavailable(format!(
                "the data folder of {peer} is a copy of that of {owner}: start {peer} with an empty folder, or stop \
                 {owner} and give its certificate to the process with the copy"
            ))
        };
        match self.cluster.meta.state().edges.get(&id.to_string()) {
            Some(known) if *known == member => return Ok(()),
            Some(known) if known.name != name => return Err(copied(&known.name)),
            Some(_) | None => {}
        }
        let join = MetaCommand::JoinEdge { id: id.to_string(), member };
        match self.cluster.meta.propose(&join).await {
            Ok(MetaAnswer::Owner(owner)) if owner == name => Ok(()),
            Ok(MetaAnswer::Owner(owner)) => Err(copied(&owner)),
            Ok(answer) => Err(AnswerKind::Unavailable(format!("unexpected answer {answer:?}"))),
            Err(error @ MetaError { .. }) => Err(AnswerKind::Elsewhere(error.to_string())),
        }
    }
}
