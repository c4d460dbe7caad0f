//! Answers the requests of other cores for the replicas of this one.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tributary_link::LinkError;
use tributary_model::codec::DecodeError;
use tributary_proto::EdgeId;
use tributary_proto::link::{
    Empty, ForwardResponse, ReadOutcome, ReadResponse, ReadShards, Relay, RequestKind,
    ResponseKind, ShardList,
};
use tributary_store::DeleteRequest;

use crate::cluster::handle::Cluster;
use crate::cluster::shard_reads::ShardReader;
use crate::error::ReplicationError;
use crate::node::peer::Traffic;
use crate::replication::exports::ReplicaExports;

/// How long a read waits for entries that the asking core has applied already.
const APPLY_TIMEOUT: Duration = Duration::from_millis(100);

pub struct ReplicaService {
    cluster: Cluster,
    reader: Arc<dyn ShardReader>,
    exports: ReplicaExports,
}

impl ReplicaService {
    pub fn new(cluster: Cluster, reader: Arc<dyn ShardReader>) -> Self {
        ReplicaService { exports: ReplicaExports::new(cluster.store.clone()), cluster, reader }
    }

    /// Handles a request that another core has sent, and returns the response. The caller must have
    /// checked that the request is from a core of the cluster.
    pub async fn answer(
        &self,
        request: RequestKind,
        bulk: Bytes,
    ) -> Result<ResponseKind, ReplicationError> {
        let cluster @ Cluster { store, groups, .. } = &self.cluster;
        Ok(match request {
            RequestKind::Hello(_)
            | RequestKind::Propose(_)
            | RequestKind::ProposeBundle(_)
            | RequestKind::Watch(_)
            | RequestKind::ShareDecisions(_)
            | RequestKind::ElectReplicas(_)
            | RequestKind::ReportLoss(_)
            | RequestKind::Identify(_)
            | RequestKind::Join(_)
            | RequestKind::Status(_)
            | RequestKind::Usage(_)
            | RequestKind::CompareRequests(_)
            | RequestKind::ShareNames(_)
            | RequestKind::UpdateCopy(_)
            | RequestKind::CountLabelSets(_)
            | RequestKind::FetchCa(_)
            | RequestKind::CheckIds(_)
            | RequestKind::CloseEdges(_) => {
                ResponseKind::Rejected(format!("{} is no request for a replica", request.name()))
            }
            RequestKind::Heartbeat(request) => {
                ResponseKind::Heartbeat(groups.answer_heartbeat(&request)?)
            }
            RequestKind::Relay(request) => Box::pin(self.relay(request, bulk)).await?,
            RequestKind::ReadShards(request) => ResponseKind::ReadShards(ReadResponse {
                outcome: Some(self.read(&request, bulk).await?),
            }),
            RequestKind::ListProducers(request) => {
                let shard = cluster.shard(request.shard)?;
                let edge = request.edge[..].try_into().map_err(|_| DecodeError::Bad("edge id"))?;
                ResponseKind::ListProducers(cluster.local_producers(shard, EdgeId(edge)).await?)
            }
            RequestKind::Delete(request) => {
                let shard = cluster.shard(request.shard)?;
                // Without a running replica, the store would pass the delete on once more.
                groups.for_shard(shard).instance()?;
                let delete = DeleteRequest::decode(&bulk)?;
                ResponseKind::Delete(store.delete_in(shard, delete).await.into())
            }
            RequestKind::AppendEntries(request) => {
                let group = groups.by_number(request.raft_group)?;
                ResponseKind::AppendEntries(group.answer_append(request, bulk).await?)
            }
            RequestKind::RequestVote(request) => ResponseKind::RequestVote(
                groups.by_number(request.raft_group)?.answer_vote(request).await?,
            ),
            RequestKind::TransferLeadership(request) => {
                groups.by_number(request.raft_group)?.answer_transfer(request).await?;
                ResponseKind::TransferLeadership(Empty {})
            }
            RequestKind::Forward(request) => {
                let outcome = Some(groups.by_number(request.raft_group)?.write(bulk).await?);
                ResponseKind::Forward(ForwardResponse { outcome })
            }
            RequestKind::CatchUp(request) => ResponseKind::CatchUp(
                groups.by_number(request.raft_group)?.answer_catch_up(request)?,
            ),
            RequestKind::ReplicaSize(request) => {
                let shard = cluster.shard(request.shard)?;
                let view = store.view(shard);
                let bytes =
                    view.ok_or(ReplicationError::NoReplica(shard.into()))?.total_bytes().await;
                ResponseKind::ReplicaSize(bytes?)
            }
            RequestKind::Export(request) => {
                let export = self.exports.export(groups.by_number(request.raft_group)?, request);
                export.await.map_or_else(
                    |error| ResponseKind::Unavailable(error.to_string()),
                    ResponseKind::Export,
                )
            }
            RequestKind::ReadFile(request) => {
                let content = self.exports.read(cluster.shard(request.shard)?, request).await;
                content.map_or_else(
                    |error| ResponseKind::Rejected(error.to_string()),
                    ResponseKind::ReadFile,
                )
            }
            RequestKind::ReleaseExport(request) => {
                self.exports.release(&request.export).await;
                ResponseKind::ReleaseExport(Empty {})
            }
        })
    }

    async fn relay(&self, relay: Relay, bulk: Bytes) -> Result<ResponseKind, ReplicationError> {
        let (Some(traffic), Some(request)) = (Traffic::from_number(relay.traffic), relay.inner())
        else {
            return Ok(ResponseKind::Rejected("the request to relay is malformed".into()));
        };
        match self.cluster.node.peer(relay.core)?.ask_directly(traffic, request, bulk).await {
            Err(LinkError::Rejected(reason)) => Ok(ResponseKind::Rejected(reason)),
            answer => Ok(Relay::response(answer?)),
        }
    }

    async fn read(
        &self,
        request: &ReadShards,
        query: Bytes,
    ) -> Result<ReadOutcome, ReplicationError> {
        let shards = request.shards.iter().map(|shard| self.cluster.shard(*shard));
        let shards = shards.collect::<Result<Vec<_>, _>>()?;
        let mut lagging = Vec::new();
        for (position, shard) in shards.iter().enumerate() {
            let group = self.cluster.groups.for_shard(*shard);
            let has_entries = match request.entries.get(position) {
                Some(entries @ 1..) => group.await_applied(entries - 1, APPLY_TIMEOUT).await,
                _ => true,
            };
            if !has_entries || !group.is_current() {
                lagging.push(shard.0.into());
            }
        }
        if !lagging.is_empty() {
            return Ok(ReadOutcome::LagsIn(ShardList { shards: lagging }));
        }
        self.reader.read(shards, query).await.map(ReadOutcome::Data)
    }
}
