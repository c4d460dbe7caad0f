//! Answers the requests of edges and of other cores.

use std::sync::Arc;

use bytes::Bytes;
use tracing::info;
use tributary_access::stored::Stored;
use tributary_link::PeerIdentity;
use tributary_link::pki::PeerName;
use tributary_metadata::{MetadataCommand, Refusal};
use tributary_proto::link::{
    AnswerKind, Empty, FollowerState, ForwardAnswer, HeartbeatAnswer, Join, ReadAnswer,
    ReadOutcome, ReadShards, RequestKind, ShardList,
};
use tributary_store::DeleteRequest;

use crate::cluster::edge_service::EdgeService;
use crate::cluster::handle::{Cluster, is_heard};
use crate::cluster::membership_error::MembershipError;
use crate::cluster::shard_reads::ShardReader;
use crate::error::ReplicationError;
use crate::replication::exports::ReplicaExports;
use crate::replication::raft_groups::ChangeError;

pub struct CoreService {
    cluster: Cluster,
    reader: Arc<dyn ShardReader>,
    exports: ReplicaExports,
}

impl CoreService {
    pub fn new(cluster: Cluster, reader: Arc<dyn ShardReader>) -> Self {
        CoreService { exports: ReplicaExports::new(cluster.store.clone()), cluster, reader }
    }

    pub(super) fn has_removed_edge(&self, peer: &PeerIdentity) -> bool {
        !peer.name.is_core() && EdgeService { cluster: &self.cluster, peer }.is_removed()
    }

    pub(super) async fn answer(
        &self,
        peer: &PeerIdentity,
        request: RequestKind,
        bulk: Bytes,
    ) -> AnswerKind {
        self.cluster.groups.metrics.count_request(request.name());
        self.dispatch(peer, request, bulk).await.unwrap_or_else(unavailable)
    }

    /// Hands a request to the part that answers it.
    async fn dispatch(
        &self,
        peer: &PeerIdentity,
        request: RequestKind,
        bulk: Bytes,
    ) -> Result<AnswerKind, ReplicationError> {
        let cluster @ Cluster { store, groups, .. } = &self.cluster;
        let edges = EdgeService { cluster, peer };
        Ok(match request {
            RequestKind::Hello(request) => edges.hello(request).await.unwrap_or_else(Into::into),
            RequestKind::Propose(request) => {
                edges.propose(request, bulk).await.unwrap_or_else(Into::into)
            }
            RequestKind::Watermarks(request) => {
                edges.watermarks(request).await.unwrap_or_else(Into::into)
            }
            RequestKind::Watch(request) => edges.watch(request).await.unwrap_or_else(Into::into),
            RequestKind::ShareDecisions(request) if !peer.name.is_core() => {
                edges.share_decisions(request).await.unwrap_or_else(Into::into)
            }
            _ if !peer.name.is_core() => {
                AnswerKind::Rejected(format!("{} is not a core", peer.name))
            }
            request if self.is_removed(peer) => self.answer_removed_core(&request),
            RequestKind::Identify(_) => unreachable!("`LinkedCore` answers this request"),
            RequestKind::Join(request) => match Box::pin(self.join(peer, request)).await {
                Ok(()) => AnswerKind::Join(cluster.node.membership().encode()),
                Err(ChangeError::Refused(reason)) => AnswerKind::Rejected(reason.to_string()),
                Err(error) => unavailable(error),
            },
            RequestKind::Heartbeat(request) => {
                AnswerKind::Heartbeat(groups.answer_heartbeat(&request)?)
            }
            RequestKind::ShareDecisions(request) => {
                cluster.share_here(request).map_or_else(unavailable, AnswerKind::ShareDecisions)
            }
            RequestKind::Status(_) => AnswerKind::Status(cluster.own_status().await),
            RequestKind::Usage(request) => AnswerKind::Usage(cluster.own_usage(&request).await?),
            RequestKind::ReadShards(request) => AnswerKind::ReadShards(ReadAnswer {
                outcome: Some(self.read(&request, bulk).await?),
            }),
            RequestKind::CloseEdges(request) => {
                match cluster.close_edges_here(&request.ids).await {
                    Ok(shards) => AnswerKind::CloseEdges(ShardList { shards }),
                    Err(error) => unavailable(error),
                }
            }
            RequestKind::Delete(request) => {
                let shard = cluster.shard(request.shard)?;
                // Without a running replica, the store would pass the delete on once more.
                groups.of(shard).instance()?;
                let delete = DeleteRequest::decode(&bulk)?;
                AnswerKind::Delete(store.delete_in(shard, delete).await.into())
            }
            RequestKind::AppendEntries(request) => {
                let group = groups.by_number(request.raft_group)?;
                AnswerKind::AppendEntries(group.answer_append(request, bulk).await?)
            }
            RequestKind::RequestVote(request) => AnswerKind::RequestVote(
                groups.by_number(request.raft_group)?.answer_vote(request).await?,
            ),
            RequestKind::TransferLeadership(request) => {
                groups.by_number(request.raft_group)?.answer_transfer(request).await?;
                AnswerKind::TransferLeadership(Empty {})
            }
            RequestKind::Forward(request) => {
                let outcome = Some(groups.by_number(request.raft_group)?.write(bulk).await?);
                AnswerKind::Forward(ForwardAnswer { outcome })
            }
            RequestKind::CatchUp(request) => {
                AnswerKind::CatchUp(groups.by_number(request.raft_group)?.answer_catch_up(request)?)
            }
            RequestKind::ReplicaSize(request) => {
                let shard = cluster.shard(request.shard)?;
                let view = store.views().into_iter().find(|view| view.shard() == shard);
                let bytes =
                    view.ok_or(ReplicationError::NoReplica(shard.into()))?.total_bytes().await;
                AnswerKind::ReplicaSize(bytes?)
            }
            RequestKind::Export(request) => {
                let export = self.exports.export(groups.by_number(request.raft_group)?, request);
                export.await.map_or_else(unavailable, AnswerKind::Export)
            }
            RequestKind::ReadFile(request) => {
                let content = self.exports.read(cluster.shard(request.shard)?, request).await;
                content.map_or_else(
                    |error| AnswerKind::Rejected(error.to_string()),
                    AnswerKind::ReadFile,
                )
            }
            RequestKind::ReleaseExport(request) => {
                self.exports.release(&request.export).await;
                AnswerKind::ReleaseExport(Empty {})
            }
        })
    }

    fn is_removed(&self, core: &PeerIdentity) -> bool {
        self.cluster.node.membership().has_revoked(&core.key.to_string())
    }

    /// A core whose registration was removed gets only the membership, from which it learns of its removal.
    fn answer_removed_core(&self, request: &RequestKind) -> AnswerKind {
        let RequestKind::Heartbeat(heartbeat) = request else {
            return AnswerKind::Rejected(MembershipError::Removed.to_string());
        };
        AnswerKind::Heartbeat(HeartbeatAnswer {
            followers: vec![FollowerState::Missing.into(); heartbeat.leaderships.len()],
            membership: self.cluster.node.membership().encode(),
            now_ms: self.cluster.node.clock.now_ms(),
            ..HeartbeatAnswer::default()
        })
    }

    /// Adds a new core to the membership. It replaces an earlier core of the same name, unless that one is still running.
    async fn join(
        &self,
        peer: &PeerIdentity,
        Join { node: id, member }: Join,
    ) -> Result<(), ChangeError> {
        let Cluster { node, groups, .. } = &self.cluster;
        let member = member.filter(|member| {
            peer.name == PeerName::Core(member.name.clone()) && member.key == peer.key.to_string()
        });
        let member = member.ok_or_else(|| Refusal::OtherIdentity(peer.name.clone()))?;
        // A request that cannot succeed now must not stay in the log: the earlier core may be back by the time it is applied.
        groups.change_state(&MetadataCommand::Barrier).await?;
        if let Some(earlier) =
            node.membership().id_of(&member.name).filter(|earlier| *earlier != id)
        {
            if self.cluster.answers(earlier).await {
                return Err(Refusal::CoreNameInUse(member.name).into());
            }
            if is_heard(&self.cluster.status().await, earlier) {
                return Err(ReplicationError::Read(
                    "the earlier core of this name was still reachable a moment ago".into(),
                )
                .into());
            }
        }
        info!(core = member.name, address = member.address, "a core asks to join the cluster");
        groups.change_state(&MetadataCommand::PutCore { id, member }).await
    }

    async fn read(
        &self,
        request: &ReadShards,
        query: Bytes,
    ) -> Result<ReadOutcome, ReplicationError> {
        let shards = request.shards.iter().map(|shard| self.cluster.shard(*shard));
        let shards = shards.collect::<Result<Vec<_>, _>>()?;
        let lagging = shards.iter().filter(|shard| !self.cluster.groups.is_current(**shard));
        let lagging: Vec<u32> = lagging.map(|shard| shard.0.into()).collect();
        if !lagging.is_empty() {
            return Ok(ReadOutcome::LagsIn(ShardList { shards: lagging }));
        }
        self.reader.read(shards, query).await.map(ReadOutcome::Data)
    }
}

fn unavailable(reason: impl ToString) -> AnswerKind {
    AnswerKind::Unavailable(reason.to_string())
}
