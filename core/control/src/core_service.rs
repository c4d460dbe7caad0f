//! Answers the requests of edges and of other cores.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use prost::Message;
use tributary_access::stored::Stored;
use tributary_link::{LinkService, PeerIdentity};
use tributary_proto::link::{
    Empty, FollowerState, HeartbeatResponse, RequestKind, ResponseKind, ShardList,
};
use tributary_raft::{MembershipError, ReplicaService, ShardReader};

use crate::control::Control;
use crate::edges::{EdgeService, Redirects, check_ids, is_removed};
use crate::error::ControlError;

/// Checks who sends a request of the link, and hands it to the service that answers it.
pub struct CoreService {
    control: Arc<Control>,
    replicas: ReplicaService,
    redirects: Redirects,
}

#[async_trait]
impl LinkService for CoreService {
    fn core_id(&self) -> u64 {
        self.control.cluster.id()
    }

    fn is_removed(&self, peer: &PeerIdentity) -> bool {
        !peer.name.is_core() && is_removed(&self.control.cluster, peer)
    }

    async fn answer(&self, peer: &PeerIdentity, request: RequestKind, bulk: Bytes) -> ResponseKind {
        let control = &*self.control;
        control.cluster.count_request(&request, bulk.len());
        if !peer.name.is_core() {
            let service = EdgeService::new(control, &self.redirects, peer);
            service.answer(request, bulk).await.unwrap_or_else(Into::into)
        } else if self.is_revoked(peer) {
            self.answer_removed_core(&request)
        } else {
            self.answer_core(peer, request, bulk).await
        }
    }
}

impl CoreService {
    pub fn new(control: Arc<Control>, reader: Arc<dyn ShardReader>) -> Self {
        let replicas = ReplicaService::new(control.cluster.clone(), reader);
        CoreService { control, replicas, redirects: Redirects::default() }
    }

    async fn answer_core(
        &self,
        peer: &PeerIdentity,
        request: RequestKind,
        bulk: Bytes,
    ) -> ResponseKind {
        let Control { cluster, cores, edges, relay, status, usage, .. } = &*self.control;
        match request {
            RequestKind::Join(request) => match Box::pin(cores.join(peer, request)).await {
                Ok(()) => ResponseKind::Join(cluster.membership().encode()),
                Err(ControlError::Refused(reason)) => ResponseKind::Rejected(reason.to_string()),
                Err(error) => unavailable(error),
            },
            RequestKind::ShareDecisions(request) => {
                relay.share_here(request).map_or_else(unavailable, ResponseKind::ShareDecisions)
            }
            RequestKind::Status(_) => {
                ResponseKind::Status(status.own_status().await.encode_to_vec().into())
            }
            RequestKind::FetchCa(request) => {
                let fetched = Box::pin(self.control.ca.answer(peer, request)).await;
                fetched.map_or_else(unavailable, ResponseKind::FetchCa)
            }
            RequestKind::CheckIds(request) => {
                let checked = Box::pin(check_ids(cluster, request)).await;
                checked.map_or_else(unavailable, ResponseKind::CheckIds)
            }
            RequestKind::Usage(_) => ResponseKind::Usage(usage.own_usage()),
            RequestKind::CountLabelSets(request) => {
                let counts = Box::pin(self.control.cardinality.count_here(&request)).await;
                ResponseKind::CountLabelSets(counts)
            }
            RequestKind::ShareNames(request) => {
                self.control.templates.learner.add(request);
                ResponseKind::ShareNames(Empty {})
            }
            RequestKind::CompareRequests(request) => {
                self.control.duplicates.compare(&request);
                ResponseKind::CompareRequests(Empty {})
            }
            RequestKind::CloseEdges(request) => match edges.close_here(&request.ids).await {
                Ok(shards) => ResponseKind::CloseEdges(ShardList { shards }),
                Err(error) => unavailable(error),
            },
            request => self.replicas.answer(request, bulk).await.unwrap_or_else(unavailable),
        }
    }

    fn is_revoked(&self, core: &PeerIdentity) -> bool {
        self.control.cluster.membership().has_revoked(&core.key.to_string())
    }

    /// Responds to a core whose registration was removed. It gets only the membership, from which
    /// it learns of its removal.
    fn answer_removed_core(&self, request: &RequestKind) -> ResponseKind {
        let RequestKind::Heartbeat(heartbeat) = request else {
            return ResponseKind::Rejected(MembershipError::Removed.to_string());
        };
        ResponseKind::Heartbeat(HeartbeatResponse {
            followers: vec![FollowerState::Missing.into(); heartbeat.leaderships.len()],
            membership: self.control.cluster.membership().encode(),
            now_ms: self.control.cluster.now().as_ms(),
            ..HeartbeatResponse::default()
        })
    }
}

fn unavailable(reason: impl ToString) -> ResponseKind {
    ResponseKind::Unavailable(reason.to_string())
}
