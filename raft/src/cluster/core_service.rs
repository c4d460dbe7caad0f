//! Answers the requests of edges and of other cores.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use tokio::time::timeout;
use tracing::info;
use tributary_journal::decode_message;
use tributary_link::LinkService;
use tributary_link::pki::PeerName;
use tributary_proto::link::{
    AnswerKind, Empty, Hello, HelloAnswer, LINK_VERSION, Propose, ReadAnswer, ReadOutcome,
    ReadShards, RequestKind, ShardList,
};
use tributary_proto::{EdgeId, ShardId};
use tributary_store::DeleteRequest;

use crate::adapter::types::RaftGroupId;
use crate::cluster::edge_reports::EdgeReport;
use crate::cluster::raft_group::RaftGroup;
use crate::cluster::shard_exports::ShardExports;
use crate::cluster::shard_reads::ShardReader;
use crate::cluster::status::Cluster;
use crate::meta_state::{EdgeMember, MetaAnswer, MetaCommand};

pub struct CoreService {
    cluster: Cluster,
    reader: Arc<dyn ShardReader>,
    exports: ShardExports,
}

const NO_MAJORITY: &str = "this core does not hear most of its cluster yet";
/// How long a new edge waits for its entry in the cluster's state. Then it is told why, before its own timeout.
const JOIN_TIMEOUT: Duration = Duration::from_secs(2);

#[async_trait]
impl LinkService for CoreService {
    async fn answer(&self, peer: &PeerName, request: RequestKind, bulk: Bytes) -> AnswerKind {
        self.dispatch(peer, request, bulk).await.unwrap_or_else(AnswerKind::Unavailable)
    }
}

impl CoreService {
    pub fn new(cluster: Cluster, reader: Arc<dyn ShardReader>) -> Self {
        CoreService { exports: ShardExports::new(cluster.store.clone()), cluster, reader }
    }

    /// Hands a request to the part that answers it. An error is the reason why that part is unavailable.
    async fn dispatch(
        &self,
        peer: &PeerName,
        request: RequestKind,
        bulk: Bytes,
    ) -> Result<AnswerKind, String> {
        let Cluster { store, meta, groups, .. } = &self.cluster;
        Ok(match request {
            RequestKind::Hello(request) => self.hello(peer, request).await,
            RequestKind::Propose(request) => self.propose(peer, &request, &bulk).await,
            _ if !matches!(peer, PeerName::Core(_)) => {
                AnswerKind::Rejected(format!("{peer} is no core"))
            }
            // `LinkedCore` answers this request before it gets here.
            RequestKind::Identify(_) => AnswerKind::Rejected("this node forms no cluster".into()),
            RequestKind::Status(_) => AnswerKind::Status(self.cluster.own_status()),
            RequestKind::ReadShards(request) => {
                let outcome = Some(self.read(&request, bulk).await?);
                AnswerKind::ReadShards(ReadAnswer { outcome })
            }
            RequestKind::CloseEdges(request) => {
                let shards = self.cluster.close_edges_here(&request.ids).await?;
                AnswerKind::CloseEdges(ShardList { shards })
            }
            RequestKind::Delete(request) => {
                let shard = self.shard(request.shard)?;
                // Without a running replica, the store would pass the delete on once more.
                groups.of(shard).raft()?;
                let delete = DeleteRequest::decode(&bulk).map_err(|error| error.to_string())?;
                AnswerKind::Delete(store.delete_in(shard, delete).await.into())
            }
            RequestKind::AppendEntries(request) => {
                let raft_group = self.raft_group(request.raft_group)?;
                AnswerKind::AppendEntries(raft_group.answer_append(request, bulk).await?)
            }
            RequestKind::RequestVote(request) => {
                let raft_group = self.raft_group(request.raft_group)?;
                AnswerKind::RequestVote(raft_group.answer_vote(request).await?)
            }
            RequestKind::Forward(request) => {
                let raft_group = self.raft_group(request.raft_group)?;
                AnswerKind::Forward(raft_group.answer_forward(bulk).await?)
            }
            RequestKind::InstallState(request) => {
                AnswerKind::InstallState(meta.install(request, bulk).await?)
            }
            RequestKind::CatchUp(request) => {
                AnswerKind::CatchUp(groups.of(self.shard(request.shard)?).answer_catch_up(request)?)
            }
            RequestKind::Export(request) => {
                let shard = self.shard(request.shard)?;
                let export = self.exports.export(shard, request.node, groups.of(shard));
                AnswerKind::Export(export.await?)
            }
            RequestKind::ReadFile(request) => {
                AnswerKind::ReadFile(self.exports.read(self.shard(request.shard)?, request).await?)
            }
            RequestKind::ReleaseExport(request) => {
                self.exports.release(request.export);
                AnswerKind::ReleaseExport(Empty {})
            }
        })
    }

    fn shard(&self, number: u32) -> Result<ShardId, String> {
        let shard = u16::try_from(number).ok().filter(|shard| *shard < self.cluster.store.shards());
        shard.map(ShardId).ok_or_else(|| format!("there is no shard {number}"))
    }

    fn raft_group(&self, number: u32) -> Result<&RaftGroup, String> {
        match RaftGroupId(number) {
            RaftGroupId::META => Ok(&self.cluster.meta.raft_group),
            RaftGroupId(shard) => Ok(self.cluster.groups.of(self.shard(shard)?)),
        }
    }

    async fn read(&self, request: &ReadShards, query: Bytes) -> Result<ReadOutcome, String> {
        let shards = request.shards.iter().map(|shard| self.shard(*shard));
        let shards = shards.collect::<Result<Vec<_>, _>>()?;
        let lagging = shards.iter().filter(|shard| !self.cluster.groups.is_current(**shard));
        let lagging: Vec<u32> = lagging.map(|shard| shard.0.into()).collect();
        if !lagging.is_empty() {
            return Ok(ReadOutcome::LagsIn(ShardList { shards: lagging }));
        }
        self.reader.read(shards, query).await.map(ReadOutcome::Data)
    }

    /// The id of the cluster, as edges send it.
    fn cluster_id(&self) -> [u8; 16] {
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
        let Ok(id) = hello.edge[..].try_into().map(EdgeId) else {
            return AnswerKind::Rejected("the edge's id is malformed".into());
        };
        let joined = self.join(id, peer, hello.region.clone()).await;
        if let Err(refused) = joined {
            return refused;
        }
        if self.cluster.meta.state().cluster.is_empty() {
            return AnswerKind::Elsewhere(NO_MAJORITY.into());
        }
        let Hello { waiting_messages, waiting_bytes, .. } = hello;
        if self.cluster.reports.add(id, EdgeReport { waiting_messages, waiting_bytes, at_ms: 0 }) {
            info!(%peer, region = hello.region, "an edge has connected");
        }
        AnswerKind::Hello(HelloAnswer {
            version: LINK_VERSION,
            cluster: self.cluster_id().to_vec().into(),
            shards: self.cluster.store.shards().into(),
        })
    }

    async fn propose(&self, peer: &PeerName, propose: &Propose, encoded: &Bytes) -> AnswerKind {
        if self.cluster.meta.state().cluster.is_empty() {
            return AnswerKind::Elsewhere(NO_MAJORITY.into());
        }
        if propose.cluster[..] != self.cluster_id() {
            return AnswerKind::Elsewhere(format!(
                "this core belongs to cluster {}, and the edge to another one: correct link.cores of the edge",
                self.cluster.meta.state().cluster
            ));
        }
        let shard = match self.shard(propose.shard) {
            Ok(shard) => shard,
            Err(reason) => return AnswerKind::Rejected(reason),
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
        AnswerKind::Propose(self.cluster.store.propose(shard, message).await.into())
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
        match timeout(JOIN_TIMEOUT, self.cluster.meta.propose(&join)).await {
            Ok(Ok(MetaAnswer::Owner(owner))) if owner != name => Err(copied(&owner)),
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(AnswerKind::Elsewhere(error.to_string())),
            Err(_) => Err(AnswerKind::Elsewhere(NO_MAJORITY.into())),
        }
    }
}
