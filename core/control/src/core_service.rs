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
use crate::edges::{EdgeService, Redirects};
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
        !peer.name.is_core() && self.edge_service(peer).is_removed()
    }

    async fn answer(&self, peer: &PeerIdentity, request: RequestKind, bulk: Bytes) -> ResponseKind {
        self.control.cluster.count_request(&request, bulk.len());
        let edges = self.edge_service(peer);
        let answer = match request {
            RequestKind::Hello(request) => edges.hello(request).await,
            RequestKind::Propose(request) => edges.propose(request, bulk).await,
            RequestKind::ProposeBundle(request) => edges.propose_bundle(request, bulk).await,
            RequestKind::Watch(request) => edges.watch(request).await,
            RequestKind::ShareDecisions(request) if !peer.name.is_core() => {
                edges.share_decisions(request).await
            }
            RequestKind::ElectReplicas(request) if !peer.name.is_core() => {
                edges.elect_replicas(request).await
            }
            RequestKind::ListProducers(request) if !peer.name.is_core() => {
                Box::pin(edges.list_producers(request)).await
            }
            RequestKind::ReportLoss(request) if !peer.name.is_core() => {
                Box::pin(edges.report_loss(request)).await
            }
            RequestKind::ShareNames(request) if !peer.name.is_core() => {
                Box::pin(edges.share_names(request)).await
            }
            RequestKind::UpdateCopy(request) if !peer.name.is_core() => {
                Box::pin(edges.update_copy(request, &self.control.tenants.rules)).await
            }
            _ if !peer.name.is_core() => {
                Ok(ResponseKind::Rejected(format!("{} is not a core", peer.name)))
            }
            request if self.is_revoked(peer) => Ok(self.answer_removed_core(&request)),
            request => Ok(self.answer_core(peer, request, bulk).await),
        };
        answer.unwrap_or_else(Into::into)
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
            RequestKind::FetchCa(request) => match self.control.ca.answer(peer, request) {
                Some(ca) => ResponseKind::FetchCa(ca),
                None => unavailable("this core lacks that CA, or does not know the caller"),
            },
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

    fn edge_service<'a>(&'a self, peer: &'a PeerIdentity) -> EdgeService<'a> {
        let Control { cluster, reports, relay, duplicates, templates, .. } = &*self.control;
        let redirects = &self.redirects;
        EdgeService {
            cluster,
            reports,
            redirects,
            relay,
            duplicates,
            learner: &templates.learner,
            peer,
        }
    }

    fn is_revoked(&self, core: &PeerIdentity) -> bool {
        self.control.cluster.membership().has_revoked(&core.key.to_string())
    }

    /// A core whose registration was removed gets only the membership, from which it learns of its
    /// removal.
    fn answer_removed_core(&self, request: &RequestKind) -> ResponseKind {
        let RequestKind::Heartbeat(heartbeat) = request else {
            return ResponseKind::Rejected(MembershipError::Removed.to_string());
        };
        ResponseKind::Heartbeat(HeartbeatResponse {
            followers: vec![FollowerState::Missing.into(); heartbeat.leaderships.len()],
            membership: self.control.cluster.membership().encode(),
            now_ms: self.control.cluster.now_ms(),
            ..HeartbeatResponse::default()
        })
    }
}

fn unavailable(reason: impl ToString) -> ResponseKind {
    ResponseKind::Unavailable(reason.to_string())
}
